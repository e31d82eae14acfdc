"""Chooses the dependencies of a program, Go modules or Rust crates, in which threads pause too.

The problem: to provoke races, a fault pauses single threads at *places*, which are addresses in the
machine code. Places in the project's *own code* (`OWN_PACKAGE`) are not enough, since many servers
leave their real work to a library, such as a storage engine. But most code of a large program is
for RPC, logging and encoding, and would take most of the pauses.

The method: the calls in the machine code tell which package uses which, and what it needs of the
standard library. They are followed from the own code, but not through well-known utilities. A
package on the way that syncs files stores data, and is always chosen. One that takes locks, or uses
such a store, may have races. Those are chosen up to a total size, the nearest first.

For example, a server calls a storage engine, a cache with a mutex, and gRPC. The engine is chosen,
the cache is chosen if it fits into `LIMIT_BYTES`, and gRPC is left out as a utility.
"""

import re
from collections import defaultdict
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field

from splitbrain.analysis.symbols.image import Image, Symbol
from splitbrain.core.places import OWN_PACKAGE, is_package_named

LIMIT_BYTES = 1024 * 1024
"""The limit on the machine code of all chosen packages that sync no files: about 25,000 lines."""

_UTILITY = re.compile(
    r"(?:^|/)(?:go-)?(?:"
    # logs, metrics and errors
    r"[gks]?log|logr|logrus|logging|log4rs|hclog|zap|zerolog|lumberjack|env_logger|flexi_logger"
    r"|tracing|(?:go\.)?open(?:telemetry|census|tracing)|prometheus|metrics|sentry|datadog|pprof"
    r"|errors|anyhow|backtrace"
    # protocols and clients of clouds
    r"|grpc|tonic|tower|hyper|h2|axum|actix|reqwest|rustls|openssl|quic|quinn|websocket|cmux|gin"
    r"|echo|chi|fiber|fasthttp|gorilla|jwt|aws|azure|cloud\.google|k8s\.io"
    # encodings, options and identifiers
    r"|protobuf|prost|serde|json|yaml|toml|msgpack|cbor|openapi|validator|compress|zstd|regex"
    r"|spf13|urfave|clap|uuid|rand"
    # what extends the language's runtime
    r"|(?:google\.)?golang\.org|tokio|mio|futures|rayon|crossbeam|parking_lot|once_cell|libc|nix"
    r"|rustix|tempfile|cron"
    r")(?:$|[/._-])",
    re.IGNORECASE,
)
"""Matches the names of the well-known utilities."""
_SYNC = re.compile(r"(?:os\.\(\*File\)\.Sync|\b(?i:f|fdata|m)sync|File>?::sync_(?:all|data))$")
"""Matches the functions that sync a file to disk."""
_LOCK = re.compile(
    r"^(?:internal/)?sync\.\(\*(?:Mutex|RWMutex|Map)\)|^runtime\.(?:selectgo|chansend)"
    r"|^<?(?:std::sys::.*(?:Mutex|RwLock)|std::sync::mp[ms]c|parking_lot|tokio::sync|crossbeam)"
)
"""Matches the functions that take a lock or use a channel."""


@dataclass(slots=True)
class Package:
    """What the machine code of a package shows."""

    bytes: int = 0
    uses: set[str] = field(default_factory=set)
    """The dependencies whose functions it calls."""
    syncs: bool = False
    locks: bool = False


def packages_in(
    image: Image, symbols: Iterable[Symbol], package_of: Callable[[str], str | None]
) -> Mapping[str, Package]:
    """Return the packages by name, the largest first.

    image, symbols: the executable file, and its functions.
    package_of: for the name of a function its package, `OWN_PACKAGE`, or None for the standard
    library.
    """
    by_address = {symbol.address: (symbol, package_of(symbol.name)) for symbol in symbols}
    packages: defaultdict[str, Package] = defaultdict(Package)
    called: defaultdict[str, set[int]] = defaultdict(set)

    # Collect the addresses that each package calls. A utility gets none, so it seems to use, sync
    # and lock nothing.
    for symbol, name in by_address.values():
        if name is not None:
            packages[name].bytes += symbol.size
            if not _UTILITY.search(name):
                called[name].update(image.calls(symbol.address, symbol.size))

    for name, addresses in called.items():
        callees = [by_address[address] for address in addresses & by_address.keys()]
        packages[name].uses = {package for _, package in callees if package}
        packages[name].syncs = any(_SYNC.search(symbol.name) for symbol, _ in callees)
        packages[name].locks = any(_LOCK.search(symbol.name) for symbol, _ in callees)
    return dict(sorted(packages.items(), key=lambda item: -item[1].bytes))


def choose(packages: Mapping[str, Package], named: Sequence[str]) -> Sequence[str]:
    """Return the dependencies that get places, those that the user has named first."""
    chosen = [name for name in packages if name != OWN_PACKAGE and is_package_named(name, named)]
    remaining_bytes = LIMIT_BYTES
    for name in _find_reachable(packages, [OWN_PACKAGE, *chosen]):
        package = packages[name]
        may_race = package.locks or any(packages[used].syncs for used in package.uses)
        if package.syncs:
            chosen.append(name)
        elif may_race and package.bytes <= remaining_bytes:
            chosen.append(name)
            remaining_bytes -= package.bytes
    return chosen


def _find_reachable(packages: Mapping[str, Package], roots: Sequence[str]) -> Sequence[str]:
    """Return the other packages that the roots use, directly or not, the nearest first."""
    queue = [*roots]

    # A breadth-first search: the loop also visits the names that it appends.
    for name in queue:
        queue += sorted(packages.get(name, Package()).uses.difference(queue))
    return queue[len(roots) :]
