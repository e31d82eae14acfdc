"""What hosts get for a daemon in a virtual environment."""

import json
from types import SimpleNamespace

import pytest

from splitbrain import DaemonSpec, System
from splitbrain.core.run import Plan
from splitbrain.core.script import Script
from splitbrain.runs.preparation.local_files import mount_files
from splitbrain.runs.preparation.python_files import find_environment_mounts, find_python_mounts

PYTHON = {"app/.venv", "local/bin", "pythons/3.12", "pythons/3.12.1", "one/src", "an other"}


@pytest.fixture
def home(tmp_path):
    """A home directory as uv leaves it."""
    editable = {"url": (tmp_path / "an other").as_uri(), "dir_info": {"editable": True}}
    packages = "app/.venv/lib/python3.12/site-packages"
    empty = (
        *("pythons/3.12.1/bin/python3", "pythons/3.12.1/lib/python3.12/os.py", "local/bin/tool"),
        *("app/.venv/bin/uvicorn", "app/shop/server.py", "app/shop/page.html", "lone.py"),
        *("one/src/one.py", "an other/other.py", "data/table"),
    )
    files = dict.fromkeys(empty, "") | {
        "app/.venv/pyvenv.cfg": f"home = {tmp_path}/local/bin\n",
        f"{packages}/one.pth": f"import hook\n{tmp_path}/one/src\n{tmp_path}/gone\n",
        f"{packages}/other-1.dist-info/direct_url.json": json.dumps(editable),
    }
    for name, text in files.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text)
    (tmp_path / "pythons/3.12").symlink_to("3.12.1")
    (tmp_path / "local/bin/python3").symlink_to("../../pythons/3.12/bin/python3")
    (tmp_path / "app/.venv/bin/python").symlink_to(tmp_path / "local/bin/python3")
    return tmp_path


def needed(home, command, **more):
    spec = DaemonSpec(name="api", argv=tuple(command.replace("~", str(home)).split()), **more)
    return {str(path.relative_to(home)) for path in find_python_mounts(spec, [home], ())}


@pytest.mark.parametrize(
    ("command", "sources"),
    [
        ("python ~/app/shop/server.py ~/data", {"app/shop"}),
        ("python ~/app/shop/server.py --db=~/app/shop/new.db", {"app/shop/server.py"}),
        ("python ~/lone.py", {"lone.py"}),
        ("python -m one /" + "x" * 300, set()),
        ("uvicorn --app-dir ~/app/shop server:app", {"app/shop"}),
    ],
)
def test_hosts_get_the_environment_and_the_sources_but_no_data(home, command, sources):
    assert needed(home, f"~/app/.venv/bin/{command}") == PYTHON | sources


def test_commands_get_an_environment_with_its_interpreter_and_only_the_modules_of_projects(home):
    paths = find_environment_mounts([home / "app/.venv", home / "data"], [home])
    modules = {"one/src/one.py", "an other/other.py"}
    expected = PYTHON - {"one/src", "an other"} | modules
    assert {str(path.relative_to(home)) for path in paths} == expected


@pytest.mark.parametrize("mount", ["app", "app/.venv", None])
def test_a_mounted_environment_and_that_of_a_test_bring_their_interpreter(home, monkeypatch, mount):
    system, mounted = System(), []
    if mount is None:
        monkeypatch.setattr("sys.prefix", str(home / "app/.venv"))
    else:
        system.mounts = [str(home / mount)]
    cluster = SimpleNamespace(hidden_dirs=[home], is_attached=False, mount=mounted.extend)
    plan = Plan(system="raft", workload="none", seed=1, script=None if mount else Script(test="it"))
    mount_files(plan, system, cluster)
    assert str(home / "pythons/3.12.1") in mounted


def test_hosts_get_the_python_path(home):
    env = {"PYTHONPATH": f"{home}/app"}
    assert needed(home, "~/app/.venv/bin/python -m shop.server", env=env) == PYTHON | {"app"}


@pytest.mark.parametrize("program", ["~/local/bin/tool", "/usr/bin/python3"])
def test_other_programs_get_nothing(home, program):
    assert needed(home, f"{program} ~/app/shop/server.py") == set()
