"""Run a container engine that no other program sees, and that reaches no other machine.

Podman or Docker runs in namespaces of its own. Its images are made of programs that are
installed here, since no registry can be reached. All its files are in memory, as are those that
others write to /var/lib, and all its processes end with the process that started it.

    .venv/bin/python tests/cluster/containers/container_engine.py --install
    .venv/bin/python tests/cluster/containers/container_engine.py [--docker] COMMAND  # or a shell
"""

import contextlib
import io
import itertools
import json
import os
import re
import secrets
import shutil
import signal
import subprocess
import sys
import tarfile
import tempfile
import time
from collections.abc import Iterator, Sequence
from pathlib import Path

from splitbrain.releases.cache import fetch_release, has_release, release_path
from splitbrain.releases.conda import CondaPackage

COMPOSE = CondaPackage("docker-compose")
COMPOSE_VERSION = "5.5.1"
PACKAGES = (
    *("podman", "runc", "netavark", "aardvark-dns", "iptables", "busybox-static"),
    *("etcd-server", "etcd-client", "redis-server", "procps", "libdevmapper1.02.1"),
)
DOCKER_PACKAGES = ("docker.io", "containerd", "tini")
"""They are only unpacked: installed, they would replace a Docker that this machine has."""
DOCKER = release_path(COMPOSE, COMPOSE_VERSION).parents[2] / "docker"
IMAGES = {"redis:7": ("redis-server", "redis-cli"), "etcd:3.4": ("etcd", "etcdctl")}
"""The programs of each image."""
# The official image of Redis has this default as well.
ENTRYPOINTS = {"redis:7": ["sh", "-c", 'exec "$0" "$@" --protected-mode no']}
PATH = "/usr/sbin:/usr/bin:/sbin:/bin"
START_LIMIT_S = 30

CONFIGURATION = {
    "config.json": "{}",
    "containers.conf": """
[containers]
default_ulimits = ["nofile=1024:1024", "nproc=4096:4096"]
log_driver = "k8s-file"
[network]
network_backend = "netavark"
network_config_dir = "/run/engine/networks"
[engine]
runtime = "runc"
cgroup_manager = "cgroupfs"
events_logger = "file"
""",
    "storage.conf": """
[storage]
driver = "overlay"
graphroot = "/run/storage"
runroot = "/run/containers"
""",
}
ENVIRONMENT = {
    "CONTAINERS_CONF": "/run/engine/containers.conf",
    "CONTAINERS_STORAGE_CONF": "/run/engine/storage.conf",
    "DOCKER_CONFIG": "/run/engine",
    "DOCKER_HOST": "unix:///run/docker.sock",
}

# The first process of the namespaces: when it ends, the kernel kills all others. It waits for the
# end of its standard input, which its parent holds open.
INIT = """
RUNS=/var/lib/splitbrain-containers
mount -t tmpfs tmpfs /run && mkdir /run/lock || exit 1
for folder in /var/lib /etc /opt; do
    own=/run/engine$folder && mkdir -p $own/upper $own/work
    mount -t overlay -o lowerdir=$folder,upperdir=$own/upper,workdir=$own/work \\
        overlay $folder || exit 1
done
rm -rf $RUNS && mkdir $RUNS && mount -t tmpfs tmpfs $RUNS || exit 1
# Of the kernel's settings only those of this network can be changed.
mount --bind /proc/sys /proc/sys && mount --bind /proc/sys/net /proc/sys/net &&
    mount -o remount,bind,ro /proc/sys || exit 1
ip link set lo up
echo ready
read -r configured || exit 1
if [ "$0" = docker ]; then
    echo {} > /run/engine/daemon.json
    dockerd --config-file /run/engine/daemon.json --host "$DOCKER_HOST" --data-root /run/storage \\
        --exec-opt native.cgroupdriver=cgroupfs --cgroup-parent "/$1" --userland-proxy=false \\
        --default-ulimit nofile=4096:4096 > /run/engine/log 2>&1 &
else
    podman system service --time 0 "$DOCKER_HOST" &
fi
cat
[ "$0" = docker ] || podman rm --all --force --time 0
"""


