"""Runs the `vagrant` program for a Vagrantfile, with the settings in its environment."""

import os
import re
import subprocess
import tempfile
from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import NamedTuple

from splitbrain.cluster.embedded.network_namespace import machine_network
from splitbrain.cluster.programs import output_tail, run_program
from splitbrain.cluster.ssh.config import SshConfigFile
from splitbrain.cluster.ssh.configured_login import login_from_ssh
from splitbrain.cluster.ssh.login import Login
from splitbrain.cluster.vagrant.acceleration import EMULATED_PACE
from splitbrain.cluster.vagrant.libvirt_host import LibvirtHost
from splitbrain.core.errors import SetupError

UP_LIMIT_S = 900.0
PROVISION_LIMIT_S = 4 * 3600.0
"""A provisioner may compile a database, on one machine after the other."""
LIMIT_S = 300.0
RUNNING = "running"
_STATUS_WIDTH = 80
_MACHINE_LINE = re.compile(r"^(?:==> )?\s*([\w.-]+): (.+)$")
"""A line of output about one machine. The groups are its name and the message."""
_REPORTED_STEPS = (
    "Creating",
    "Booting",
    "Starting",
    "Importing",
    "Machine booted",
    "Downloading",
    "Running provisioner",
)
_BACKTRACE_FRAME = re.compile(r"^\s*(?:from )?\S+:\d+:in [`'][^']*'(?:: |$)")
_NOISE = re.compile(r"\[fog\]\[WARNING\]|: warning: ")
_LIBVIRT_CALL = re.compile(r"Call to vir\w+ failed: ")


class MachineStatus(NamedTuple):
    """A machine's provider, and its state in that provider's words."""

    provider: str
    state: str
    is_spare: bool = False
    """Whether the machine has `autostart: false`. No Vagrant command shows that, so it is known
    only if our wrapper `list-spare-machines.rb` loads the Vagrantfile."""


class Vagrant:
    """The `vagrant` command for one Vagrantfile and its environment.

    provider: None leaves the choice to Vagrant.
    show: receives Vagrant's latest output while machines start, for the status line.
    """

    def __init__(
        self,
        folder: Path,
        libvirt_host: LibvirtHost,
        environment: Mapping[str, str],
        provider: str | None,
        log: Path | None = None,
        *,
        show: Callable[[str], None] = lambda _: None,
    ) -> None:
        self._show = show
        self._folder = folder
        self._libvirt_host = libvirt_host
        self._provider = provider
        self._provider_flag = () if provider is None else ("--provider", provider)
        self._log = log or folder.parent / "vagrant.log"
        self._environment = {
            **os.environ,
            **environment,
            "VAGRANT_CWD": str(folder),
            "VAGRANT_CHECKPOINT_DISABLE": "1",
            "VAGRANT_NO_COLOR": "1",
        }

    def up(self, nodes: Sequence[str], report: Callable[[str], None]) -> None:
        """Start machines in parallel; a failure is retried once, since boots fail at random."""
        on_line = self._start_progress(nodes, report)
        command = ("up", *self._provider_flag, *nodes)
        try:
            self._run(*command, limit_s=UP_LIMIT_S, on_line=on_line)
        except SetupError as error:
            report(f"trying once more: {error}")
            try:
                self._run(*command, limit_s=UP_LIMIT_S, on_line=on_line)
            except SetupError:  # the second error often just results from the first
                raise error from None

    def up_once(self, nodes: Sequence[str], report: Callable[[str], None]) -> None:
        """Start the machines of a user's Vagrantfile. Unlike `up`, do not retry after a failure.

        A second `vagrant up` would skip a provisioner that has failed, and so hide the error.
        """
        on_line = self._start_progress(nodes, report)
        try:
            self._run(
                "up", "--no-destroy-on-error", *nodes, limit_s=PROVISION_LIMIT_S, on_line=on_line
            )
        except SetupError as error:
            advice = "fix the error, then finish the machines with `vagrant up --provision`"
            if "could not be found or" in str(error) or "while downloading" in str(error):
                advice = "add the box first: `vagrant box add`, or `splitbrain cluster add-box`"
            raise SetupError(str(error), advice=advice) from error

    def _start_progress(
        self, nodes: Sequence[str], report: Callable[[str], None]
    ) -> Callable[[str], None]:
        """Report that machines are starting, and return a callback for Vagrant's output lines."""
        report(f"vagrant up {' '.join(nodes)}; its output is in {self._log}")
        self._show(f"vagrant up ({self._log})")

        def on_line(line: str) -> None:
            if not _NOISE.search(line):
                self._show(
                    f"vagrant up: {line.removeprefix('==>').strip()[:_STATUS_WIDTH]} ({self._log})"
                )
            step = _MACHINE_LINE.match(line)
            if step is not None and step[2].startswith(_REPORTED_STEPS):
                report(f"{step[1]}: {step[2].rstrip('.')}")

        return on_line

    def status(self) -> Mapping[str, MachineStatus]:
        """Return all machines, in the order of the Vagrantfile."""
        lines = self._run("status", "--machine-readable").splitlines()
        providers = _parse_records(lines, "provider-name")
        states = _parse_records(lines, "state")
        if not states:
            raise SetupError(f"vagrant status lists no machine in {self._folder}")
        # `list-spare-machines.rb` prints this record only for machines with `autostart: false`.
        spare = _parse_records(lines, "autostart")
        return {
            name: MachineStatus(providers[name], states[name], name in spare) for name in states
        }

    def logins(self, nodes: Sequence[str]) -> Mapping[str, Login]:
        """Return how Vagrant logs in to running machines; host keys are not known."""
        lines = self._run("ssh-config", "--machine-readable", *nodes).splitlines()
        texts = _parse_records(lines, "ssh-config")
        return {node: parse_login(node, texts.get(node, "")) for node in nodes}

    def interact(self, arguments: Sequence[str]) -> int:
        """Run Vagrant on the user's terminal, and return its exit status."""
        return subprocess.call(self._build_command(arguments), env=self._environment)

    def halt(self) -> None:
        self._run("halt")

    def destroy(self) -> None:
        self._run("destroy", "--force")

    def boxes(self) -> set[str]:
        """Return the names of the boxes that Vagrant has for the provider."""
        lines = self._run("box", "list").splitlines()
        return {line.split()[0] for line in lines if f"({self._provider}," in line}

    def add_box(self, name: str, source: str | None) -> None:
        """Add a box from a file or a URL, or else by its name alone. Raises: SetupError."""
        words = (name,) if source is None else ("--name", name, source)
        with machine_network():
            self._run("box", "add", "--force", *self._provider_flag, *words, limit_s=UP_LIMIT_S)

    def remove_box(self, name: str) -> None:
        """Remove a box from Vagrant, if it is there."""
        if name in self.boxes():
            command = ("box", "remove", "--force", "--all", *self._provider_flag, name)
            self._run(*command)

    def _build_command(self, arguments: Sequence[str]) -> Sequence[str]:
        # Box commands run directly. The others run where libvirt does, which may be a private
        # network in which downloads would fail.
        if arguments[0] == "box":
            return ("vagrant", *arguments)
        # A Vagrantfile may read files by relative paths.
        in_folder = ("sh", "-c", 'cd "$VAGRANT_CWD" && exec vagrant "$@"', "vagrant")
        return self._libvirt_host.command((*in_folder, *arguments), self._environment.keys())

    def _run(
        self,
        *arguments: str,
        limit_s: float = LIMIT_S,
        on_line: Callable[[str], None] = lambda _line: None,
    ) -> str:
        subcommand = arguments[:2] if arguments[0] == "box" else arguments[:1]
        what = f"vagrant {' '.join(subcommand)}"
        return run_program(
            self._build_command(arguments),
            limit_s=limit_s,
            log=self._log,
            environment=self._environment,
            on_line=on_line,
            what=what,
            cause=explain_failure,
        )


