"""Runs setup scripts as root. If that takes sudo, the user is first told why."""

import os
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path

from splitbrain.cluster.embedded.network_namespace import machine_network
from splitbrain.cluster.programs import run_program, try_tool

_LIMIT_S = 3600.0
_PROBE_LIMIT_S = 20.0
_PROXIES = ("http_proxy", "https_proxy", "no_proxy")


def can_become_root() -> bool:
    """Return whether we are root, or sudo works without a password or can ask for one."""
    if os.geteuid() == 0:
        return True

    without_password = try_tool(("sudo", "-n", "true"), limit_s=_PROBE_LIMIT_S)
    if without_password is None:  # sudo is missing, or hangs
        return False
    if without_password.returncode == 0:
        return True

    try:
        os.close(os.open("/dev/tty", os.O_RDONLY))
    except OSError:  # there is no terminal on which to ask for the password
        return False

    validation = try_tool(("sudo", "-n", "-v"), limit_s=_PROBE_LIMIT_S)
    return validation is not None and "may not run sudo" not in validation.stderr


def run_as_root(
    script: Sequence[str],
    variables: Mapping[str, str],
    *,
    purpose: str,
    log: Path | None,
    report: Callable[[str], None],
) -> None:
    """Run a shell script with its arguments, and report its output. Raises: SetupError.

    purpose: completes "root is needed to".
    """
    proxies = {name: os.environ[name] for name in _PROXIES if name in os.environ}
    is_root = os.geteuid() == 0
    sudo: Sequence[str] = ()
    if not is_root:
        report(f"sudo is needed once, to {purpose}")
        # The prompt repeats the purpose, since pytest hides all other output.
        sudo = ("sudo", "-p", f"[sudo] password for %p, to {purpose}: ")
        if proxies:
            sudo += (f"--preserve-env={','.join(proxies)}",)

    assignments = [f"{name}={value}" for name, value in variables.items()]
    argv = (*sudo, "env", *assignments, "sh", *script)
    script_name = Path(script[0]).name
    with machine_network():  # the virtual machines' network does not reach Debian's mirrors
        run_program(
            argv, limit_s=_LIMIT_S, log=log, on_line=report, what=script_name, own_group=is_root
        )