def why_none() -> str | None:
    """Return why no engine can be started here, or None."""
    if os.geteuid() != 0:
        return "a container engine in namespaces of its own needs root"
    programs = ("podman", "runc", "iptables", "busybox", *itertools.chain(*IMAGES.values()))
    is_complete = all(shutil.which(name, path=PATH) for name in programs)
    if is_complete and has_release(COMPOSE, COMPOSE_VERSION) and DOCKER.is_dir():
        return None
    return "the container engine is not installed: `make test-containers`"


class ContainerEngine:
    """A running engine. `run` and `start` execute programs that can reach it."""

    def __init__(self, init: subprocess.Popen[str], name: str) -> None:
        self.name = name
        """That of its program: podman or docker."""
        self.environment = _environment()
        processes = f"--pid=/proc/{init.pid}/ns/pid_for_children"
        self._enter = ("nsenter", "-t", str(init.pid), "-n", "-m", processes, "--")

    def argv(self, *argv: str) -> Sequence[str]:
        """Return a command that executes another one where the engine is, in this directory."""
        return (*self._enter, "sh", "-c", 'cd "$0" && exec "$@"', str(Path.cwd()), *argv)

    def run(
        self, *argv: str, check: bool = True, timeout_s: float = 120, stdin: bytes = b""
    ) -> str:
        """Return what a command writes to both standard streams."""
        done = subprocess.run(
            self.argv(*argv),
            input=stdin,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            env=self.environment,
            timeout=timeout_s,
            check=False,
        )
        output = done.stdout.decode(errors="replace")
        assert not check or done.returncode == 0, f"{' '.join(argv)}: {output}"
        return output

    def start(self, *argv: str) -> subprocess.Popen[str]:
        """Start a command; see `kill` for its end."""
        return subprocess.Popen(
            self.argv(*argv),
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            env=self.environment,
            text=True,
        )

    def create_image(self, name: str, programs: Sequence[str]) -> None:
        """Create an image of programs that are installed here, with their libraries."""
        busybox = shutil.which("busybox", path=PATH)
        paths = {shutil.which(program, path=PATH) for program in programs}
        assert busybox is not None
        for path in filter(None, [*paths]):
            listed = subprocess.run(("ldd", path), capture_output=True, text=True, check=False)
            paths.update(re.findall(r"/\S+", listed.stdout))
        paths.add("/etc/ld.so.cache")  # for libraries outside the usual folders
        buffer = io.BytesIO()
        with tarfile.open(fileobj=buffer, mode="w") as archive:
            for path in sorted(filter(None, paths)):
                archive.add(Path(path).resolve(), path)
            archive.add(busybox, "/bin/busybox")
            packing = ("find", "tr", "xargs", "tar", "gzip", "head")
            for tool in ("sh", "cat", "ls", "sleep", "date", "ip", "ln", *packing):
                _add(archive, f"/bin/{tool}", kind=tarfile.SYMTYPE, target="busybox")
            for folder in ("/data", "/tmp"):
                _add(archive, folder, kind=tarfile.DIRTYPE)
        changes = ["--change=WORKDIR /data", f"--change=ENV PATH={PATH}"]
        if name in ENTRYPOINTS:
            changes.append(f"--change=ENTRYPOINT {json.dumps(ENTRYPOINTS[name])}")
        self.run(self.name, "import", *changes, "-", name, stdin=buffer.getvalue())


def _environment() -> dict[str, str]:
    folders = (Path(sys.executable).parent, release_path(COMPOSE, COMPOSE_VERSION) / "bin")
    path = (*folders, DOCKER / "usr/bin", DOCKER / "usr/sbin", os.environ["PATH"], PATH)
    own = {name: value for name, value in os.environ.items() if not name.startswith("DOCKER_")}
    return {**own, **ENVIRONMENT, "PATH": ":".join(map(str, path))}


