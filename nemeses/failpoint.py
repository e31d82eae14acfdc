"""Failpoints of programs that were built with gofail: https://github.com/etcd-io/gofail.

The failpoints that match `params["name"]` are activated one after the other, in random order, until
one fires: so rare ones have their chance, and the fault still takes hold. `params["terms"]` is what
they do, in gofail's words. With `params["kill"]` the daemons are then killed, and held down.

Random faults delay the program at a failpoint, or kill it there. They never use `return`, since
only the program's authors know which errors it should survive.
"""

import contextlib
import fnmatch
import http.client
import re
from dataclasses import dataclass, field

import msgspec
from msgspec import structs

from splitbrain.core.effects import KILL, Effect
from splitbrain.core.errors import (
    HarnessError,
    NotHealedYetError,
    NotInjectedYetError,
    NotTriggeredYetError,
)
from splitbrain.core.facets import Testbed
from splitbrain.core.fault import ClusterView, DrawContext, Fault, Injection, ResolvedFault
from splitbrain.core.randomness import Keyed
from splitbrain.core.value import Value
from splitbrain.nemeses.shared.node_fault import (
    VariedFault,
    get_valid_nodes,
    read_detail,
    require_facet,
    require_ready,
)

_LIMIT_S = 0.5
"""The timeout of a request to gofail's HTTP server."""
_ERRORS = (OSError, http.client.HTTPException)


class FailpointParameters(msgspec.Struct, frozen=True, kw_only=True):
    """Which failpoints, and what they do; see the module."""

    name: str = "*"
    terms: str = "sleep(1000)"
    kill: bool = False

    def __post_init__(self) -> None:
        # A panic would end the process, and with it gofail's counter, which is our proof that the
        # failpoint fired. It would also be reported as a crash of the system. In terms, an action
        # comes first, or after a count (`3*`), a probability (`50%`) or an arrow (`->`).
        if re.search(r"(^|[*%>])(panic|break)", self.terms):
            raise ValueError('instead of panic or break, use "kill": true')


@dataclass(slots=True)
class _Server:
    """A client for gofail's HTTP server on one node, which remembers what one fault has activated.

    A failpoint is a named place in the program. It *fires* when the program reaches it while it is
    active. gofail calls the action that it then performs its *terms*, such as `sleep(1000)`.
    """

    address: tuple[str, int]
    limit_s: float
    active: list[str] = field(default_factory=list)
    is_armed: bool = False
    """Whether all matching failpoints were active after the last `advance`."""

    def ask(self, method: str, path: str, body: str | None = None) -> tuple[bool, str]:
        """Return whether a request succeeded, and its answer. Raises: one of `_ERRORS`."""
        with contextlib.closing(http.client.HTTPConnection(*self.address, self.limit_s)) as server:
            server.request(method, f"/{path}", body and body.encode())
            response = server.getresponse()
            return response.status < 300, response.read().decode(errors="replace").strip()

    def _list_terms(self) -> dict[str, str]:
        """Return the terms of each failpoint. Those of an inactive one are empty."""
        _, listing = self.ask("GET", "")
        terms_by_name = {}
        for line in listing.splitlines():
            name, _, terms = line.partition("=")
            terms_by_name[name] = terms
        return terms_by_name

    def advance(self, parameters: FailpointParameters, rng: Keyed) -> Value:
        """Return how often each failpoint has fired. If none has, activate one more.

        The result is None in that case, and the caller tries again later.
        """
        self.is_armed = False
        counts = self._fetch_counts()
        fired: dict[str, Value] = {name: count for name, count in counts.items() if count > 0}
        if fired:
            return fired

        terms_by_name = self._list_terms()
        # Forget the failpoints that a restart of the daemon has deactivated.
        self.active = [name for name in self.active if terms_by_name.get(name)]
        if any(name not in counts for name in self.active):
            raise HarnessError("this gofail does not count failpoints: build with 0.2.0 or later")

        matching = fnmatch.filter(terms_by_name, parameters.name)
        if not matching:
            names = ", ".join(terms_by_name) or "none"
            raise HarnessError(f"there is no failpoint {parameters.name!r}; there are {names}")

        inactive = [name for name in rng.shuffled(matching) if not terms_by_name[name]]
        if inactive:
            self._activate(inactive[0], parameters.terms)
        self.is_armed = len(inactive) <= 1
        return None

    def _fetch_counts(self) -> dict[str, int]:
        """Return how often each active failpoint has fired, if the server gives a number for it."""
        counts = {}
        for name in self.active:
            _, answer = self.ask("GET", f"{name}/count")
            if answer.isdecimal():
                counts[name] = int(answer)
        return counts

    def _activate(self, name: str, terms: str) -> None:
        self.active.append(name)
        is_set, answer = self.ask("PUT", name, terms)
        if not is_set:
            raise HarnessError(f"gofail refuses the terms {terms!r}: {answer}")


