"""Checks the hosts of an inventory in parallel, and reports what is missing and how to fix it.

Each host runs two shell scripts, one as the login user and one as root. They print "KEY VALUE"
lines, from which we fill in the host's `Condition`. An essential problem prevents the run, and any
other is a warning. The checks change nothing on the hosts.
"""

import contextlib
import math
import os
import socket
import time
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field

import paramiko
from paramiko.ssh_exception import IncompatiblePeer

from splitbrain.cluster.agent import shared_kernel
from splitbrain.cluster.agent.paths import read_text
from splitbrain.cluster.agent_client import FIND, LEAST, PYTHON
from splitbrain.cluster.inventory.hosts_file import HostList, NodeEntry
from splitbrain.cluster.parallel import on_nodes
from splitbrain.cluster.ssh.authentication import LoginRefusedError
from splitbrain.cluster.ssh.connection import SlowLoginError, WrongHostKeyError
from splitbrain.cluster.ssh.control import SshHost
from splitbrain.cluster.ssh.login import JumpError, Login, SshConnections
from splitbrain.cluster.ssh.proxy import ProxyError
from splitbrain.core.errors import RemoteError, SetupError, UsageError

_LIMIT_S = 120.0
"""How long a script may take on a host that has answered; an emulated machine may be that slow."""
_NEEDED_SPACE_KB = {"/run": 8 * 1024, "/usr/local/lib": 8 * 1024, "/var": 256 * 1024}
"""The free space that each folder needs."""
_OFFSET_LIMIT_S = 1.0
_LEAST_PYTHON_VERSION = tuple(map(int, LEAST.split(".")))
_BASE_MEMORY_MB = 60
"""The memory that sshd, systemd and the agent use."""
_LINUX = "Linux"
_BOOT_ID = "/proc/sys/kernel/random/boot_id"

_LOGIN_SCRIPT = """echo "user $(id -un)"
echo "from ${SSH_CONNECTION%% *}"
command -v sudo >/dev/null && echo "sudo yes"
"""

# The first argument is the path of the Python to use, or empty to search for one. The others are
# the folders whose free space is measured. `FIND` defines the shell function `find_python`.
_HOST_SCRIPT = (
    f"""{FIND}python=$1; shift
echo "python $(find_python "$python")"
ldd --version 2>&1 | grep -qi musl && echo "musl yes"
echo "boot $(cat {_BOOT_ID})"
{shared_kernel.SCRIPT}"""
    """PATH=$PATH:/usr/local/sbin:/usr/sbin:/sbin
echo "uid $(id -u)"
echo "kernel $(uname -s)"
echo "machine $(uname -m)"
command -v dnf >/dev/null && echo "dnf yes"
awk '/^(Mem|Swap)Total:/ { kb += $2 } END { print "memory", int(kb / 1024) }' /proc/meminfo
command -v tar >/dev/null && echo "tar yes"
if command -v nft >/dev/null; then
    error=$(nft -c add table inet splitbrain_preflight 2>&1) && echo "nft yes" || echo "nft $error"
fi
for folder in "$@"; do
    near=$folder
    while [ ! -e "$near" ]; do near=$(dirname "$near"); done
    df -Pk "$near" | { read -r _; read -r _ _ _ free _; echo "room:$folder $free"; }
done
"""
)

_APT_INSTALL = "on Debian: apt-get install"

# Messages of sudo, and of sudo-rs, which replaces it on Ubuntu.
_PASSWORD_NEEDED = (
    "password is required",
    "terminal is required",
    "interactive authentication is required",
)
_PASSWORD_WRONG = ("incorrect password", "incorrect authentication", "Authentication failed")


@dataclass(frozen=True, slots=True, kw_only=True)
class Problem:
    """One thing that is wrong with a host."""

    node: str
    what: str
    advice: str = ""
    essential: bool = True
    """Whether it makes a run impossible."""


@dataclass(frozen=True, slots=True, kw_only=True)
class HostNeeds:
    """What a run needs of each host, beyond what every run does."""

    memory_mb: int = 0
    """The memory that the system's daemons need."""
    memory_advice: str = "give it more memory"
    right_clock: bool = True
    """Whether to compare the host's clock with ours. False if the run sets the clocks itself."""


def suggest_memory_mb(needed_mb: int) -> int:
    """Return a round size for a virtual machine, with 256 MB or more to spare for a stock box."""
    return 256 * (math.ceil(needed_mb / 256) + 1)