def _add(archive: tarfile.TarFile, path: str, *, kind: bytes, target: str = "") -> None:
    member = tarfile.TarInfo(path)
    member.type, member.linkname, member.mode = kind, target, 0o1777
    archive.addfile(member)


def kill(program: subprocess.Popen[str]) -> None:
    """Kill a program that `ContainerEngine.start` started, and nothing else, with SIGKILL."""
    children = Path(f"/proc/{program.pid}/task/{program.pid}/children").read_text().split()
    os.kill(int(children[0]), signal.SIGKILL)  # nsenter waits for it
    program.communicate()


@contextlib.contextmanager
def running_engine(name: str = "podman") -> Iterator[ContainerEngine]:
    """Start an engine that ends with the context, or with this process."""
    group = f"splitbrain-engine-{secrets.token_hex(4)}"
    private = ("unshare", "-n", "-m", "-p", "--fork", "--kill-child", "--mount-proc")
    init = subprocess.Popen(
        (*private, "sh", "-c", INIT, name, group),
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        stderr=subprocess.DEVNULL,
        env=_environment(),
        text=True,
    )
    assert init.stdin is not None
    assert init.stdout is not None
    try:
        assert init.stdout.readline() == "ready\n", "no namespaces for a container engine"
        engine = ContainerEngine(init, name)
        for file, text in CONFIGURATION.items():
            engine.run("sh", "-c", f"cat > /run/engine/{file}", stdin=text.encode())
        init.stdin.write("configured\n")
        init.stdin.flush()
        deadline_s = time.monotonic() + START_LIMIT_S
        while engine.run("sh", "-c", "test -S /run/docker.sock || echo no"):
            assert time.monotonic() < deadline_s, "the container engine does not start"
            time.sleep(0.1)
        for image, programs in IMAGES.items():
            engine.create_image(image, programs)
        yield engine
    finally:
        init.stdin.close()
        try:
            init.wait(timeout=START_LIMIT_S)
        finally:
            init.kill()
            init.wait()
            init.stdout.close()
            _remove_groups(group)


def _remove_groups(name: str) -> None:
    """Remove the control groups of Docker's containers, in both versions of them."""
    groups = Path("/sys/fs/cgroup")
    for top in (groups / name, *groups.glob(f"*/{name}")):
        for folder, _, _ in os.walk(top, topdown=False):
            with contextlib.suppress(OSError):
                Path(folder).rmdir()


def install() -> None:
    """Install what the engine needs: Debian packages, and Docker Compose from conda-forge."""
    script = str(Path(__file__).parents[3] / "harness/cluster/install_packages.sh")
    subprocess.run(("sh", script, *PACKAGES), check=True)
    fetch_release(COMPOSE, COMPOSE_VERSION, print)
    if DOCKER.is_dir():
        return
    with tempfile.TemporaryDirectory(dir=DOCKER.parent) as folder:
        download = ("apt-get", "-qq", "download", *DOCKER_PACKAGES)
        if subprocess.run(download, cwd=folder, check=False).returncode:  # no lists, or old ones
            subprocess.run(("apt-get", "-qq", "update"), check=True)
            subprocess.run(download, cwd=folder, check=True)
        for package in Path(folder).glob("*.deb"):
            subprocess.run(("dpkg", "-x", package, "files"), cwd=folder, check=True)
        Path(folder, "files").rename(DOCKER)


if __name__ == "__main__":
    if sys.argv[1:] == ["--install"]:
        install()
    else:
        is_docker = sys.argv[1:2] == ["--docker"]
        with running_engine("docker" if is_docker else "podman") as started:
            command = started.argv(*(sys.argv[1 + is_docker :] or ["sh"]))
            sys.exit(subprocess.run(command, env=started.environment, check=False).returncode)
