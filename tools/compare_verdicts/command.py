"""The command line, and the loop that gives each case to both sides."""

import argparse
import compileall
import shlex
import sys
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from compare_verdicts.cache import Cache
from compare_verdicts.cases import Case
from compare_verdicts.differences import Comparison, count_by_group
from compare_verdicts.judgement import Judgement
from compare_verdicts.selection import IMPORT_FOLDERS, Selection
from compare_verdicts.sides import ComparisonError, Side, lay_out
from compare_verdicts.worker import Worker

BUILD_FOLDER = Path("build/compare-verdicts")


class Judge:
    """Judges cases with one side, unless its cache has the answer."""

    def __init__(self, side: Side, *, is_fresh: bool) -> None:
        self.worker = Worker(side, IMPORT_FOLDERS)
        self._cache = Cache(BUILD_FOLDER / "judgements" / f"{side.folder.name}.jsonl")
        self._is_fresh = is_fresh

    def judge(self, case: Case) -> Judgement:
        judgement = None if self._is_fresh else self._cache.find(case.definition)
        if judgement is None:
            judgement = self.worker.call(case.judge)
            self._cache.add(case.definition, judgement)
        return judgement


def main(words: Sequence[str]) -> int:
    """Compare two commits of the repository in the current folder, and return the exit code."""
    arguments = _parse_arguments(words)
    selection = Selection(
        names=arguments.only.replace(",", " ").split(),
        runs_per_generator=arguments.runs,
        log_count=arguments.logs,
        index_folders=arguments.indexes,
    )
    try:
        old, new = (
            lay_out(Path.cwd(), revision, BUILD_FOLDER.resolve() / "sources")
            for revision in (arguments.base, arguments.new)
        )
        cases = selection.list_cases()
    except ComparisonError as error:
        print(f"compare-verdicts: {error}", file=sys.stderr)
        return 2

    remark = ", whose sources are the same" if old.folder == new.folder else ""
    print(f"{len(cases)} cases, from {old.label} to {new.label}{remark}\n", flush=True)
    comparisons, differences = [], []
    for comparison in compare(cases, old, new, is_fresh=arguments.fresh):
        comparisons.append(comparison)
        if comparison.has_other_verdict or (
            comparison.has_other_details and not arguments.verdicts_only
        ):
            differences.append(comparison)
            print(*comparison.describe(), sep="\n")
            print(f"    repeat: {_format_command(comparison.case, old, new)}\n", flush=True)
    print(*count_by_group(comparisons, differences), sep="\n")
    return 1 if differences else 0


def compare(cases: Sequence[Case], old: Side, new: Side, *, is_fresh: bool) -> Iterator[Comparison]:
    """Yield the comparison of each case as soon as both sides have judged it."""
    if any(case.index for case in cases):
        for side in (old, new):  # a row that may not write bytecode would compile on every start
            compileall.compile_dir(side.folder, quiet=2)

    old_judge = Judge(old, is_fresh=is_fresh)
    is_same = old.folder == new.folder and not is_fresh
    new_judge = old_judge if is_same else Judge(new, is_fresh=is_fresh)
    with ThreadPoolExecutor(1) as pool:
        try:
            for case in cases:
                old_judgement = pool.submit(old_judge.judge, case)
                if case.index or is_same:
                    old_judgement.result()  # two runs in real time would slow each other down
                new_judgement = new_judge.judge(case)
                yield Comparison(case, old_judgement.result(), new_judgement)
        finally:
            old_judge.worker.stop()
            new_judge.worker.stop()


def _format_command(case: Case, old: Side, new: Side) -> str:
    variables = {"BASE": old.commit, "NEW": new.commit, "INDEXES": case.index, "ONLY": case.name}
    words = [f"{name}={value}" for name, value in variables.items() if value]
    return shlex.join(["make", "compare-verdicts", *words, "FRESH=1"])


def _parse_arguments(words: Sequence[str]) -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        prog="compare_verdicts", description="List the verdicts that differ between two commits."
    )
    add = parser.add_argument
    add("indexes", nargs="*", type=Path, help="folders with an INDEX.tsv")
    add("--base", default="HEAD", help="the old commit (default: %(default)s)")
    add("--new", help="the new commit (default: the working tree)")
    add("--only", default="", help="parts, groups or cases, such as runs,logs/7")
    add("--runs", type=int, default=20, help="runs of each generator (default: %(default)s)")
    add("--logs", type=int, default=1500, help="random logs (default: %(default)s)")
    add("--verdicts-only", action="store_true", help="ignore other anomalies and rules")
    add("--fresh", action="store_true", help="judge again what is in the cache")
    return parser.parse_args(words)
