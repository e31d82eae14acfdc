"""What the sweep needs from a kind of point, and what it offers to one.

A kind has two halves. The `PointKind` lives in pytest's process: it finds the points and performs
trials. Its `Probe` is pickled, and goes with one run of the test function into the process of that
run, where it records what the test does or injects a fault. The order, the repeats, the time
budget, the findings and the reports are the same for all kinds.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Protocol

from splitbrain.core.run import RunResult
from splitbrain.core.script import Script
from splitbrain.engine.store.sweep_file import Point, Trial, Try


@dataclass(frozen=True, slots=True)
class Hit:
    """What a fault has done."""

    breaks_test_connection: bool
    """Whether the test's own driver may get a connection error from it."""
    at_ns: int
    """When it has struck, by `time.monotonic_ns`."""
    nodes: Sequence[str] = ()
    """The nodes whose daemons may get a connection error from it."""
    is_at_node: bool = False
    """Whether it has killed a node, or has broken a connection that a node had opened."""
    has_reply_since: bool = False
    """Whether a node has answered the test since, as far as is known when this is asked."""


class Probe:
    """Accompanies one run of the test. `cluster` is always the test's `LiveCluster`."""

    arguments: Mapping[str, object] = {}
    """They replace those of the test's call of `start`."""
    needs_own_import = False
    """Whether the test must be imported anew for it, and not only be forked."""

    def prepare(self, script: Script) -> Script:
        """Return the script with which the test's cluster is started in place of this one."""
        return script

    def begin(self, cluster: Any) -> None:  # noqa: ANN401
        """Begin to record, or arm the fault.

        This is called when the cluster is up and the test function is running. If the test has an
        `attempt` block, it is called at the beginning of that block. A recorder may have been begun
        and ended before that.
        """

    def end_attempt(self, cluster: Any) -> None:  # noqa: ANN401
        """Spare the test's reads from now on, since it has left its `attempt` block."""

    def find_hit(self, cluster: Any) -> Hit | None:  # noqa: ANN401
        """Return what the fault has done so far, without waiting for it."""
        return None

    def has_struck(self, run: RunResult) -> bool:
        """Return whether the record of a finished run shows that the fault has taken hold."""
        return False

    def end(self, cluster: Any) -> object:  # noqa: ANN401
        """Disarm and heal, since the test is over. Return a recording that can be pickled."""
        return None


class Judge(Probe):
    """Decides by the run alone, however the test has ended."""

    def judge(self, run: RunResult) -> Try:
        """Return the result of the try, once its run has ended."""
        raise NotImplementedError


class Replacement(Judge):
    """Uses the test's cluster in place of the test, which ends as soon as `begin` returns."""


@dataclass(frozen=True, slots=True)
class Recording:
    """One run of the test that has passed without a fault."""

    value: Any
    """What `Probe.end` has returned."""
    run: Path
    """The directory of the stored run, which stays until the sweep ends."""
    is_on_used_cluster: bool = False
    """Whether the test had already run on that cluster. Only the last recording may be so."""


@dataclass(frozen=True, slots=True)
class Survey:
    """What a kind has found in the recordings."""

    points: Sequence[Point]
    """In the order in which the test reaches them."""
    trials: Sequence[Trial]
    """In the order in which they should be tried."""
    not_swept: Sequence[str] = field(default_factory=list)
    gaps: Mapping[str, str] = field(default_factory=dict)
    """What the record has missed of the test itself, so that the sweep cannot be valid. Each is
    one line that says what to do, under a name that stays the same, such as "n1/io_uring"."""
    leftover_readers: Mapping[str, str] = field(default_factory=dict)
    """For each point that also comes on a used cluster, why its trials may read what earlier ones
    have left there. It is empty text if they cannot."""


class Bench(Protocol):
    """The place of one try."""

    @property
    def folder(self) -> Path:
        """An empty directory, which is deleted unless the try fails."""

    def is_stopped(self) -> bool:
        """Return whether the try should end at once, as after Ctrl-C."""

    def run_test(self, probe: Probe) -> Try:
        """Run the test in another process, on a new or a kept cluster, and judge how it ends."""

    def open_another(self) -> Bench:
        """Return a bench that outlasts this try. The caller deletes its folder."""

    def make_command(self, trial: str) -> str:
        """Return the shell command that performs only the trial of this name."""


class PointKind(Protocol):
    """A kind of point. One object serves one sweep."""

    name: str
    """It selects the kind in `--splitbrain-sweep=NAME`."""
    faults: Sequence[str]
    """The names of its faults, which no other kind has."""
    slow_faults: Sequence[str]
    """Those among them that are tried only if the user names them."""
    recording_count: int
    """How many runs without a fault it needs."""
    lets_tests_give_up: bool
    """Whether a test that gives up after its faults must then pass on the same cluster. Such a
    kind also keeps clusters from one trial to the next."""

    def make_recorder(self) -> Probe:
        """Return the probe for a run without a fault."""

    def survey(self, recordings: Sequence[Recording]) -> Survey:
        """Find the points, and the trials for them."""

    def describe_point(self, fault: str, name: str) -> Point:
        """Return a point that the user has named, and the survey lacks. Raises: UsageError."""

    def perform(self, trial: Trial, bench: Bench) -> Try | None:
        """Try a trial once. Several threads call this at a time.

        The paths in the result are absolute, and within `bench.folder`. None puts the trial off
        until all others have begun, and another try has ended.
        """

    def close(self) -> None:
        """End what tries have shared. None is running."""
