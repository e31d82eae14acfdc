"""Describes the clusters `vagrant` and `vagrant:DIR`.

`vagrant` uses machines that the harness defines, and `vagrant:DIR` those of the user's own
Vagrantfile. `Lazy` delays the slow import of each implementation until it is called.
"""

from dataclasses import replace

from splitbrain.core.cluster_kind import ClusterKind, Lazy, examine_by

PREFIX = "vagrant:"
NODE_LIMIT = 9

KIND = ClusterKind(
    create=Lazy("splitbrain.cluster.vagrant.cluster:Vagrant"),
    options=(),
    node_limit=NODE_LIMIT,
    hunt_time_limit_s=12.0,
    hunt_rate_hz=1500.0,
    has_lasting_hosts=True,
    is_virtual=True,
    examine=examine_by(Lazy("splitbrain.cluster.vagrant.cluster:status")),
    fix=Lazy("splitbrain.cluster.vagrant.installation:set_up"),
)

PROJECT_KIND = replace(
    KIND,
    create=Lazy("splitbrain.cluster.vagrant.project_cluster:create"),
    patterns=(f"{PREFIX}*",),
    options=("attach",),
    needs=dict.fromkeys(("power", "file-power"), "libvirt or VirtualBox"),
    node_count=Lazy("splitbrain.cluster.vagrant.project:node_count"),
    node_limit=None,
    examine=Lazy("splitbrain.cluster.vagrant.project_cluster:examine"),
    cleanup=Lazy("splitbrain.cluster.vagrant.project_cluster:cleanup"),
)
