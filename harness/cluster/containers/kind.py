"""Describes the cluster `compose`."""

from splitbrain.core.cluster_kind import ClusterKind, Lazy

KIND = ClusterKind(
    create=Lazy("splitbrain.cluster.containers.cluster:Compose"),
    patterns=("*.yaml", "*.yml"),
    options=("attach",),
    has_programs=True,
    lacks={
        **dict.fromkeys(("disk", "fsync"), "the disks of containers cannot fail yet"),
        "membership": "containers keep the data of a removed member",
        "power": "containers have no power of their own: use `kill`",
        "file-power": "containers have no power of their own: use `file-crash`",
        "signal": "use `kill`, `stop` or `pause`",
        "reboot": "containers have no machine of their own: use `kill`",
    },
    needs={
        "packets": "`/dev/net/tun`",
        "clock": "a run without `--attach`",
        "corruption": "a run without `--attach`",
    },
    node_count=Lazy("splitbrain.cluster.containers.compose_file:node_count"),
    examine=Lazy("splitbrain.cluster.containers.preflight:examine"),
    cleanup=lambda _: Lazy("splitbrain.cluster.containers.run_folder:cleanup")(),
)
