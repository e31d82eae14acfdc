"""Lists and starts the machines of a project: a folder with the user's own Vagrantfile.

Vagrant is run just as the user would run it. It takes seconds to answer, so we cache its answers,
and ask again only when a machine is no longer reachable at its old address.

Where libvirt is installed but there is no systemd to start it, as in containers, the project gets a
private libvirt, which the harness starts. Vagrant deletes its record of any machine that libvirt
does not know. The user's own calls of Vagrant do not reach the private libvirt, so the records of
its machines are kept outside the folder's `.vagrant`, where those calls cannot delete them.
"""

import atexit
import contextlib
import functools
import hashlib
import logging
import os
import shutil
from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from pathlib import Path

import platformdirs

from splitbrain.cluster.agent.paths import read_text
from splitbrain.cluster.agent.tool import errors_as
from splitbrain.cluster.parallel import on_nodes
from splitbrain.cluster.programs import has_program
from splitbrain.cluster.ssh.control import SshHost
from splitbrain.cluster.ssh.login import Login, SshConnections
from splitbrain.cluster.vagrant.acceleration import find_acceleration
from splitbrain.cluster.vagrant.access import (
    LOGIN_LIMIT_S,
    lock_machines,
    make_connector,
    pin_host_key,
)
from splitbrain.cluster.vagrant.box import cached_box, copy_files, extract_kernel, packaged_file
from splitbrain.cluster.vagrant.kind import PREFIX
from splitbrain.cluster.vagrant.libvirt_host import LibvirtHost, PrivateLibvirt
from splitbrain.cluster.vagrant.machines import Libvirt, Machines, VirtualBox
from splitbrain.cluster.vagrant.preflight import FIX
from splitbrain.cluster.vagrant.private_network import (
    LIST_ADDRESSES,
    Address,
    choose_peer_addresses,
    parse_addresses,
)
from splitbrain.cluster.vagrant.settings import LIBVIRT_URI, choose, read_settings
from splitbrain.cluster.vagrant.vagrant_command import RUNNING, MachineStatus, Vagrant
from splitbrain.core.errors import HarnessError, RemoteError, SetupError, UsageError
from splitbrain.releases.architecture import architecture

progress = logging.getLogger("splitbrain.progress")

_SESSION_URI = "qemu:///session"
"""Where Fedora's Vagrant puts machines."""


