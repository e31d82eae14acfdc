"""Debian packages that systems under test need: finds the missing ones and installs them.

`install_packages.sh` installs them, on this machine as on others, and reports what it installs and
its size. Machines without internet access get the packages from this one.
"""

import logging
import os
import subprocess
from collections.abc import Callable, Mapping, Sequence
from importlib import resources
from importlib.resources.abc import Traversable
from pathlib import Path

from splitbrain.cluster.embedded import cached_packages
from splitbrain.cluster.embedded.network_namespace import machine_network
from splitbrain.cluster.embedded.user_namespace import is_inside
from splitbrain.cluster.package_downloads import STATUS, download_for, unreachable_sources
from splitbrain.cluster.parallel import on_nodes
from splitbrain.cluster.programs import run_program
from splitbrain.core.errors import InterruptedRunError, SetupError
from splitbrain.core.host import Host
from splitbrain.util.setup_work import SETUP_WORK

progress = logging.getLogger("splitbrain.progress")

INSTALL_LIMIT_S = 1800.0
SCRIPT = "install_packages.sh"
_UNFINISHED = Path("/var/lib/splitbrain-packages")
"""The script's folder, which exists from before dpkg begins until its services are disabled."""
INSTALLED = "installed"
_FOLDER = "/var/cache/splitbrain-packages"
_NO_SUCH_PROGRAM = 127
QUERY = ("dpkg-query", "-W", "-f", "${Package} ${db:Status-Status}\\n")


def missing_of(packages: Sequence[str], listing: str) -> tuple[str, ...]:
    """Return the packages that are not installed, according to the output of `QUERY`."""
    lines = set(listing.splitlines())
    return tuple(name for name in packages if f"{name} {INSTALLED}" not in lines)


def missing_here(packages: Sequence[str]) -> tuple[str, ...]:
    """Return the packages that this machine lacks; none if it does not use Debian packages."""
    if not packages:
        return ()
    try:
        done = subprocess.run((*QUERY, *packages), capture_output=True, text=True, check=False)
    except OSError:
        return ()

    # For an ordinary user, or inside a user namespace, packages are unpacked into a cache instead
    # of being installed.
    unpacked = cached_packages.names() if os.geteuid() != 0 or is_inside() else frozenset()
    return tuple(name for name in missing_of(packages, done.stdout) if name not in unpacked)


def install_here(packages: Sequence[str], report: Callable[[str], None] = progress.info) -> None:
    """Install packages on this machine, using the machine's own network."""
    with SETUP_WORK.doing(f"installing {', '.join(packages)}"):
        run_script(SCRIPT, packages, report)
    missing = missing_here(packages)
    if missing:
        message = f"the packages {', '.join(missing)} could not be installed"
        raise SetupError(message, advice=f"try it yourself: apt-get install {' '.join(missing)}")


def finish_installation(report: Callable[[str], None] = progress.info) -> None:
    """Finish an installation on this machine that was killed, if there is one and we may."""
    if _UNFINISHED.exists() and not is_inside():
        try:
            run_script(SCRIPT, ("--no-unpacking",), report)
        except SetupError as error:  # the caller may need none of those packages
            report(str(error))


def run_script(name: str, arguments: Sequence[str], report: Callable[[str], None]) -> None:
    """Run a script of this package in the machine's own network, and pass on its output.

    Raises: SetupError with its last lines when it fails, InterruptedRunError when it is
    interrupted.
    """
    # Only root runs the script in a process group of its own. For other users it must stay in the
    # terminal's foreground group, because sudo may ask for their password.
    is_root = os.geteuid() == 0
    argv = ("sh", str(_script(name)), *arguments)
    try:
        with machine_network():
            run_program(argv, limit_s=INSTALL_LIMIT_S, on_line=report, what=name, own_group=is_root)
    except InterruptedRunError, KeyboardInterrupt:
        if _UNFINISHED.exists():
            report("packages: dpkg must not stop halfway, so it finishes in the background")
        raise


def _script(name: str) -> Traversable:
    return resources.files("splitbrain.cluster") / name


def missing_on(hosts: Mapping[str, Host], packages: Sequence[str]) -> Mapping[str, Sequence[str]]:
    """Return the packages that each host lacks; hosts that lack none are left out.

    Hosts without dpkg are also left out, with a warning: their packages have other names.
    """
    if not packages:
        return {}

    def missing(node: str) -> Sequence[str]:
        done = hosts[node].run((*QUERY, *packages), check=False)
        if done.exit_status == _NO_SUCH_PROGRAM:
            progress.warning(
                "%s has no dpkg: make sure that it has what Debian calls %s",
                node,
                ", ".join(packages),
            )
            return ()
        return missing_of(packages, done.stdout.decode())

    return {node: names for node, names in on_nodes(hosts, missing).items() if names}


def install_on(hosts: Mapping[str, Host], packages: Sequence[str], *, download: bool) -> None:
    """Install missing packages on hosts, and report it.

    download: hosts that cannot reach their apt sources get the packages from this machine.
    """
    missing = missing_on(hosts, packages)
    if not missing:
        return
    names = tuple(dict.fromkeys(name for lacking in missing.values() for name in lacking))
    progress.info("%s: installing %s", ", ".join(missing), ", ".join(names))
    work = f"installing {', '.join(names)}"
    with SETUP_WORK.doing(work):
        downloads = _downloads({node: hosts[node] for node in missing}, names) if download else {}
    code = _script(SCRIPT).read_bytes()

    def install(node: str) -> str:
        host = hosts[node]
        files = downloads.get(node, {})
        if download and not files:  # a Vagrant box has outdated package lists
            host.run(("apt-get", "update"), timeout_s=INSTALL_LIMIT_S, check=False)
        host.put(code, f"{_FOLDER}/{SCRIPT}")
        for name, data in files.items():
            host.put(data, f"{_FOLDER}/{name}")
        source = ("--files", _FOLDER) if files else ()
        argv = ("sh", f"{_FOLDER}/{SCRIPT}", *source, *names)
        try:
            done = host.run(argv, timeout_s=INSTALL_LIMIT_S, check=False)
        finally:
            host.run(("rm", "-rf", _FOLDER))
        lines = (done.stdout + done.stderr).decode(errors="replace").splitlines()
        if done.exit_status != 0:
            raise SetupError(f"{node}: {lines[-1] if lines else 'nothing was done'}")
        return lines[-1]

    with SETUP_WORK.doing(work):
        last_lines = on_nodes(missing, install)
    for node, line in last_lines.items():
        progress.info("%s: %s", node, line)


def _downloads(
    hosts: Mapping[str, Host], packages: Sequence[str]
) -> Mapping[str, Mapping[str, bytes]]:
    """Download packages for the hosts that cannot reach apt; return the files by node and name.

    Hosts whose dpkg status files (`STATUS`) are equal need the same files, and share one download.
    """
    nodes_by_status: dict[bytes, list[str]] = {}
    for node, installed in on_nodes(hosts, lambda node: hosts[node].get(STATUS)).items():
        nodes_by_status.setdefault(installed, []).append(node)
    downloads: dict[str, Mapping[str, bytes]] = {}
    for nodes in nodes_by_status.values():
        if sources := unreachable_sources(hosts[nodes[0]]):
            files = download_for(hosts[nodes[0]], sources, packages)
            size_mb = sum(map(len, files.values())) / 1e6
            names = ", ".join(nodes)
            suite = sources[0].suite
            progress.info("%s: no network; %.1f MB of %s downloaded here", names, size_mb, suite)
            downloads |= dict.fromkeys(nodes, files)
    return downloads
