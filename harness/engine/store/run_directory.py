"""The store: one directory per run, with everything that the run left.

    STORE/latest -> the newest run whose hosts came up
    STORE/SYSTEM-WORKLOAD/TIME/
        plan.json  journal  history.parquet  schedule.json  resolved.json  result.json  run.log
        traces/NODE.jsonl  logs/NODE/DAEMON.log  dumps.json  messages.jsonl  report.html

Nothing in it is code, and reading it imports nothing that it names.
"""

import dataclasses
import errno
import fcntl
import io
import os
import secrets
import time
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from functools import partial
from itertools import chain
from pathlib import Path
from typing import BinaryIO, get_type_hints

import msgspec

from splitbrain.analysis.recovery import legacy
from splitbrain.core.errors import JournalError, StoreError, UsageError
from splitbrain.core.evidence import Evidence, Log, Message, Trace, from_journal
from splitbrain.core.fault import ResolvedFault, Schedule
from splitbrain.core.journal import FaultEvent, JournalSource, Record
from splitbrain.core.names import file_name
from splitbrain.core.plan_migration import StoredSwitches, migrate_plan, read_switches
from splitbrain.core.run import Plan, PlannedOperation
from splitbrain.core.schedule_validation import require_startable
from splitbrain.core.value import Value, require_value
from splitbrain.engine.store.dump_file import DUMPS, encode_dumps, long_dumps
from splitbrain.engine.store.expected_files import SIZES, changed_files, evidence_sizes
from splitbrain.engine.store.history_cache import read_columns, write_columns
from splitbrain.engine.store.journal_file import (
    JournalReader,
    JournalWriter,
    MemoryJournal,
    read_evidence,
    read_journal,
)
from splitbrain.engine.store.log_file import TEXT_LIMIT_BYTES, StoredText, log_of, read_log
from splitbrain.engine.store.seal import seal
from splitbrain.engine.store.trace_file import path_of, read_trace, write_trace
from splitbrain.util.concealed import conceal, require_revealed, reveal
from splitbrain.util.linux import reserve_space
from splitbrain.util.masking import add_names, learn_environment, mask_value
from splitbrain.util.private_folder import make_private_folder
from splitbrain.util.untrusted_files import (
    decode_json,
    is_cut,
    is_file,
    named,
    read_json_file,
    read_regular,
    readable,
    require_no_links,
)

COVERAGE = "coverage.json"
"""The behaviours that a run showed, and the goals that it reached."""
OWN_MACHINE = "machine.json"
"""Which emulated machine a run had, and what was sent to it."""
RESERVE = ".reserve"
RESERVE_BYTES = 64 * 1024
"""Space reserved during a run: enough to write its result on a full disk."""
TRACE_LIMIT_BYTES = 256 * 1024 * 1024

_FIELDS_WITH_STEPS = ("schedule", "resolved", "scenarios", "script", "upgrade_to")
_UNSUITABLE_PATH = frozenset(
    {
        *(errno.EACCES, errno.EEXIST, errno.EISDIR, errno.ELOOP, errno.ENAMETOOLONG),
        *(errno.ENOENT, errno.ENOTDIR, errno.EPERM, errno.EROFS),
    }
)
"""Errors that mean that the user chose an unsuitable path for the store."""


