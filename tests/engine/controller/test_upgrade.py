"""When the upgrade of a node installs the new build, and how it asks for versions."""

from unittest.mock import Mock

import pytest

from splitbrain.core.builds import Build, Move
from splitbrain.core.host import Topology
from splitbrain.core.system import DaemonSpec, System
from splitbrain.engine.controller.faults.upgrade import Upgrades


class Server(System):
    def __init__(self, program, calls):
        self.program, self.calls = program, calls

    def install(self, host, topology):
        self.calls.install()

    def daemons(self, node, topology):
        return [DaemonSpec(name="db", argv=(self.program,))]


@pytest.mark.parametrize(
    ("build", "program", "steps"),
    [
        (Build(home="v2"), "/opt/db", ["terminate_for_upgrade", "install", "replace"]),
        (
            Build(home="v1", options={"cache": True}),
            "/opt/db",
            ["terminate_for_upgrade", "install", "replace"],
        ),
        (Build(home="v2"), "/v2/db", ["terminate_for_upgrade", "replace"]),
        (Build(home="v1"), "/opt/db", ["terminate_for_upgrade", "replace"]),
    ],
    ids=["new-programs", "new-options", "new-command", "same-build"],
)
def test_a_build_is_installed_for_new_options_or_new_programs_at_the_old_path(
    build, program, steps
):
    nothing_seen = {"paths": [], "in_new_home": [], "stale": []}
    calls = Mock(
        spec=["get_specs", "terminate_for_upgrade", "install", "replace", "ask_about_files"]
    )
    calls.ask_about_files = lambda _, command, __: nothing_seen if "inspect" in command else {}
    calls.get_specs = lambda node: [DaemonSpec(name="db", argv=("/opt/db",))]
    calls.replace = Mock()
    cluster = Mock(daemons=calls, topology=Topology(addresses={"n1": "127.0.0.1"}))

    Upgrades(cluster)("upgrade-1", "n1", Server(program, calls), Move(Build(home="v1"), build))
    assert [call[0] for call in calls.method_calls] == steps


class Busy(Server):
    """Its node runs 1.0 until it is replaced, and does not answer the first questions."""

    def __init__(self, program, calls, *, unanswered):
        super().__init__(program, calls)
        self.unanswered = unanswered

    def version(self, topology):
        self.calls.version()
        if self.calls.version.call_count <= self.unanswered:
            raise TimeoutError
        return "2.0" if self.calls.replace.called else "1.0"


def upgrade_busy_node(*, unanswered):
    """Return the proof of the upgrade, and the names of the calls that it made."""
    methods = ["get_specs", "terminate_for_upgrade", "replace", "ask_about_files", "version"]
    calls = Mock(spec=methods)
    calls.get_specs = lambda node: [DaemonSpec(name="db", argv=("/v1/db",))]
    cluster = Mock(daemons=calls, topology=Topology(addresses={"n1": "127.0.0.1"}))
    proof = Upgrades(cluster)("upgrade-1", "n1", Busy("/v2/db", calls, unanswered=unanswered))
    return proof, [call[0] for call in calls.method_calls]


@pytest.mark.parametrize("unanswered", [0, 1, 2])
def test_a_busy_node_is_asked_again_for_its_old_version(unanswered):
    proof, _ = upgrade_busy_node(unanswered=unanswered)
    assert proof == {"before": "1.0", "after": "2.0"}


def test_without_the_old_version_nobody_waits_for_the_new_one():
    proof, steps = upgrade_busy_node(unanswered=3)
    assert proof == {"before": "/v1/db", "after": "/v2/db"}
    assert steps == ["version"] * 3 + ["terminate_for_upgrade", "replace"]
