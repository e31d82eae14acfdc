"""Run a real Kubernetes that no other program sees, and that reaches no other machine.

Its parts are plain processes in namespaces of their own, see `control_plane.sh`; they end with the
process that started them. Its programs are unpacked into the user's cache, not installed, and its
images are made of them, since no registry can be reached.

    .venv/bin/python tests/cluster/kubernetes/kubernetes_cluster.py --install
    .venv/bin/python tests/cluster/kubernetes/kubernetes_cluster.py COMMAND    # by default a shell
"""

import contextlib
import os
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator, Sequence
from pathlib import Path

import platformdirs

from splitbrain.releases.cache import fetch_release, has_release, release_path
from splitbrain.releases.conda import CondaPackage
from splitbrain.util.polling import tries

HERE = Path(__file__).parent
RELEASES = (
    (CondaPackage("kubernetes-server"), "1.34.3"),
    (CondaPackage("kubernetes-client"), "1.34.3"),
    (CondaPackage("coredns"), "1.8.4"),
)
PACKAGES = (
    *("containerd", "runc", "containernetworking-plugins", "iptables", "busybox-static"),
    *("etcd-server", "redis-server", "python3", "nftables", "iproute2", "procps"),
)
UNPACKED = platformdirs.user_cache_path("splitbrain") / "test-kubernetes"
CONTROLLERS = {"cpu", "cpuacct", "cpuset", "memory", "devices", "freezer", "pids"}


def why_impossible() -> str | None:
    """Return why this machine cannot run Kubernetes in namespaces, or None."""
    if os.geteuid() != 0 or subprocess.run(("unshare", "-nmpCf", "true"), check=False).returncode:
        return "it needs root with the right to create namespaces"
    groups = own_groups()
    missing = CONTROLLERS - {name for names in groups for name in names.split(",")}
    if missing:
        return f"it needs control groups of version 1, with {', '.join(sorted(missing))}"
    if not all(os.access(folder, os.W_OK) for folder in groups.values()):
        return "its control groups are read-only"
    devices = [name for name in ("/dev/net/tun", "/dev/kmsg") if not Path(name).exists()]
    return f"it has no {devices[0]}" if devices else None


def is_installed() -> bool:
    return (UNPACKED / "complete").exists() and all(has_release(*one) for one in RELEASES)


def install() -> None:
    """Fetch Kubernetes from conda-forge, and unpack the Debian packages that this machine lacks."""
    for release in RELEASES:
        fetch_release(*release, print)
    if (UNPACKED / "complete").exists():
        return
    for folder in ("debs/partial", "usr/bin", "usr/sbin", "usr/lib"):
        (UNPACKED / folder).mkdir(parents=True, exist_ok=True)
    apt = ("apt-get", "-qq", "-o", "DPkg::Lock::Timeout=600")
    if "Candidate: " not in subprocess.getoutput("LC_ALL=C apt-cache policy containerd"):
        subprocess.run((*apt, "update"), check=True)
    only_fetch = ("--download-only", "-o", f"Dir::Cache::archives={UNPACKED}/debs")
    subprocess.run((*apt, "install", "--no-install-recommends", *only_fetch, *PACKAGES), check=True)
    unpack = r"""for deb in debs/*.deb; do
        [ ! -f "$deb" ] || dpkg-deb --fsys-tarfile "$deb" |
            tar -x --transform 's,^\./\(s\?bin\|lib\)/,./usr/\1/,S' || exit 1
    done && touch complete"""
    subprocess.run(("sh", "-c", unpack), cwd=UNPACKED, check=True)


def own_groups() -> dict[str, Path]:
    """Return the control groups of version 1 that this process is in, by their controllers."""
    rows = (line.split(":", 2) for line in Path("/proc/self/cgroup").read_text().splitlines())
    return {
        names: Path(f"/sys/fs/cgroup/{names.removeprefix('name=')}{path}")
        for _, names, path in rows
        if names
    }


