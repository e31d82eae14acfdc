"""Makes small mistakes in the code of `scope.py`, and prints those that no test notices.

Cosmic Ray makes the mutants. Its own runner would write each into the checkout, and run all tests
in a new interpreter; `mutant_runs.py` keeps them in memory, and runs the tests that cover them.
"""

import argparse
import os
import sys
from collections import Counter
from collections.abc import Iterator, Sequence
from importlib import import_module
from itertools import islice

from covering_tests import CoveringTests
from mutant_runs import OPTIONS, tests_pass
from mutants import Mutant, drawn
from scope import AREAS, Area

GOAL = 0.85
_LIBRARIES = ("numpy", "msgspec", "hypothesis.strategies", "re2")
"""Imported once, for all mutants."""


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--count", type=int, default=200, help="the size of the sample")
    parser.add_argument("--seed", type=int, default=1, help="another seed draws another sample")
    parser.add_argument("--only", nargs="+", default=[""], help="only paths with one of these")
    options = parser.parse_args()
    in_scope = (path for area in AREAS for path in area.list_sources())
    sources = [path for path in in_scope if any(part in str(path) for part in options.only)]
    mutants = list(islice(drawn(sources, options.seed), max(0, options.count)))
    if not mutants:
        parser.error("there is no mutant: check --count, and --only against scope.py")
    os.environ.setdefault("OPENBLAS_NUM_THREADS", "1")  # threads do not survive a fork
    for name in _LIBRARIES:
        import_module(name)
    killed = Counter(mutant.kind for area in AREAS for mutant in _find_killed(mutants, area))
    for kind, count in Counter(mutant.kind for mutant in mutants).most_common():
        print(f"{killed[kind]:4} of {count:4}  {kind}")
    share = killed.total() / len(mutants)
    print(f"killed {killed.total()} of {len(mutants)} mutants, {share:.1%}; the goal is {GOAL:.0%}")
    return int(share < GOAL)


def _find_killed(mutants: Sequence[Mutant], area: Area) -> Iterator[Mutant]:
    """Yield the mutants of an area that its tests notice, and print its other ones."""
    sources = sorted({mutant.path for mutant in mutants}.intersection(area.list_sources()))
    if not sources:
        return
    covering = CoveringTests.measure(sources, area.list_tests(), *area.options)
    for mutant in (it for it in mutants if it.path in sources):
        tests = covering.of(mutant.path, mutant.line)
        if tests_pass(mutant.path, mutant.source, tests, *OPTIONS, *area.options):
            print(f"survived {len(tests)} tests: {mutant}", flush=True)
        else:
            yield mutant


if __name__ == "__main__":
    sys.exit(main())
