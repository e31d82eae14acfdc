"""Describes the cluster `inventory`: the user's own hosts, from a TOML file or `ssh:HOST,HOST`.

`lacks` has the faults that are impossible there, and `needs` what others require. `Lazy` delays the
slow import of the implementation until it is called.
"""

from splitbrain.core.cluster_kind import ClusterKind, Lazy

SSH_PREFIX = "ssh:"

KIND = ClusterKind(
    create=Lazy("splitbrain.cluster.inventory.attached:create_cluster"),
    patterns=("*.toml", f"{SSH_PREFIX}*"),
    options=("attach",),
    has_lasting_hosts=True,
    lacks={
        "file-power": "splitbrain cannot cut the power of your hosts: use `file-crash`",
        "message": "only embedded hosts, Vagrant and Compose can see single messages",
    },
    needs={
        "packets": "`/dev/net/tun`",
        "disk": "`/dev/fuse`",
        "fsync": "`/dev/fuse`",
        "reboot": "`reboot = true`",
        "power": "a nemesis of your own",
    },
    node_count=lambda name: len(Lazy("splitbrain.cluster.inventory.hosts_file:node_names")(name)),
    attached_faults=Lazy("splitbrain.cluster.inventory.hosts_file:allowed_faults"),
    examine=Lazy("splitbrain.cluster.inventory.cluster:examine"),
    cleanup=lambda source: Lazy("splitbrain.cluster.inventory.cluster:Inventory")(source).cleanup(),
)