class KubernetesCluster:
    """A running cluster, and commands inside its namespaces."""

    def __init__(self, pid: int, state: Path, environment: dict[str, str]) -> None:
        self.state, self.environment = state, environment
        self._enter = (
            "nsenter",
            "-t",
            str(pid),
            *("-n", "-m", "-u", "-i", "-C"),
            f"--pid=/proc/{pid}/ns/pid_for_children",
        )

    def argv(self, *argv: str, as_user: bool = False) -> Sequence[str]:
        """Return a command that executes another one inside, in this directory.

        as_user: as the user `tester`, in a network that reaches the API server and no pod.
        """
        laptop = ("nsenter", "--net=/run/netns/laptop", "env", f"KUBECONFIG={self.state}/tester")
        here = ("sh", "-c", 'cd "$0" && exec "$@"', str(Path.cwd()))
        return (*self._enter, *(laptop if as_user else ()), *here, *argv)

    def start(self, *argv: str, as_user: bool = False) -> subprocess.Popen[str]:
        return subprocess.Popen(
            self.argv(*argv, as_user=as_user),
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            env=self.environment,
            text=True,
        )

    def run(
        self, *argv: str, as_user: bool = False, status: int | None = 0, stdin: str = ""
    ) -> str:
        """Return what a command writes to both streams. status: the expected one, or None."""
        with self.start(*argv, as_user=as_user) as program:
            output, _ = program.communicate(stdin)
        assert status in (None, program.returncode), f"{' '.join(argv)}: {output}"
        return output


@contextlib.contextmanager
def running_cluster(kubelets: int = 2) -> Iterator[KubernetesCluster]:
    """Start a cluster that ends with the context, or with this process."""
    state = Path(tempfile.mkdtemp(prefix="splitbrain-kubernetes-"))
    groups = [folder / state.name for folder in own_groups().values()]
    programs = (Path(sys.executable).parent, *(release_path(*one) / "bin" for one in RELEASES))
    environment = {
        "PATH": ":".join((*map(str, programs), "/usr/sbin", "/usr/bin")),
        "KUBECONFIG": str(state / "admin"),
        "KUBECACHEDIR": str(state / "cache"),
        "HOME": str(Path.home()),
        "STATE": str(state),
        "UNPACKED": str(UNPACKED),
        "KUBELETS": str(kubelets),
    }
    with contextlib.ExitStack() as stack:
        stack.callback(shutil.rmtree, state)
        for group in groups:
            _create_group(group)
            stack.callback(_remove_group, group)
        join = 'for group; do echo $$ > "$group/cgroup.procs"; done'
        unshare = 'exec unshare -nmpuiC --fork --kill-child --mount-proc sh "$0"'
        init = stack.enter_context(
            subprocess.Popen(
                ("sh", "-c", f"{join}; {unshare}", HERE / "control_plane.sh", *groups),
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                env=environment,
                text=True,
            )
        )
        assert init.stdout is not None
        if init.stdout.readline() != "ready\n":
            ends = subprocess.getoutput(f"tail -n 8 {state}/*.log")
            raise AssertionError(f"Kubernetes does not start:\n{ends}")
        yield KubernetesCluster(init.pid, state, environment)


def _create_group(group: Path) -> None:
    group.mkdir()
    if (group / "cpuset.cpus").exists():
        for name in ("cpuset.cpus", "cpuset.mems"):
            (group / name).write_text((group.parent / name).read_text())
    if (group / "cpu.shares").exists():  # or all its processes together count as one
        (group / "cpu.shares").write_text("4096")


def _remove_group(group: Path) -> None:
    for _ in tries(30):
        with contextlib.suppress(OSError):  # its processes are still ending
            for folder, _, _ in os.walk(group, topdown=False):
                Path(folder).rmdir()
            return


if __name__ == "__main__":
    if sys.argv[1:] == ["--install"]:
        if why_impossible() is None:
            install()
    else:
        with running_cluster() as started:
            command = started.argv(*(sys.argv[1:] or ["bash"]))
            sys.exit(subprocess.run(command, env=started.environment, check=False).returncode)
