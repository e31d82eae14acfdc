"""Steps of a run that end soon after a stop."""

import threading

import pytest

from splitbrain.core.errors import InterruptedRunError, SetupError
from splitbrain.engine.controller.control import Control

DEADLINE_S = 20.0


def test_a_step_is_interrupted_even_if_it_waits_for_hosts_only_after_the_stop() -> None:
    control, hosts, ended = Control(), threading.Event(), threading.Event()
    begun, interrupted = threading.Event(), threading.Event()

    def bring_up() -> None:
        begun.set()
        assert interrupted.wait(DEADLINE_S)  # there are no hosts yet that could be interrupted
        interrupted.clear()
        hosts.set()
        if interrupted.wait(DEADLINE_S):
            ended.set()
            raise SetupError("the run is being stopped")

    def stop() -> None:
        assert begun.wait(DEADLINE_S)
        control.stop("Ctrl-C")

    threading.Thread(target=stop, daemon=True).start()
    with pytest.raises(InterruptedRunError, match="Ctrl-C"):
        control.run_interruptibly(bring_up, interrupted.set)
    assert hosts.is_set()
    assert ended.is_set()


def test_a_step_that_cannot_be_interrupted_is_left_running_after_its_grace_period() -> None:
    control, over = Control(), threading.Event()
    control.stop("Ctrl-C")
    with pytest.raises(InterruptedRunError):
        control.run_interruptibly(over.wait, lambda: None, grace_s=0.1)
    over.set()


def test_a_step_returns_its_result_and_raises_its_error() -> None:
    def fail() -> None:
        raise SetupError("no such host")

    assert Control().run_interruptibly(lambda: 1, lambda: None) == 1
    with pytest.raises(SetupError, match="no such host"):
        Control().run_interruptibly(fail, lambda: None)
