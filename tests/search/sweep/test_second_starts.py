"""After a crash, a daemon that exits gets a second start. One that hangs gets none."""

import json
from contextlib import nullcontext
from unittest.mock import Mock

import pytest

from splitbrain import DaemonSpec, StepError, System, WaitTimeoutError
from splitbrain.cluster.daemons import AgentDaemons
from splitbrain.core.crash_states import Layout, RestoreImage
from splitbrain.core.facets import KEPT_DOWN
from splitbrain.engine.controller.script.recovery_check import RecoveryCheck, TroubleError
from splitbrain.search.sweep.file_reruns import _heal

READY = {"answer": {"lacks": None}}
EXITS = {"answer": {"lacks": "db: it does not run", "exit": "the daemon db is gone: bad header"}}
HANGS = {"error": "the daemon db was not ready within 2 s: the daemon db ended badly last time"}


class Agent:
    """Gives the next of its replies for each start. A supervisor keeps the daemon running."""

    node = "n1"

    def __init__(self, replies):
        self.replies = [READY, *replies]

    def converse(self, _argv, line, *, timeout_s):
        command = json.loads(line)["command"]
        if command == "await_ready":
            return json.dumps(self.replies.pop(0)).encode()
        return json.dumps({"answer": {"db": True}}).encode()

    def run(self, *_arguments, **_options):
        return Mock(stdout=b"bad header")


def recover(*replies, restarts=False):
    """Screen an image. Return the trouble, the first exit, and how many replies were not needed."""
    agent = Agent(replies)
    daemons = AgentDaemons({"n1": agent}.get, {"n1": ""}, {})
    daemons.start({"n1": [DaemonSpec(name="db", argv=(), restarts=restarts)]})
    daemons.kill(KEPT_DOWN, ["n1"])
    run = Mock(system=System())
    run.cluster.daemons = daemons
    run.cluster.topology.without.return_value = Mock(nodes=("n1",))
    check = RecoveryCheck(
        run=run,
        image=RestoreImage(
            crash="a kill", is_power_cut=False, images={}, layout=Layout(), checks_data=False
        ),
        operations=Mock(),
        replicas=Mock(),
        needs_set_up=False,
        patience_s=60.0,
        judge_reads=Mock(),
        begin_reads=Mock(),
    )
    try:
        check.perform()
    except TroubleError as error:
        return error.trouble, check.first_exit, len(agent.replies)
    return None, check.first_exit, len(agent.replies)


def test_only_a_daemon_that_restarts_may_start_at_the_second_attempt():
    assert recover(EXITS, READY, restarts=True) == (None, "db on n1 exits: bad header", 0)
    trouble, _, unused = recover(EXITS, READY)
    assert (trouble.is_outage, unused) == (True, 0)
    assert "bad header; it starts only at the second attempt" in trouble.text


def test_a_daemon_that_exits_twice_is_an_outage_and_no_hang():
    trouble, _, unused = recover(EXITS, EXITS, READY)
    assert (trouble.is_outage, trouble.is_hang, unused) == (True, False, 1)


def test_a_daemon_that_hangs_has_not_exited_whatever_its_log_says():
    trouble, first_exit, unused = recover(HANGS, READY)
    assert (trouble.is_hang, first_exit, unused) == (True, None, 1)


@pytest.mark.parametrize(("has_exited", "log"), [(True, "gone"), (False, "replay ended at 7")])
def test_a_rerun_heals_again_only_after_an_exit(has_exited, log):
    error = WaitTimeoutError(f"a daemon did not come up: {log}")
    error.has_daemon_exited = has_exited
    fault = Mock(heal=Mock(side_effect=[error, None]))
    with nullcontext() if has_exited else pytest.raises(StepError):
        _heal(fault)
    assert fault.heal.call_count == 1 + has_exited
