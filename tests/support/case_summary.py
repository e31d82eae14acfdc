"""Prints the slowest and the failed cases of a run of CI: case_summary.py FOLDER.

The folders beside it hold earlier runs of this checkout. A case that has also failed there may
fail by chance, and is shown with its count.
"""

import sys
from collections import Counter
from pathlib import Path

from recorded_results import Results

SLOWEST = 20


def main(folder: Path) -> None:
    recorded = Results(folder).read_all()
    cases = [(case, result) for case, result in recorded if result.commit == folder.name]
    print(f"ci: the slowest of {len(cases):,} cases; all are in {folder}")
    for case, result in sorted(cases, key=lambda row: -row[1].seconds)[:SLOWEST]:
        print(f"{result.seconds:6.0f} s  {case}")

    runs = Counter(case for case, _ in recorded)
    failures = Counter(case for case, result in recorded if result.outcome == "failed")
    failed_now = {case for case, result in cases if result.outcome == "failed"}
    for case, count in failures.items():
        word = "FAILED" if case in failed_now else "failed earlier"
        print(f"ci: {word} {case} ({count} of {runs[case]} times here)")


if __name__ == "__main__":
    main(Path(sys.argv[1]))
