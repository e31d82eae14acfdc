"""Test the progress report of a running run."""

import errno
import io
import re
import threading
import time
from functools import partial
from types import SimpleNamespace

import pytest
from rich.console import Console

from splitbrain.core.run import Activity, Progress
from splitbrain.engine.report.glyphs import ASCII, UNICODE
from splitbrain.engine.report.terminal import progress_line
from splitbrain.engine.report.terminal.console import show_result
from splitbrain.engine.report.terminal.live import PENDING_LIMIT, LiveReport
from splitbrain.engine.report.terminal.live_view import LiveView
from splitbrain.util.polling import tries

COUNTS = {"ok": 1200, "fail": 3, "info": 1}
RATES = {"ok": 400.0, "fail": 1.0, "info": 0.0}


def moment(phase: str, elapsed_s: float, began_s: float = 0.0, **fields) -> Progress:
    return Progress(phase=phase, elapsed_s=elapsed_s, phase_elapsed_s=elapsed_s - began_s, **fields)


def loaded(elapsed_s: float, **fields) -> Progress:
    values = {"counts": COUNTS, "rates_hz": RATES, "phase_limit_s": 30.0} | fields
    return moment("main", elapsed_s, 2.0, **values)


def run_through(report: LiveReport, samples) -> None:
    report.started(samples.PLAN, samples.PATH)
    report.message(Activity("bringing up 5 embedded hosts"))
    for tenth in range(20):
        report.progress(moment("up", tenth / 10))
    for quarter in range(8, 60):
        active = ("partition n1,n2",) if 20 <= quarter < 40 else ()
        report.progress(loaded(quarter / 4, active=active))


@pytest.mark.parametrize("verbose", [False, True])
def test_a_short_run_without_a_terminal_prints_its_steps_only_on_request(samples, verbose):
    console = samples.plain_console()
    with LiveReport(console, verbose=verbose) as report:
        run_through(report, samples)
        report.message("warning: slow")
    steps = [
        "   0.0 s  bringing up 5 embedded hosts",
        "   0.0 s  up 0.0 s",
        "   2.0 s  main 0.0 s of 30.0 s  1,200 ok, 3 refused, 1 outcome unknown  401/s",
    ]
    assert samples.written(console).splitlines() == [
        f"raft register · seed 42 · bug unchecked-leader-reads · {samples.PATH}",
        *steps * verbose,
        "  14.8 s  warning: slow",
    ]


def test_without_a_terminal_the_latest_state_is_repeated_even_if_the_run_is_silent(
    samples, monkeypatch
):
    monkeypatch.setattr("splitbrain.engine.report.terminal.live.PLAIN_S", 0.01)
    console = samples.plain_console()
    with LiveReport(console) as report:
        report.progress(loaded(7.0, active=("kill n1",)))
        assert any("401/s  faults: kill n1" in samples.written(console) for _ in tries(20))
        report.message(Activity("judging"))
        assert any(samples.written(console).count("judging") > 1 for _ in tries(20))


def test_many_runs_print_their_progress_every_30_seconds_without_a_terminal(samples, monkeypatch):
    now_s, console = 0, samples.plain_console()
    monkeypatch.setattr(progress_line, "time", SimpleNamespace(monotonic=lambda: now_s))
    with progress_line.ProgressLine(console, quiet=False) as line:
        for now_s in range(70):
            line.update(partial(str, now_s))
    assert samples.written(console).split() == ["30", "60"]


def test_the_display_changes_in_place_on_a_terminal(samples):
    console = samples.terminal_console(color_system=None)
    with LiveReport(console) as report:
        run_through(report, samples)
        deadline = time.monotonic() + 20
        while "12.8 of 30 s" not in samples.written(console):
            assert time.monotonic() < deadline
            report.progress(loaded(14.75, active=("kill n3",)))
            time.sleep(0.01)
    text = samples.written(console)
    assert "up 2.0 › main" in text  # noqa: RUF001
    assert "1,200 ok 400/s   3 refused 1/s   1 outcome unknown 0/s" in text
    assert "bringing up 5 embedded hosts" in text
    assert "\x1b[?25l" in text
    assert text.rindex("\x1b[?25h") > text.rindex("\x1b[?25l"), "the cursor is shown again"


def test_a_dumb_terminal_gets_plain_lines(samples):
    console = Console(file=io.StringIO(), force_terminal=True, width=80, _environ={"TERM": "dumb"})
    with LiveReport(console, verbose=True) as report:
        run_through(report, samples)
    assert "\x1b[?25l" not in samples.written(console)
    assert "   2.0 s  main 0.0 s of 30.0 s" in samples.written(console)


def test_quiet_report_prints_nothing(samples):
    console = samples.plain_console()
    with LiveReport(console, quiet=True) as report:
        run_through(report, samples)
    assert samples.written(console) == ""


def test_final_report_follows_the_progress(samples):
    console = samples.plain_console()
    report = LiveReport(console)
    run_through(report, samples)
    report.close()
    show_result(console, samples.found_invalid())
    text = samples.written(console)
    assert text.index("· seed 42 · bug") < text.index(" INVALID  stale-read")
    assert text.splitlines()[-1].startswith("next  splitbrain shrink store/raft-register/")
    report.message("too late")
    report.progress(moment("done", 99))
    report.close()
    assert samples.written(console) == text


