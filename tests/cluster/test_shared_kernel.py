"""Clock faults and reboots spare the machine around a container, and the controller's own."""

import pytest

from splitbrain.cluster.agent import paths, shared_kernel
from splitbrain.cluster.agent.faults import wall_clock
from splitbrain.cluster.agent.tool import RefusedError
from splitbrain.cluster.clocks import PreloadClocks, RealClocks
from splitbrain.cluster.inventory import preflight
from splitbrain.cluster.inventory.cluster import Inventory


@pytest.mark.parametrize(
    ("output", "clocks", "reboots"),
    [
        ({"boot": "another"}, RealClocks, True),
        ({"boot": "another", "container": shared_kernel.OWN_PROCESSES}, PreloadClocks, True),
        ({"boot": "another", "container": shared_kernel.SHARED_PROCESSES}, PreloadClocks, False),
        ({"boot": "ours"}, PreloadClocks, False),
    ],
)
def test_a_host_gets_what_its_entry_allows_only_if_no_other_machine_feels_it(
    tmp_path, monkeypatch, output, clocks, reboots
):
    monkeypatch.setattr(preflight, "read_text", lambda _path: "ours\n")
    file = tmp_path / "hosts.toml"
    file.write_text(
        '[nodes.n1]\naddress = "192.0.2.1"\nagent = true\nreboot = true\nreal_clock = true'
    )
    cluster, condition = Inventory(str(file)), preflight.Condition(node="n1")
    preflight._check_kernel(output, condition)
    cluster._spare_shared_kernels({"n1": condition})
    cluster._rebuild_facets({"n1": None})
    assert type(cluster.clocks) is clocks
    assert (cluster.hosts is not None, cluster.hosts_reason is None) == (reboots, reboots)


@pytest.mark.parametrize("command", wall_clock.COMMANDS)
def test_the_agent_itself_refuses_to_set_the_clock_of_a_container(tmp_path, monkeypatch, command):
    monkeypatch.setattr(shared_kernel, "SCRIPT", "echo container")
    monkeypatch.setattr(paths, "INTENT", tmp_path / "intent")
    monkeypatch.setattr(wall_clock, "STATE", tmp_path / "state")
    for setter in ("_step_to", "_kernel_clock", "_systemctl", "_save"):
        monkeypatch.setattr(wall_clock, setter, lambda *_: pytest.fail("it went on"))
    with pytest.raises(RefusedError, match="it is a container"):
        wall_clock.COMMANDS[command]({"step_ns": 0})
