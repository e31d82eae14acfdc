"""The result of a sweep, which is stored as `sweep.json` in the sweep's directory.

A *point* is something that a passing test does, such as a message. A *trial* is one fault at one
point. It has several *tries* if it has failed or has missed its point. Failed trials at
neighbouring points form one *finding*. All texts quote tests and systems, so they need escaping.
"""

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from enum import StrEnum
from pathlib import Path

import msgspec

from splitbrain.core.verdict import Status

SWEEP_FILE = "sweep.json"
SWEEPS = "sweeps"
"""The directory of a store in which each sweep has its own."""


class Outcome(StrEnum):
    """How a trial, or one try of it, has ended."""

    SURVIVED = "survived"
    GAVE_UP = "gave up"
    """The test ended with the error that the fault caused, and left a usable system."""
    SECOND_ATTEMPT = "second attempt"
    """A daemon has exited when it was started after the crash, and has then started after all."""
    FAILED = "failed"
    FLAKY = "flaky"
    """It has timed out seldom or only on an overloaded machine, so slowness may be the reason."""
    UNKNOWN = "unknown"
    """The test's promise was not checked, the harness failed, or a checker could not decide."""
    NOT_REACHED = "not reached"
    NOT_TRIED = "not tried"
    SKIPPED = "skipped"
    """It lies between trials in which the system hangs."""


PASSED = (Outcome.SURVIVED, Outcome.GAVE_UP, Outcome.SECOND_ATTEMPT)
PARTIAL = "partial"
"""The verdict of a sweep that its budget has ended, and whose trials have all passed so far."""


