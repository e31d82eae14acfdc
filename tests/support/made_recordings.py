"""Stored runs whose file operations a test makes up, for the sweep of files without hosts."""

import tempfile
from pathlib import Path

import msgspec

from splitbrain.core import journal
from splitbrain.core.crash_states import RECORDING_FILE, FileRecording, Layout
from splitbrain.core.file_operations import FileOperation, FilePoint, FileRecord, InitialFile
from splitbrain.core.journal import Complete, FaultEvent, FaultState, Header, Invoke, Phase
from splitbrain.core.roles import ROLES
from splitbrain.core.run import Plan
from splitbrain.core.script import HISTORY_RESETS
from splitbrain.engine.store.run_directory import RunDirectory
from splitbrain.search.sweep.file_points import survey_files

SETUP_NS, MAIN_NS, END_NS = 1000, 2000, 9000
PLAN = Plan(system="raft", workload="register", nemeses=("kill",))
FILES = {"log": 2, "table": 3}
INITIAL = (
    InitialFile("/data", 1, "folder"),
    *(InitialFile(f"/data/{name}", file, "file") for name, file in FILES.items()),
)


def write(at_ns, data=None, name="log", pattern=None):
    """By default, each write leaves other bytes."""
    point = FilePoint("db", "write", pattern or name, 1)
    data = data or str(at_ns).encode()
    return FileOperation("write", FILES[name], f"/data/{name}", at_ns, point=point, data=data)


def sync(at_ns, name="log"):
    point = FilePoint("db", "sync", name, 1)
    return FileOperation("sync", FILES[name], f"/data/{name}", at_ns, point=point)


def record(*operations, node="n1", **fields):
    usual = {"folders": ("/data",), "initial": INITIAL, "ended_ns": END_NS}
    return FileRecord(node, operations=operations, **usual | fields)


def fault(kind, effect, begun_ns, healed_ns):
    states = {FaultState.INJECTING: begun_ns, FaultState.ACTIVE: begun_ns}
    return [
        FaultEvent(fault=f"{kind}-1", kind=kind, state=state, time_ns=ns, effects={effect: ["n1"]})
        for state, ns in (*states.items(), (FaultState.HEALED, healed_ns))
    ]


def survey(
    *records, requests=(), faults=(), resets_ns=(), lines=(), span_ns=None, roles=None, **fields
):
    """Store a run and survey it. requests: when each write of a client began, and was answered.

    roles: if they are given, only the user's own daemons are surveyed.
    """
    events = [Header(run="it"), Phase(name="setup", time_ns=SETUP_NS)]
    events += [Phase(name="main", time_ns=MAIN_NS), *faults]
    for begun_ns, ended_ns in requests:
        events.append(Invoke(process=0, session=0, f="write", argument=begun_ns, time_ns=begun_ns))
        events.append(Complete(invoke=len(events) - 1, outcome="ok", time_ns=ended_ns))
    recording = FileRecording(records=records, **{"layouts": (Layout(),)} | fields)
    with tempfile.TemporaryDirectory() as folder:
        run = RunDirectory(Path(folder))
        run.write_plan(PLAN)
        run.write_json("facts.json", {HISTORY_RESETS: [*resets_ns], ROLES: roles or {}})
        run.journal_path.write_bytes(journal.MAGIC + b"".join(map(journal.encode, events)))
        if records or fields:
            run.write(RECORDING_FILE, msgspec.msgpack.encode(recording))
        return survey_files(run.path, lines, span_ns, only_own=roles is not None)
