"""With `cluster.aio`, steps block neither the event loop nor each other."""

import asyncio
import threading

import pytest

from splitbrain import WaitTimeoutError
from splitbrain.core.script import read_transcript

pytestmark = pytest.mark.thorough


async def depose_leader(cluster):
    old = await cluster.leader()
    # These are more than the threads of asyncio's own pool.
    elections = [asyncio.create_task(cluster.wait_for_leader(other_than=old)) for _ in range(33)]
    await asyncio.sleep(0)
    async with cluster.partition(old) as partition:
        assert partition.nodes == (old,)
        new, *_ = await asyncio.gather(*elections)
        client = cluster.client(new)
        pending = await client.background.write("k", 1)
        assert await pending.wait()

    async def has_value():
        return (await client.read("k")).result == 1

    assert await cluster.wait_until(has_value) is True
    down = await cluster.kill(old)
    await down.heal()


def test_steps_overlap_and_keep_their_lines(start):
    with start(load=False) as cluster:
        asyncio.run(depose_leader(cluster.aio))

    steps = read_transcript(cluster.result.result.evidence.facts).steps
    assert {step.line.file for step in steps} == {"test_async_steps.py"}
    (healing,) = [step for step in steps if step.healed == "kill-1"]
    assert healing.line.code == "await down.heal()"


async def give_up_waits(cluster):
    async def never():
        return False

    with pytest.raises(WaitTimeoutError, match="still gave False"):
        await cluster.wait_until(never, timeout_s=0.1)
    for wait in (cluster.sleep(1000), cluster.wait_until(never, timeout_s=1000)):
        with pytest.raises(TimeoutError):
            await asyncio.wait_for(wait, 0.05)
    await cluster.wait_for_operations(5)


def test_a_wait_can_time_out_or_be_cancelled(start):
    with start(rate=30) as cluster:
        asyncio.run(give_up_waits(cluster.aio))


def test_the_thread_of_a_cancelled_wait_ends_before_the_test_does(start):
    threads = []

    async def cancel_wait(cluster):
        wait = asyncio.create_task(
            cluster.wait_until(lambda: threads.append(threading.current_thread()), timeout_s=10**6)
        )
        while not (threads or wait.done()):
            await asyncio.sleep(0.001)
        wait.cancel()

    with start(rate=30) as cluster:
        cluster.wait_for_operations(5)
        asyncio.run(cancel_wait(cluster.aio))
        threads[0].join(20)
        assert not threads[0].is_alive()
