"""Makes the login to a host from an OpenSSH configuration: the user's, or that of Vagrant."""

import re
from dataclasses import replace
from pathlib import Path

from splitbrain.cluster.ssh.config import SshConfigFile, SshSettings
from splitbrain.cluster.ssh.host_trust import make_host_trust
from splitbrain.cluster.ssh.known_hosts import read_known_keys
from splitbrain.cluster.ssh.login import Login
from splitbrain.core.errors import UsageError

JUMP_DEPTH = 8
"""How deeply jump hosts may be nested before we assume that they form a cycle."""


def login_from_ssh(
    name: str, config: SshConfigFile, settings: SshSettings, depth: int = JUMP_DEPTH
) -> Login:
    """Return the login for a host's settings, including the logins to its jump hosts.

    depth: how many more levels of jump hosts are allowed.

    Raises: UsageError.
    """
    if depth == 0:
        raise UsageError(f"{config.path}: the ProxyJump of {name} leads in a circle")

    jump = None
    for destination in settings.jumps:
        user, host, port = _parse_destination(destination)
        hop_settings = config.look_up(host, user=user, port=port)
        if jump is None:  # the first hop may have jump hosts of its own
            jump = login_from_ssh(host, config, hop_settings, depth - 1)
        else:  # each later hop is reached through the previous one
            direct_login = login_from_ssh(host, config, replace(hop_settings, jumps=()))
            jump = replace(direct_login, jump=jump)

    known_hosts_files = [Path(file) for file in settings.known_hosts]
    return Login(
        name=name,
        address=settings.address,
        port=settings.port,
        user=settings.user,
        host_keys=read_known_keys(known_hosts_files, settings.known_as, settings.port),
        trust=make_host_trust(
            settings.known_as,
            settings.port,
            settings.known_hosts,
            settings.known_hosts_command,
            settings.revoked_file,
        ),
        pinned_in=settings.known_hosts[0],
        key_files=settings.key_files,
        keys_from_ssh=True,
        certificates=settings.certificates,
        agent=settings.agent,
        agent_socket=settings.agent_socket,
        new_keys=settings.new_keys,
        proxy_command=settings.proxy_command,
        source=settings.source,
        jump=jump,
    )


def _parse_destination(destination: str) -> tuple[str, str, int | None]:
    """Split `[ssh://][USER@]HOST[:PORT]` into user, host and port."""
    user, _, host = destination.removeprefix("ssh://").rpartition("@")
    port = None
    if with_port := re.fullmatch(r"(.+):(\d+)", host):
        host = with_port[1]
        port = int(with_port[2])
    return user, host.strip("[]"), port
