"""Hunt releases of storage libraries, and print which of their known bugs were found."""

import argparse
import json
import sys
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from released_bugs import Bug, Table, read_table
from servers import BUILD, HERE, build

from splitbrain.core.errors import SetupError
from splitbrain.core.fault_history import fault_lives
from splitbrain.core.journal import FaultEvent, RecordStream

sys.path.append(str(HERE.parent))
from measured_hunts import Result, begin_table, hunt_all, parse_arguments, print_row

STATES = ("faulty", "repaired", "current")


@dataclass(frozen=True, slots=True)
class Case:
    """A row of the table: a bug, and a release in which it is looked for."""

    name: str
    bug: Bug
    state: str
    release: str
    seed: int

    @property
    def hunt(self) -> str:
        """The name of its hunt, which serves all bugs of the release."""
        return f"{self.bug.library}-{self.release}-seed-{self.seed}"


def cases_of(table: Table, names: Sequence[str], states: Sequence[str], seeds: range) -> list[Case]:
    """Return the cases of these bugs or libraries; of all if there are no names."""
    cases = []
    for name, bug in table.bugs.items():
        if names and name not in names and bug.library not in names:
            continue
        releases = (bug.faulty, bug.repaired, table.libraries[bug.library].current)
        for state, release in zip(STATES, releases, strict=True):
            if release and state in states:
                cases += [Case(name, bug, state, release, seed) for seed in seeds]
    return cases


def is_bug(bug: Bug, finding: Mapping[str, Any]) -> bool:
    """Return whether a finding of `hunt --json` has a sign of this bug."""
    texts = (finding["anomaly"], finding["explanation"], *finding["also"], *finding["signatures"])
    return any(
        sign.matches("\n".join(texts), effects)
        for effects in map(_effects_in, finding["runs"].values())
        for sign in bug.counts
    )


def _effects_in(run: str) -> set[str]:
    records = enumerate(RecordStream(Path(run, "journal").read_bytes()))
    lives = fault_lives((at, event) for at, event in records if isinstance(event, FaultEvent))
    return {effect for life in lives for effect, nodes in life.effects.items() if nodes}


def main() -> int:
    """Print rows as each hunt ends, and then the totals."""
    given, table = _arguments(), read_table()
    names = " ".join(given.names).replace(",", " ").split()
    if unknown := {*names}.difference(table.bugs, table.libraries):
        sys.exit(f"there is no bug or library {min(unknown)}: see {HERE / 'bugs.toml'}")
    cases = cases_of(table, names, given.releases, range(given.seed, given.seed + given.seeds))
    options = {case.hunt: _options(case, table, fail_fast=given.fail_fast) for case in cases}
    root = begin_table("bug", given.store)
    results: dict[str, Result] = {}
    found = dict.fromkeys(STATES, 0)
    for hunt, result in hunt_all(options, root, given):
        results[hunt] = result
        for case in cases:
            if case.hunt == hunt:
                found[case.state] += _report(case, result)
    for state in STATES:
        if done := [results[case.hunt] for case in cases if case.state == state]:
            print_row(f"**{state}**", f"{found[state]} of {len(done)}", "", done)
    if found["faulty"] < given.expect:
        sys.exit(f"{found['faulty']} hunts found their bug, but --expect is {given.expect}")
    if found["repaired"]:
        sys.exit("a repaired release has the signs of its bug: trace that finding")
    return int(any(result.error for result in results.values()))


def _arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("names", nargs="*", help="bugs or libraries [all]")
    parser.add_argument(
        "--releases", nargs="+", choices=STATES, default=STATES[:1], help="[faulty]"
    )
    parser.add_argument("--seed", type=int, default=1, help="the first seed [1]")
    parser.add_argument("--seeds", type=int, default=1, help="hunts of each release [1]")
    parser.add_argument("--fail-fast", action="store_true", help="stop at a finding of any bug")
    return parse_arguments(parser, BUILD)


def _options(case: Case, table: Table, *, fail_fast: bool) -> list[str]:
    """Build the server of a case, and return the options of its hunt."""
    library = table.libraries[case.bug.library]
    try:
        home = build(case.bug.library, library, case.release)
    except SetupError as error:
        sys.exit(f"{case.bug.library} {case.release} was not built: {error}")
    return [
        *("--system", str(HERE / "system.py"), "--home", str(home)),
        *("--seed", str(1000 * case.seed)),  # its runs take the following seeds
        *(f"--option={name}={json.dumps(value)}" for name, value in library.options.items()),
        *(["--fail-fast"] if fail_fast else []),
    ]


def _report(case: Case, result: Result) -> bool:
    """Print the row of a case, with other findings in brackets; return whether it was found."""
    own = [finding for finding in result.findings if is_bug(case.bug, finding)]
    anomalies = (it["anomaly"] if it in own else f"({it['anomaly']})" for it in result.findings)
    name = f"{case.name}, {case.state} {case.release}, seed {case.seed}"
    print_row(name, "yes" if own else "no", ", ".join(anomalies), [result])
    return bool(own)


if __name__ == "__main__":
    sys.exit(main())
