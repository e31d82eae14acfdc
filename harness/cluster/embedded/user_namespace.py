"""A user namespace, in which an ordinary user is root and can create other namespaces.

A process can only enter one while it has a single thread, so a command that needs it is executed
again: `ensure_root` replaces this process by this module, which enters the namespace and then
executes the command. It remains the same process with the same terminal, directory and files, so
Ctrl-C, exit codes and the ownership of written files are those of a plain command.

Users with a range in /etc/subuid and the programs of the package uidmap get that range as further
users; for others, root is the only user.
"""

import contextlib
import os
import pwd
import shutil
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path
from typing import NoReturn

from splitbrain.cluster.agent.paths import read_text
from splitbrain.cluster.agent.tool import errors_as, start_detached
from splitbrain.cluster.embedded import cached_packages
from splitbrain.cluster.embedded.network_namespace import enter_program_network, loopback_up
from splitbrain.core.errors import SetupError
from splitbrain.util.import_path import copy_import_path

FORKED_AGAIN = "_SPLITBRAIN_FORKED_AGAIN"
"""An environment variable with the id of a process that need not be executed again. If it exits
with `WANTS_ROOT`, its parent forks another in its place, which is much quicker."""
WANTS_ROOT = 77

_SYSTEM_PATH = ("/usr/local/sbin", "/usr/sbin", "/sbin")  # often not on the path of ordinary users
_EVERY_ID = 4294967295
_MODULE = "splitbrain.cluster.embedded.user_namespace"
_MAP_LIMIT_S = 10.0
_ADVICE = "see `splitbrain doctor`"


@dataclass(frozen=True, slots=True)
class IdRange:
    """A range of outer ids that a user may map into the namespace."""

    first: int
    count: int


def is_inside() -> bool:
    """Return whether this process is in a user namespace other than the machine's first."""
    return _id_map() != [(0, 0, _EVERY_ID)]


def has_one_id() -> bool:
    """Return whether root is the only user here."""
    return sum(count for _, _, count in _id_map()) == 1


def outer_uid() -> int:
    """Return the id of this process's user as its parent namespace knows it."""
    uid = os.getuid()
    for inner, outer, count in _id_map():
        if inner <= uid < inner + count:
            return outer + uid - inner
    return uid


def ensure_root() -> None:
    """Execute this command again as root of a user namespace, unless it is root already.

    If this user cannot create such a namespace, the function simply returns. The reason is reported
    later, when hosts are brought up.

    Call it before doing anything else, because exec ends all threads and closes open files.
    """
    if sys.platform != "linux" or os.geteuid() == 0 or not works():
        return
    for stream in (sys.stdout, sys.stderr):
        with contextlib.suppress(OSError, ValueError):
            stream.flush()
    if os.environ.get(FORKED_AGAIN) == str(os.getpid()):
        os._exit(WANTS_ROOT)
    _, home = _name_and_home()  # used if HOME is not set, instead of root's
    command = [*entering(), sys.executable, *sys.orig_argv[1:]]
    os.execve(sys.executable, command, {"HOME": home, **os.environ})


def enter_as_root() -> None:
    """Become root in a private network without exec, for callers that cannot use `ensure_root`.

    An ordinary user becomes root of a user namespace, which needs a process with one thread. If
    there are more, or namespaces are refused, nothing changes.
    """
    if sys.platform != "linux":
        return
    if os.geteuid() != 0:
        has_threads = len(list(Path("/proc/self/task").iterdir())) > 1
        if has_threads or not works():
            return
        enter_with_environment()
    enter_program_network()


def enter_with_environment() -> None:
    """Like `enter`, and give the process the user's HOME, and a PATH that suits root."""
    os.environ.setdefault("HOME", _name_and_home()[1])
    enter()
    os.environ["PATH"] = _with_system_programs(os.environ.get("PATH", os.defpath))


def entering() -> tuple[str, ...]:
    """Return the prefix that makes a command run as root; it is empty for root."""
    if os.geteuid() == 0:
        return ()
    code = f"import sys; sys.path[:] = {copy_import_path()!r}; from {_MODULE} import main; main()"
    return (sys.executable, "-c", code)


def works() -> bool:
    """Return whether this user can become root of a namespace, by trying it."""
    try:
        done = subprocess.run(
            (*entering(), "true"),
            stdin=subprocess.DEVNULL,
            capture_output=True,
            timeout=_MAP_LIMIT_S,
            check=False,
        )
    except OSError, subprocess.TimeoutExpired:
        return False
    return done.returncode == 0


