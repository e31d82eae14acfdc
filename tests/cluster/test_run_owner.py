"""Runs on containers and on Kubernetes are removed only if their controller is surely dead."""

import json
from pathlib import Path
from unittest import mock

import pytest

from splitbrain.cluster import run_owner
from splitbrain.cluster.containers import run_folder
from splitbrain.cluster.kubernetes import namespaces

pytestmark = pytest.mark.linux
NO_PID = 2**22 + 1


@pytest.fixture(autouse=True)
def _in_a_container(monkeypatch):
    monkeypatch.setattr(run_owner, "_FIRST_PID_NAMESPACE", 0)


def test_containers_are_kept_while_their_folder_is_locked(tmp_path, monkeypatch):
    monkeypatch.setattr(run_folder, "PARENT", tmp_path / "runs")
    monkeypatch.setattr(run_folder, "Engine", mock.Mock())
    folder = run_folder.RunFolder.create("socket", Path("compose.yaml"), None)
    file = folder.path / "run.json"
    record = {**json.loads(file.read_text()), "pid": NO_PID}  # as another container sees it
    file.write_text(json.dumps(record))
    assert list(run_folder.sweep()) == []

    folder._lock.release()
    file.write_text(json.dumps({key: record[key] for key in record if key != "holds_lock"}))
    assert "kept the containers of a run of an older release" in "".join(run_folder.sweep())

    file.write_text(json.dumps(record))
    assert "restored the containers of the dead run" in "".join(run_folder.sweep())
    assert not folder.path.exists()


def test_namespace_is_deleted_only_if_its_controller_would_be_seen():
    live = namespaces._describe_controller()
    machine = live["splitbrain-controller"].split()[0]
    dead = {**live, "splitbrain-controller": f"{machine} {NO_PID} 1"}
    annotations = {
        "live": live,
        "dead": dead,
        "unseen": {**dead, "splitbrain-pid-namespace": "7"},
        "remote": {**dead, "splitbrain-controller": f"not-{machine} {NO_PID} 1"},
    }
    items = [{"metadata": {"name": name, "annotations": own}} for name, own in annotations.items()]
    kubectl = mock.Mock(**{"get.return_value": {"items": items}})
    deleted, kept = namespaces.sweep(kubectl)
    assert deleted == "deleted the namespace dead of a dead run"
    assert kept.endswith("kubectl delete namespace unseen")
    assert [call.args for call in kubectl.run.call_args_list] == [("delete", "namespace", "dead")]
