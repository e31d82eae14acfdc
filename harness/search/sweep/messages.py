"""Messages as a kind of point. Each trial runs the test again, with a fault at one message."""

import time
from collections.abc import Sequence
from itertools import cycle
from typing import Any

from msgspec import structs

from splitbrain.cluster.message_points import find_points
from splitbrain.core import tcp_messages
from splitbrain.core.fault_history import fault_lives
from splitbrain.core.run import RunResult
from splitbrain.core.script import Script
from splitbrain.core.tcp_messages import Pattern, Shape
from splitbrain.engine.store.sweep_file import Point, Trial, Try
from splitbrain.search.sweep.kind import Bench, Hit, Probe, Recording, Survey
from splitbrain.search.sweep.leftovers import find_leftover_readers

_CLIENTS = "clients"
_REPLY = "#reply"
_ORDER = (
    Shape.REPLY_LOST,  # these reach most defects
    Shape.KILLED_AFTER,
    Shape.REQUEST_LOST,
    Shape.KILLED_BEFORE,
    Shape.SERVER_KILLED,
)
_TAIL_S = 0.3
"""How long a recording goes on after the test, for a node's last acknowledgement."""
_GRACE_S = 1.0
"""How long a trial waits for such a message."""
_POLL_S = 0.1


class _Watcher(Probe):
    def prepare(self, script: Script) -> Script:
        return structs.replace(script, watches_messages=True)


class _Recorder(_Watcher):
    def __init__(self, *, needs_own_import: bool) -> None:
        self.needs_own_import = needs_own_import

    def begin(self, cluster: Any) -> None:  # noqa: ANN401
        self._recorder = cluster.record_messages()

    def end_attempt(self, cluster: Any) -> None:  # noqa: ANN401
        self._recorder.spare_clients()

    def end(self, cluster: Any) -> object:  # noqa: ANN401
        if len(cluster.nodes) > 1:
            time.sleep(_TAIL_S * cluster.pace)
        return self._recorder.stop()


class _Striker(_Watcher):
    def __init__(self, shape: str, point: str) -> None:
        self._shape = shape
        self._point = point
        self._is_from_test = Pattern.parse(point).client == _CLIENTS
        self._is_armed = False
        self._hit: tcp_messages.HitSoFar | None = None

    def begin(self, cluster: Any) -> None:  # noqa: ANN401
        self._fault = cluster.message(self._point, shape=self._shape, wait=False)
        self._is_armed = True

    def end_attempt(self, cluster: Any) -> None:  # noqa: ANN401
        if self._is_from_test:
            self._disarm()

    def find_hit(self, cluster: Any) -> Hit | None:  # noqa: ANN401
        if self._is_armed:
            self._hit = self._fault.peek()
        if self._hit is None:
            return None
        # Anybody may be connected to a node that was killed for another one's message.
        message = self._hit.message
        has_killed = self._hit.killed is not None
        nodes = cluster.nodes if has_killed else (message.client, message.server)
        return Hit(
            message.client == _CLIENTS or has_killed,
            self._hit.struck_ns,
            nodes,
            is_at_node=has_killed or message.client != _CLIENTS,
            has_reply_since=self._hit.has_reply_since,
        )

    def end(self, cluster: Any) -> object:  # noqa: ANN401
        deadline_s = time.monotonic() + (0 if self._is_from_test else _GRACE_S * cluster.pace)
        while time.monotonic() < deadline_s and self.find_hit(cluster) is None:
            time.sleep(_POLL_S)
        self._disarm()
        return None

    def has_struck(self, run: RunResult) -> bool:
        lives = fault_lives(run.evidence.faults)
        return self._is_armed and any(it.id == self._fault.id and it.took_hold for it in lives)

    def _disarm(self) -> None:
        if self._is_armed:
            self._is_armed = False
            self._hit = self._fault.disarm()


class Messages:
    """The `PointKind`."""

    name = "messages"
    faults: Sequence[str] = tuple(map(str, _ORDER))
    slow_faults: Sequence[str] = ()
    recording_count = 3
    lets_tests_give_up = True

    def __init__(self) -> None:
        self._recorder_numbers = cycle(range(self.recording_count))

    def make_recorder(self) -> Probe:
        # Forks share the words that were made up at import, which must not get into names.
        return _Recorder(needs_own_import=next(self._recorder_numbers) == 0)

    def survey(self, recordings: Sequence[Recording]) -> Survey:
        values = [it.value or tcp_messages.Recording() for it in recordings]
        on_used = values.pop() if recordings[-1].is_on_used_cluster else None
        found = find_points(values)
        points = [self._convert(point) for point in found.points]
        used = find_leftover_readers(found.points, values, on_used) if on_used else ()
        readers = {self._convert(point).name: reader for point, reader in used}
        trials = [
            Trial(fault=str(shape), point=point.name)
            for is_handshake in (False, True)  # those seldom find a defect
            for is_quick in (True, False)
            for shape in _ORDER
            for point, original in zip(points, found.points, strict=True)
            if shape in original.shapes and original.is_handshake == is_handshake
            if is_quick == (readers.get(point.name) == "")
        ]
        gaps = {name: text for value in values for name, text in value.gaps.items()}
        return Survey(points, trials, found.notes, gaps, readers)

    def describe_point(self, fault: str, name: str) -> Point:
        pattern = Pattern.parse(name)
        is_reply = Shape(fault).is_at_reply
        return self._make_point(name, " ".join(pattern.request), is_reply=is_reply)

    def perform(self, trial: Trial, bench: Bench) -> Try:
        return bench.run_test(_Striker(trial.fault, trial.point.removesuffix(_REPLY)))

    def close(self) -> None:
        """Do nothing: the sweep itself keeps the clusters."""

    def _convert(self, found: tcp_messages.Point) -> Point:
        message = found.message
        text = found.label.partition("  ")[2]  # the label begins with the parties
        point = self._make_point(found.name, text, is_reply=message.is_reply)
        return structs.replace(point, line=str(message.line or ""), count=found.repeats)

    def _make_point(self, name: str, text: str, *, is_reply: bool) -> Point:
        pattern = Pattern.parse(name)
        client = "test" if pattern.client == _CLIENTS else pattern.client
        return Point(
            kind=self.name,
            name=name + _REPLY if is_reply else name,
            text=text,
            source=pattern.server if is_reply else client,
            target=client if is_reply else pattern.server,
            is_reply=is_reply,
        )
