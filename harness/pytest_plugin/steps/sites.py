"""Decides which addresses each cluster of a pytest session gets.

A driver can outlive its test, and a test can have several clusters. So a cluster gets a subnet that
no open cluster has, and of which no test has learned an address. Tests that never ask for an
address thus stay in the first subnet, whose addresses the manual names.

An application may read its settings only once. So a shared fixture that is set up again, since a
test has broken its cluster, gets the same addresses again.
"""

import random
import threading
from collections.abc import Generator, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from functools import partial
from itertools import count
from typing import Any

import pytest


@dataclass(slots=True, eq=False)
class Site:
    """The addresses of a cluster, and of those that replace it."""

    subnet: int = 0
    """The number of the nodes' subnet, where splitbrain chooses their addresses."""
    loopback_block: int = field(default_factory=partial(random.SystemRandom().getrandbits, 32))
    """Where the search for free loopback addresses begins, and where it has ended."""
    is_known: bool = False
    """Whether a test has learned an address."""
    relayed_nodes: set[str] = field(default_factory=set)
    """Those whose loopback address a test has got."""


_SITES = pytest.StashKey[dict[tuple[object, ...], Site]]()
_lock = threading.Lock()
_open_subnets: set[int] = set()
_known_subnets: dict[int, None] = {}
"""Those that tests know, in the order in which their clusters have ended."""
_fixture_sites: list[Iterator[Site]] = []
"""For each shared fixture that is being set up, the sites of its clusters; the innermost last."""


@contextmanager
def taking_site() -> Iterator[Site]:
    """Yield the site of a new cluster, which is open as long as the context."""
    from splitbrain.core.script import SUBNET_COUNT  # noqa: PLC0415 - keeps pytest quick

    with _lock:
        site = next(_fixture_sites[-1]) if _fixture_sites else Site()
        if not site.is_known or site.subnet in _open_subnets:
            unknown = [number for number in range(SUBNET_COUNT) if number not in _known_subnets]
            site.subnet = next(it for it in (*unknown, *_known_subnets) if it not in _open_subnets)
        _open_subnets.add(site.subnet)
    try:
        yield site
    finally:
        with _lock:
            _open_subnets.remove(site.subnet)
            if site.is_known:
                _known_subnets.pop(site.subnet, None)
                _known_subnets[site.subnet] = None


@pytest.hookimpl(wrapper=True)
def pytest_fixture_setup(
    fixturedef: pytest.FixtureDef[Any], request: pytest.FixtureRequest
) -> Generator[None, object, object]:
    """Let a shared fixture's clusters reuse the sites of its last setup in this class or module."""
    if request.scope == "function":
        return (yield)
    sites = request.node.stash.setdefault(_SITES, {})
    fixture = (fixturedef, getattr(request, "param_index", 0))
    _fixture_sites.append(sites.setdefault((*fixture, number), Site()) for number in count())
    try:
        return (yield)
    finally:
        _fixture_sites.pop()