class Failpoint(VariedFault[FailpointParameters]):
    """Activates failpoints; see the module."""

    kind = "failpoint"
    effects = (*KILL, Effect.SLOWS_PROCESS)
    parameters = FailpointParameters
    facet = "failpoints"
    unavailable_reason = "this system declares no `failpoint_port`"

    def __init__(self) -> None:
        self._servers: dict[str, dict[str, _Server]] = {}
        """The gofail servers of each fault, by its id and then by node."""

    def varied(self, fault: Fault, rng: Keyed, context: DrawContext) -> Fault:
        """Choose a delay or a crash; what `return` means, only the program's authors know."""
        delay: dict[str, Value] = {"terms": f"sleep({rng.log_uniform(10, 1000):.0f})"}
        # The last argument of `choice` only labels the draw, to make it independent.
        return structs.replace(fault, params=rng.choice((delay, {"kill": True}), 1))

    def resolve(self, fault: Fault, view: ClusterView) -> ResolvedFault:
        parameters = self.read_parameters(fault)
        seed = view.rng.child("order").integer(2**31)
        detail: Value = {"shape": "kill" if parameters.kill else parameters.terms, "seed": seed}
        return structs.replace(super().resolve(fault, view), detail=detail)

    def inject(self, testbed: Testbed, resolved: ResolvedFault) -> Injection:
        """Activate failpoints; the proof is how often each has fired.

        Raises: NotInjectedYetError until one has fired.
        """
        layer = resolved.fault.id
        nodes = get_valid_nodes(testbed, resolved)
        parameters = self.read_parameters(resolved.fault)
        rng = Keyed.of(read_detail(resolved, "seed", int))
        addresses = require_facet(testbed.failpoints, self.unavailable_reason)
        limit_s = _LIMIT_S * testbed.pace
        new_servers = {node: _Server(addresses[node], limit_s) for node in nodes}
        # Repeated calls for the same fault continue with the servers of its first call.
        servers = self._servers.setdefault(layer, new_servers)

        proof: dict[str, Value] = {}
        reason = f"no failpoint {parameters.name!r} has fired"
        for node, server in servers.items():
            try:
                proof[node] = server.advance(parameters, rng)
            except _ERRORS as error:
                reason = f"gofail does not answer on {node}:{server.address[1]}: {error}"

        if not any(proof.values()):
            is_armed = all(server.is_armed for server in servers.values())
            raise NotTriggeredYetError(reason) if is_armed else NotInjectedYetError(reason)
        if parameters.kill:
            proof["killed"] = testbed.daemons.kill(layer, nodes)
            # Killing the daemons has deactivated their failpoints, so `heal` need not do that.
            del self._servers[layer]
        return Injection(resolved=resolved, proof=proof)

    def heal(self, testbed: Testbed, injection: Injection) -> None:
        """Deactivate the failpoints and start daemons. Raises: NotReadyYetError until ready."""
        for node, server in self._servers.get(injection.layer, {}).items():
            try:
                for name in server.active:
                    server.ask("DELETE", name)
            except ConnectionRefusedError:
                pass  # the daemon has exited, so its failpoints are no longer active
            except _ERRORS as error:  # the daemon is paused or cut off
                raise NotHealedYetError(f"gofail does not answer on {node}") from error
        self._servers.pop(injection.layer, None)
        testbed.daemons.heal(injection.layer)
        require_ready(testbed, injection.resolved.nodes)
