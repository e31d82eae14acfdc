"""Distinguishes runs that this user made here from runs that came from elsewhere.

A run's plan may name code, which repeating the run imports. The owner of a directory proves
nothing: whoever unpacks an archive owns its files. So each run is sealed with a secret of its user,
which no run contains: HMAC-SHA256 over the plan and the path of the run. A run that was moved, or
unpacked beside files that its plan names, counts as foreign.
"""

import contextlib
import hmac
import os
from pathlib import Path

from splitbrain.util.user_secret import read_user_secret

SEAL = "seal"
_PLAN = "plan.json"


def seal(run: Path) -> None:
    """Mark a run directory as made here; do nothing if this user cannot store a secret."""
    with contextlib.suppress(OSError):
        (run / SEAL).write_text(_compute_seal(run, read_user_secret()), encoding="ascii")


def is_sealed(run: Path) -> bool:
    """Return whether this user made this run, at its present path."""
    try:
        stored_seal = (run / SEAL).read_bytes()
        return hmac.compare_digest(stored_seal, _compute_seal(run, read_user_secret()).encode())
    except OSError:
        return False


def is_unsealed_run(run: Path) -> bool:
    """Return whether this is a run directory without a seal, as written by earlier releases."""
    return (run / _PLAN).is_file() and not (run / SEAL).exists()


def _compute_seal(run: Path, secret: bytes) -> str:
    location = os.fsencode(run.resolve())
    return hmac.new(secret, location + b"\0" + (run / _PLAN).read_bytes(), "sha256").hexdigest()
