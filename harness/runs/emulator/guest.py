"""The program that performs a run inside an emulated machine.

The machine is the *guest*, and the computer that emulates it is the *host*. At boot this program
reads its `Settings`, and brings an embedded cluster up. It then stops the machine, so that the host
can save its state. Each time that the host resumes this state, `_await_request` returns with a new
`GuestRequest`. The machine may stop in the same way when the system is set up, and at a *branch*, a
point in the schedule from which many seeds continue.

Results go to the host over a serial line, in frames. A frame is a line with its kind and length,
followed by the content. The *timekeeper* is a helper that halts the run at a time of the host's
choosing, so that the user can open a shell there.
"""

import fcntl
import hashlib
import logging
import os
import pickle
import random
import struct
import subprocess
import sys
import threading
import zlib
from collections.abc import Callable, Mapping
from dataclasses import dataclass, replace
from functools import cache, partial
from pathlib import Path

import msgspec

from splitbrain.cluster.embedded.cluster import Embedded
from splitbrain.cluster.replay import timekeeper
from splitbrain.cluster.replay.message import read_halt, read_message
from splitbrain.core.run import Plan, Progress
from splitbrain.engine.controller.control import Control
from splitbrain.engine.controller.experiment import Experiment, RunOutcome
from splitbrain.engine.controller.hosts import FreshHosts, Specs
from splitbrain.engine.controller.lifecycle import Lifecycle
from splitbrain.engine.store.run_directory import RunDirectory, resolved_of
from splitbrain.runs.preparation.prepare import prepare
from splitbrain.runs.preparation.run_faults import draw_faults_after_branch
from splitbrain.user_code.portable_files import Files, write_files

OUTPUT = Path("/dev/ttyS1")
MESSAGE_FRAME = b"said"
PROGRESS_FRAME = b"progress"
FILES_FRAME = b"files"
OUTCOME_FRAME = b"outcome"
"""Kinds of frames: a message to the user, the progress, the run's files, and the outcome."""

_RUN = Path("/run/splitbrain/run")
_READY_TIMEOUT_FACTOR = 10
_SEED_BYTES = 32
_RNDADDENTROPY = 0x40085203
_RNDRESEEDCRNG = 0x5207
"""The ioctls that add entropy to the kernel's random generator, and reseed it."""


@dataclass(frozen=True, slots=True)
class Settings:
    """The cluster to bring up at boot.

    warm_up: a plan that is prepared but never run, so that the saved machine has its modules
        loaded.
    """

    node_count: int
    disk: str
    mounts: tuple[str, ...]
    warm_up: Plan


@dataclass(frozen=True, slots=True)
class GuestRequest:
    """A run to perform.

    sources: the files of plug-ins, by absolute path.
    folder: the working directory.
    stops: whether the machine stops once the system is set up, so that the host can save it. It
    then continues with another request, whose plan has the same system and workload.
    """

    plan: Plan
    sources: Files
    folder: str
    stops: bool = False


@dataclass(frozen=True, slots=True)
class Ended:
    """The fields of a `RunOutcome` other than its evidence, which is sent in the run's files."""

    failure: str | None
    refused: bool
    interrupted: bool


class _Reporter:
    """Sends frames to the host; it is also the monitor of the run."""

    def __init__(self) -> None:
        self._output = OUTPUT.open("wb")
        self._lock = threading.Lock()

    def send(self, kind: bytes, data: bytes) -> None:
        with self._lock:
            self._output.write(b"%s %d\n" % (kind, len(data)))
            self._output.write(data)
            self._output.flush()

    def message(self, text: str) -> None:
        self.send(MESSAGE_FRAME, text.encode())

    def started(self, plan: Plan, path: Path) -> None: ...

    def progress(self, moment: Progress) -> None:
        self.send(PROGRESS_FRAME, msgspec.json.encode(moment))


class _BootedHosts(FreshHosts):
    """The nodes inside the guest. `main` has brought them up, so `bring_up` does nothing."""

    def bring_up(self, note: Callable[[str], None]) -> None: ...

    def start(self, specs: Specs) -> Mapping[str, float] | None:
        """Start the daemons with more time to get ready, since programs start slowly here."""
        patient_specs = {
            node: [
                replace(spec, ready_timeout_s=spec.ready_timeout_s * _READY_TIMEOUT_FACTOR)
                for spec in node_specs
            ]
            for node, node_specs in specs.items()
        }
        return self.cluster.start(patient_specs)


