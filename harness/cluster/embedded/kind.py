"""Describes the cluster `embedded`."""

from splitbrain.core.cluster_kind import ClusterKind, Lazy, examine_by

KIND = ClusterKind(
    create=Lazy("splitbrain.cluster.embedded.cluster:Embedded"),
    options=("disk",),
    network="private",
    keeps_hosts=True,
    needs={
        "packets": "`/dev/net/tun`",
        "disk": "`/dev/fuse`",
        "fsync": "`/dev/fuse`",
        "reset": "root, on newer kernels",
        "power": "root, `--disk ext4`",
        "file-power": "root, `--disk ext4`",
    },
    hunt_time_limit_s=12.0,
    hunt_rate_hz=1500.0,
    options_for=Lazy("splitbrain.cluster.embedded.disk:options_for"),
    examine=examine_by(Lazy("splitbrain.cluster.embedded.preflight:status")),
    cleanup=lambda _: Lazy("splitbrain.cluster.embedded.state:sweep")(),
)
