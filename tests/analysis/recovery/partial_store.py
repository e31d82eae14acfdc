"""The deployed store, with a defect that begins at a given time and fails a share of requests."""

import random
from dataclasses import replace

from analysis.recovery.defective_store import _Node
from analysis.recovery.deployed_store import DeployedStore

from splitbrain.core.simulated import Step


class _LoggingNode(_Node):
    """It writes a line for each reply, so that faults have a file to damage."""

    def handle(self, moment, events=()):
        step = super().handle(moment, events)
        return Step(
            sends=step.sends, replies=step.replies, writes=b"answered\n" * len(step.replies)
        )

    start = stop = persisted = handle


class PartlyBrokenStore(DeployedStore):
    """share: how many of the requests that the defect could hit fail.

    from_s: when the defect begins, counted from the first request. No fault need restart a node.
    """

    def __init__(self, *, share, from_s, seed, **options):
        super().__init__(**options)
        self.facts["stops_on_corruption"] = False
        self._share = share
        self._from_ns = from_s * 1e9
        self._began_ns = None
        self._dice = random.Random(seed)

    def boot(self, *arguments):
        booted = super().boot(*arguments)
        life = booted.life
        return replace(booted, life=_LoggingNode(life.name, self._perform, life.peers))

    def survives_corruption(self, topology):
        return True

    def _is_defective(self, now_ns) -> bool:
        if self._began_ns is None:
            self._began_ns = now_ns + self._from_ns
        is_active = now_ns >= self._began_ns and self._defect.is_active(self._began_ns, now_ns)
        return is_active and self._dice.random() < self._share


class StoreWithStaleConnections(PartlyBrokenStore):
    """Its defect spares the connections that were opened after it had begun."""

    def __init__(self, **options):
        super().__init__(**options)
        self._old_sessions, self._is_old = set(), False

    def _perform(self, now_ns, node, session, f, key, argument):
        if self._began_ns is None or now_ns < self._began_ns:
            self._old_sessions.add(session)
        self._is_old = session in self._old_sessions
        return super()._perform(now_ns, node, session, f, key, argument)

    def _is_defective(self, now_ns) -> bool:
        return super()._is_defective(now_ns) and self._is_old


class LimitedStore(PartlyBrokenStore):
    """A correct store whose refusals have nothing to do with faults, and do not say why.

    limit: what `amount` means. "rate" allows so many requests a second after a burst of twenty,
        "lockout" refuses everything once that was exceeded, and "quota" allows so many in all.
        With "drift", the share of refusals grows by so much each second.
    """

    def __init__(self, *, limit, amount, **options):
        super().__init__(**options)
        self._limit, self._amount = limit, amount
        self._first_ns, self._free_ns, self._count, self._is_locked = None, 0, 0, False

    def _perform(self, now_ns, *request, **named):
        self._first_ns = self._first_ns or now_ns
        self._count += 1
        if self._refuses(now_ns):
            return {"refused": "error 1290"}
        return super()._perform(now_ns, *request, **named)

    def _refuses(self, now_ns) -> bool:
        if self._limit == "quota":
            return self._count > self._amount
        if self._limit == "drift":
            return self._dice.random() < self._amount * (now_ns - self._first_ns) / 1e9

        interval_ns = 1e9 / self._amount
        if self._is_locked or self._free_ns > now_ns + 20 * interval_ns:
            self._is_locked = self._limit == "lockout"
            return True
        self._free_ns = max(self._free_ns, now_ns) + interval_ns
        return False
