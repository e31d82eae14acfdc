"""A monitor without output, for callers that show the result themselves."""

from pathlib import Path

from splitbrain.core.run import Monitor, Plan, Progress


class NullMonitor(Monitor):
    """Ignores all events of a run."""

    def started(self, plan: Plan, path: Path) -> None:
        pass

    def progress(self, moment: Progress) -> None:
        pass

    def message(self, text: str) -> None:
        pass
