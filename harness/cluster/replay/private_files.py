"""Keeps the secrets of this computer out of an emulated machine, which may be sent to others."""

import contextlib
import grp
import hashlib
import pwd
import re
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path

from splitbrain.cluster.replay.debian_packages import shipped_settings

_GENERATED = re.compile(r"/etc/(ld\.so\.cache|nsswitch\.conf|profile|shells|pam\.d/common-[\w-]+)")
"""Files that packages write when they are installed, and that hold no secret."""
_FIRST_USER = 1000
_NOBODY = 65534
_SECRET_NAME = re.compile(r"\.(env(\..*)?|netrc|pgpass|pypirc|npmrc|git-credentials|git|ssh|aws)")
_PRIVATE_KEY = re.compile(rb"-----BEGIN [A-Z ]*PRIVATE KEY-----")
_SEARCHED_BYTES = 1 << 18


def public_settings(paths: Iterable[Path]) -> Iterator[Path]:
    """Yield those files of /etc that are as their packages have them, and links.

    Even a file that every user may read can have a password, such as pip.conf.
    """
    shipped = shipped_settings()
    for path in paths:
        if path.is_symlink() or _GENERATED.fullmatch(str(path)):
            yield path
        elif str(path) in shipped and path.is_file():
            digest = hashlib.md5(path.read_bytes(), usedforsecurity=False).hexdigest()
            if digest == shipped[str(path)]:
                yield path


def own_settings() -> Mapping[str, str]:
    """Return the files of /etc that the machine has instead of this computer's, by name."""
    users = [user for user in pwd.getpwall() if _is_system_id(user.pw_uid)]
    groups = [group for group in grp.getgrall() if _is_system_id(group.gr_gid)]
    return {
        "passwd": "".join(
            f"{item.pw_name}:x:{item.pw_uid}:{item.pw_gid}::{item.pw_dir}:{item.pw_shell}\n"
            for item in users
        ),
        "shadow": "".join(f"{item.pw_name}:*:20000:0:99999:7:::\n" for item in users),
        "group": "".join(f"{item.gr_name}:x:{item.gr_gid}:\n" for item in groups),
        "hosts": "127.0.0.1 localhost replay\n",
        "resolv.conf": "",
    }


def _is_system_id(number: int) -> bool:
    """Return whether a user or group id belongs to the system, and not to a person."""
    return number < _FIRST_USER or number == _NOBODY


def apparent_secrets(paths: Iterable[Path]) -> Iterator[str]:
    """Yield those of the user's files that hold a private key, or are known for passwords."""
    for path in paths:
        with contextlib.suppress(OSError):
            is_small = path.is_file() and path.stat().st_size <= _SEARCHED_BYTES
            has_key = is_small and _PRIVATE_KEY.search(path.read_bytes())
            if has_key or _SECRET_NAME.fullmatch(path.name):
                yield str(path)
