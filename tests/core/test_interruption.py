"""Which signals ask a program to end."""

import os
import signal

import pytest

from splitbrain.util.signals import collected_interrupts


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM, signal.SIGHUP])
def test_a_request_to_end_is_pressed_and_does_not_end_the_program(number: signal.Signals) -> None:
    before = signal.signal(number, signal.SIG_DFL)
    try:
        with collected_interrupts() as pressed:
            os.kill(os.getpid(), number)
            assert pressed == [number]
        assert signal.getsignal(number) is signal.SIG_DFL
    finally:
        signal.signal(number, before)


def test_a_program_begun_by_nohup_does_not_hear_its_terminal_go() -> None:
    before = signal.signal(signal.SIGHUP, signal.SIG_IGN)
    try:
        with collected_interrupts() as pressed:
            os.kill(os.getpid(), signal.SIGHUP)
            assert pressed == []
    finally:
        signal.signal(signal.SIGHUP, before)