class Project:
    """The machines of one Vagrantfile. Methods raise SetupError when Vagrant fails."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self._vagrantfile = _find_vagrantfile(folder)
        if not has_program("vagrant"):
            raise SetupError("the program vagrant is missing", advice=f"install it, or run: {FIX}")
        digest = hashlib.sha256(os.fsencode(folder)).hexdigest()[:12]
        self._state_folder = platformdirs.user_state_path("splitbrain") / "vagrantfiles" / digest
        """Holds our logs and lock for this project, and under "place" its private libvirt."""
        self._files = self._state_folder / "vagrant"
        """Holds copies of the harness's own scripts and Vagrantfiles."""
        self._records_folder = folder / os.environ.get("VAGRANT_DOTFILE_PATH", ".vagrant")
        """Where Vagrant records the provider's id of each machine."""

        self._settings = read_settings(1)  # the number of nodes does not matter here
        self._provider = os.environ.get("SPLITBRAIN_PROVIDER") or None
        self.libvirt_host = LibvirtHost()
        if self._needs_private_libvirt():
            self.libvirt_host = PrivateLibvirt(
                self._state_folder / "place", self._files / "place.sh"
            )
            self._records_folder = self._state_folder / "records"

        self._status: Mapping[str, MachineStatus] = {}
        self.logins: dict[str, Login] = {}
        """How to log in to the machines that `reach` has been asked for."""

    @property
    def is_private(self) -> bool:
        """Whether the machines are in a libvirt that splitbrain has started."""
        return isinstance(self.libvirt_host, PrivateLibvirt)

    def status(self) -> Mapping[str, MachineStatus]:
        """Return the machines in the order of the Vagrantfile, as Vagrant last reported them."""
        if not self._status:
            self._status = self.vagrant(lists_spares=True).status()
        return self._status

    def reach(self, names: Sequence[str], show: Callable[[str], None]) -> Mapping[str, str]:
        """Start those of the machines that are down; return their private addresses.

        show: receives what we are waiting for, for the status line.
        """
        addresses = self._fetch_with_cached_logins(names)
        if addresses is None:
            self._start(names, show)
            addresses = on_nodes(names, self._fetch_addresses)
        with self.libvirt_host.inside():
            return choose_peer_addresses(addresses)

    def _fetch_with_cached_logins(
        self, names: Sequence[str]
    ) -> Mapping[str, Sequence[Address]] | None:
        """Return the machines' addresses, or None if a login is not cached or no longer works."""
        if not all(name in self.logins for name in names):
            return None
        try:
            return on_nodes(names, self._fetch_addresses)
        except RemoteError, UsageError:  # a machine was halted, or created anew
            return None

    def power(self, names: Sequence[str]) -> Machines | None:
        """Return control over the machines' power; None except on VirtualBox or a local libvirt."""
        providers = {self.status()[name].provider for name in names}
        ids = {}
        for name in names:
            record = self._records_folder / "machines" / name / self.status()[name].provider / "id"
            ids[name] = read_text(record).strip()

        if providers == {"virtualbox"}:
            return VirtualBox(self._state_folder, ids)
        if providers == {"libvirt"}:
            for uri in (os.environ.get("LIBVIRT_DEFAULT_URI") or LIBVIRT_URI, _SESSION_URI):
                libvirt = Libvirt(self.libvirt_host, self._state_folder, ids, uri)
                if libvirt.has_all():
                    return libvirt
        return None

    def has_machines(self) -> bool:
        """Return whether any machine has been created, without asking Vagrant."""
        return any(self._records_folder.glob("machines/*/*/id"))

    def vagrant(
        self, show: Callable[[str], None] = lambda _: None, *, lists_spares: bool = False
    ) -> Vagrant:
        """Return Vagrant for this folder; a private libvirt is started if it is needed.

        show: receives what we are waiting for, for the status line.
        lists_spares: whether `status` should mark *spare* machines, which have `autostart: false`.
        """
        with errors_as(SetupError, f"the directory {self._state_folder} cannot be created"):
            self._state_folder.mkdir(parents=True, exist_ok=True)

        if self.is_private and not self.libvirt_host.running():
            copy_files(self._files)
            self.libvirt_host.ensure()
            atexit.register(self.end_idle_libvirt)

        environment = self._make_environment()
        if lists_spares:
            # A wrapper loads the real Vagrantfile, and reports its spare machines.
            wrapped_file = environment.get("VAGRANT_VAGRANTFILE", str(self._vagrantfile))
            environment["SPLITBRAIN_LISTED_VAGRANTFILE"] = wrapped_file
            environment["VAGRANT_VAGRANTFILE"] = packaged_file("list-spare-machines.rb")

        log = self._state_folder / "vagrant.log"
        return Vagrant(self.folder, self.libvirt_host, environment, None, log, show=show)

    def _make_environment(self) -> dict[str, str]:
        """Return the variables that point Vagrant to the private libvirt or the chosen provider."""
        if not self.is_private:
            return {} if self._provider is None else {"VAGRANT_DEFAULT_PROVIDER": self._provider}
        return {
            "LIBVIRT_DEFAULT_URI": LIBVIRT_URI,
            "VAGRANT_DEFAULT_PROVIDER": "libvirt",
            "VAGRANT_DOTFILE_PATH": str(self._records_folder),
            # Our Vagrantfile loads the user's, and adapts it to the private libvirt.
            "VAGRANT_VAGRANTFILE": str(self._files / "private-libvirt.rb"),
            "SPLITBRAIN_VAGRANTFILE": str(self._vagrantfile),
            "SPLITBRAIN_DRIVER": self._driver,
            "SPLITBRAIN_ARCH": architecture(),
        }

    def end_idle_libvirt(self) -> None:
        """End a private libvirt in which no machine runs.

        If it has no halted machines either, also delete its folder, with the disk images.
        """
        if not self.is_private or not self.libvirt_host.running():
            return
        with contextlib.suppress(HarnessError), lock_machines(self._state_folder):
            libvirt = Libvirt(self.libvirt_host, self._state_folder)
            if libvirt.names(running=True):
                return
            # With `running=False`, all machines are listed, whether they run or not.
            is_empty = not libvirt.names(running=False)
            self.libvirt_host.end()
            if is_empty:
                shutil.rmtree(self._state_folder / "place", ignore_errors=True)

    def _needs_private_libvirt(self) -> bool:
        if self.has_machines():
            return False  # the user's own `vagrant up` has worked
        provider = self._provider or os.environ.get("VAGRANT_DEFAULT_PROVIDER")
        # `choose` fills in what the settings leave open, including whether libvirt is private.
        return choose(replace(self._settings, folder=self._state_folder, provider=provider)).private

    @functools.cached_property
    def _driver(self) -> str:
        """Whether guests boot under "kvm", or "qemu" has to emulate them."""
        if self._settings.driver is not None:
            return self._settings.driver
        # If the harness's own disk image is cached, its kernel is used for a trial boot under KVM.
        default_choice = choose(replace(self._settings, box=None))
        box = cached_box(self._settings.cache, default_choice.suite)
        kernel = extract_kernel(box, self._state_folder / "kernel") if box.is_file() else None
        return find_acceleration(self._state_folder / "acceleration.json", kernel).driver

    def _start(self, names: Sequence[str], show: Callable[[str], None]) -> None:
        """Start what is down, and learn how to log in. Running machines are not provisioned."""
        vagrant = self.vagrant(show)
        if self.logins:
            self._status = {}  # the cached states may be outdated after an earlier run
        down = [name for name in names if self.status()[name].state != RUNNING]
        if down:
            with lock_machines(self._state_folder):
                vagrant.up_once(down, progress.info)

        show("SSH on the machines")
        logins = vagrant.logins(names)
        with contextlib.closing(self.connections()) as connections:
            self.logins |= on_nodes(names, lambda name: pin_host_key(logins[name], connections))

    def connections(self) -> SshConnections:
        """Return a factory of SSH connections to the machines, which any thread may use."""
        return SshConnections(make_connector(self.libvirt_host))

    def _fetch_addresses(self, name: str) -> Sequence[Address]:
        login = self.logins[name]
        with (
            contextlib.closing(self.connections()) as connections,
            contextlib.closing(connections.host(login, kind=SshHost)) as host,
        ):
            completed = host.run(("sh", "-c", LIST_ADDRESSES), timeout_s=LOGIN_LIMIT_S, check=False)
        if completed.exit_status != 0:
            advice = "let its provisioner install iproute2, which Red Hat calls iproute"
            raise SetupError(f"{name}: the program ip is missing", advice=advice)
        return parse_addresses(completed.stdout.decode(errors="replace"), login.address)


