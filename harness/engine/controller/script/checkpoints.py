"""Finds out after each test of a shared cluster whether that test has broken it.

The problem: the tests that share a cluster are one run, which is judged at its end. But a failure
must belong to the test that caused it, and the next test must not inherit a broken system.

The method: at a *checkpoint*, the player heals all faults and pauses the load. `Checkpoints` then
reads the keys that the test has written, and has the test's part of the evidence judged
(`part_reader.py`). If the test has disturbed the nodes, it also reads keys of earlier tests, and
takes a sample (`service_sample.py`).

An anomaly gives no verdict, only a *suspicion*. Upon one, the test ends the run, whose final phase
and checkers decide as always. So a wrong suspicion costs time, but accuses nobody.
"""

import itertools
from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass, replace

from splitbrain.core.evidence import Evidence, Need
from splitbrain.core.generator import Invocation
from splitbrain.core.operating import PutFile, RunCommand, StartNodes
from splitbrain.core.scenario import Inject
from splitbrain.core.script import CheckpointResult, ScriptStep, UseAddress
from splitbrain.core.value import Value, canonical
from splitbrain.engine.controller.clients.event_interpreter import EventInterpreter
from splitbrain.engine.controller.experiment import Experiment
from splitbrain.engine.controller.faults.pacer import Pacer, Waiting
from splitbrain.engine.controller.final.sample_search import NextStretch
from splitbrain.engine.controller.script.client_steps import ClientSteps
from splitbrain.engine.controller.script.part_reader import PartReader
from splitbrain.engine.controller.script.service_sample import ServiceSample
from splitbrain.engine.controller.script.setting import PartEvidence

KEYS_READ = 50
"""How many of the keys that tests have written last are read. The final phase reads all."""
RETRY_S = 0.1
_LOAD_OF_OWN_START = NextStretch(operations=100, limit_s=1, is_hurried=False)
_DISTURBING_STEPS = (Inject, StartNodes, PutFile, RunCommand)


@dataclass(kw_only=True)
class Checkpoints:
    """Checks a run in which no fault is active, and no operation is open."""

    pacer: Pacer
    workers: EventInterpreter
    experiment: Experiment
    clients: ClientSteps
    parts: PartReader
    read_whole: Callable[[Collection[Need]], Evidence]
    """Returns the evidence of the run so far, with logs and traces only if they are needed."""
    collect_part_facts: Callable[[], Mapping[str, Value]]
    has_exited_daemon: Callable[[], bool]
    _has_drivers: bool = False
    _write_count: int = 0
    """How many writes the tests had sent at the last checkpoint."""

    def __post_init__(self) -> None:
        self._sample = ServiceSample(
            pacer=self.pacer,
            workers=self.workers,
            clients=self.clients,
            read_part=lambda: self.parts.read_journal(self.collect_part_facts()),
            is_simulated=self.experiment.cluster.cluster_kind.is_simulated,
        )

    def begin_part(self, now_ns: int) -> bool:
        """Begin the part of the next test. Return False if the current one must go on."""
        ended = self.parts.begin_next(now_ns)
        if ended is not None:
            self._sample.end_part(ended.history)
        return ended is not None

    def note_step(self, step: ScriptStep) -> None:
        """Take note of a step that a test is about to take."""
        if isinstance(step, _DISTURBING_STEPS):
            self._sample.note_disturbance()
        self._has_drivers |= isinstance(step, UseAddress)

    def check(
        self, *, had_load: bool, stopped: Collection[str] | None
    ) -> Waiting[CheckpointResult]:
        """Look for a reason to end the run, and otherwise judge the test's part.

        stopped: the nodes that stay stopped; None if the test's teardown may still start some.
        """
        if self.has_exited_daemon():
            return CheckpointResult(suspicion="a daemon has exited")

        reads = self._plan_reads(had_load=had_load)
        for read in reads:
            if suspicion := (yield from self._read_until_served(read)):
                return CheckpointResult(suspicion=suspicion)

        if self._sample.is_due and self.experiment.has_workload and stopped is not None:
            all_nodes = self.experiment.cluster.topology.client_nodes
            nodes = [node for node in all_nodes if node not in stopped]
            last_read = reads[-1] if reads else None
            if suspicion := (yield from self._sample.check(last_read, nodes, had_load=had_load)):
                return CheckpointResult(suspicion=suspicion)
        self._sample.is_due &= stopped is None

        result = self._judge_part()
        if result.doubts and had_load and self.experiment.has_workload and stopped is not None:
            # On a cluster of its own, the load would have run before the test's first step.
            yield from self._sample.send_load(_LOAD_OF_OWN_START)
            result = self._judge_part()
        return result

    def _judge_part(self) -> CheckpointResult:
        evidence = self.parts.read(self.collect_part_facts())
        history = self.parts.add_context(evidence.history)
        in_context = None if history is None else replace(evidence, history=history)
        assert self.experiment.script is not None
        return self.experiment.script.judge_part(
            PartEvidence(evidence, in_context, self.read_whole)
        )

    def _plan_reads(self, *, had_load: bool) -> list[Invocation]:
        """Return a read of each key that the test may have changed or lost, the latest last."""
        f = self.experiment.workload.final_read
        if f not in self.experiment.vocabulary or not self.workers.meanings[f].only_reads:
            return []

        written = self.clients.written_keys
        may_have_lost = self._sample.is_due or self._has_drivers
        keys: dict[str, Value] = {}
        for position in reversed(range(0 if may_have_lost else self._write_count, len(written))):
            keys.setdefault(canonical(written[position]), written[position])
            if len(keys) == KEYS_READ:
                break
        self._write_count = len(written)

        keys = dict(reversed(keys.items()))
        if had_load or may_have_lost:
            keys |= {canonical(key): key for key in self.workers.list_used_keys()[-1:]}
        return [Invocation(f, key) for key in keys.values()]

    def _read_until_served(self, read: Invocation) -> Waiting[str | None]:
        """Send a read to one node after the other; return why that has failed, if it has."""
        deadline_s = self.pacer.now_s() + self.pacer.recovery_bound_s
        for node in itertools.cycle(self.experiment.cluster.topology.client_nodes):
            reply = yield from self.clients.perform(node, read)
            if reply.outcome == "ok":
                break
            if self.pacer.now_s() > deadline_s:
                return f"the key {canonical(read.key)} cannot be read: {reply.error}"
            yield from self.pacer.sleep(RETRY_S)
        return None
