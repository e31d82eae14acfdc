"""Describes the cluster `kubernetes`."""

from splitbrain.core.cluster_kind import ClusterKind, Lazy

PREFIX = "kubernetes:"
_SHARED = "the machines have other people's pods too"
_OF_FILES = ("disk", "fsync", "corruption", "wipe", "file-crash", "file-power", "file-error")

KIND = ClusterKind(
    create=Lazy("splitbrain.cluster.kubernetes.cluster:Kubernetes"),
    patterns=(f"{PREFIX}*",),
    options=("attach",),
    has_programs=True,
    lacks={
        **dict.fromkeys(_OF_FILES, "the volumes of pods are not touched"),
        **dict.fromkeys(("power", "reboot"), f"{_SHARED}: use `pod-delete`"),
        "membership": "pods keep the data of a removed member",
        **dict.fromkeys(
            ("reset", "failpoint", "thread-pause"), "it would outlive a fault pod that is killed"
        ),
        "message": "only embedded hosts, Vagrant and Compose can see single messages",
        "signal": "use `kill`, `stop` or `pause`",
        "stress": _SHARED,
    },
    needs={"clock": "x86-64"},
    node_count=Lazy("splitbrain.cluster.kubernetes.target:node_count"),
    become_root=Lazy("splitbrain.cluster.kubernetes.client_network:become_root"),
    examine=Lazy("splitbrain.cluster.kubernetes.preflight:examine"),
    cleanup=Lazy("splitbrain.cluster.kubernetes.preflight:cleanup"),
)
