"""Creates folders that only their user can enter. Under sudo, that is who has called it."""

import os
from contextlib import suppress
from pathlib import Path

from splitbrain.util.linux import is_in_user_namespace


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
        # In a user namespace root is the user, and any other id would lock them out.
        if os.geteuid() == 0 and not is_in_user_namespace():
            os.lchown(folder, user, -1)
