"""Ending long programs when a run is interrupted; needs no root."""

import os
import signal
import threading
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from splitbrain.cluster import packages
from splitbrain.cluster.embedded.cluster import Embedded
from splitbrain.cluster.programs import run_program
from splitbrain.cluster.vagrant.vagrant_command import Vagrant
from splitbrain.core.errors import InterruptedRunError, SetupError

SLOW = """#!/bin/sh
trap 'echo clean >>{folder}/events; exit 130' INT
echo $$ >>{folder}/events
sleep 1000 &
echo $! >{folder}/child
wait
"""


@pytest.fixture(autouse=True)
def _interrupts() -> Iterator[None]:
    """Let programs receive SIGINT, which a shell ignores in background processes."""
    before = signal.signal(signal.SIGINT, signal.default_int_handler)
    yield
    signal.signal(signal.SIGINT, before)


@pytest.fixture
def slow(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """A folder with slow programs that have a child and clean up when interrupted."""
    monkeypatch.setattr("splitbrain.cluster.programs._GRACE_S", 2.0)  # the child ignores SIGINT
    for name in ("apt-get", "vagrant"):
        (tmp_path / name).write_text(SLOW.format(folder=tmp_path))
        (tmp_path / name).chmod(0o755)
    return tmp_path


def is_alive(pid: str) -> bool:
    try:
        return Path(f"/proc/{int(pid)}/stat").read_text().rpartition(")")[2].split()[0] != "Z"
    except OSError:
        return False


@pytest.mark.slow("other cases in CI take all its branches", but=["apt-get"])
@pytest.mark.parametrize("name", ["apt-get", "vagrant"])
def test_interrupt_ends_long_programs_and_their_children(
    slow: Path, monkeypatch: pytest.MonkeyPatch, wait_until: Callable[..., None], name: str
) -> None:
    """The lifecycle calls `interrupt` repeatedly until the step has failed."""

    class LibvirtHost:
        def command(self, argv: tuple[str, ...], variables: object = ()) -> tuple[str, ...]:
            return ("env", f"PATH={slow}:{os.environ['PATH']}", *argv)

    def install() -> None:
        monkeypatch.setattr(packages, "_script", lambda _name: slow / "apt-get")
        packages.run_script(packages.SCRIPT, ("some",), print)

    (slow / "state").mkdir()
    machines = Vagrant(slow / "state", LibvirtHost(), {}, "libvirt")  # type: ignore[arg-type]
    act = install if name == "apt-get" else lambda: machines.up(["n1"], print)
    ended: list[BaseException] = []

    def step() -> None:
        try:
            act()
        except BaseException as error:  # noqa: BLE001 - the test looks at it
            ended.append(error)

    thread = threading.Thread(target=step)
    thread.start()
    wait_until((slow / "child").exists, "the program runs")
    cluster = Embedded(node_count=1)
    while thread.is_alive():
        cluster.interrupt()
        thread.join(0.05)
    assert isinstance(ended[0], InterruptedRunError)
    pid, *rest = (slow / "events").read_text().split()
    assert rest == ["clean"], "it is neither killed at once nor started a second time"
    assert not is_alive(pid)
    assert not is_alive((slow / "child").read_text())


@pytest.mark.thorough
def test_a_program_that_closes_its_outputs_is_ended_at_its_limit() -> None:
    with pytest.raises(SetupError, match="did not end within"):
        run_program(("sh", "-c", "exec sleep 10 >/dev/null 2>&1"), limit_s=0.3)


@pytest.mark.slow("other cases in CI take all its branches")
def test_ctrl_c_in_the_line_callback_ends_the_program(slow: Path) -> None:
    def press(_line: str) -> None:
        raise KeyboardInterrupt

    (slow / "loud").write_text(SLOW.format(folder=slow).replace("wait", "echo here; wait"))
    with pytest.raises(KeyboardInterrupt):
        run_program(("sh", str(slow / "loud")), limit_s=60, on_line=press)
    assert not is_alive((slow / "child").read_text())