@dataclass(frozen=True, slots=True)
class RunDirectory:
    """The directory of one run. Methods that write raise StoreError with a one-line message."""

    path: Path

    @property
    def journal_path(self) -> Path:
        return self.path / "journal"

    @property
    def log_path(self) -> Path:
        """The path of the harness's own log."""
        return self.path / "run.log"

    @contextmanager
    def under_way(self) -> Iterator[None]:
        """Lock the directory while the run is in progress; the lock ends with this process."""
        folder = os.open(self.path, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
        try:
            with suppress(OSError):  # on a file system without locks, run without one
                fcntl.flock(folder, fcntl.LOCK_EX)  # may wait briefly for `is_under_way`
            yield
        finally:
            os.close(folder)

    def begin(self) -> None:
        """Point the store's `latest` at the run: from now on it has something to show."""
        store = self.path.parent.parent
        with _write_errors(store):
            _link_latest(store / "latest", self.path)

    def create_journal(self) -> JournalWriter:
        return JournalWriter(self.journal_path)

    def read_journal(self) -> tuple[Record, ...]:
        return read_journal(self.journal_path)

    def read_evidence(self) -> Evidence:
        """Return the evidence in the journal. Raises: StoreError, JournalError."""
        return read_evidence(self.journal_path)[0]

    def journal_bytes(self) -> bytes:
        return self.journal_path.read_bytes()

    def follow_journal(self) -> JournalSource:
        """Return a function that reads new records from the journal while it is written."""
        return JournalReader(self.journal_path).read_from

    def write_plan(self, plan: Plan) -> None:
        """Write the plan that repeats the run, and mark the run as made here."""
        self.write_concealed("plan.json", plan_to_value(plan))
        seal(self.path)

    def write_json(self, name: str, value: Value) -> None:
        """Write a value as JSON, atomically, with its secrets masked."""
        self._write_json(name, mask_value(value))

    def write_concealed(self, name: str, value: Value) -> None:
        """Like `write_json`, for a plan or its faults, whose secrets a replay gets back."""
        self._write_json(name, conceal(value))

    def _write_json(self, name: str, value: Value) -> None:
        text = msgspec.json.format(msgspec.json.encode(value), indent=2)
        self.write(name, text + b"\n")

    def write(self, name: str, data: bytes) -> None:
        """Write a file below the directory, atomically."""
        with self.writing(name) as file:
            file.write(data)

    @contextmanager
    def writing(self, name: str) -> Iterator[BinaryIO]:
        """Open a new file, which gets its name when it is complete."""
        target = self.path / name
        with _write_errors(target):
            make_private_folder(target.parent)
            temporary = target.with_name(f".{target.name}.{secrets.token_hex(4)}")
            try:
                with temporary.open("wb") as file:
                    yield file
                temporary.replace(target)
            finally:
                temporary.unlink(missing_ok=True)

    def keep_trace(self, node: str, parts: Iterable[Mapping[str, Value] | str]) -> Trace:
        """Write a trace as it comes, and return it. parts: its records, and a line for each gap."""
        with self.writing(_trace_name(node)) as file:
            write_trace(file, node, parts)
        return read_trace(self.path / _trace_name(node))

    def write_dumps(self, dumps: Mapping[str, Value]) -> None:
        self.write(DUMPS, encode_dumps(dumps))

    def keep_log(self, node: str, daemon: str, pieces: Iterable[bytes]) -> Log:
        """Write a log as it comes, and return it."""
        name = f"{_log_name(node, daemon)}.log"
        with self.writing(name) as file:
            file.writelines(pieces)
        return read_log(self.path / name, node, daemon)

    def _write_log(self, log: Log) -> None:
        name = f"{_log_name(log.node, log.daemon)}.{'cut' if log.is_cut else 'log'}"

        # A long log's `whole` refers to the file that holds its text. If that is the target file,
        # `keep_log` has written it already, and there is nothing to do.
        if log.whole != StoredText(self.path / name):
            with self.writing(name) as file:
                encoded = (piece.encode(errors="surrogateescape") for piece in log.pieces())
                # `original` holds the exact bytes of a log that is not valid UTF-8.
                file.writelines([log.original] if log.original else encoded)

    def reserve(self) -> None:
        """Reserve space for `write_reserved`. Raises: StoreError when the disk is full."""
        target = self.path / RESERVE
        with _write_errors(target), target.open("wb") as file:
            reserve_space(file.fileno(), 0, RESERVE_BYTES)

    def release(self) -> None:
        """Release the reserved space, if any."""
        with suppress(OSError):
            (self.path / RESERVE).unlink(missing_ok=True)

    def write_reserved(self, name: str, value: Value) -> None:
        """Write a value as JSON into the reserved space, which works even on a full disk.

        Raises: StoreError when there is no reserved space, or the value needs more.
        """
        data = msgspec.json.encode(mask_value(value)) + b"\n"
        reserve = self.path / RESERVE
        with _write_errors(self.path / name), reserve.open("r+b") as file:
            if len(data) > RESERVE_BYTES:
                raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))
            file.write(data)
            file.truncate()
            reserve.replace(self.path / name)

    def write_evidence(self, evidence: Evidence) -> None:
        """Write what the nodes left: traces, logs and dumps (the journal is here already).

        The history is also written in columns, which are read much faster than the journal. If
        there is no space for one file, the others are still written.
        Raises: StoreError for the first file that cannot be written, once all were tried.
        """
        errors: list[StoreError] = []
        for write in self._writes(evidence):
            try:
                write()
            except StoreError as error:
                errors.append(error)
        if errors:
            raise errors[0]

    def _writes(self, evidence: Evidence) -> Iterator[Callable[[], object]]:
        """Yield a function for each file that writes it, small files first."""
        if evidence.dumps is not None:
            yield partial(self.write_dumps, evidence.dumps)
        for log in evidence.logs or ():
            yield partial(self._write_log, log)
        for node, trace in (evidence.traces or {}).items():
            if path_of(trace) != self.path / _trace_name(node):
                yield partial(self.keep_trace, node, chain(trace.gaps, trace.records))
        yield lambda: self.write_json(SIZES, dict(evidence_sizes(self.path)))
        if evidence.messages is not None:
            lines = [msgspec.json.encode(message.to_value()) for message in evidence.messages]
            yield partial(self.write, "messages.jsonl", b"".join(line + b"\n" for line in lines))
        if evidence.history is not None:
            yield partial(write_columns, self.path, evidence.history)


