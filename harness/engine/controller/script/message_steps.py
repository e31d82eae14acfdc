"""Takes the steps of a test that record messages, or ask what a fault at a message has hit."""

from collections.abc import Mapping
from dataclasses import dataclass

from msgspec import convert, structs, to_builtins

from splitbrain.core.cluster import Cluster
from splitbrain.core.errors import UsageError
from splitbrain.core.facets import Taps
from splitbrain.core.operating import AskHit, EndRecording, MessageStep, RecordMessages
from splitbrain.core.script import Answer
from splitbrain.core.tcp_messages import ANY, UNSUPPORTED, Hit
from splitbrain.engine.controller.faults.pacer import Pacer, Waiting
from splitbrain.engine.controller.script.fault_steps import FaultSteps
from splitbrain.engine.controller.script.node_steps import await_thread


def require_taps(cluster: Cluster) -> Taps:
    """Return the facet of a cluster that is up. Raises: UsageError if it cannot see messages."""
    reason = UNSUPPORTED if cluster.taps is None else cluster.taps.cannot_tap()
    if cluster.taps is None or reason is not None:
        raise UsageError(f"messages cannot be recorded here: {reason}")
    return cluster.taps


@dataclass(frozen=True, slots=True)
class MessageSteps:
    """Takes a test's steps for messages."""

    pacer: Pacer
    cluster: Cluster
    faults: FaultSteps

    def take(self, step: MessageStep) -> Waiting[Answer]:
        if isinstance(step, AskHit):
            return self._ask_hit(step)
        if isinstance(step, RecordMessages):
            layer = f"recording-{step.id}"
            yield from await_thread(lambda: require_taps(self.cluster).record(layer))
            return Answer("messages were recorded from here on")
        return (yield from await_thread(lambda: self._end_recording(step)))

    def _ask_hit(self, step: AskHit) -> Answer:
        # Disarm first, or the fault could strike after the test was told that it has not.
        if step.disarms and self.cluster.taps is not None:
            self.cluster.taps.disarm(step.fault)
        proof = self.faults.look_for_proof(step.fault, is_last_time=step.disarms)
        if isinstance(proof, Mapping) and self.cluster.taps is not None:
            struck_ns = convert(proof, Hit).struck_ns
            proof = {**proof, "has_reply_since": self.cluster.taps.has_replied_since(struck_ns)}
        return Answer(f"{step.fault} had {'' if proof else 'not '}struck", value=proof)

    def _end_recording(self, step: EndRecording) -> Answer:
        assert self.cluster.taps is not None
        layer = f"recording-{step.recording}"
        recording = self.cluster.taps.list_recorded(layer)
        self.cluster.taps.heal(layer)

        # Which of several like nodes sends a message often differs from run to run.
        topology = self.cluster.topology
        parties = {node: ANY if len(topology.nodes) > 1 else node for node in topology.nodes}
        parties |= recording.parties
        parties |= {node: name for name, role in topology.roles.items() for node in role.nodes}
        value = to_builtins(structs.replace(recording, parties=parties))
        return Answer(f"{len(recording.messages)} messages were recorded", value=value)