@dataclass(slots=True, kw_only=True)
class Condition:
    """What was found on one host."""

    node: str
    address: str | None = None
    """The host's address for its peers."""
    came_from: str = ""
    """The controller's address as the host sees it."""
    machine: str = ""
    """The hardware name, as in `uname -m`."""
    nft: bool = False
    musl: bool = False
    """Whether its libc is musl."""
    python: str | None = None
    """The path of its Python."""
    python_version: str = ""
    """Such as "3.11"."""
    shares_kernel: str | None = None
    """Why the host shares its kernel, and therefore its wall clock, such as "is a container". None
    if it has a kernel of its own."""
    reboots_alone: bool = True
    """Whether `reboot` there ends nothing but this host."""
    problems: list[Problem] = field(default_factory=list)

    @property
    def is_usable(self) -> bool:
        """Whether the host has no problem that makes a run impossible."""
        return not any(problem.essential for problem in self.problems)

    def add_problem(self, what: str, advice: str = "", *, essential: bool = True) -> None:
        self.problems.append(Problem(node=self.node, what=what, advice=advice, essential=essential))


def check_hosts(
    hosts: HostList, connections: SshConnections, needs: HostNeeds
) -> Mapping[str, Condition]:
    """Check all hosts in parallel; problems of a host never raise, but are in its condition."""
    entries = {entry.name: entry for entry in hosts.nodes}
    conditions = on_nodes(entries, lambda node: _check_host(entries[node], connections, needs))
    _check_address_clashes(conditions.values())
    return conditions


def require_logins(hosts: HostList) -> None:
    """Reject hosts with unusable login settings, without connecting.

    Raises: UsageError with the first problem, and the names of the other hosts.
    """
    problems = [
        problem for entry in hosts.nodes if (problem := _find_login_problem(entry)) is not None
    ]
    if not problems:
        return

    same_as_first = [
        problem
        for problem in problems
        if (problem.what, problem.advice) == (problems[0].what, problems[0].advice)
    ]
    other_nodes = [problem.node for problem in problems if problem not in same_as_first]
    advice = None
    if other_nodes:
        advice = f"nor is all well with {', '.join(other_nodes)}: `splitbrain doctor --cluster "
        advice += f"{hosts.source}` shows how to fix each"
    raise UsageError(summarize_problems(same_as_first), advice=advice)


def require_ready(conditions: Iterable[Condition], source: str) -> None:
    """Check that no essential problem was found. Raises: SetupError with all of them, by host."""
    problems = [
        problem for condition in conditions for problem in condition.problems if problem.essential
    ]
    if problems:
        advice = f"see `splitbrain doctor --cluster {source}`" if len(problems) > 1 else None
        raise SetupError(summarize_problems(problems), advice=advice)


def summarize_problems(problems: Sequence[Problem]) -> str:
    """Return problems in one line, with hosts that have the same problem grouped."""
    nodes_by_problem: dict[tuple[str, str], list[str]] = {}
    for problem in problems:
        nodes_by_problem.setdefault((problem.what, problem.advice), []).append(problem.node)

    descriptions = []
    for (what, advice), nodes in nodes_by_problem.items():
        description = f"{', '.join(nodes)}: {what}"
        if advice:
            description += f" ({advice})"
        descriptions.append(description)
    return "; ".join(descriptions)


def _check_host(entry: NodeEntry, connections: SshConnections, needs: HostNeeds) -> Condition:
    condition = Condition(node=entry.name, address=entry.peer_address)
    problem = _find_login_problem(entry)
    if problem is not None:
        condition.problems.append(problem)
        return condition

    user_host = connections.host(entry.login, kind=SshHost)
    try:
        _check_login(entry, user_host, condition)
        if needs.right_clock:
            _check_clock(user_host, condition)
    except RemoteError as error:
        condition.add_problem(*_explain_connection_error(entry.login, error))
        return condition
    finally:
        user_host.close()

    _resolve_address(entry, condition)
    if condition.is_usable:
        _check_as_root(entry, connections, condition, needs)
    return condition


def _find_login_problem(entry: NodeEntry) -> Problem | None:
    """Return what is missing for logging in: a known host key, or a key to log in with."""
    try:
        with contextlib.closing(SshConnections()) as connections:
            # This loads the keys and raises if they are unusable, but does not connect.
            connections.host(entry.login, kind=SshHost)
    except UsageError as error:
        advice = error.advice or ""
        return Problem(node=entry.name, what=str(error).removesuffix(f"; {advice}"), advice=advice)
    return None


def _compute_script_timeout_s(entry: NodeEntry) -> float:
    return _LIMIT_S * max(1.0, entry.login.pace)


def _check_login(entry: NodeEntry, user_host: SshHost, condition: Condition) -> None:
    """Check what needs no privileges."""
    output = _parse_output(
        user_host.run(
            ("sh", "-c", _LOGIN_SCRIPT), timeout_s=_compute_script_timeout_s(entry), check=False
        ).stdout
    )
    condition.came_from = output.get("from", "")
    if entry.sudo is not None and "sudo" not in output:
        advice = "as root: apt-get install sudo; or log in as root"
        condition.add_problem(f"sudo is missing, which {entry.login.user} needs", advice)


