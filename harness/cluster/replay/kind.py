"""Describes the cluster `replay`."""

from splitbrain.core.cluster_kind import ClusterKind, Lazy, examine_by

KIND = ClusterKind(
    create=Lazy("splitbrain.cluster.replay.cluster:Replay"),
    options=("disk",),
    reproducible=True,
    emulated=True,
    lacks={"message": "only embedded hosts, Vagrant and Compose can see single messages"},
    needs={"power": "`--disk ext4`", "file-power": "`--disk ext4`"},
    hunt_time_limit_s=10.0,
    hunt_rate_hz=100.0,
    hunt_nemeses=("partition", "kill", "pause"),  # a short run has no time for all
    precheck=Lazy("splitbrain.cluster.replay.preflight:require_programs"),
    examine=examine_by(Lazy("splitbrain.cluster.replay.preflight:status")),
    fix=Lazy("splitbrain.cluster.replay.preflight:fix"),
    cleanup=lambda _: Lazy("splitbrain.cluster.replay.image:remove_leftovers")(),
)
