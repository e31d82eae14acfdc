"""The keyword arguments of the built-in faults, for editors and type checkers.

docs/reference/faults.md explains them. A test compares them with the parameters of the nemeses.
"""

from collections.abc import Mapping, Sequence
from os import PathLike
from typing import Literal, TypedDict


class Partition(TypedDict, total=False):
    """The parameters of `partition`."""

    shape: Literal[
        "halves",
        "one",
        "leader",
        "majority",
        "group",
        "majorities-ring",
        "bridge",
        "one-way",
        "clients",
    ]
    direction: Literal["deaf", "mute"]
    peers: str | Sequence[str]
    grudge: Mapping[str, Sequence[str]]
    reject: bool | Literal["if-supported"]


class Packets(TypedDict, total=False):
    """The parameters of `packets`."""

    shape: Literal["delay", "loss", "duplicate", "corrupt", "reorder", "rate", "mixed", "hold"]
    direction: Literal["both", "out", "in"]
    peers: str | Sequence[str]
    distribution: Literal["normal", "uniform", "pareto"]
    delay_ms: float
    jitter_ms: float
    rate_kbit: float
    loss: float
    duplicate: float
    corrupt: float
    reorder: float


class Daemon(TypedDict, total=False):
    """The parameters of `pause`."""

    daemon: str


class Kill(TypedDict, total=False):
    """The parameters of `kill`."""

    daemon: str
    silent: bool | Literal["if-supported"]


class Stop(TypedDict, total=False):
    """The parameters of `stop`."""

    daemon: str
    grace_s: float


class Signal(TypedDict, total=False):
    """The parameters of `signal`, besides the signal itself."""

    daemon: str
    process: str | int
    grace_s: float


class Restart(TypedDict, total=False):
    """The parameters of `restart`."""

    daemon: str
    down_s: float
    up_s: float


class Power(TypedDict, total=False):
    """The parameters of `power`."""

    stay_off: bool


class Pod(TypedDict, total=False):
    """The parameters of `pod-delete` and `pod-evict`."""

    grace_s: int


class Stress(TypedDict, total=False):
    """The parameters of `stress`."""

    cpu: int
    memory_mb: int
    io: int
    io_mb: int


class Disk(TypedDict, total=False):
    """The parameters of `disk`."""

    shape: Literal["full", "read-only", "slow", "hang", "error"]
    slow_ms: float
    error: float


class Fsync(TypedDict, total=False):
    """The parameters of `fsync`."""

    error: float


class Corruption(TypedDict, total=False):
    """The parameters of `corruption`."""

    shape: Literal["bitflip", "truncate", "copy", "rollback"]
    files: str
    daemon: str
    bits: int
    bytes: int
    chunk_bytes: int
    wait_s: float
    by_size: bool
    restart: bool


class Rolling(TypedDict, total=False):
    """The parameters of `rolling-restart`."""

    min_ready_s: float


class Rollback(Rolling, total=False):
    """The parameters of an `upgrade` with `rollback`."""

    role: str
    spared: bool
    only_next: bool


class Upgrade(Rollback, total=False):
    """The parameters of `upgrade`."""

    release: str
    home: str | PathLike[str]
    options: Mapping[str, object]
    rollback: bool
    finalize: bool


class Membership(TypedDict, total=False):
    """The parameters of `membership`."""

    wish: Literal["remove", "add", "transfer"]
    wait: bool


class Clock(TypedDict, total=False):
    """The parameters of `clock`."""

    shape: Literal["jump", "strobe", "rate", "scramble"]
    offset_s: float
    period_s: float
    rate_ppb: float


class Dns(TypedDict, total=False):
    """The parameters of `dns`."""

    shape: Literal["no-answer", "slow", "wrong-address"]
    delay_ms: float
    address: str


class Admin(TypedDict, total=False):
    """The parameters of `admin`."""

    command: str
    every_s: float


class FileCrash(TypedDict, total=False):
    """The parameters of `file-crash` and `file-power`."""

    call: Literal["any", "create", "mkdir", "write", "sync", "rename", "truncate", "delete"]
    files: str
    daemon: str
    nth: int
    rare_s: float
    at_start: bool
    hold_ms: float
    after: bool
    wait_s: float
    point: str


class ThreadPause(TypedDict, total=False):
    """The parameters of `thread-pause`."""

    at: str | Sequence[str]
    prefer: Sequence[str]
    daemon: str
    least_ms: float
    most_ms: float
    share: float
    once: bool
    rare_s: float


class Reset(TypedDict, total=False):
    """The parameters of `reset`."""

    every: int
    peers: Literal["all", "clients"]


class Message(TypedDict, total=False):
    """The parameters of `message`, apart from its name."""

    shape: str


class Cancel(TypedDict, total=False):
    """The parameters of `cancel`."""

    every: int


class Failpoint(TypedDict, total=False):
    """The parameters of `failpoint`."""

    name: str
    terms: str
    kill: bool
