"""A test in the simulator imports only what it uses, and what it imports is not compiled again."""

import gc
import subprocess
import sys

import pytest

from splitbrain.engine.report import html
from splitbrain.util.process_tuning import collecting_seldom

LIBRARIES = ("pandas", "paramiko", "hypothesis", "distributed", "cryptography", "pyarrow.compute")
OWN_MODULES = (
    *("search.hunt", "search.planner", "search.claims", "shrinking", "analysis.symbols"),
    *("cli.hunt", "cli.web", "parallel.calls", "engine.report.pictures.choice"),
    *("formats.read", "formats.checking.history_file"),
    *("engine.report.terminal.brief", "engine.report.terminal.console"),
    *("cluster.ssh", "cluster.ssh_cluster", "cluster.embedded.cluster", "cluster.vagrant.cluster"),
    *("system_under_test.databases", "system_under_test.maelstrom", "checkers.transactions"),
)

CONFTEST = """
import pathlib, sys

def pytest_unconfigure():
    loaders = {name: getattr(module, "__loader__", None) for name, module in sys.modules.items()}
    lines = (f"{name} {type(loader).__name__}" for name, loader in loaders.items())
    pathlib.Path("modules").write_text("\\n".join(lines))
"""
TEST = """
def test_small(splitbrain):
    with splitbrain.start(system="raft", nodes=3, load=False) as cluster:
        client = cluster.client(cluster.leader())
        assert client.write("k", 1)
        assert client.read("k").result == 1
"""
# pytest does this for a plug-in that was installed from a wheel.
AS_INSTALLED = "import pytest; pytest.register_assert_rewrite('splitbrain')"


@pytest.fixture(scope="module")
def loaders(tmp_path_factory) -> dict[str, str]:
    """The modules of a session with one passing test, each with the class of its loader."""
    folder = tmp_path_factory.mktemp("session")
    for name, text in (("conftest", CONFTEST), ("test_it", TEST), ("as_installed", AS_INSTALLED)):
        (folder / f"{name}.py").write_text(text)
    plugins = ("--disable-plugin-autoload", "-p", "as_installed", "-p", "splitbrain.pytest_plugin")
    command = (sys.executable, "-m", "pytest", *plugins, "--cluster=sim", "--basetemp=tmp")
    subprocess.run(command, cwd=folder, check=True, timeout=300)
    return dict(map(str.split, (folder / "modules").read_text().splitlines()))


@pytest.mark.slow("other cases in CI take all its branches")
def test_a_simulated_test_imports_no_optional_part(loaders):
    assert "splitbrain.runs.execute" in loaders
    assert not loaders.keys() & {*LIBRARIES, *(f"splitbrain.{name}" for name in OWN_MODULES)}


@pytest.mark.slow("other cases in CI take nearly all its branches")
def test_pytest_rewrites_the_test_but_not_splitbrain(loaders):
    assert loaders["test_it"] == "AssertionRewritingHook"
    assert loaders["splitbrain.runs.execute"] == "SourceFileLoader"


@pytest.mark.thorough
def test_garbage_is_collected_as_before_after_the_first_test():
    before = gc.get_threshold(), gc.get_freeze_count()
    with collecting_seldom():
        assert gc.get_threshold()[0] >= 50_000
    assert (gc.get_threshold(), gc.get_freeze_count()) == before


@pytest.mark.parametrize("cache", ["usable", "damaged", "no folder", "shared"])
def test_a_template_is_compiled_once_and_needs_no_cache(tmp_path, monkeypatch, cache):
    def render() -> str:
        html._template.cache_clear()  # as in a new process
        return html.html("<p>{{ text }}", style="", text="<b>")

    monkeypatch.setattr("platformdirs.user_cache_path", lambda _: tmp_path / "cache")
    if cache == "no folder":
        (tmp_path / "cache").touch()
    assert render() == "<p>&lt;b&gt;"

    if cache == "damaged":
        (file,) = (tmp_path / "cache/templates").iterdir()
        file.write_bytes(file.read_bytes()[:20])
    if cache == "shared":
        (tmp_path / "cache").chmod(0o777)
        monkeypatch.delattr("jinja2.FileSystemBytecodeCache")
    if cache == "usable":
        monkeypatch.delattr("jinja2.Environment.compile")
    assert render() == "<p>&lt;b&gt;"
