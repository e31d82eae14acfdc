"""A key that only this user has, on this machine."""

import contextlib
import secrets


def read_user_secret() -> bytes:
    """Read this user's secret; create it on first use. Raises: OSError."""
    import platformdirs  # noqa: PLC0415 - slow to import

    file = platformdirs.user_state_path("splitbrain") / "seal.key"
    if not file.exists():
        file.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        fresh = file.with_name(f".{file.name}.{secrets.token_hex(4)}")
        fresh.touch(mode=0o600)
        try:
            fresh.write_bytes(secrets.token_bytes(32))
            with contextlib.suppress(FileExistsError):  # another run created it at the same time
                file.hardlink_to(fresh)
        finally:
            fresh.unlink()
    return file.read_bytes()