_get_cached_project = functools.cache(Project)


def open_project(path: str) -> Project:
    """Return the project of a folder, or of its Vagrantfile. Raises: UsageError without one."""
    folder = Path(os.path.realpath(os.path.expanduser(path)))  # noqa: PTH111 - never raises
    if folder.name.lower() == "vagrantfile" and folder.is_file():
        folder = folder.parent
    return _get_cached_project(folder)


def project_here() -> Project | None:
    """Return the project of the working directory; None if it has none, or Vagrant is missing."""
    with contextlib.suppress(HarnessError):
        return open_project(".")
    return None


def select_machines(source: str) -> tuple[Project, tuple[str, ...]]:
    """Return the project and the machines that `vagrant:DIR` or `vagrant:DIR:NAME,NAME` means.

    As for `vagrant up`, machines with `autostart: false` are meant only if they are named.
    Raises: UsageError for a machine that the Vagrantfile does not define.
    """
    if not source.startswith(PREFIX):
        raise UsageError("name the folder of your Vagrantfile, as in --cluster vagrant:.")

    path = source.removeprefix(PREFIX)
    selection = ""
    if ":" in path and not os.path.isdir(path):  # noqa: PTH112 - never raises
        path, _, selection = path.rpartition(":")

    project = open_project(path)
    defined = tuple(project.status())
    names = tuple(dict.fromkeys(name for name in selection.split(",") if name))
    for name in names:
        if name not in defined:
            message = f"the Vagrantfile in {project.folder} has no machine {name!r}"
            raise UsageError(message, advice=f"choose among {', '.join(defined)}")

    autostarted = tuple(name for name in defined if not project.status()[name].is_spare)
    if not (names or autostarted):
        message = f"all machines of the Vagrantfile in {project.folder} have `autostart: false`"
        raise UsageError(message, advice=f"name some, as in {source}:{','.join(defined)}")
    return project, names or autostarted


def node_count(source: str) -> int:
    """Return how many machines a value of `--cluster` selects."""
    _, names = select_machines(source)
    return len(names)


def _find_vagrantfile(folder: Path) -> Path:
    """Return a folder's own Vagrantfile; Vagrant would go on to the folders above it."""
    chosen = os.environ.get("VAGRANT_VAGRANTFILE")
    names = [chosen] if chosen else ["Vagrantfile", "vagrantfile"]
    for name in names:
        if os.path.isfile(folder / name):  # noqa: PTH113 - never raises
            return folder / name
    advice = "name its folder as in vagrant:DIR, or some machines as in vagrant:DIR:db1,db2"
    raise UsageError(f"there is no Vagrantfile in {folder}", advice=advice)