@dataclass(frozen=True, slots=True)
class _Branches:
    """Saves the machine at a branch, and continues with the faults of another seed."""

    lifecycle: Lifecycle
    experiment: Experiment

    def branch(self) -> int:
        plan = _await_request().plan
        experiment = self.experiment
        self.lifecycle.add_faults(
            partial(draw_faults_after_branch, plan, experiment.system, experiment.cluster)
        )
        return plan.seed


def _await_request() -> GuestRequest:
    """Stop the machine, and return the request with which it continues."""
    # This call returns when the host resumes the machine.
    subprocess.run(("stop-machine",), check=True)
    request: GuestRequest = pickle.loads(read_message())
    _seed_randomness(request.plan.seed)
    # Tell the timekeeper when the host wants the run to halt. A request with `stops` only sets the
    # system up, so the time is taken from the request that follows it.
    if not request.stops:
        os.write(_ensure_timekeeper(), read_halt())
    return request


@cache
def _ensure_timekeeper() -> int:
    """Start the timekeeper once; return the file descriptor on which it is told when to halt."""
    return timekeeper.start(RunDirectory(_RUN).journal_path)


def main() -> None:
    """Bring the nodes up, stop the machine, and perform the run that the next message names."""
    logging.basicConfig(level=logging.INFO, stream=sys.stderr)
    settings: Settings = pickle.loads(read_message())
    _ensure_timekeeper()
    prepare(settings.warm_up)
    cluster = Embedded(settings.node_count, settings.disk)
    if settings.mounts:
        cluster.mount(settings.mounts)

    with cluster.entered():
        cluster.up()
        request = _await_request()
        reporter = _Reporter()
        outcome = _perform(request, cluster, reporter)
        _send_outcome(outcome, reporter)


def _perform(request: GuestRequest, cluster: Embedded, reporter: _Reporter) -> RunOutcome:
    Path(request.folder).mkdir(parents=True, exist_ok=True)
    write_files(request.sources, Path("/"))
    os.chdir(request.folder)
    _RUN.mkdir(parents=True)
    experiment = replace(prepare(request.plan).experiment, cluster=cluster)
    # With `stops`, the machine is saved just before the load, which then uses the next request's
    # plan.
    before_load = (lambda: prepare(_await_request().plan).experiment) if request.stops else None
    hosts = _BootedHosts(cluster)
    run = RunDirectory(_RUN)
    lifecycle = Lifecycle(experiment, run, reporter, Control(), hosts, before_load=before_load)
    cluster.branches = _Branches(lifecycle, experiment)
    return lifecycle.perform()


def _send_outcome(outcome: RunOutcome, reporter: _Reporter) -> None:
    run = RunDirectory(_RUN)
    run.write_evidence(replace(outcome.evidence, history=None))
    run.write_concealed(
        "resolved.json", [fault.to_value() for fault in resolved_of(outcome.evidence)]
    )
    paths = (path for path in sorted(_RUN.rglob("*")) if path.is_file())
    files = {path.relative_to(_RUN).as_posix(): path.read_bytes() for path in paths}
    reporter.send(FILES_FRAME, zlib.compress(msgspec.msgpack.encode(files), level=1))
    ended = Ended(outcome.failure, outcome.refused, outcome.interrupted)
    reporter.send(OUTCOME_FRAME, msgspec.msgpack.encode(ended))


def _seed_randomness(seed: int) -> None:
    """Let all random numbers follow from the seed, also those of programs started from now on."""
    random.seed(seed)
    bits = hashlib.blake2b(str(seed).encode(), digest_size=_SEED_BYTES).digest()
    with Path("/dev/urandom").open("wb") as source:
        # This is the kernel's struct rand_pool_info: the entropy in bits, the size, and the data.
        entropy = struct.pack("ii", _SEED_BYTES * 8, _SEED_BYTES) + bits
        fcntl.ioctl(source, _RNDADDENTROPY, entropy)
        fcntl.ioctl(source, _RNDRESEEDCRNG)


if __name__ == "__main__":
    main()
