"""Copies files of this machine to hosts, at the same paths."""

import logging
import subprocess
from collections.abc import Mapping, Sequence
from itertools import product
from pathlib import Path

from splitbrain.cluster.agent_client import ask
from splitbrain.cluster.compiled_files import compiled_for, linux_on
from splitbrain.cluster.parallel import on_nodes
from splitbrain.cluster.ssh.control import SshHost
from splitbrain.core.errors import SetupError
from splitbrain.releases.architecture import VARIABLE
from splitbrain.releases.cache import architecture_of

logger = logging.getLogger(__name__)
progress = logging.getLogger("splitbrain.progress")

COPY_LIMIT_S = 900.0
_UNPACK = ("tar", "-xz", "--no-same-owner", "-C", "/")


def copy_to_hosts(hosts: Mapping[str, SshHost], paths: Sequence[str]) -> None:
    """Copy files and directories to all hosts; the agents remove them when they are withdrawn.

    Raises: SetupError if a host already has one of them or cannot run it, RemoteError when copying
    fails.
    """
    if not paths:
        return
    processors = on_nodes(hosts, lambda node: _processor(hosts[node]))
    _require_runnable(processors, paths)
    _warn_of_foreign_code(processors, paths)

    for node, existing in _find_existing(hosts, paths).items():
        if existing:
            message = f"{node} already has {existing[0]}, which splitbrain does not overwrite"
            raise SetupError(message, advice="remove it there, or name a copy at another path")

    archive = _archive(paths)
    size_mb = len(archive) / 1e6
    names = ", ".join(paths)
    progress.info("copying %s to %d hosts, %.0f MB each", names, len(hosts), size_mb)

    def copy(node: str) -> None:
        ask(hosts[node], "record_installed", {"files": [], "trees": list(paths)})
        hosts[node].run(_UNPACK, stdin=archive, timeout_s=COPY_LIMIT_S)

    on_nodes(hosts, copy)


def _processor(host: SshHost) -> str:
    return host.run(("uname", "-m")).stdout.decode().strip()


def _require_runnable(processors: Mapping[str, str], paths: Sequence[str]) -> None:
    """Refuse releases that were fetched for another processor than that of a host."""
    fetched = {path: architecture for path in paths if (architecture := architecture_of(path))}
    for (path, architecture), (node, processor) in product(fetched.items(), processors.items()):
        if architecture != processor:
            message = (
                f"{path} was fetched for {architecture}, and the processor of {node} is {processor}"
            )
            is_mixed = len({*processors.values()}) > 1
            advice = (
                "use hosts with equal processors" if is_mixed else f"set {VARIABLE}={processor}"
            )
            raise SetupError(message, advice=advice)


def _warn_of_foreign_code(processors: Mapping[str, str], paths: Sequence[str]) -> None:
    """Warn of paths with compiled code of which none fits a host. Daemons may not need it."""
    for path in paths:
        systems = compiled_for(Path(path))
        unfit = [
            node for node, processor in processors.items() if linux_on(processor) not in systems
        ]
        if systems and unfit:
            system, file = min(systems.items())
            text = "%s is compiled for %s, and %s runs %s; if a daemon needs it, build it for that"
            logger.warning(text, file, system, unfit[0], linux_on(processors[unfit[0]]))


def _find_existing(
    hosts: Mapping[str, SshHost], paths: Sequence[str]
) -> Mapping[str, Sequence[str]]:
    """Return by node which of the paths exist there."""
    script = 'for path; do [ ! -e "$path" ] || echo "$path"; done'

    def existing(node: str) -> Sequence[str]:
        listing = hosts[node].run(("sh", "-c", script, "existing", *paths))
        return listing.stdout.decode(errors="replace").splitlines()

    return on_nodes(hosts, existing)


def _archive(paths: Sequence[str]) -> bytes:
    """Return a compressed tar of files and directories. Raises: SetupError if one is unreadable."""
    names = [path.lstrip("/") for path in paths]
    environment = {"GZIP": "-1", "PATH": "/usr/local/bin:/usr/bin:/bin", "LC_ALL": "C"}
    environment["COPYFILE_DISABLE"] = "1"  # or the tar of macOS adds a ._NAME beside files
    argv = ("tar", "-cz", "-C", "/", "--", *names)
    done = subprocess.run(argv, capture_output=True, check=False, env=environment)
    if done.returncode != 0:
        lines = done.stderr.decode(errors="replace").splitlines()
        raise SetupError(f"cannot copy {', '.join(paths)}: {lines[0] if lines else 'tar failed'}")
    return done.stdout
