"""Hosts that outlast their run, so that they can be looked at once it is judged invalid.

A run normally takes its hosts down before it is judged. `LingeringHosts` wraps the hosts to delay
that:

1. `run_in_thread` starts the run, which calls `entered`, `bring_up`, `start`, `stop` and
   `take_down`. Leaving the network and taking the hosts down are only put on an exit stack.
2. When the run has ended, its thread stays alive and executes what `call_in_network` queues.
3. `close` queues None, upon which the thread unwinds the stack and ends.
"""

import contextlib
from collections.abc import Callable, Mapping
from concurrent.futures import Future, wait
from queue import SimpleQueue
from typing import Any

from splitbrain.core.cluster import Cluster
from splitbrain.core.errors import HarnessError
from splitbrain.engine.controller.background import in_background
from splitbrain.engine.controller.hosts import CleanEnd, FreshHosts, RunHosts, Specs
from splitbrain.util.signals import collected_interrupts

_WAIT_S = 0.1


class LingeringHosts(RunHosts):
    """Hosts that stay up until `close`, if their run got as far as collecting evidence.

    The run's thread must stay too. It has entered the cluster's network, and the processes that it
    started would end with it.

    keeps_daemons: whether the daemons also keep running.
    kept: hosts from earlier runs, to use and then hand back. With None, new hosts are created.
    """

    def __init__(
        self, cluster: Cluster, *, keeps_daemons: bool, kept: RunHosts | None = None
    ) -> None:
        self.cluster = cluster
        self._hosts = kept or FreshHosts(cluster)
        self.specs: Specs | None = None
        """The daemons of each node. It is None until the run calls `stop` to collect evidence; if
        it never does, the hosts do not linger."""
        self._keeps_daemons = keeps_daemons
        self._delayed_cleanup = contextlib.ExitStack()
        self._calls: SimpleQueue[Callable[[], object] | None] = SimpleQueue()
        self._run_thread: Future[None] | None = None
        """Completes when the run's thread ends. None before the run is over, and after `close`."""

    def run_in_thread[T](self, perform: Callable[[], T]) -> Future[T]:
        """Perform the run in a thread, which then serves `call_in_network` until `close`."""
        run_outcome: Future[T] = Future()

        def linger() -> None:
            with self._delayed_cleanup:
                outcome = perform()
                self._run_thread = started.result()
                run_outcome.set_result(outcome)
                while (call := self._calls.get()) is not None:
                    call()

        # `linger` stores the future of its own thread in `_run_thread`. But `in_background` returns
        # that future only after starting the thread, so `linger` waits for it through `started`.
        started: Future[Future[None]] = Future()
        started.set_result(in_background(linger, "run"))
        return run_outcome

    def entered(self, cluster: Cluster) -> contextlib.AbstractContextManager[None]:
        """Enter the cluster's network, and stay in it beyond the caller's `with` block."""
        self._delayed_cleanup.enter_context(cluster.entered())
        return contextlib.nullcontext()

    def bring_up(self, note: Callable[[str], None]) -> Specs | None:
        """Make the hosts usable. Return the system's daemons if they are running already."""
        return self._hosts.bring_up(note)

    def start(self, specs: Specs) -> Mapping[str, float] | None:
        return self._hosts.start(specs)

    def stop(self, cluster: Cluster, specs: Specs) -> None:
        """Note that the run is about to collect evidence, and stop the daemons unless they stay."""
        self.specs = specs
        if not self._keeps_daemons:
            cluster.stop()

    def take_down(self, clean: CleanEnd | None) -> None:
        """Remove the hosts or hand them back. clean: None if anything went wrong in the run."""
        has_ended_early = self.specs is None
        if has_ended_early:
            self._hosts.take_down(clean)
        else:
            self._delayed_cleanup.callback(self._hosts.take_down, clean)

    def call_in_network[T](self, act: Callable[[], T]) -> Future[T]:
        """Call a function in a new thread that can reach the nodes."""
        # A thread inherits the network of its creator, so the run's thread has to start it.
        # `started` carries the future of the new thread back to this one.
        started: Future[Future[T]] = Future()
        self._calls.put(lambda: started.set_result(in_background(act, "inside")))
        return started.result()

    def close(self, say: Callable[[str], object]) -> None:
        """Take the hosts down; idempotent. The second Ctrl-C ends the wait for that."""
        run_thread = self._run_thread
        self._run_thread = None
        self._calls.put(None)
        if run_thread is not None and wait_until_done(run_thread, presses=2):
            try:
                run_thread.result()
            except HarnessError as error:
                say(f"teardown: {error}")


def wait_until_done(future: Future[Any], *, presses: int) -> bool:
    """Wait until a future is done, or for `presses` Ctrl-Cs; return whether it is done."""
    with collected_interrupts() as pressed:
        while len(pressed) < presses and not future.done():
            wait([future], _WAIT_S)
    return future.done()