class Point(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A place at which a fault can be injected."""

    kind: str
    """The name of its kind, such as "messages"."""
    name: str
    """It is the same in every run, and unique within a sweep. Users leave out what follows a "#",
    which only tells apart points that have no fault in common."""
    text: str
    """What happens there, in a few words, such as "BRPOP celery"."""
    source: str
    """Who acts: the node that sends a message or writes a file, or "test"."""
    target: str = ""
    """Who gets the message. For a reply that is the client."""
    is_reply: bool = False
    line: str = ""
    """The line of Python that it belongs to, as "test_pay.py:9", if that is known."""
    count: int = 1
    """How often it came in one run. A poll comes often, and is swept once."""


class Try(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """One execution of a trial."""

    outcome: Outcome
    symptom: str = ""
    """For a failure, its class in one word: "timeout", "AttributeError", "lost-write"."""
    text: str = ""
    """The error in one line. That of a timeout says how long the test has waited."""
    line: str = ""
    """Where the test has failed, as "test_pay.py:9"."""
    statement: str = ""
    """The source of the statement that has failed, after those of its callers."""
    is_certain: bool = False
    """Whether one such failure is a finding, as a wrong value is. A timeout may be slowness."""
    was_overloaded: bool = False
    """Whether the machine was overloaded meanwhile."""
    is_on_used_cluster: bool = False
    """Whether the test had already run on its cluster. Such a failure alone is no finding."""
    remark: str = ""
    """Something else worth knowing, such as the exact crash."""
    is_final: bool = False
    """Whether its kind has repeated it already, so that no further try is needed."""
    cause: str = ""
    """If its kind knows which failures belong together: the trial that has proved them."""
    confirmation: str = ""
    """For a modelled fault, what the real one has shown."""
    replay: str = ""
    """The shell command that starts the system on its stored image."""
    duration_s: float = 0.0
    run: str | None = None
    """The directory of its stored run, relative to the sweep's. Only failures keep one."""
    output: str | None = None
    """Likewise the file with the test's traceback and output."""
    files: str | None = None
    """Likewise the directory with the archives of its crash image."""


class Trial(msgspec.Struct, frozen=True, kw_only=True):
    """One fault at one point."""

    fault: str
    """Such as "reply-lost"."""
    point: str
    """The name of the `Point`."""
    outcome: Outcome = Outcome.NOT_TRIED
    tries: Sequence[Try] = ()
    ended_after_s: float = 0.0
    """From the beginning of the sweep until its outcome was known."""

    @property
    def name(self) -> str:
        """What selects it in `--splitbrain-sweep=NAME`."""
        return f"{self.fault}@{self.point.partition('#')[0]}"

    @property
    def failures(self) -> list[Try]:
        return [it for it in self.tries if it.outcome is Outcome.FAILED]

    @property
    def rate(self) -> str:
        """Such as "2 of 3 times". Tries that have missed the point do not count."""
        judged = sum(it.outcome not in (Outcome.NOT_REACHED, Outcome.UNKNOWN) for it in self.tries)
        return f"{len(self.failures)} of {judged} times"


class Finding(msgspec.Struct, frozen=True, kw_only=True):
    """Trials that fail in the same way at neighbouring points, its *window*."""

    name: str
    """For `splitbrain accept`."""
    trials: Sequence[str]
    """Their names, in the order of their points."""
    example: str
    """The name of the trial that fails most reliably."""
    failure: Try
    """A failed try of the example."""
    rate: str
    """That of the example."""
    repeat: str
    """The shell command that repeats the example."""
    found_after_s: float = 0.0
    """From the beginning of the sweep until its first trial was known to fail."""
    accepted: str | None = None
    """The user's reason, if it is accepted."""
    is_known: bool | None = None
    """Whether an earlier sweep in the store has had it; None if there is no such sweep."""


class Omission(msgspec.Struct, frozen=True, kw_only=True):
    """Something that was to be checked, and was not. It keeps the sweep from passing."""

    name: str
    """For `splitbrain accept`."""
    symptom: str
    """The outcome of its trials, or "gap" for what the record of the test lacks."""
    subjects: Sequence[str]
    """The names of its trials, or that of the gap."""
    text: str
    output: str | None = None
    """As in a `Try`."""
    accepted: str | None = None
    """The user's reason, if it is accepted."""


class Sweep(msgspec.Struct, frozen=True, kw_only=True):
    """All that is known about the sweep of one test."""

    test: str
    """pytest's id of the test."""
    points: Sequence[Point] = ()
    """Those of one kind are in the order in which the test has reached them."""
    trials: Sequence[Trial] = ()
    findings: Sequence[Finding] = ()
    omissions: Sequence[Omission] = ()
    gone: Sequence[str] = ()
    """The failures of earlier sweeps whose trials have now passed."""
    not_swept: Sequence[str] = ()
    """What the sweep says nothing about, each in one line."""
    warnings: Sequence[str] = ()
    problem: str | None = None
    """Why it is unknown, unless it has a finding: it had no point, for example."""
    is_empty: bool = False
    """Whether its only problem is that the test has nothing to sweep."""
    duration_s: float = 0.0
    plain_s: float = 0.0
    """How long the test takes without a fault."""

    def get_trial(self, name: str) -> Trial:
        return next(trial for trial in self.trials if trial.name == name)

    @property
    def counts(self) -> Mapping[Outcome, int]:
        return Counter(trial.outcome for trial in self.trials)

    @property
    def verdict(self) -> str:
        """Its `status`, or `PARTIAL`."""
        if any(finding.accepted is None for finding in self.findings):
            return Status.INVALID.value
        if self.problem is not None or any(it.accepted is None for it in self.omissions):
            return Status.UNKNOWN.value
        return PARTIAL if Outcome.NOT_TRIED in self.counts else Status.VALID.value

    @property
    def status(self) -> Status:
        """A partial sweep is unknown, for all who know no better."""
        return Status.UNKNOWN if self.verdict == PARTIAL else Status(self.verdict)


def read_sweep(folder: Path) -> Sweep:
    """Return the sweep that is stored in a directory. Raises: OSError, msgspec.MsgspecError."""
    return msgspec.json.decode((folder / SWEEP_FILE).read_bytes(), type=Sweep)


def list_sweeps(store: Path, prefix: str = "") -> Iterator[Sweep]:
    """Yield the sweeps of a store that can be read, the latest first. prefix: of their folders."""
    files = store.glob(f"{SWEEPS}/{prefix}*/{SWEEP_FILE}")
    for file in sorted(files, key=lambda file: file.stat().st_mtime, reverse=True):
        with suppress(OSError, msgspec.MsgspecError):
            yield read_sweep(file.parent)
