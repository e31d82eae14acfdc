"""Decides which addresses each cluster of a pytest session gets.

A test in the machine's network gets a loopback subnet, for which no driver can send a packet off
the machine (`cluster/embedded/subnet.py`). One in a private network gets an ordinary subnet.

A driver can outlive its test, and a test can have several clusters. So a cluster gets a subnet that
no open cluster has, and of which no test has learned an address. Tests that never ask for an
address thus stay in the first subnet.

All sessions of a machine share its loopback subnets, so each must be claimed. The claim is an
abstract Unix socket. Like an address, its name exists once in each network, and the kernel frees it
when its process dies. Each session begins at a random subnet, so a driver that has outlived its
session is unlikely to meet another.

An application may read its settings only once. So a shared fixture that is set up again, since a
test has broken its cluster, gets the same addresses again.
"""

import os
import random
import socket
import threading
from collections.abc import Generator, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field
from itertools import chain, count
from typing import Any

import pytest

from splitbrain.cluster.embedded.network_namespace import is_program_private
from splitbrain.cluster.embedded.subnet import LOOPBACK_SUBNETS, ORDINARY_SUBNETS, Subnet
from splitbrain.core.errors import UsageError
from splitbrain.util.linux import IS_LINUX

_FIRST_SUBNET = "_SPLITBRAIN_FIRST_SUBNET"
"""An environment variable with the loopback subnet at which a session begins."""


@dataclass(slots=True, eq=False)
class Site:
    """The addresses of a cluster, and of those that replace it."""

    subnet: int = 0
    """The number of the nodes' subnet, where splitbrain chooses their addresses."""
    is_known: bool = False
    """Whether a test has learned an address."""
    relayed_nodes: set[str] = field(default_factory=set)
    """Those for which a test has got the address of a relay."""
    aliases: Site | None = None
    """Where the relay listens, if it cannot do so at the nodes' own addresses."""


def _draw_loopback_subnet() -> int:
    return random.SystemRandom().choice(LOOPBACK_SUBNETS)


_SITES = pytest.StashKey[dict[tuple[object, ...], Site]]()
_lock = threading.Lock()
_first_loopback_subnet = int(os.environ.get(_FIRST_SUBNET) or _draw_loopback_subnet())
_open_subnets: set[int] = set()
_known_subnets: dict[int, None] = {}
"""Those that tests know, in the order in which their clusters have ended."""
_fixture_sites: list[Iterator[Site]] = []
"""For each shared fixture that is being set up, the sites of its clusters; the innermost last."""


def draw_shared_addresses() -> dict[str, str]:
    """Return environment variables with which sessions that take turns get the same addresses.

    The trials of a sweep need that, since the files of its recording may contain addresses.
    """
    return {_FIRST_SUBNET: str(_draw_loopback_subnet())}


@contextmanager
def taking_site() -> Iterator[Site]:
    """Yield the site of a new cluster, which is open as long as the context. Raises: UsageError."""
    with _lock:
        site = next(_fixture_sites[-1]) if _fixture_sites else Site()
    with reserving_subnet(site, is_loopback=IS_LINUX and not is_program_private()):
        yield site


@contextmanager
def reserving_subnet(site: Site, *, is_loopback: bool) -> Iterator[None]:
    """Reserve a subnet for a site while the context is open. Raises: UsageError."""
    with ExitStack() as claims:
        with _lock:
            for number in _list_candidates(site, is_loopback=is_loopback):
                if number not in _open_subnets and (not is_loopback or _claim(number, claims)):
                    break
            else:
                message = "no addresses can be reserved for the nodes"
                raise UsageError(message, advice="use pytest --cluster embedded")
            site.subnet = number
            _open_subnets.add(number)
        try:
            yield
        finally:
            with _lock:
                _open_subnets.remove(number)
                if site.is_known:
                    _known_subnets.pop(number, None)
                    _known_subnets[number] = None


def _list_candidates(site: Site, *, is_loopback: bool) -> Iterator[int]:
    """Yield the subnets that a site may have, the best first."""
    subnets = LOOPBACK_SUBNETS if is_loopback else ORDINARY_SUBNETS
    first = subnets.index(_first_loopback_subnet) if is_loopback else 0
    if site.is_known and site.subnet in subnets:
        yield site.subnet
    yield from (it for it in chain(subnets[first:], subnets[:first]) if it not in _known_subnets)
    yield from (it for it in _known_subnets if it in subnets)


def _claim(number: int, until: ExitStack) -> bool:
    """Claim a loopback subnet. Return False if another process has it."""
    with ExitStack() as undo:
        claim = undo.enter_context(socket.socket(socket.AF_UNIX))
        try:
            claim.bind(f"\0splitbrain-{Subnet(number).prefix}")
        except OSError:
            return False
        until.enter_context(undo.pop_all())
    return True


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
