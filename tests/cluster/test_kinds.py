"""Clusters describe themselves, and a plug-in can be all that a built-in cluster can."""

import json
import subprocess
import sys
from pathlib import Path

import pytest

from splitbrain import catalog
from splitbrain.cli.main import run_command
from splitbrain.core.cluster_kind import Lazy
from splitbrain.runs.preparation.plan import PlanOptions
from splitbrain.search.hunt.plans import make_base_plans

PLUGIN = """
from pathlib import Path
from splitbrain.cluster.sim.simulator import Simulator
from splitbrain.core.cluster_kind import ClusterKind

class Lab(Simulator):
    name = "lab"
    cluster_kind = ClusterKind(
        patterns=("*.lab.yaml",),
        options=(),
        network="simulated",
        reproducible=True,
        lacks={"reboot": "the lab is locked"},
        node_count=lambda source: int(Path(source).read_text()),
        rate_hz=40.0,
        hunt_time_limit_s=3.0,
        hunt_nemeses=("pause",),
        examine=lambda source: [(source, "MISSING", [("the key", "ask for it")])],
        cleanup=lambda source: [f"swept {source}"],
    )

    def __init__(self, source, node_count):
        super().__init__(node_count=node_count)
"""
LAB = "three.lab.yaml"
RUN = f"run --cluster {LAB} --time-limit 2 --seed 1"


@pytest.fixture
def lab(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Install a plug-in whose files look like Compose files."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.syspath_prepend(tmp_path)
    Path("lab_cluster.py").write_text(PLUGIN)
    Path(LAB).write_text("3")
    info = Path("lab-1.dist-info")
    info.mkdir()
    (info / "METADATA").write_text("Name: lab\nVersion: 1\n")
    entries = "lab = lab_cluster:Lab\nbroken = no_such_module:Cluster\n"
    (info / "entry_points.txt").write_text(f"[splitbrain.clusters]\n{entries}")


@pytest.mark.thorough
@pytest.mark.usefixtures("lab")
def test_a_plugin_has_its_own_files_and_defaults(capsys):
    assert run_command([*RUN.split(), "--nemesis", "none"]) == 0
    plan = json.loads(Path("store/latest/plan.json").read_text())
    assert (plan["node_count"], plan["rate_hz"]) == (3, 40.0)
    capsys.readouterr()
    assert run_command(["run", "--replay", "store/latest"]) == 0
    assert "the trace hashes are equal" in " ".join(capsys.readouterr().out.split())
    (hunted,) = make_base_plans(PlanOptions(cluster=LAB, system="raft"), ["register"])
    assert (hunted.time_limit_s, hunted.nemeses) == (3.0, ("pause",))
    assert catalog.cluster_kind("other.yaml") is catalog.cluster_kind("compose")


@pytest.mark.slow(
    "other cases in CI take nearly all its branches",
    but=["run --cluster broken-254-cannot be imported"],
)
@pytest.mark.usefixtures("lab")
@pytest.mark.parametrize(
    ("command", "code", "said"),
    [
        (f"{RUN} --nemesis none --test-count 2 --workers 1", 0, "2 valid"),
        (f"{RUN} --nemesis reboot", 254, "the lab is locked"),
        (f"{RUN} --disk ext4", 254, "--disk is for --cluster embedded or replay alone"),
        (f"doctor --cluster {LAB}", 1, "ask for it"),
        (f"cleanup --cluster {LAB}", 0, f"swept {LAB}"),
        ("run --cluster broken", 254, "cannot be imported"),
    ],
)
def test_commands_ask_a_plugin(capsys, command, code, said):
    assert run_command(command.split()) == code
    assert said in " ".join("".join(capsys.readouterr()).split())


def test_a_subclass_is_of_the_kind_of_its_base(tmp_path):
    file = tmp_path / "own.py"
    file.write_text("from splitbrain.cluster.replay.cluster import Replay\nclass Own(Replay): ...")
    cluster = catalog.cluster(str(file), node_count=2)
    assert (type(cluster).__name__, cluster.cluster_kind.emulated) == ("Own", True)


@pytest.mark.thorough
def test_kinds_import_no_cluster():
    code = (
        "import sys; from splitbrain import catalog; catalog.cluster_kinds();"
        "print(*(name for name in sys.modules if name.startswith('splitbrain.cluster.')))"
    )
    loaded = subprocess.check_output([sys.executable, "-c", code], text=True).split()
    assert [name for name in loaded if name.count(".") > 2 and not name.endswith(".kind")] == []


@pytest.mark.parametrize("name", catalog.CLUSTERS)
def test_what_a_kind_names_exists(name):
    kind = catalog.cluster_kind(name)
    assert {*kind.lacks, *kind.needs, *kind.hunt_nemeses} <= {*catalog.NEMESES, "all"}
    module = sys.modules[catalog.CLUSTERS[name].reference.partition(":")[0]]
    references = [part.split('"')[0] for part in Path(module.__file__).read_text().split('Lazy("')]
    assert all(callable(Lazy(reference).__wrapped__) for reference in references[1:])
