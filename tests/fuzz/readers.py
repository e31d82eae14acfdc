"""All that reads what others wrote, each as one function of bytes.

What may come out is a history, or a run with its verdicts, or the one error for bad input, on one
line that names the place. Anything else is an exception here.
"""

import atexit
import shutil
import tempfile
from collections.abc import Callable, Mapping
from pathlib import Path
from zlib import crc32

from splitbrain.core.errors import UsageError
from splitbrain.core.journal import FRAME, MAGIC, MARK
from splitbrain.engine.store.run_directory import read_resolved, read_schedule
from splitbrain.formats.checking.check import CheckOptions, check_path, show_path
from splitbrain.formats.read import read_history
from splitbrain.util.resource_limits import Limits, within

LIMITS = Limits(time_s=20, memory_mb=1024)
CORPUS = Path(__file__).parent.parent / "testdata/corpus"
SECTION = b"\n== "
"""What stands before the name of each file of a run, whose content follows on the next line."""

_FILES = (
    *("journal", "plan.json", "facts.json", "schedule.json", "resolved.json", "result.json"),
    *("checkers.json", "dumps.json", "messages.jsonl", "history.parquet"),
    *("traces/n1.jsonl", "traces/n2.jsonl", "traces/n3.jsonl", "logs/n1/d.log", "logs/n2/d.cut"),
)


def _read_file(suffix: str) -> Callable[[bytes], None]:
    def read(data: bytes) -> None:
        path = _folder() / f"h{suffix}"
        path.write_bytes(data)
        with within(LIMITS, path):
            _refused_or(lambda: read_history(path).history.validate(), path)

    return read


def _read_run(data: bytes) -> None:
    run = _folder() / "run"
    shutil.rmtree(run, ignore_errors=True)
    for section in (b"\n" + data).split(SECTION)[1:]:
        name, _, content = section.partition(b"\n")
        text = name.decode(errors="replace")
        if text in _FILES:
            path = run / text
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_bytes(_framed(content) if text == "journal" else content)
    _refused_or(lambda: show_path(run, LIMITS), run)
    _refused_or(lambda: read_schedule(run), run)
    _refused_or(lambda: read_resolved(run), run)
    _refused_or(lambda: _judge(run), run)


def _judge(run: Path) -> None:
    result = check_path(run, CheckOptions(limits=LIMITS))
    for name, verdict in result.verdicts.items():
        lines = "\n".join(verdict.reasons)
        assert "the checker crashed" not in lines, f"{name}: {lines}"


def _framed(content: bytes) -> bytes:
    """Make a journal of its payloads, a line each: checksums would stop all that is damaged."""
    if content.startswith(MAGIC):
        return content
    lines = content.splitlines()
    return MAGIC + b"".join(FRAME.pack(MARK, len(line), crc32(line)) + line for line in lines)


def _refused_or(read: Callable[[], object], path: Path) -> None:
    try:
        read()
    except UsageError as error:
        line = str(error)
        assert str(path) in line, f"no place is named: {line}"
        assert line.isprintable(), f"not one line: {line!r}"


def _folder() -> Path:
    if not _made:
        fast = Path("/dev/shm")
        _made.append(Path(tempfile.mkdtemp(dir=fast if fast.is_dir() else None)))
        atexit.register(shutil.rmtree, _made[0], ignore_errors=True)
    return _made[0]


_made: list[Path] = []

READERS: Mapping[str, Callable[[bytes], None]] = {
    "edn": _read_file(".edn"),
    "jsonl": _read_file(".jsonl"),
    "log": _read_file(".log"),
    "parquet": _read_file(".parquet"),
    "run": _read_run,
}
