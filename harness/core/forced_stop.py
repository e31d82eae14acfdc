"""The record of a daemon that outlived its grace period, the time from SIGTERM to SIGKILL."""

import msgspec

DEFAULT_GRACE_S = 3.0
MAX_GRACE_S = 3600.0
STOP_SIGNALS = ("SIGTERM", "SIGINT", "SIGQUIT", "SIGHUP", "SIGUSR1", "SIGUSR2", "SIGWINCH")
"""The signals that a daemon may choose. Nodes get the name, since numbers differ by platform."""


class ForcedStop(msgspec.Struct, frozen=True, kw_only=True):
    """A graceful stop that needed SIGKILL."""

    node: str
    daemon: str
    grace_s: float
    is_declared: bool
    """Whether the user set the period as `grace_s`, and so expects the daemon to end within it."""
    signalled_ns: int
    """When the daemon was asked to end, by the controller's monotonic clock."""
    killed_ns: int
