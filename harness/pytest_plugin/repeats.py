"""`--splitbrain-repeat N`: runs each test with N seeds, and merges them for the suite's report.

The seed is a parameter of the test, so pytest counts, selects and distributes each repetition like
any test. Its id ends with the seed, as in `test_failover[seed=3]` or `test_failover[etcd-seed=3]`.
"""

import argparse
import re
from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING

import pytest

from splitbrain.util.plurals import count_text

if TYPE_CHECKING:
    from splitbrain.engine.report.suite import SuiteTest

OPTION = "--splitbrain-repeat"
SEED_FIXTURE = "_splitbrain_seed"
MOST_REPEATS = 10_000
NOT_REPEATED = (
    f"{OPTION} cannot repeat a unittest class, or a test that gets its runner by getfixturevalue; "
    "it ran once, so run pytest again with another --splitbrain-seed"
)
_SEED_IN_ID = re.compile(r"\[seed=(\d+)\]$|-seed=(\d+)(?=\]$)")


def parse_count(text: str) -> int:
    """Return the value of the option."""
    if not (text.isdecimal() and 1 <= int(text) <= MOST_REPEATS):
        raise argparse.ArgumentTypeError(f"give a number of seeds from 1 to {MOST_REPEATS}")
    return int(text)


def parametrize_seeds(metafunc: pytest.Metafunc, *, shares_cluster: bool) -> None:
    """Let a test run once for each seed, if it uses splitbrain and repeats were asked for."""
    count = metafunc.config.getoption(OPTION)
    if count > 1 and SEED_FIXTURE in metafunc.fixturenames:
        first = metafunc.config.getoption("--splitbrain-seed")
        metafunc.parametrize(
            SEED_FIXTURE,
            range(first, first + count),
            indirect=True,
            ids=lambda seed: f"seed={seed}",
            # pytest orders tests by such a parameter, so that each seed starts a cluster only once.
            scope="session" if shares_cluster else "function",
        )


def is_left_out(item: pytest.Item) -> bool:
    """Return whether repeats were asked for, but pytest could not give a test that parameter."""
    parameters = getattr(getattr(item, "callspec", None), "params", ())
    return item.config.getoption(OPTION) > 1 and SEED_FIXTURE not in parameters


def merge_repeats(tests: Sequence[SuiteTest]) -> list[SuiteTest]:
    """Return one test in place of the repetitions of each."""
    by_id: dict[str, dict[int, SuiteTest]] = {}
    merged = []
    for test in tests:
        if (found := _SEED_IN_ID.search(test.id)) is None:
            merged.append(test)
        else:
            by_id.setdefault(_SEED_IN_ID.sub("", test.id), {})[int(found[1] or found[2])] = test

    # A test's part of a shared cluster finds its seed in the entry of the whole run.
    entries = (entry for test in tests for entry in test.entries)
    seeds_by_path = {entry.path: entry.seed for entry in entries if entry.seed is not None}
    return merged + [_merge(name, by_seed, seeds_by_path) for name, by_seed in by_id.items()]


def _merge(
    test_id: str, by_seed: Mapping[int, SuiteTest], seeds_by_path: Mapping[str | None, int]
) -> SuiteTest:
    """Return the repetition with the worst outcome and the lowest seed, with the runs of all."""
    from msgspec import structs  # noqa: PLC0415 - keeps pytest quick

    from splitbrain.engine.report.suite import OUTCOMES  # noqa: PLC0415

    seeds = sorted(by_seed, key=lambda seed: (OUTCOMES.index(by_seed[seed].outcome), seed))
    tests = [by_seed[seed] for seed in seeds]

    # A test may pass its own seeds. So repetitions differ only if those of their runs do.
    failures_by_seeds: dict[frozenset[int], list[bool]] = {}
    for seed, test in zip(seeds, tests, strict=True):
        if test.outcome not in ("skipped", "interrupted"):
            used = frozenset(seeds_by_path.get(entry.path, seed) for entry in test.entries)
            has_failed = test.outcome == "failed"
            failures_by_seeds.setdefault(used or frozenset([seed]), []).append(has_failed)

    return structs.replace(
        tests[0],
        id=test_id,
        repeats=_describe_failures([*failures_by_seeds.values()], seeds[0]),
        duration_s=sum(test.duration_s for test in tests),
        entries=[entry for test in tests for entry in test.entries],
        warnings=[*dict.fromkeys(text for test in tests for text in test.warnings)],
    )


def _describe_failures(failures: Sequence[Sequence[bool]], failed_seed: int) -> str:
    """Return how many seeds failed. failures: for each, whether each of its repetitions did."""
    if not failures:
        return ""
    failed = sum(map(any, failures))
    text = f"{failed} of {count_text(len(failures), 'seed')} failed"
    if (repetitions := sum(map(len, failures))) > len(failures):
        count = f"{sum(map(sum, failures))} of {repetitions} repetitions"
        return f"{text} ({count}): the test passes its own seed"
    if failed:
        text += f" ({failed / len(failures):.0%}); repeat one with --splitbrain-seed {failed_seed}"
    return text
