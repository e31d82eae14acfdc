"""Data directories and core dumps of embedded hosts get into the run, up to a size."""

from pathlib import Path

import pytest

from splitbrain.cluster.embedded.cluster import Embedded
from splitbrain.cluster.embedded.user_namespace import has_one_id
from splitbrain.core.system import DaemonSpec
from splitbrain.runs.hosts.node_data import copy_node_data

pytestmark = pytest.mark.embedded
FILES = """
mkdir -p /var/lib/db && cd /var/lib/db
echo entry > 'a log' && head -c 3000000 /dev/urandom > large && ln -s /etc/passwd link
"""


def test_small_files_and_core_dumps_are_kept(tmp_path, monkeypatch):
    caller = 0 if has_one_id() else 1234
    monkeypatch.setenv("SUDO_UID", str(caller))
    cluster = Embedded(2)
    specs = {"n1": [DaemonSpec(name="db", argv=("true",), data_dirs=("/var/lib/db",))]}
    with cluster.entered():
        try:
            cluster.up()
            cluster.host("n1").run(("sh", "-c", FILES))
            cluster.host("n2").run(("sh", "-c", "cd /; sh -c 'kill -ABRT $$'; true"))
            notes = copy_node_data(cluster, specs, tmp_path, limit_mb=2, age_s=600)
        finally:
            cluster.down()
    assert [path.name for path in (tmp_path / "data/n1/var/lib/db").iterdir()] == ["a log"]
    assert (tmp_path / "data").stat().st_uid == caller
    assert notes[1:] == ["n1 has more than 2 MB of data: raise --keep-data for its largest files"]
    if Path("/proc/sys/kernel/core_pattern").read_text().startswith("core"):
        [core] = (tmp_path / "data/n2").iterdir()
        assert core.read_bytes().startswith(b"\x7fELF")
