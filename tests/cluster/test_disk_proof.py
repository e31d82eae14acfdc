"""Proving faults of disks that fail rarely; needs no root."""

from splitbrain.cluster.agent.faults import disk

RARE = {"full": False, "read_only": False, "slow_ms": 0, "error": 0.05}


def test_rare_disk_errors_are_awaited_on_a_slow_node(tmp_path, monkeypatch):
    """Each write takes 50 ms here, and one in forty fails."""
    writes = []

    def probe(_folder, **_):
        writes.append("ms")
        return {"error": "EIO"} if len(writes) == 40 else {"ms": 50.0}

    monkeypatch.setattr(disk, "probe", probe)
    monkeypatch.setattr(disk.time, "monotonic", lambda: len(writes) * 0.05)
    assert disk._await_effect(tmp_path, RARE) == {"error": "EIO"}
