"""Starts, reuses, halts and removes the fleet: the virtual machines of one state folder.

Starting machines is slow, so they outlive a run. The roster, a file in the state folder, records
how they were created and how to log in. They are reused if they answer and still match the
settings. Each slow step is reported with the time that it took.

The roster's `entrances` are the machines' SSH logins. A roster without any was written by a start
that has not finished. `settings` has what the user asked for, and `choice` the same with defaults
filled in. A *box* is the disk image of the machines, and a *provider* is libvirt or VirtualBox. A
*private* libvirt is one that the harness starts itself, with all its state in the state folder. The
*acceleration* says whether the machines use hardware virtualisation or are emulated.
"""

import contextlib
import logging
import os
import shutil
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass, replace
from pathlib import Path

from splitbrain.cluster.agent.paths import read_text
from splitbrain.cluster.inventory.claims import InventoryHost
from splitbrain.cluster.lasting_cluster import LastingHost
from splitbrain.cluster.parallel import on_nodes
from splitbrain.cluster.ssh.control import SshHost
from splitbrain.cluster.vagrant import preflight
from splitbrain.cluster.vagrant.acceleration import Acceleration, find_acceleration, is_kvm_denied
from splitbrain.cluster.vagrant.access import (
    ROSTER,
    Entrance,
    Roster,
    install_key,
    load_or_create_key,
    lock_machines,
    make_connector,
    read_roster,
    write_roster,
)
from splitbrain.cluster.vagrant.box import (
    box_seal,
    cached_box,
    copy_files,
    ensure_box,
    extract_kernel,
)
from splitbrain.cluster.vagrant.kind import NODE_LIMIT
from splitbrain.cluster.vagrant.libvirt_host import LibvirtHost
from splitbrain.cluster.vagrant.machines import FIRST_ADDRESS, Libvirt, Machines, VirtualBox
from splitbrain.cluster.vagrant.settings import GIVEN_BOX, LIBVIRT_URI, Choice, Settings, choose
from splitbrain.cluster.vagrant.vagrant_command import Vagrant
from splitbrain.core.errors import RemoteError, SetupError
from splitbrain.releases.architecture import architecture, is_native

logger = logging.getLogger(__name__)

_ANSWER_LIMIT_S = 60.0
_KERNEL_FOLDER = "kernel"
_PLUGIN_LIST_FILE = "plugins.json"

Report = Callable[[str], None]


@dataclass(frozen=True, slots=True, kw_only=True)
class State:
    """The state of one machine: running, off, or unknown if its provider does not answer."""

    node: str
    state: str
    address: str