def _check_clock(user_host: SshHost, condition: Condition) -> None:
    """Warn if the host's clock is further from ours than the round trip can explain."""
    began_ns = time.time_ns()
    host_time = user_host.run(("date", "+%s%N"), timeout_s=_LIMIT_S, check=False).stdout.strip()
    ended_ns = time.time_ns()
    if host_time.isdigit():
        middle_ns = (began_ns + ended_ns) // 2
        uncertainty_ns = (ended_ns - began_ns) // 2
        offset_s = (int(host_time) - middle_ns) / 1e9
        if abs(offset_s) > _OFFSET_LIMIT_S + uncertainty_ns / 1e9:
            direction = "ahead of" if offset_s > 0 else "behind"
            what = f"its clock is {abs(offset_s):.1f} s {direction} the controller's"
            condition.add_problem(what, "let it synchronise its clock", essential=False)


def _check_as_root(
    entry: NodeEntry, connections: SshConnections, condition: Condition, needs: HostNeeds
) -> None:
    """Check that we can become root, and that the host has the programs, memory and space."""
    host = connections.host(entry.login, kind=SshHost, sudo=entry.sudo)
    needed_room = _list_needed_room(entry)
    folders = [folder for folder, _ in needed_room]
    try:
        # "look" only fills `$0`, the name of the script.
        argv = ("sh", "-c", _HOST_SCRIPT, "look", entry.python or "", *folders)
        completed = host.run(argv, timeout_s=_compute_script_timeout_s(entry), check=False)
    except RemoteError as error:
        condition.add_problem(*_explain_connection_error(entry.login, error))
        return
    finally:
        host.close()

    output = _parse_output(completed.stdout)
    if output.get("uid") != "0":
        error_lines = completed.stderr.decode(errors="replace").strip().splitlines()
        condition.add_problem(*_explain_not_root(entry, error_lines[-1] if error_lines else ""))
        return
    _check_requirements(entry, output, condition)
    _check_memory(output, needs, condition)
    for folder, needed_kb in needed_room:
        _check_room(output, folder, needed_kb, condition)


def _list_needed_room(entry: NodeEntry) -> list[tuple[str, int]]:
    """Return each folder with the free kilobytes that it needs.

    If the inventory sets a `directory` for the node, that is checked in place of /var.
    """
    data_folder = "/var" if entry.directory is None else entry.directory
    return [
        (data_folder if folder == "/var" else folder, kb) for folder, kb in _NEEDED_SPACE_KB.items()
    ]


def _check_memory(output: Mapping[str, str], needs: HostNeeds, condition: Condition) -> None:
    memory = output.get("memory", "")
    if memory.isdigit() and 0 < int(memory) < needs.memory_mb + _BASE_MEMORY_MB:
        what = f"it has {memory} MB of memory, too little for Linux and "
        what += f"the {needs.memory_mb} MB that the system needs"
        condition.add_problem(what, needs.memory_advice)


def _check_room(
    output: Mapping[str, str], folder: str, needed_kb: int, condition: Condition
) -> None:
    free = output.get(f"room:{folder}", "")
    if free.isdigit() and int(free) < needed_kb:
        what = f"{folder} has {int(free) // 1024} MB free, and {needed_kb // 1024} are needed"
        condition.add_problem(what, "free some space there")


def _check_requirements(entry: NodeEntry, output: Mapping[str, str], condition: Condition) -> None:
    """Record the host's platform, and check for Linux, Python, tar and nftables."""
    condition.machine = output.get("machine", "")
    condition.musl = "musl" in output
    _check_kernel(output, condition)
    if output.get("kernel") != _LINUX:
        condition.add_problem(f"it runs {output.get('kernel') or 'something else'}, not Linux")
        return

    install = "dnf install" if "dnf" in output else _APT_INSTALL
    path, _, version = output.get("python", "").partition(" ")
    condition.python = path or None
    condition.python_version = version
    if not version:
        condition.add_problem(f"{entry.python or PYTHON} is missing", f"{install} python3")
    elif tuple(map(int, version.split("."))) < _LEAST_PYTHON_VERSION:
        what = f"{path} is {version}, and {LEAST} is needed"
        condition.add_problem(
            what, f"install Python {LEAST} or newer in addition, such as python3.12"
        )
    if "tar" not in output:
        condition.add_problem("tar is missing", f"{install} tar")

    # The value is "yes" if nft works, its error message if it fails, and absent without nft.
    nft = output.get("nft", "")
    condition.nft = nft == "yes"
    if not nft:
        condition.add_problem("nft, for partitions", f"{install} nftables", essential=False)
    elif not condition.nft:
        what = f"nftables in the kernel, for partitions: {nft}"
        condition.add_problem(what, "modprobe nf_tables", essential=False)


