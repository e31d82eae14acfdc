"""Finds out how to start running daemons again, from the systemd services that they belong to."""

from __future__ import annotations

import shlex
from collections.abc import Iterable, Sequence

from splitbrain.core.host import Host

# Arguments: the processes of a daemon. Its control group alone is no proof: what was started by
# hand may be in that of sshd. The service's main process must be the daemon, or a script around it.
_UNIT = r"""unit=$(grep -m 1 ':/system.slice/.*\.service$' "/proc/$1/cgroup")
unit=${unit##*/}
[ -n "$unit" ] && main=$(systemctl show --property MainPID --value -- "$unit") || exit
case " $* " in *" $main "*) printf %s "$unit"; exit ;; esac
case $(readlink "/proc/$main/exe") in */sh | */dash | */bash) printf %s "$unit" ;; esac
"""


def start_command(host: Host, daemons: Iterable[Sequence[int]]) -> str | None:
    """Return the command that starts daemons, given by their processes; None if one has no unit."""
    units = set()
    for processes in daemons:
        done = host.run(("sh", "-c", _UNIT, "unit", *map(str, processes)), check=False)
        if not done.stdout:
            return None
        units.add(done.stdout.decode())
    names = shlex.join(sorted(units))
    # systemd refuses to start a service that has often ended within a short time.
    return f"systemctl reset-failed -- {names}; systemctl start -- {names}"
