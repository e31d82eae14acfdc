"""Chooses the cases of a comparison by name and number."""

import hashlib
import sys
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from compare_verdicts import indexes
from compare_verdicts.cases import Case
from compare_verdicts.sides import ComparisonError

TOOL = Path(__file__).resolve().parent
TESTS = TOOL.parent.parent / "tests"
IMPORT_FOLDERS = (TOOL.parent, TESTS, TESTS / "support")
"""Where this tool and the definitions of its cases are imported from, for both commits."""
COMMON_FILES = (
    TOOL / "judgement.py",
    TESTS / "support" / "timed_runs.py",
    TESTS.parent / "constraints.txt",
)
"""If one of these changes, all runs and logs are judged again."""


@dataclass(frozen=True, kw_only=True)
class Selection:
    """Which cases are wanted."""

    names: Sequence[str]
    """Parts (runs, logs, indexes), groups (backlogs) and cases (backlogs/3). Empty means all."""
    runs_per_generator: int
    log_count: int
    index_folders: Sequence[Path]

    def list_cases(self) -> list[Case]:
        """Return the cases. Raises: ComparisonError for a name that selects none."""
        rows = [row for folder in self.index_folders for row in indexes.list_rows(folder)]
        cases = [*self._list_logs(), *filter(self._is_row_wanted, rows)]
        # Importing the generators takes seconds, so it is done only if they may be meant.
        other_groups = {"logs", "indexes", *(row.group for row in rows)}
        if not self.names or any(name.split("/")[0] not in other_groups for name in self.names):
            cases = [*self._list_runs(), *cases]

        known_names = {name for case in cases for name in (case.name, case.group)}
        known_names |= {"runs", "indexes"} if rows else {"runs"}
        if unknown_names := sorted(set(self.names) - known_names):
            raise ComparisonError(
                f"no case matches {', '.join(unknown_names)}: name runs, logs, a generator of "
                "generators.py, an index of INDEXES, or one of their cases, such as logs/7"
            )
        return cases

    def _list_runs(self) -> Iterator[Case]:
        from compare_verdicts.generators import GENERATORS  # noqa: PLC0415
        from compare_verdicts.runs import judge_run  # noqa: PLC0415

        files = [getattr(module, "__file__", None) for module in list(sys.modules.values())]
        test_files = [Path(file) for file in files if file and Path(file).is_relative_to(TESTS)]
        files_hash = _hash_files(TOOL / "runs.py", *test_files)
        for group, generate in GENERATORS.items():
            for number in self._choose_numbers("runs", group, self.runs_per_generator):
                definition = generate(number)
                yield Case(
                    name=f"{group}/{number}",
                    description=repr(definition),
                    files_hash=files_hash,
                    judge=partial(judge_run, definition),
                )

    def _list_logs(self) -> Iterator[Case]:
        numbers = self._choose_numbers("logs", "logs", self.log_count)
        if not numbers:
            return
        from compare_verdicts.random_logs import draw_log  # noqa: PLC0415

        files_hash = _hash_files(TOOL / "random_logs.py")
        for number in numbers:
            log = draw_log(number)
            yield Case(
                name=f"logs/{number}", description=repr(log), files_hash=files_hash, judge=log.judge
            )

    def _is_row_wanted(self, row: Case) -> bool:
        return not self.names or bool({"indexes", row.group, row.name} & set(self.names))

    def _choose_numbers(self, part: str, group: str, count: int) -> list[int]:
        is_all_wanted = not self.names or part in self.names or group in self.names
        numbers = set(range(count if is_all_wanted else 0))
        for name in self.names:
            named_group, _, number = name.partition("/")
            if named_group == group and number.isdecimal():
                numbers.add(int(number))
        return sorted(numbers)


def _hash_files(*files: Path) -> str:
    contents = (file.read_bytes() for file in sorted({*COMMON_FILES, *files}))
    return hashlib.sha256(b"\0".join(contents)).hexdigest()