def subordinate(file: Path) -> IdRange | None:
    """Return this user's first range in /etc/subuid or /etc/subgid, if there is one."""
    name, _ = _name_and_home()
    user_names = {str(os.getuid()), name} - {""}
    for line in read_text(file).splitlines():
        owner, _, rest = line.strip().partition(":")
        first, _, count = rest.partition(":")
        if owner in user_names and first.isdigit() and count.isdigit() and int(count) > 0:
            return IdRange(int(first), int(count))
    return None


def has_subordinate_ids() -> bool:
    """Return whether this user's namespace can have other users besides root."""
    files = (Path("/etc/subuid"), Path("/etc/subgid"))
    return shutil.which("newuidmap") is not None and all(subordinate(file) for file in files)


def main() -> NoReturn:
    """Enter a user namespace, unless this is root, and execute the command in the arguments."""
    command = sys.argv[1:]
    if not command:
        sys.exit(f"usage: python -m {_MODULE} COMMAND [ARGUMENT...]")
    try:
        if os.geteuid() != 0:
            enter()
        os.environ["PATH"] = _with_system_programs(os.environ.get("PATH", os.defpath))
        os.execvp(command[0], command)
    except (SetupError, OSError) as error:
        sys.stderr.write(f"splitbrain: {error}\n")
        sys.exit(255)


def enter() -> None:
    """Enter a new user namespace as its root; the process must have only one thread.

    It also gets a network with only loopback, so that a thread that leaves the hosts' network
    returns there and not to the machine's, and a mount namespace.
    """
    uid = os.geteuid()
    gid = os.getegid()
    mapper = _start_mapper(uid, gid) if has_subordinate_ids() else None
    with errors_as(SetupError, "this user cannot create a user namespace", advice=_ADVICE):
        os.unshare(os.CLONE_NEWUSER)
    if mapper is not None:
        mapper.communicate(b"\n")
    if mapper is None or mapper.returncode != 0:
        _map_only_root(uid, gid)
    with errors_as(SetupError, "this user cannot create a network namespace", advice=_ADVICE):
        os.unshare(os.CLONE_NEWNET | os.CLONE_NEWNS)
    loopback_up()
    # Mount the packages that were unpacked into this user's cache over /usr.
    cached_packages.show()


def _with_system_programs(path: str) -> str:
    folders = path.split(os.pathsep)
    return os.pathsep.join(
        [*folders, *(folder for folder in _SYSTEM_PATH if folder not in folders)]
    )


def _map_only_root(uid: int, gid: int) -> None:
    """Map this user and group to root, as the only ids of the namespace."""
    with errors_as(SetupError, "this user cannot be root of a user namespace", advice=_ADVICE):
        Path("/proc/self/setgroups").write_text("deny", encoding="ascii")
        Path("/proc/self/uid_map").write_text(f"0 {uid} 1", encoding="ascii")
        Path("/proc/self/gid_map").write_text(f"0 {gid} 1", encoding="ascii")


def _start_mapper(uid: int, gid: int) -> subprocess.Popen[bytes]:
    """Start a process that maps this user's ranges of ids once it reads a line on stdin.

    It stays outside the namespace, since only from there a range can be mapped.
    """
    commands = ["read -r _"]
    for program, outer_id, file in (("newuidmap", uid, "subuid"), ("newgidmap", gid, "subgid")):
        id_range = subordinate(Path("/etc", file))
        assert id_range is not None
        # Two triples of inner id, outer id and count: root is this user, and ids from 1 on are the
        # range.
        commands.append(
            f"{program} {os.getpid()} 0 {outer_id} 1 1 {id_range.first} {id_range.count}"
        )
    return start_detached(("sh", "-c", " && ".join(commands)), stdin=subprocess.PIPE)


def _id_map() -> list[tuple[int, int, int]]:
    """Return the rows of the id map; one for all ids on a kernel without user namespaces.

    A row has the first id inside the namespace, the first id outside, and the number of ids.
    """
    text = read_text(Path("/proc/self/uid_map")) or f"0 0 {_EVERY_ID}"
    rows = [tuple(map(int, line.split())) for line in text.splitlines()]
    return [(row[0], row[1], row[2]) for row in rows]


def _name_and_home() -> tuple[str, str]:
    try:
        account = pwd.getpwuid(os.getuid())
    except KeyError:
        return "", "/"
    return account.pw_name, account.pw_dir


if __name__ == "__main__":
    main()
