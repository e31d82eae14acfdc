"""Makes small mistakes in the code of `scope.py`, and prints those that no test notices.

Cosmic Ray makes the mutants. Its own runner would write each into the checkout, and run all tests
in a new interpreter; we keep them in memory, and run only the tests that cover them.
"""

import argparse
import os
import sys
from collections import Counter, defaultdict
from collections.abc import Iterator, Mapping, Sequence
from importlib import import_module
from pathlib import Path

from collected_tests import arrange, collect
from equivalents import read_equivalents
from mutant_runs import OPTIONS, tests_pass
from mutants import Mutant, drawn
from scope import AREAS

GOAL = 0.95
_LIBRARIES = ("numpy", "msgspec", "hypothesis.strategies", "re2")
"""Imported once, for all mutants."""


def main() -> int:
    parser = _make_parser()
    options = parser.parse_args()
    area_of = {
        path: name
        for name, area in AREAS.items()
        if not options.area or {name, name.partition("/")[0]}.intersection(options.area)
        for path in area.list_sources()
        if any(part in str(path) for part in options.only)
    }
    mutants, equivalent = _draw(sorted(area_of), options.seed, options.count)
    if not mutants:
        parser.error("there is no mutant: check --count, and --only against scope.py")
    os.environ.setdefault("OPENBLAS_NUM_THREADS", "1")  # threads do not survive a fork
    for name in _LIBRARIES:
        import_module(name)
    by_options = defaultdict(list)
    for mutant in mutants:
        given = AREAS[area_of[mutant.path]].options
        by_options[*given, *["--quick"] * options.quick].append(mutant)
    killed = [it for given, some in by_options.items() for it in _find_killed(some, area_of, given)]
    kills, tried, left_out = (
        Counter(area_of[mutant.path] for mutant in some) for some in (killed, mutants, equivalent)
    )
    for name in sorted(tried | left_out):
        print(_describe_score(name, kills[name], tried[name], left_out[name]))
    print(_describe_score("all", len(killed), len(mutants), len(equivalent)))
    print(f"the goal is {GOAL:.0%}")
    return int(len(killed) / len(mutants) < GOAL)


def _make_parser() -> argparse.ArgumentParser:
    names = sorted({*AREAS, *(name.partition("/")[0] for name in AREAS)})
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--count", type=int, default=200, help="the size of the sample")
    parser.add_argument("--seed", type=int, default=1, help="another seed draws another sample")
    parser.add_argument("--area", nargs="+", choices=names, help="only these areas of scope.py")
    parser.add_argument("--only", nargs="+", default=[""], help="only paths with one of these")
    parser.add_argument("--quick", action="store_true", help="leave out the thorough tests")
    return parser


def _draw(sources: Sequence[Path], seed: int, count: int) -> tuple[list[Mutant], list[Mutant]]:
    """Return a sample, and the mutants that were passed over because they are equivalent."""
    listed, sample, equivalent = read_equivalents(), [], []
    for mutant in drawn(sources, seed):
        if len(sample) >= count:
            break
        (equivalent if mutant.change in listed else sample).append(mutant)
    return sample, equivalent


def _find_killed(
    mutants: Sequence[Mutant], area_of: Mapping[Path, str], options: Sequence[str]
) -> Iterator[Mutant]:
    """Yield the mutants that the tests of their areas notice, and print the other ones."""
    sources = sorted({mutant.path for mutant in mutants})
    files = {name: set(map(str, AREAS[name].list_tests())) for name in map(area_of.get, sources)}
    with collect(sources, [*OPTIONS, *options, *sorted(set().union(*files.values()))]) as collected:
        covering = collected.measure()
        for mutant in mutants:
            path, line, own = mutant.path, mutant.line, files[area_of[mutant.path]]
            tests = covering.of(path, line)
            tests = {name: tests[name] for name in tests if name.partition("::")[0] in own}
            if covering.runs_on_import(path, line):
                survives = tests_pass(path, mutant.source, tests, *OPTIONS, *options)
            else:
                survives = collected.tests_pass(path, line, mutant.source, arrange(tests, covering))
            if survives:
                print(f"survived {len(tests)} tests: {mutant}", flush=True)
            else:
                yield mutant


def _describe_score(area: str, killed: int, tried: int, equivalent: int) -> str:
    share = f"{killed / tried:.1%}" if tried else "-"
    return (
        f"{area:24} killed {killed:4} of {tried:4} {share:>7}, and left out {equivalent} equivalent"
    )


if __name__ == "__main__":
    sys.exit(main())
