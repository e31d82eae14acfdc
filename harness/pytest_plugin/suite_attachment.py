"""Carries what a test did with splitbrain from the process that ran it to pytest's main process.

pytest makes one `TestReport` each for the setup, the call and the teardown of a test. The
*attachment* is an attribute of these objects. It has only plain values, because pytest-xdist sends
it from its workers, which may be on other machines.
"""

import linecache
from contextlib import suppress
from pathlib import Path
from typing import Any, TypedDict

import pytest

from splitbrain.pytest_plugin.page_notes import list_own_frames, note_report
from splitbrain.pytest_plugin.recording import RECORDING, Recording
from splitbrain.pytest_plugin.repeats import NOT_REPEATED, SEED_FIXTURE, is_left_out
from splitbrain.util.private_folder import make_private_folder

IS_REMOTE = "splitbrain_is_remote"
"""The key in a worker's `workerinput` that says whether the main process cannot see its files."""
_ATTRIBUTE = "splitbrain_suite"
_PAGE = "report.html"


class Attachment(TypedDict):
    """What has happened in a test since its last report."""

    entries: list[dict[str, Any]]
    """Each has the fields of a `SuiteEntry`."""
    warnings: list[str]
    line: str
    """The place and the code at which the test has raised an exception, if it has."""
    pages: dict[str, bytes]
    """The pages of a remote worker's runs, by the path of the run."""


def uses_splitbrain(item: pytest.Item) -> bool:
    """Return whether a test has asked for a runner, even if it was skipped before it got it."""
    return RECORDING in item.stash or SEED_FIXTURE in getattr(item, "fixturenames", ())


def attach(report: pytest.TestReport, item: pytest.Item, error: BaseException | None) -> None:
    """Move a test's new entries and warnings to its report."""
    import msgspec  # noqa: PLC0415 - keeps pytest quick

    from splitbrain.util.masking import learn_environment  # noqa: PLC0415

    learn_environment()  # before the test's teardown resets its variables
    recording = item.stash.get(RECORDING, None) or Recording()
    if report.failed:
        recording.delete_trials()
    note_report(report, item, error, [entry.path for entry in recording.entries])

    if report.when == "call" and recording.entries and is_left_out(item):
        recording.warnings.append(NOT_REPEATED)

    pages = {}
    if getattr(item.config, "workerinput", {}).get(IS_REMOTE):
        for path in filter(None, (entry.path for entry in recording.entries)):
            with suppress(OSError):
                pages[path] = Path(path, _PAGE).read_bytes()

    attachment = Attachment(
        entries=msgspec.to_builtins(recording.entries, str_keys=True),
        warnings=[*recording.warnings],
        line="" if error is None else _find_own_line(item, error),
        pages=pages,
    )
    setattr(report, _ATTRIBUTE, attachment)
    recording.entries.clear()
    recording.warnings.clear()


def get_attachment(report: pytest.TestReport) -> Attachment | None:
    """Return the attachment of a report; None if its test does not use splitbrain."""
    attachment: Attachment | None = getattr(report, _ATTRIBUTE, None)
    return attachment


def store_remote_pages(attachment: Attachment, store: Path) -> None:
    """Write the pages of a remote worker's runs into a store, and point their entries there."""
    for entry in attachment["entries"]:
        if (page := attachment["pages"].get(entry["path"])) is not None:
            run = store.joinpath(*Path(entry["path"]).parts[-2:])
            with suppress(OSError):  # the index then says that there is no page
                make_private_folder(run)
                (run / _PAGE).write_bytes(page)
                entry["path"] = str(run)


def _find_own_line(item: pytest.Item, error: BaseException) -> str:
    """Return the innermost line of a traceback that is in the test's project, not in a library."""
    for code, number in list_own_frames(item, error)[-1:]:
        file = code.co_filename
        return f"{Path(file).name}:{number}: {linecache.getline(file, number).strip()}"
    return ""