class MemoryRun:
    """A run that writes nothing to disk; only its journal is kept, in memory."""

    def __init__(self, name: str) -> None:
        self.path = Path(name)
        self.journal = MemoryJournal()

    def begin(self) -> None: ...

    def create_journal(self) -> MemoryJournal:
        return self.journal

    def read_journal(self) -> tuple[Record, ...]:
        return self.journal.read()

    def read_evidence(self) -> Evidence:
        return from_journal(self.read_journal())

    def journal_bytes(self) -> bytes:
        return bytes(self.journal.data)

    def follow_journal(self) -> JournalSource:
        return self.journal.read_from

    def write_plan(self, plan: Plan) -> None: ...

    def write_json(self, name: str, value: Value) -> None: ...

    def write_concealed(self, name: str, value: Value) -> None: ...

    def keep_log(self, node: str, daemon: str, pieces: Iterable[bytes]) -> Log:
        """Return a log in memory, whose end is cut off if it is long."""
        data = bytearray()
        for piece in pieces:
            data += piece
            if len(data) > TEXT_LIMIT_BYTES:
                break
        is_cut = len(data) > TEXT_LIMIT_BYTES
        return log_of(node, daemon, bytes(data[:TEXT_LIMIT_BYTES]), is_cut=is_cut)

    def keep_trace(self, node: str, parts: Iterable[Mapping[str, Value] | str]) -> Trace:
        """Return a trace in memory, as `RunDirectory.keep_trace` does on disk."""
        all_parts = list(parts)
        return Trace(
            node=node,
            records=tuple(part for part in all_parts if not isinstance(part, str)),
            gaps=tuple(part for part in all_parts if isinstance(part, str)),
        )


@dataclass(frozen=True, slots=True, kw_only=True)
class StoredRun:
    """A run read from the store. warnings: one line for each thing that was lost or is missing."""

    path: Path
    plan: Plan | None
    evidence: Evidence
    schedule: Schedule | None
    result: Value
    switches: StoredSwitches = StoredSwitches()
    warnings: tuple[str, ...] = ()


def create_run(store: Path, plan: Plan) -> RunDirectory:
    """Create the directory of a new run, with its plan in it.

    Raises: UsageError if the store is not a writable directory, StoreError if it is full or broken.
    """
    with store_errors(store):
        run = RunDirectory(_make_new_folder(family_of(store, plan)))
    run.write_plan(plan)
    return run


def _make_new_folder(family: Path) -> Path:
    """Two runs of one second may draw the same name, and then the later one draws again."""
    make_private_folder(family)
    while True:
        path = family / f"{now_for_names()}-{secrets.token_hex(2)}"
        with suppress(FileExistsError):
            make_private_folder(path, exist_ok=False)
            return path