class Fleet:
    """All operations on the machines of one state folder.

    report: receives a line about each step.
    show: receives what we are waiting for, for the status line.
    """

    def __init__(
        self, settings: Settings, report: Report = logger.info, show: Report = lambda _: None
    ) -> None:
        self._show = show
        self.settings = settings
        self.report = report
        self.choice: Choice = choose(settings)
        self.libvirt_host: LibvirtHost = self.choice.libvirt_host(settings)
        self._folder = settings.folder
        self._files = settings.folder / "vagrant"
        self._roster_file = settings.folder / ROSTER

    def held(self) -> contextlib.AbstractContextManager[None]:
        """Lock the machines for this process. Raises: SetupError when another one uses them."""
        return lock_machines(self._folder)

    @property
    def key_file(self) -> Path:
        """The file with the key for logging in, created on first use."""
        load_or_create_key(self._folder / "client_key")
        return self._folder / "client_key"

    def roster(self) -> Roster | None:
        """Return what is known about the machines; None when they were never up."""
        roster = read_roster(self._roster_file)
        return roster if roster is not None and roster.entrances else None

    def prepare(self) -> None:
        """Start libvirt if it does not run, without any machine.

        Raises: SetupError naming the first thing that is missing, with the command that fixes it.
        """
        missing = preflight.find_missing(self.settings, self.choice)
        if missing:
            what, advice = missing[0]
            raise SetupError(f"vagrant machines need {what}", advice=advice)
        copy_files(self._files)
        if not self.libvirt_host.running():
            with self._report_duration("private libvirt started"):
                self.libvirt_host.ensure()

    def up(self) -> Roster:
        """Start missing machines; return the roster with exactly the requested nodes."""
        self.prepare()
        existing = read_roster(self._roster_file)
        if existing is not None and self._can_reuse(existing):
            self.report(f"using the {self.settings.node_count} machines that are up")
            return self._keep_requested_nodes(existing)

        kernel_folder = self._prepare_own_box()
        acceleration = self._choose_acceleration(kernel_folder)
        self.report(f"machines run {acceleration.why} (pace {acceleration.pace:g})")
        vagrant = self._make_vagrant(acceleration)

        if existing is not None:
            self._remove_if_unsuitable(existing, acceleration)
        if self.roster() is None:  # so that `destroy` knows what to remove if the rest fails
            write_roster(self._roster_file, self._make_empty_roster(acceleration))

        self._add_box(vagrant)
        if self.choice.provider == "libvirt":
            # Only machines from a third-party box get a route to other networks.
            leads_out = not self.choice.builds_box
            self._make_libvirt().ensure_network(self.settings.subnet, leads_out=leads_out)

        nodes = self.settings.nodes
        with self._report_duration(f"{len(nodes)} machines up"):
            vagrant.up(nodes, self.report)
        with self._report_duration("machines entered"):
            roster = self._install_keys(vagrant, acceleration)
        write_roster(self._roster_file, roster)
        return self._keep_requested_nodes(roster)

    def power(self) -> Machines:
        """Return the provider's control over the machines' power."""
        if self.choice.provider == "virtualbox":
            return VirtualBox(self._folder)
        return self._make_libvirt()

    def states(self) -> list[State]:
        """Return the state of each machine in the roster."""
        roster = self.roster()
        if roster is None:
            return []

        try:
            is_running_by_node = self.power().machines() if self.libvirt_host.running() else {}
        except SetupError as error:
            logger.info("the provider does not answer: %s", error)
            states = dict.fromkeys(roster.peers, "unknown")
        else:
            states = {
                node: "running" if is_running_by_node.get(node) else "off" for node in roster.peers
            }
        return [
            State(node=node, state=states[node], address=address)
            for node, address in roster.peers.items()
        ]

    def halt(self) -> None:
        """Shut the machines down; their disks are kept. Raises: SetupError."""
        roster = self.roster()
        if roster is not None and self.libvirt_host.running():
            with self._report_duration("machines shut down"):
                self._make_vagrant(_recall_acceleration(roster)).halt()
        self.libvirt_host.end()

    def destroy(self) -> bool:
        """Remove machines, disks, network and state; return whether there was anything.

        The box stays in the cache. Raises: SetupError.
        """
        if not self._folder.exists():
            return False

        existed = self._roster_file.exists() or self.libvirt_host.running()
        roster = read_roster(self._roster_file)
        # The machines of a private libvirt need no removal, since they vanish with it and the
        # folder.
        if roster is not None and not self.choice.private and self._files.is_dir():
            self._remove(roster)
        self.libvirt_host.end()

        shutil.rmtree(self._folder, ignore_errors=True)
        if self._folder.exists() and any(self._folder.iterdir()):
            message = f"{self._folder} cannot be removed whole"
            raise SetupError(message, advice=f"look at it: ls -la {self._folder}")
        return existed

    def remove_built_box(self) -> None:
        """Remove the harness's own box and its packages from the cache; they can be rebuilt."""
        shutil.rmtree(self.settings.cache, ignore_errors=True)

    def host(self, entrance: Entrance, obstacle: Callable[[], str | None]) -> SshHost:
        """Return control of a machine, without connecting yet.

        obstacle: returns why the machine cannot answer now, such as being off, or else None.
        """
        endpoint = entrance.login(self.key_file).endpoint()
        # In a third-party box, Python has to be searched for, which `InventoryHost` does.
        kind = LastingHost if self.choice.builds_box else InventoryHost
        return kind(endpoint, connect=make_connector(self.libvirt_host), obstacle=obstacle)

    def _remove_if_unsuitable(self, existing: Roster, acceleration: Acceleration) -> None:
        """Remove machines that never came up, or that were created with other settings."""
        if not existing.entrances:
            self.report("removing what a failed start has left")
            self._remove(existing)
        elif not existing.matches(self._make_empty_roster(acceleration)):
            self.report("the existing machines have other settings: removing them")
            self._remove(existing)

    def _remove(self, roster: Roster) -> None:
        """Remove a roster's machines, box and network, using the provider that created them."""
        choice = replace(self.choice, provider=roster.provider, box=roster.box)
        vagrant = self._make_vagrant(_recall_acceleration(roster), choice)
        vagrant.destroy()
        # Remove the box only if the harness named it: either it is the box that the harness builds,
        # or it came from the user's file or URL and was added under the name `GIVEN_BOX`.
        if choice.builds_box or choice.box_name == GIVEN_BOX:
            vagrant.remove_box(choice.box_name)
        if roster.provider == "libvirt":
            self._make_libvirt().remove_network()
            self._make_libvirt().remove_volumes(choice.box_name)
        self._roster_file.unlink()

    def _can_reuse(self, existing: Roster) -> bool:
        """Return whether all requested machines are up and match the settings."""
        wanted = self._make_empty_roster(_recall_acceleration(existing))
        nodes = self.settings.nodes
        has_all_nodes = all(node in existing.entrances for node in nodes)
        # The driver is the kind of acceleration, such as "kvm". None means that any will do.
        has_wanted_driver = self.settings.driver in (None, existing.driver)
        if not (existing.matches(wanted) and has_all_nodes and has_wanted_driver):
            return False

        is_running_by_node = self.power().machines()
        if not all(is_running_by_node.get(node) for node in nodes):
            return False
        answers = on_nodes(nodes, lambda node: self._answers_over_ssh(existing.entrances[node]))
        return all(answers.values())

    def _answers_over_ssh(self, entrance: Entrance) -> bool:
        with contextlib.closing(self.host(entrance, lambda: None)) as host:
            try:
                host.run(("true",), timeout_s=_ANSWER_LIMIT_S)
            except RemoteError as error:
                logger.info("%s does not answer: %s", entrance.node, error)
                return False
        return True

    def _keep_requested_nodes(self, roster: Roster) -> Roster:
        """Return the roster of the requested nodes only."""
        nodes = self.settings.nodes
        entrances = {node: roster.entrances[node] for node in nodes}
        return replace(
            roster, entrances=entrances, peers={node: roster.peers[node] for node in nodes}
        )

    def _make_empty_roster(self, acceleration: Acceleration) -> Roster:
        """Return a roster with the requested settings, without machines."""
        assert self.choice.provider is not None
        return Roster(
            provider=self.choice.provider,
            box=self.choice.box,
            box_seal=self._fingerprint_box(),
            memory_mb=self.choice.memory_mb,
            subnet=self.settings.subnet,
            driver=acceleration.driver,
            why=acceleration.why,
            pace=acceleration.pace,
            entrances={},
            peers={},
        )

    def _install_keys(self, vagrant: Vagrant, acceleration: Acceleration) -> Roster:
        """Install the controller's key on the requested machines, and return the new roster."""
        nodes = self.settings.nodes
        key = load_or_create_key(self.key_file)
        logins = vagrant.logins(nodes)
        entrances = on_nodes(nodes, lambda node: install_key(logins[node], key, self.libvirt_host))

        existing = self.roster()
        if existing is not None:  # an earlier run may have used more machines
            entrances = {**existing.entrances, **entrances}
        entrances = dict(sorted(entrances.items()))
        peers = {node: self._get_peer_address(entrance) for node, entrance in entrances.items()}
        return replace(self._make_empty_roster(acceleration), entrances=entrances, peers=peers)

    def _get_peer_address(self, entrance: Entrance) -> str:
        """Return a machine's address for the other machines.

        On VirtualBox the address for logging in is only that of a forwarded port.
        """
        if self.choice.provider == "libvirt":
            return entrance.address
        number = int(entrance.node.removeprefix("n"))
        return f"{self.settings.subnet}.{FIRST_ADDRESS - 1 + number}"

    def _prepare_own_box(self) -> Path | None:
        """Build the harness's own box if it is used; return the folder with its kernel."""
        if not self.choice.builds_box:
            return None
        log = self._folder / "box.log"
        box = ensure_box(self.settings.cache, self._files, log, self.report, self.choice.suite)
        return extract_kernel(box, self._folder / _KERNEL_FOLDER)

    def _fingerprint_box(self) -> str:
        """Return a fingerprint of the box's version; empty for a box that Vagrant downloads."""
        if self.choice.box.startswith("/"):
            file_status = Path(self.choice.box).stat()
            return f"{file_status.st_size}-{file_status.st_mtime_ns}"
        return f"{architecture()}-{box_seal()}" if self.choice.builds_box else ""

    def _add_box(self, vagrant: Vagrant) -> None:
        """Hand the box to Vagrant, unless it has this version."""
        choice = self.choice
        version_file = self._folder / "box-added"
        source = self._find_box_source()
        version = f"{source} {self._fingerprint_box()}"
        is_current = source is None or read_text(version_file) == version
        if is_current and choice.box_name in vagrant.boxes():
            return

        try:
            with self._report_duration("box handed to Vagrant"):
                vagrant.add_box(choice.box_name, source)
        except SetupError as error:
            if source is not None:
                raise
            advice = "boxes may no longer be hosted: unset SPLITBRAIN_BOX, or name a file or a URL"
            raise SetupError(str(error), advice=advice) from error
        version_file.write_text(version, encoding="utf-8")

    def _find_box_source(self) -> str | None:
        """Return the file or URL of the box, or None if Vagrant looks the box up by its name."""
        choice = self.choice
        assert choice.provider is not None
        if choice.builds_box:
            return str(cached_box(self.settings.cache, choice.suite, choice.provider))
        is_file_or_url = choice.box_name == GIVEN_BOX
        return choice.box if is_file_or_url else None

    def _choose_home(self) -> str | None:
        """Return a separate VAGRANT_HOME for a private libvirt, or None to use the usual one.

        The usual one is needed if the user has installed plugins there.
        """
        if not self.choice.private or (_find_usual_home() / _PLUGIN_LIST_FILE).is_file():
            return None
        return str(self._folder / "vagrant-home")

    def _choose_acceleration(self, kernel_folder: Path | None) -> Acceleration:
        """Decide whether the machines use hardware virtualisation or are emulated.

        Usually a trial guest is booted under KVM. If this user may not open /dev/kvm, that is
        impossible, but the system's libvirt may still have access, so it is asked instead.

        kernel_folder: the folder with the kernel for the trial, or None for a third-party box.
        """
        if self.choice.provider != "libvirt":
            return Acceleration(driver="virtualbox", why="under VirtualBox")
        if self.settings.driver is not None:
            return Acceleration(driver=self.settings.driver, why="as set by SPLITBRAIN_DRIVER")
        must_ask_libvirt = not self.choice.private and is_native() and is_kvm_denied()
        if must_ask_libvirt and self._make_libvirt().offers_kvm():
            return Acceleration(driver="kvm", why="under KVM, which libvirt offers")
        with self._report_duration("test whether guests boot under KVM"):
            return find_acceleration(self._folder / "acceleration.json", kernel_folder)

    def _make_libvirt(self) -> Libvirt:
        return Libvirt(self.libvirt_host, self._folder)

    def _make_vagrant(self, acceleration: Acceleration, choice: Choice | None = None) -> Vagrant:
        """Return the `vagrant` command, with the variables that our Vagrantfile reads."""
        choice = choice or self.choice
        assert choice.provider is not None
        environment = {
            "LIBVIRT_DEFAULT_URI": LIBVIRT_URI,
            # Define all possible machines. `up` names those that it wants.
            "SPLITBRAIN_NODES": str(NODE_LIMIT),
            "SPLITBRAIN_MEMORY_MB": str(choice.memory_mb),
            "SPLITBRAIN_BOX": choice.box_name,
            "SPLITBRAIN_SUBNET": self.settings.subnet,
            "SPLITBRAIN_ARCH": architecture(),
            "SPLITBRAIN_DRIVER": acceleration.driver,
        }
        # Only a private libvirt gets our emulator script. The system-wide libvirt is not allowed to
        # run programs from a home directory.
        if choice.private:
            environment["SPLITBRAIN_EMULATOR"] = str(self._files / f"qemu-tcg-{architecture()}")
        if choice.boots_directly:
            environment["SPLITBRAIN_KERNEL"] = str(self._folder / _KERNEL_FOLDER)
        home = self._choose_home()
        if home is not None:
            environment["VAGRANT_HOME"] = home
        return Vagrant(
            self._files, self.libvirt_host, environment, choice.provider, show=self._show
        )

    @contextlib.contextmanager
    def _report_duration(self, what: str) -> Iterator[None]:
        began_s = time.monotonic()
        yield
        self.report(f"{what}: {time.monotonic() - began_s:.1f} s")


def _find_usual_home() -> Path:
    configured = os.environ.get("VAGRANT_HOME")
    return Path(configured) if configured else Path.home() / ".vagrant.d"


def _recall_acceleration(roster: Roster) -> Acceleration:
    return Acceleration(driver=roster.driver, why=roster.why)