def _check_kernel(output: Mapping[str, str], condition: Condition) -> None:
    """Record whether a host is a container, or the machine on which the controller runs."""
    if "container" in output:
        condition.shares_kernel = "is a container"
        # A reboot stays inside a container only if that has its own process namespace.
        condition.reboots_alone = output["container"] == shared_kernel.OWN_PROCESSES
    # Equal boot ids mean the same running kernel.
    elif output.get("boot") == read_text(_BOOT_ID).strip():
        condition.shares_kernel = "is the machine on which splitbrain runs"
        condition.reboots_alone = False


def _resolve_address(entry: NodeEntry, condition: Condition) -> None:
    """Look up the address for peers, if the file does not set it."""
    if condition.address is not None:
        return
    advice = f"set peer_address of nodes.{entry.name}, by which peers reach it"
    if entry.login.jump is not None:
        condition.add_problem(
            f"{entry.login.address} is a name that only the jump host knows", advice
        )
        return
    try:
        records = socket.getaddrinfo(entry.login.address, None, socket.AF_INET, socket.SOCK_STREAM)
        _, _, _, _, socket_address = records[0]
        condition.address = str(socket_address[0])
    except OSError:
        condition.add_problem(f"{entry.login.address} has no IPv4 address", advice)


def _check_address_clashes(conditions: Iterable[Condition]) -> None:
    """Add a problem if a host has the same address as another host, or as the controller.

    A partition that blocks such a host's address would also cut off whoever shares it.
    """
    owners: dict[str, str] = {}
    for condition in conditions:
        if condition.address is None:
            continue
        other = owners.setdefault(condition.address, condition.node)
        if other != condition.node:
            condition.add_problem(
                f"{other} has the address {condition.address} as well", "give each its own"
            )

    for condition in conditions:
        clash = owners.get(condition.came_from)
        if clash is not None and clash != condition.node:
            what = (
                f"the controller comes from {condition.came_from}, which is the address of {clash}"
            )
            advice = "a partition would cut it off: use another machine, or another jump host"
            condition.add_problem(what, advice)


def _explain_connection_error(login: Login, error: RemoteError) -> tuple[str, str]:
    """Return what is wrong, and how to fix it."""
    cause = error.__cause__
    where = f"{login.address}:{login.port}"
    if isinstance(cause, JumpError | ProxyError):
        command = "ssh -J" if isinstance(cause, JumpError) else "ssh"
        return str(cause), f"try it by hand with {command}"
    if isinstance(cause, LoginRefusedError):
        return f"at {where}, {cause.why}", cause.advice
    if isinstance(cause, WrongHostKeyError | IncompatiblePeer):
        what = f"{where} shows another host key than the one in {login.pinned_in}"
        advice = "if the host was reinstalled, remove the old key with ssh-keygen -R; "
        return what, advice + "if not, the connection may be intercepted"
    if isinstance(cause, paramiko.AuthenticationException):
        files = [file for file in login.key_files if os.access(file, os.F_OK)]
        keys = [*files, "the agent's"] if login.agent else files
        what = f"{login.user} is not let in at {where} with the key {' or '.join(keys)}"
        key_file = files[0] if files else "~/.ssh/id_ed25519"
        return what, f"ssh-copy-id -i {key_file} -p {login.port} {login.user}@{login.address}"

    reason = str(error).rpartition(": ")[2]
    if isinstance(cause, SlowLoginError):
        return (
            f"at {where}, {reason}",
            "give it more processor time, or raise `pace` in an inventory",
        )
    return f"it cannot be reached at {where}: {reason}", "check address, port and firewall"


def _explain_not_root(entry: NodeEntry, sudo_error: str) -> tuple[str, str]:
    """Return why the user did not become root, and how to fix it."""
    user = entry.login.user
    if entry.sudo is None:
        return f"{user} is not root", 'set `sudo = "nopasswd"` or `sudo = "password"`'
    if any(words in sudo_error for words in _PASSWORD_NEEDED):
        return f"sudo asks {user} for a password", 'set `sudo = "password"` and sudo_password_env'
    if entry.sudo.password is not None and any(words in sudo_error for words in _PASSWORD_WRONG):
        return f"sudo does not accept the password of {user}", "check sudo_password_env"
    reason = sudo_error.removeprefix("sudo: ") or "no reason given"
    return f"{user} does not become root by sudo: {reason}", f"allow {user} everything in sudoers"


def _parse_output(output: bytes) -> dict[str, str]:
    """Parse lines of a word and its value."""
    pairs = [line.partition(" ") for line in output.decode(errors="replace").splitlines()]
    return {word: rest.strip() for word, _, rest in pairs if rest.strip()}