def require_store(store: Path, plan: Plan) -> None:
    """Check that runs of a plan can be stored, before there are any.

    Raises: UsageError if the store is not a writable directory, StoreError if it is full or broken.
    """
    family = family_of(store, plan)
    with store_errors(store):
        make_private_folder(family)
        trial = family / f".trial.{secrets.token_hex(4)}"
        trial.touch()
        trial.unlink()


def family_of(store: Path, plan: Plan) -> Path:
    """Return the directory for all runs of a plan's system and workload."""
    return store / f"{file_name(Path(plan.system).stem)}-{file_name(Path(plan.workload).stem)}"


def now_for_names() -> str:
    """Return the current time in the format used in file names."""
    return time.strftime("%Y%m%dT%H%M%S", time.gmtime())  # a test may have replaced `datetime`


@contextmanager
def store_errors(store: Path) -> Iterator[None]:
    """Convert errors on writing a store to one line: usage errors if its path is unsuitable."""
    try:
        with _write_errors(store):
            yield
    except StoreError as error:
        cause = error.__cause__
        if isinstance(cause, OSError) and cause.errno in _UNSUITABLE_PATH:
            raise UsageError(str(error)) from error
        raise


def _link_latest(link: Path, target: Path) -> None:
    temporary = link.with_name(f".latest.{secrets.token_hex(4)}")
    temporary.symlink_to(os.path.relpath(target, link.parent))
    temporary.replace(link)


def find_run(store: Path, name: str | None) -> Path:
    """Return the directory of a run: a path, a name below the store, or the latest.

    If `latest` is a broken link, as after its run was deleted, return the newest existing run.
    Raises: UsageError when there is no such run.
    """
    if name is None:
        run = _find_first_run(chain([store / "latest"], _newest_first(store)))
        if run is None:
            raise UsageError(f"there are no runs in {store}: start one with `splitbrain run`")
        return run

    candidates = [Path(name), store / name]
    run = _find_first_run(candidates)
    if run is not None:
        return run
    for candidate in candidates:
        if name and candidate.is_dir():
            raise UsageError(f"{candidate} is not a run directory: its journal is missing")
    also = "" if store / name == Path(name) else f" (nor at {store / name})"
    raise UsageError(f"there is no run at {name or 'an empty name'}{also}")


def _find_first_run(candidates: Iterable[Path]) -> Path | None:
    for candidate in candidates:
        if is_file(candidate / "journal"):
            return candidate.resolve()
    return None


def _newest_first(store: Path) -> Iterator[Path]:
    journals = sorted(store.glob("*/*/journal"), key=_sort_key, reverse=True)
    yield from (journal.parent for journal in journals)


def _sort_key(journal: Path) -> tuple[str, int]:
    """Return a key that sorts runs by the TIME in their names, which have the form TIME-ID.

    TIME has only whole seconds, so the modification time of the journal breaks ties.
    """
    return journal.parent.name.partition("-")[0], journal.stat().st_mtime_ns


