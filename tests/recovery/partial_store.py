"""The deployed store, with a defect that begins at a given time and fails a share of requests."""

from __future__ import annotations

import random
from dataclasses import replace

from recovery.defective_store import _Node
from recovery.deployed_store import DeployedStore

from splitbrain.core.simulated import Step


class _LoggingNode(_Node):
    """It writes a line for each reply, so that faults have a file to damage."""

    def handle(self, moment, events=()):
        step = super().handle(moment, events)
        return Step(replies=step.replies, writes=b"answered\n" * len(step.replies))

    start = stop = persisted = handle


class PartlyBrokenStore(DeployedStore):
    """share: how many of the requests that the defect could hit fail.

    from_s: when the defect begins, counted from the first request. No fault need restart a node.
    """

    def __init__(self, *, share, from_s, seed, **options):
        super().__init__(**options)
        self._share = share
        self._from_ns = from_s * 1e9
        self._began_ns = None
        self._dice = random.Random(seed)

    def boot(self, *arguments):
        booted = super().boot(*arguments)
        return replace(booted, life=_LoggingNode(booted.life.name, self._perform))

    def survives_corruption(self, topology):
        return True

    def _is_defective(self, now_ns) -> bool:
        if self._began_ns is None:
            self._began_ns = now_ns + self._from_ns
        is_active = now_ns >= self._began_ns and self._defect.is_active(self._began_ns, now_ns)
        return is_active and self._dice.random() < self._share