@pytest.mark.parametrize(
    "hostile", ["[red]x[/red]", "\x1b[2J\x9b", "two\nlines", "\u202e", "\ud800"]
)
def test_control_characters_are_escaped(samples, hostile):
    for console in (samples.plain_console(), samples.ascii_console()):
        with LiveReport(console, verbose=True) as report:
            report.message(hostile)
            report.progress(moment(hostile, 0.0))
            report.progress(loaded(5.0, active=(hostile,)))
        text = samples.written(console)
        assert not set(text) & set("\x1b\x9b\u202e\ud800")
        assert len(text.splitlines()) == 3
        assert ("[red]" in text) == ("[red]" in hostile)


class _Broken(io.StringIO):
    def write(self, text: str) -> int:
        raise BrokenPipeError

    def fileno(self) -> int:
        raise io.UnsupportedOperation


class _Full(io.StringIO):
    def write(self, text: str) -> int:
        raise OSError(errno.ENOSPC, "full")


class _Stuck(io.StringIO):
    """A terminal that has stopped until it is let go."""

    def __init__(self) -> None:
        super().__init__()
        self.go = threading.Event()
        self.reached = threading.Event()

    def write(self, text: str) -> int:
        self.reached.set()
        assert self.go.wait(60)
        return super().write(text)


@pytest.mark.parametrize("terminal", [False, True])
@pytest.mark.parametrize("begins", [False, True])
def test_closed_pipe_is_ignored_and_not_logged(samples, terminal, begins, caplog):
    console = Console(file=_Broken(), force_terminal=terminal, _environ={"TERM": "xterm"}, width=80)
    report = LiveReport(console)
    if begins:
        run_through(report, samples)
    report.close()
    assert caplog.records == []


def test_final_report_raises_write_errors(samples):
    console = Console(file=_Full(), width=80)
    report = LiveReport(console)
    run_through(report, samples)
    report.close()
    with pytest.raises(OSError, match="full"):
        show_result(console, samples.found_valid())


def test_blocked_terminal_does_not_delay_the_run(samples):
    file = _Stuck()
    report = LiveReport(Console(file=file, width=80))
    report.message("first")
    assert file.reached.wait(20)
    for _ in range(3 * PENDING_LIMIT):  # the file is held shut: that this ends is the test
        report.progress(loaded(3.0))
        report.message("more")
    assert file.getvalue() == ""
    file.go.set()
    report.close()
    assert "first" in file.getvalue()


def test_messages_from_several_threads(samples):
    console = samples.plain_console()
    with LiveReport(console) as report:

        def speak(number: int) -> None:
            for _ in range(50):
                report.message(f"thread {number} speaks")
                report.progress(loaded(float(number)))

        threads = [threading.Thread(target=speak, args=(n,)) for n in range(4)]
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join()
    lines = samples.written(console).splitlines()
    assert sum("speaks" in line for line in lines) == 200
    assert all(re.search(r"thread \d speaks$|main .* of 30.0 s", line) for line in lines)


@pytest.mark.thorough(after=1)
@pytest.mark.parametrize("width", [30, 60, 80, 200])
@pytest.mark.parametrize("glyphs", [UNICODE, ASCII])
def test_the_view_fits_its_width(width, glyphs):
    view = LiveView(glyphs)
    for number, phase in enumerate(("up", "install", "setup", "main", "heal", "settle", "final")):
        for step in range(40):
            counts = {"ok": 12_345_678, "fail": step, "info": 0}
            view.see(
                moment(
                    phase,
                    number * 100 + step,
                    number * 100,
                    counts=counts,
                    rates_hz={"ok": 1000.0 * step},
                    phase_limit_s=30.0 if number % 2 else None,
                    active=tuple(f"kill n{node}" for node in range(step % 9)),
                )
            )
            for line in view.lines(width).split("\n"):
                assert line.cell_len <= width
                assert line.plain.isascii() or glyphs is UNICODE
            assert phase in view.plain()


def test_live_view_layout():
    view = LiveView(UNICODE)
    view.see(moment("up", 1.0))
    for step in range(9):
        rates = {"ok": 100.0 * step, "fail": 2.0}
        view.see(loaded(2.0 + step, rates_hz=rates, active=("partition n1,n2", "kill n3")))
    assert [line.plain.rstrip() for line in view.lines(70).split("\n")] == [
        " up 2.0 › main                                                 10.0 s",  # noqa: RUF001
        " ━━━━━━━━━━━─────────────────────────────  8.0 of 30 s",
        " 1,200 ok 800/s   3 refused 2/s   1 outcome unknown 0/s   ▁▁▂▃▄▅▅▆▇█",
        " partition n1,n2 · kill n3",
    ]


def test_live_view_is_empty_before_the_first_snapshot():
    view = LiveView(UNICODE)
    assert view.lines(80).plain == ""
    assert view.plain() == ""


def test_repeated_phase_is_listed_twice():
    view = LiveView(UNICODE)
    assert view.see(moment("heal", 1.0))
    assert not view.see(moment("heal", 2.0))
    assert view.see(moment("down", 3.0, 2.5))
    assert view.see(moment("heal", 4.0, 3.5))
    assert view.past == [("heal", 2.5), ("down", 1.0)]