def is_under_way(path: Path) -> bool:
    """Return whether a run is in progress, including its checkers.

    Such a run holds an exclusive lock on its directory; see `RunDirectory.under_way`.
    """
    try:
        folder = os.open(path, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
    except OSError:
        return False
    try:
        fcntl.flock(folder, fcntl.LOCK_SH | fcntl.LOCK_NB)
    except BlockingIOError:
        return True
    except OSError:
        return False
    finally:
        os.close(folder)
    return False


def is_run(path: Path) -> bool:
    """Return whether a path is the directory of a run."""
    return path.is_dir() and (path / "journal").is_file()


def load_run(path: Path) -> StoredRun:
    """Read a run, even if its controller died during it.

    Raises: UsageError naming the file that cannot be used.
    """
    require_no_links(path)
    evidence, warnings = _read_evidence(path)
    plan, switches = _read_as(path / "plan.json", _read_plan) or (None, StoredSwitches())
    if plan is None:
        warnings.append("plan.json is missing: the run's own checkers are not known")
    facts = _read_json(path / "facts.json")
    # `long_dumps` returns a large file's dumps still encoded, and None for a small file.
    dumps = long_dumps(path) or _read_json(path / DUMPS)
    schedule = _read_as(path / "schedule.json", lambda it: Schedule.from_value(reveal(it)))

    # None means that the logs are missing, and () that there were none. A run that reached its
    # "collect" phase and found no logs has no folder for them, and must get (). Runs of releases
    # that did not record `expected` keep None.
    logs = _read_logs(path / "logs")
    has_collected = evidence.expected is not None and evidence.phase_start_ns("collect") is not None
    if logs is None and has_collected:
        logs = ()

    evidence = dataclasses.replace(
        evidence,
        traces=_read_traces(path / "traces"),
        logs=logs,
        dumps=dumps if isinstance(dumps, Mapping) else None,
        messages=_read_messages(path / "messages.jsonl"),
        facts=legacy.complete_facts(plan, facts if isinstance(facts, dict) else {}),
        changed_files=changed_files(path),
    )
    if dumps is not None and evidence.dumps is None:
        warnings.append("dumps.json is not an object by node and is ignored")
    return StoredRun(
        path=path,
        plan=plan,
        evidence=evidence,
        schedule=schedule,
        result=_read_json(path / "result.json"),
        switches=switches,
        warnings=tuple(warnings),
    )


def _read_plan(value: Value) -> tuple[Plan, StoredSwitches]:
    return plan_from_value(value), read_switches(value)


def _read_evidence(path: Path) -> tuple[Evidence, list[str]]:
    """Return the evidence in a run's journal, and warnings about it.

    The history that is cached in columns is used if possible, because it is faster to read. If that
    cache is missing, damaged or made from another journal, the journal itself is read.
    """
    cached = read_columns(path)
    if cached is not None:
        return cached, []
    try:
        with named(path / "journal"):
            evidence, dropped_bytes = read_evidence(path / "journal")
    except (JournalError, StoreError) as error:
        raise UsageError(str(error)) from error
    if not dropped_bytes:
        return evidence, []
    return evidence, [
        f"the journal ends with an incomplete record of {dropped_bytes} bytes, which is ignored"
    ]


def resolved_of(evidence: Evidence) -> tuple[ResolvedFault, ...]:
    """Return the faults of a run with their resolved targets, in order."""
    seen: dict[str, ResolvedFault] = {}
    for _, event in evidence.faults or ():
        if isinstance(event, FaultEvent) and event.resolved is not None:
            seen[event.fault] = ResolvedFault.from_value(reveal(event.resolved))
    return tuple(seen.values())


def read_resolved(path: Path) -> tuple[ResolvedFault, ...]:
    """Read the resolved faults of a run directory or of a resolved.json.

    Raises: UsageError when it is neither.
    """
    with readable(path):
        stored = is_run(path)
    if stored:
        require_no_links(path)
        evidence, _ = _read_evidence(path)
        with named(path / "journal"):
            return resolved_of(evidence)
    value = read_json_file(path)
    if not isinstance(value, list):
        raise UsageError(f"{path} is not a list of resolved faults")
    with named(path):
        return tuple(ResolvedFault.from_value(reveal(item)) for item in value)


def is_stored_schedule(path: Path) -> bool:
    """Return whether a path for `read_schedule` names a run, or the schedule in its directory."""
    if path.name == "schedule.json":
        return is_run(path.parent)
    return is_run(path)


def read_schedule(path: Path, *, time_limit_s: float | None = None) -> Schedule:
    """Read a schedule file, or the schedule of a run directory.

    time_limit_s: length of the load in which each fault must be able to start; None skips that
    check.
    Raises: UsageError naming the file, and the fault and field if there is one.
    """
    with readable(path):
        file = path / "schedule.json" if path.is_dir() else path
        if file is not path:
            require_no_links(path)
    value = read_json_file(file)
    with named(file):
        schedule = Schedule.from_value(reveal(value))
        if time_limit_s is not None:
            require_startable(schedule, time_limit_s)
    return schedule


def _read_json(path: Path) -> Value:
    return read_json_file(path) if os.path.lexists(path) else None


def _read_as[T](path: Path, read: Callable[[Value], T]) -> T | None:
    """Read a JSON file and convert its value; return None if it is missing or holds null."""
    value = _read_json(path)
    with named(path):
        return None if value is None else read(value)


def _read_traces(folder: Path) -> Mapping[str, Trace] | None:
    if not folder.is_dir():
        return None
    traces: dict[str, Trace] = {}
    files: dict[str, Path] = {}
    for file in sorted(folder.glob("*.jsonl")):
        trace = read_trace(file)
        first = files.setdefault(trace.node, file)
        if first is not file:
            raise UsageError(f"{first} and {file} are both traces of {trace.node}")
        traces[trace.node] = trace
    return traces


def _trace_name(node: str) -> str:
    return f"traces/{file_name(node)}.jsonl"


def _log_name(node: str, daemon: str) -> str:
    return f"logs/{file_name(node)}/{file_name(daemon)}"


def _read_messages(file: Path) -> tuple[Message, ...] | None:
    """Read the file of messages, which has one JSON value a line."""
    if not file.is_file():
        return None
    messages = []
    for number, line in enumerate(io.BytesIO(read_regular(file, TRACE_LIMIT_BYTES)), start=1):
        if is_cut(line):  # the last line was written only in part
            break
        try:
            messages.append(Message.from_value(decode_json(line)))
        except ValueError as error:
            raise UsageError(f"{file}:{number}: this is not a message: {error}") from error
    return tuple(messages)


def _read_logs(folder: Path) -> tuple[Log, ...] | None:
    if not folder.is_dir():
        return None
    files = sorted((*folder.glob("*/*.log"), *folder.glob("*/*.cut")))
    return tuple(read_log(file, file.parent.name, file.stem) for file in files)


@contextmanager
def _write_errors(path: Path) -> Iterator[None]:
    try:
        yield
    except OSError as error:
        advice = "free some space, or choose another directory with --store"
        if error.errno not in (errno.ENOSPC, errno.EDQUOT, errno.EFBIG):
            advice = "choose another directory with --store"
        raise StoreError(f"cannot write {path}: {error.strerror}", advice=advice) from error


def plan_to_value(plan: Plan) -> Value:
    """Return a plan as JSON."""
    return {field.name: _to_value(getattr(plan, field.name)) for field in dataclasses.fields(plan)}


def learn_plan(plan: Plan) -> None:
    """Have the secrets of a plan masked from now on. Raises: UsageError if it lacks some."""
    names = (plan.system, plan.workload, plan.cluster, plan.test.partition("[")[0])
    add_names((*names, *plan.nemeses, *plan.checkers))
    learn_environment()
    require_revealed(
        {
            "options": dict(plan.options),
            "parameters": dict(plan.parameters),
            "cluster_options": dict(plan.cluster_options),
            **{name: _to_value(getattr(plan, name)) for name in _FIELDS_WITH_STEPS},
        }
    )


def _to_value(item: object) -> Value:
    if isinstance(item, (Schedule, ResolvedFault, PlannedOperation)):
        return item.to_value()
    if isinstance(item, msgspec.Struct):
        return require_value(msgspec.json.decode(msgspec.json.encode(item)))
    return [_to_value(part) for part in item] if isinstance(item, tuple) else require_value(item)


def plan_from_value(value: Value) -> Plan:
    """Read a plan of any release from JSON; fields of newer versions are ignored.

    Raises: UsageError when it is something else.
    """
    value = reveal(value)
    if not isinstance(value, dict):
        raise UsageError("this is not the plan of a run: it is not an object")
    value = dict(migrate_plan(value))
    schedule = value.get("schedule")
    fields: dict[str, object] = {
        "schedule": None if schedule is None else Schedule.from_value(schedule),
        "resolved": _convert_list(value.get("resolved"), ResolvedFault.from_value),
        "operations": _convert_list(value.get("operations"), PlannedOperation.from_value),
    }
    types = get_type_hints(Plan)
    for name in (field.name for field in dataclasses.fields(Plan)):
        if name in value and name not in fields:
            try:
                fields[name] = msgspec.convert(value[name], types[name])
            except msgspec.ValidationError as error:
                raise UsageError(f"this is not the plan of a run: {name}: {error}") from error

    try:
        return Plan(**fields)  # type: ignore[arg-type]
    except TypeError as error:
        raise UsageError(f"this is not the plan of a run: {error}") from error


def _convert_list[T](value: Value, convert: Callable[[Value], T]) -> tuple[T, ...] | None:
    return tuple(map(convert, value)) if isinstance(value, list) else None
