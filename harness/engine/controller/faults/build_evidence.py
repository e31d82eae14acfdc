"""Compares what a node runs after an upgrade with the build that was asked for.

That the harness has restarted a node with another `System` proves nothing: its `daemons` may ignore
the home, and its `install` may write the same files as before. So the node is asked which files its
processes use (`cluster/agent/builds.py`), and which of them `install` has changed.

A move asks for other *programs*, other *options*, or both. Each needs its own evidence:

- Programs: the node uses a path in the new home, or `install` has changed a file that it uses, or
  it reports another version.
- Options: its commands differ by more than the home, or `install` has changed any file.

Contents are compared just before and after `install`, while the daemons are down. Otherwise the
logs and caches that they write would count as changes.
"""

from collections.abc import Callable, Sequence
from typing import Any

from splitbrain.core.builds import BuildEvidence, Move
from splitbrain.core.host import Completed, Host, Topology
from splitbrain.core.system import DaemonSpec, System
from splitbrain.core.value import Value

Ask = Callable[[str, dict[str, Value]], dict[str, Any]]
"""Sends a command with its request to the node's agent, and returns the answer."""


class BuildWatch:
    """Follows one move of a node. Create it while the old daemons still run."""

    def __init__(self, host: Host, ask: Ask, move: Move, old_specs: Sequence[DaemonSpec]) -> None:
        self._host = host
        self._ask = ask
        self._move = move
        self._old_specs = old_specs
        self._old_paths: list[str] = self._inspect(old_specs, (None, None))["paths"]
        self._changed_paths: list[str] = []

    def install(self, system: System, topology: Topology) -> None:
        """Install the new build, and note which files that changes."""
        used = _Digests(self._ask, only_code=True)
        used.watch(paths=self._old_paths)
        written = _Digests(self._ask, only_code=False)
        system.install(_WatchedHost(self._host, written), topology)
        self._changed_paths = [*used.list_changed(), *written.list_changed()]

    def conclude(self, specs: Sequence[DaemonSpec], new_version: str | None) -> BuildEvidence:
        """Return the evidence, once the new daemons are ready.

        new_version: the version that the node reports, if it differs from that before.
        """
        move = self._move
        seen = self._inspect(specs, (move.old.home, move.new.home))
        installed = [path for path in seen["paths"] if path in self._changed_paths]
        signs: dict[str, list[str]] = {}
        if move.changes_programs:
            signs["programs"] = [*seen["in_new_home"], *installed, *filter(None, [new_version])]
            if move.new.home is None:  # installed programs have no home in which to look
                signs["programs"] += [path for path in seen["paths"] if path not in self._old_paths]
        if move.changes_options:
            signs["options"] = [*self._list_changed_words(specs), *installed, *self._changed_paths]
        return BuildEvidence(
            changed={aspect: found[0] for aspect, found in signs.items() if found},
            unchanged=tuple(aspect for aspect, found in signs.items() if not found),
            stale=next(iter(seen["stale"]), None),
        )

    def _list_changed_words(self, specs: Sequence[DaemonSpec]) -> list[str]:
        """Return the arguments and the names of variables that differ, apart from the home."""
        old_words = _list_words(self._old_specs, self._move.old.home)
        new_words = _list_words(specs, self._move.new.home)
        if old_words == new_words:
            return []
        added = [shown for word, shown in new_words if (word, shown) not in old_words]
        return added or ["other arguments"]

    def _inspect(self, specs: Sequence[DaemonSpec], homes: Sequence[str | None]) -> dict[str, Any]:
        request: dict[str, Value] = {
            "argv": [word for spec in specs for word in spec.argv],
            "env": [value for spec in specs for value in spec.env.values()],
            "homes": [*homes],
        }
        return self._ask("inspect-build", request)


def _list_words(specs: Sequence[DaemonSpec], home: str | None) -> list[tuple[str, str]]:
    """Return each argument and variable without the home, paired with how reports may show it."""
    words = [(word, word) for spec in specs for word in spec.argv]
    # The value of a variable may be a secret.
    words += [(value, f"${name}") for spec in specs for name, value in spec.env.items()]
    if home is None:
        return words
    return [(word.replace(home, "HOME"), shown.replace(home, "HOME")) for word, shown in words]


class _Digests:
    """Remembers the first content of paths on a node, to tell later which have changed."""

    def __init__(self, ask: Ask, *, only_code: bool) -> None:
        self._ask = ask
        self._only_code = only_code
        self._first: dict[str, str] = {}

    def watch(self, paths: Sequence[str] = (), words: Sequence[str] = ()) -> None:
        """Remember the content of paths, and of those that occur in the words of a command."""
        self._first = self._read(paths, words) | self._first

    def list_changed(self) -> list[str]:
        digests = self._read([*self._first], ())
        return [path for path, digest in self._first.items() if digests[path] != digest]

    def _read(self, paths: Sequence[str], words: Sequence[str]) -> dict[str, str]:
        request: dict[str, Value] = {"paths": [*paths], "words": [*words]}
        request["only_code"] = self._only_code
        return self._ask("digest-files", request)


class _WatchedHost:
    """A host that has each path watched before `install` first names it."""

    def __init__(self, host: Host, digests: _Digests) -> None:
        self._host = host
        self._digests = digests
        self.node: str = host.node

    def __getattr__(self, name: str) -> object:
        return getattr(self._host, name)

    def get(self, path: str, **options: int) -> bytes:
        return self._host.get(path, **options)

    def put(self, data: bytes, path: str, *, mode: int = 0o644) -> None:
        self._digests.watch(paths=[str(path)])
        self._host.put(data, path, mode=mode)

    def run(self, argv: Sequence[str], **options: Any) -> Completed:  # noqa: ANN401 - as `Host.run`
        self._digests.watch(words=[str(word) for word in argv])
        return self._host.run(argv, **options)
