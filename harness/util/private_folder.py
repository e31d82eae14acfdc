"""Creates folders that only their user can enter. Under sudo, that is who has called it."""

import os
from contextlib import suppress
from pathlib import Path

_ALL_IDS = ["0", "0", "4294967295"]


def make_private_folder(folder: Path, *, exist_ok: bool = True) -> None:
    """Create a folder and its missing parents. Those that exist stay as they are. Raises: OSError.

    exist_ok: if False, it is an error that the folder itself exists.
    """
    if not os.path.lexists(folder.parent):
        make_private_folder(folder.parent)
    try:
        folder.mkdir(mode=0o700)
    except OSError:
        if not (exist_ok and folder.is_dir()):
            raise
    else:
        hand_over(folder)


def hand_over(folder: Path) -> None:
    """Under sudo, give a private folder to the user who has called it, so that they can read it."""
    with suppress(KeyError, ValueError, OSError):
        user = int(os.environ["SUDO_UID"])
        if os.geteuid() == 0 and not _is_in_user_namespace():
            os.lchown(folder, user, -1)


def _is_in_user_namespace() -> bool:
    """There root is the user, and any other id would lock them out."""
    id_map = Path("/proc/self/uid_map")
    return id_map.exists() and id_map.read_text(encoding="ascii").split() != _ALL_IDS
