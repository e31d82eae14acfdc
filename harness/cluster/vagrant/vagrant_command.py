"""Runs the `vagrant` program in the state folder, with the settings in its environment."""

from __future__ import annotations

import os
import re
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path

import paramiko

from splitbrain.cluster.embedded.network_namespace import machine_network
from splitbrain.cluster.programs import output_tail, run_program
from splitbrain.cluster.vagrant.libvirt_host import LibvirtHost
from splitbrain.core.errors import SetupError

UP_LIMIT_S = 900.0
LIMIT_S = 300.0
_MARKED = re.compile(r"^(?:==> )?\s*(n[1-9]): (.+)$")
_WORTH_SAYING = ("Creating", "Booting", "Starting", "Importing", "Machine booted", "Downloading")
_FRAME = re.compile(r"^\s*(?:from )?\S+:\d+:in [`'][^']*'(?:: |$)")
_NOISE = re.compile(r"\[fog\]\[WARNING\]|: warning: ")
_LIBVIRT_CALL = re.compile(r"Call to vir\w+ failed: ")


class Vagrant:
    """One Vagrantfile with its environment."""

    def __init__(
        self, folder: Path, libvirt_host: LibvirtHost, environment: Mapping[str, str], provider: str
    ) -> None:
        self._folder = folder
        self._libvirt_host = libvirt_host
        self._provider = provider
        self._log = folder.parent / "vagrant.log"
        self._environment = {
            **os.environ,
            **environment,
            "VAGRANT_CWD": str(folder),
            "VAGRANT_CHECKPOINT_DISABLE": "1",
            "VAGRANT_NO_COLOR": "1",
            "LIBVIRT_DEFAULT_URI": "qemu:///system",
        }

    def up(self, nodes: Sequence[str], report: Callable[[str], None]) -> None:
        """Start machines in parallel; a failure is retried once, since boots fail at random."""

        def on_line(line: str) -> None:
            found = _MARKED.match(line)
            if found is not None and found[2].startswith(_WORTH_SAYING):
                report(f"{found[1]}: {found[2].rstrip('.')}")

        command = ("up", "--provider", self._provider, *nodes)
        try:
            self._run(*command, limit_s=UP_LIMIT_S, on_line=on_line)
        except SetupError as error:
            report(f"trying once more: {error}")
            try:
                self._run(*command, limit_s=UP_LIMIT_S, on_line=on_line)
            except SetupError:  # often only about what the first attempt left
                raise error from None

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
            self._run(
                "box", "add", "--force", "--provider", self._provider, *words, limit_s=UP_LIMIT_S
            )

    def remove_box(self, name: str) -> None:
        """Remove a box from Vagrant, if it is there."""
        if name in self.boxes():
            command = ("box", "remove", "--force", "--all", "--provider", self._provider, name)
            self._run(*command)

    def ssh_settings(self, nodes: Sequence[str]) -> Mapping[str, Mapping[str, str]]:
        """Return "hostname", "port", "user" and "identityfile" for each node.

        Raises: SetupError when a machine is not up.
        """
        return parse_ssh_config(self._run("ssh-config", *nodes), nodes)

    def _run(
        self,
        *arguments: str,
        limit_s: float = LIMIT_S,
        on_line: Callable[[str], None] = lambda _line: None,
    ) -> str:
        is_about_boxes = arguments[0] == "box"  # a private libvirt could not download any
        what = f"vagrant {' '.join(arguments[: 2 if is_about_boxes else 1])}"
        argv = ("vagrant", *arguments)
        return run_program(
            argv if is_about_boxes else self._libvirt_host.command(argv),
            limit_s=limit_s,
            log=self._log,
            environment=self._environment,
            on_line=on_line,
            what=what,
            cause=cause_of_failure,
        )


def cause_of_failure(lines: Sequence[str]) -> str:
    """Return what went wrong according to Vagrant's output, without Ruby's backtraces."""
    said = [_FRAME.sub("", line) for line in lines if not _NOISE.search(line)]
    said = list(dict.fromkeys(line for line in said if line.strip()))
    for line in said:
        if found := _LIBVIRT_CALL.search(line):
            return output_tail([line[found.start() :]])
    return output_tail(said)


def parse_ssh_config(text: str, nodes: Sequence[str]) -> Mapping[str, Mapping[str, str]]:
    """Parse the output of `vagrant ssh-config`. Raises: SetupError naming a missing node."""
    config = paramiko.SSHConfig.from_text(text)
    found: dict[str, Mapping[str, str]] = {}
    for node in nodes:
        held = config.lookup(node) if node in config.get_hostnames() else {}
        if "hostname" not in held or not held.get("identityfile"):
            message = f"vagrant ssh-config does not list {node}"
            raise SetupError(message, advice="see `splitbrain cluster status`")
        found[node] = {
            "hostname": str(held["hostname"]),
            "port": str(held.get("port", "22")),
            "user": str(held.get("user", "vagrant")),
            "identityfile": str(held["identityfile"][0]).strip('"'),
        }
    return found
