"""Finds the stored run of a hunt's finding by the finding's name."""

from __future__ import annotations

from pathlib import Path

from splitbrain.core.errors import UsageError
from splitbrain.store.summary_file import HuntSummary, read_summary


def run_of_finding(store: Path, name: str) -> Path | None:
    """Return the run that the latest hunt with this finding replays; None if no hunt has it.

    Raises: UsageError if hunts have it, but none of its runs is in the store.
    """
    is_found = False
    for file in sorted(store.glob("*/seeds-*.json"), key=lambda file: file.name, reverse=True):
        try:
            _, summary = read_summary(file)
        except UsageError:  # another summary may have the finding
            continue
        for finding in summary.failures if isinstance(summary, HuntSummary) else ():
            if finding.name == name:
                is_found = True
                # The hunt may have been started in another directory, or the store been moved.
                runs = (store.joinpath(*Path(path).parts[-2:]) for path in finding.stored.values())
                if run := next((run for run in runs if run.is_dir()), None):
                    return run
    if is_found:
        raise UsageError(
            f"no run of the finding {name} is in {store}",
            advice="`splitbrain hunt --known` repeats the plans of earlier findings",
        )
    return None
