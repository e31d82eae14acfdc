"""Makes a long run of `raft` or `store` out of a short one, by repeating it on other keys.

Each repetition, a tile, has its own keys, processes, faults and boots, and continues the times, log
indexes, terms and dots of the one before it. A valid run stays valid.
"""

import shutil
from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import cache
from itertools import count
from pathlib import Path
from typing import Any

import msgspec
from msgspec.structs import replace

from splitbrain.checkers.replicas.ring import replicas_of
from splitbrain.core.evidence import Evidence
from splitbrain.core.journal import MAGIC, Complete, FaultEvent, Invoke, Phase, Record, encode
from splitbrain.engine.store.journal_file import read_journal
from splitbrain.engine.store.run_directory import RunDirectory, load_run

Json = dict[str, Any]
Rename = Callable[[str, int], str]
"""Returns the name of a key in a tile."""

COPIED = ("plan.json", "facts.json", "schedule.json", "checkers.json")
APART = 10**7
"""Between the processes, versions and dots of two tiles."""


def tile(source: Path, target: Path, tiles: int) -> None:
    """Write the journal, traces, logs and dumps of a run that has not been judged yet."""
    evidence = load_run(source).evidence
    span_ns = evidence.phases[-1][1].time_ns - evidence.phases[0][1].time_ns
    is_store = all("cells" in dump for dump in evidence.dumps.values())
    rename = _on_same_replicas(evidence) if is_store else lambda key, number: f"{key}.{number}"
    (target / "traces").mkdir(parents=True)
    for name in COPIED:
        shutil.copy(source / name, target)
    with (target / "journal").open("wb") as file:
        file.write(MAGIC)
        records = read_journal(source / "journal")
        file.writelines(map(encode, _journal(records, tiles, span_ns, rename)))
    traces = {node: [*trace.records] for node, trace in evidence.traces.items()}
    moved = _store_records(rename) if is_store else _raft_records(traces)
    encode_lines = msgspec.json.Encoder().encode_lines
    for node, own in traces.items():
        with (target / "traces" / f"{node}.jsonl").open("wb") as file:
            file.write(encode_lines([{"trace": node, "gaps": []}]))
            for number in range(tiles):
                later = (moved(_later(item, number, span_ns), number) for item in own)
                file.write(encode_lines(later))
    run = RunDirectory(target)
    for log in evidence.logs:
        run.keep_log(log.node, log.daemon, [log.text.encode(errors="surrogateescape")] * tiles)
    dumps = {node: {**dump} for node, dump in evidence.dumps.items()}
    for dump in dumps.values() if is_store else ():
        dump["cells"] = [moved({**cell}, at) for at in range(tiles) for cell in dump["cells"]]
    run.write_dumps(dumps)


def _journal(
    records: Sequence[Record], tiles: int, span_ns: int, rename: Rename
) -> Iterator[Record]:
    """Yield the records from the main phase on for each tile, with the phases of the last one."""
    main = next(at for at, r in enumerate(records) if isinstance(r, Phase) and r.name == "main") + 1
    yield from records[:main]
    index = main
    for number in range(tiles):
        indexes: dict[int, int] = {}
        for at, record in enumerate(records[main:], main):
            changes: Json = {"time_ns": record.time_ns + number * span_ns}
            if isinstance(record, Invoke):
                indexes[at] = index
                changes["process"] = record.process + number * APART
                changes["key"] = rename(record.key, number)
            elif isinstance(record, Complete):
                changes["invoke"] = indexes[record.invoke]
                changes["version"] = record.version and record.version + number * APART
            elif isinstance(record, FaultEvent) and number:
                changes["fault"] = f"{record.fault}.{number}"
            elif isinstance(record, Phase) and number < tiles - 1:
                continue
            yield replace(record, **changes)
            index += 1


def _later(record: Json, number: int, span_ns: int) -> Json:
    return {
        **record,
        "boot": f"{record['boot']}.{number}",
        "boot_ns": record["boot_ns"] + number * span_ns,
        "wall_ns": record["wall_ns"] + number * span_ns,
    }


def _raft_records(traces: Mapping[str, Sequence[Json]]) -> Callable[[Json, int], Json]:
    """Return a function that moves a record into a tile, which begins with a snapshot."""
    records = [record for own in traces.values() for record in own]
    terms = max(record.get("term", 0) for record in records) + 1
    last = max((item for item in records if item["event"] == "commit"), key=lambda c: c["index"])
    empty = records[0]["hash"]
    steps = dict.fromkeys(("index", "first", "last", "last_index", "base", "from"), last["index"])
    steps |= dict.fromkeys(("term", "entry_term"), terms)

    def moved(record: Json, number: int) -> Json:
        for name in steps.keys() & record.keys():
            record[name] += number * steps[name]
        for name in ("hash", "base_hash"):
            if record.get(name) == empty:
                record[name] = f"{last['hash']}{number - 1}"
            elif record.get(name):
                record[name] += str(number)
        if "hashes" in record:
            record["hashes"] = [f"{digest}{number}" for digest in record["hashes"]]
            record["terms"] = [term + number * terms for term in record["terms"]]
        return record

    return moved


def _store_records(rename: Rename) -> Callable[[Json, int], Json]:
    """Return a function that moves a record or a cell into a tile."""

    def moved(record: Json, number: int) -> Json:
        def dot(old: Sequence[Any]) -> list[Any]:
            return [old[0], old[1] + number * APART, *old[2:]]

        if "key" in record:
            record["key"] = rename(record["key"], number)
        if "number" in record:
            record["number"] += number * APART
        if "dot" in record:
            record["dot"] = dot(record["dot"])
        for name in record.keys() & {"seen", "context"}:
            clock, dots = record[name]["clock"], record[name]["dots"]
            record[name] = {"clock": dict(map(dot, clock.items())), "dots": [*map(dot, dots)]}
        if "versions" in record:
            record["versions"] = [
                moved({**item}, number) if isinstance(item, dict) else dot(item)
                for item in record["versions"]
            ]
        return record

    return moved


def _on_same_replicas(evidence: Evidence) -> Rename:
    """Return a function that finds a new name for a key, for which the ring has the same nodes."""
    dump = next(iter(evidence.dumps.values()))
    ring = dump["ring"]
    points = tuple(map(tuple, ring["points"]))

    def replicas(key: str) -> Sequence[str]:
        return replicas_of(key, points, dump["members"], ring["bits"], ring["n"])

    @cache
    def rename(key: str, number: int) -> str:
        wanted, names = replicas(key), (f"{key}.{number}.{attempt}" for attempt in count())
        return next(name for name in names if replicas(name) == wanted)

    return rename