def parse_login(node: str, text: str) -> Login:
    """Read what `vagrant ssh-config` prints for a machine, like the configuration of any host.

    Raises: SetupError if it is empty or has no key, UsageError if ssh rejects it.
    """
    if not text.strip():
        message = f"vagrant ssh-config does not list {node}"
        raise SetupError(message, advice="see `splitbrain cluster status`")
    if not re.search(r"^\s*IdentityFile\b", text, re.MULTILINE):
        message = f"{node}: Vagrant logs in with a password, and splitbrain needs a key"
        raise SetupError(message, advice="set `config.ssh.insert_key = true`")

    with tempfile.TemporaryDirectory(prefix="splitbrain-") as folder:
        file = Path(folder, "vagrant-ssh-config")
        file.write_text(f"{text}\n", encoding="utf-8")
        config = SshConfigFile(file)
        login = login_from_ssh(node, config, config.look_up(node))
    # The machine is known to exist, but not how fast it is. So use the long timeouts of an emulated
    # machine for logging in.
    return replace(login, pace=EMULATED_PACE)


def _parse_records(lines: Sequence[str], kind: str) -> dict[str, str]:
    """Return by machine the last field of machine-readable lines: TIME,MACHINE,KIND,FIELD..."""
    records = {}
    for line in lines:
        fields = line.split(",")
        if len(fields) >= 4 and fields[2] == kind:
            records[fields[1]] = fields[-1].replace("%!(VAGRANT_COMMA)", ",").replace("\\n", "\n")
    return records


def explain_failure(lines: Sequence[str]) -> str:
    """Return what went wrong according to Vagrant's output, without Ruby's backtraces."""
    # Prefer the machine-readable error records, and otherwise use the whole output.
    lines = [*_parse_records(lines, "error-exit").values()] or lines
    messages = [_BACKTRACE_FRAME.sub("", line) for line in lines if not _NOISE.search(line)]
    messages = list(dict.fromkeys(line for line in messages if line.strip()))

    for line in messages:
        if libvirt_error := _LIBVIRT_CALL.search(line):
            return output_tail([line[libvirt_error.start() :]])
    return output_tail(messages)
