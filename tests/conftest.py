"""Shared by all tests: Hypothesis profiles, the browser, skipped tests, and leftover hosts."""

import fcntl
import gc
import os
import sys
from contextlib import suppress
from pathlib import Path

import missing_driver
import pytest
from allowed_skips import SkipGuard
from hypothesis import HealthCheck, settings
from hypothesis.internal.conjecture import providers
from left_states import find_left_states, list_states
from recorded_results import ResultRecorder, Results, Resumer
from scaling import EXAMPLES
from time_limit import TimeLimit

from splitbrain.cluster.embedded import preflight, user_namespace
from splitbrain.cluster.packages import missing_here
from splitbrain.cluster.programs import has_program
from splitbrain.pytest_plugin.guards import HOOKS

pytest_plugins = ["headless_browser", "installed_wheel", "same_verdicts", "single_thread", "tiers"]

IN_CI = "SPLITBRAIN_CI" in os.environ
REPOSITORY = Path(__file__).parent.parent

# As the command does for itself: see `splitbrain.__main__`.
os.environ.setdefault("OPENBLAS_NUM_THREADS", "1")
gc.set_threshold(50_000)


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption(
        "--results",
        type=Path,
        default=os.environ.pop("SPLITBRAIN_CI_RESULTS", None),  # not for sessions that tests start
        help="record the result and the time of each case in this folder",
    )
    parser.addoption("--resume", action="store_true", help="leave out what has passed in --results")
    parser.addoption(
        "--earlier-results",
        action="append",
        default=[],
        help="also leave out what has passed on this commit",
    )
    parser.addoption("--stop-at", type=float, help="start no test after this Unix time")


def pytest_configure(config: pytest.Config) -> None:
    if IN_CI and not _is_worker(config):  # workers report their skips to the main process
        config.pluginmanager.register(SkipGuard())
    resumes = config.getoption("--resume")
    if (folder := config.getoption("--results")) and not _is_worker(config):
        results = Results(folder.resolve(), config.getoption("--earlier-results"))
        config.pluginmanager.register(ResultRecorder(results))
        if resumes:
            config.pluginmanager.register(Resumer(results))
    if stop_at := config.getoption("--stop-at"):
        config.pluginmanager.register(TimeLimit(stop_at))
    if (resumes or stop_at) and config.getoption("numprocesses", None):
        raise pytest.UsageError("--resume and --stop-at need a single process: leave out -n")
    quick = config.getoption("--quick")
    divisor = 10 if quick else 3 if config.getoption("--after-quick") else 1
    settings.register_profile(
        "splitbrain",
        deadline=None,
        max_examples=EXAMPLES // divisor,
        derandomize=IN_CI or quick,  # reproducible as long as the code is the same
        suppress_health_check=[HealthCheck.too_slow],
    )
    settings.load_profile("splitbrain")
    if quick:
        # Hypothesis would parse all our sources in each worker, to use their constants as examples.
        # It has no setting for that. The same tests get those constants with --after-quick.
        providers.is_local_module_file = lambda _path: False


@pytest.hookimpl(wrapper=True)
def pytest_make_collect_report(collector: pytest.Collector):
    """Let one worker compile a test file and its imports; the others then read the cache."""
    if not (_is_worker(collector.config) and isinstance(collector, pytest.Module)):
        return (yield)
    with collector.path.open() as file:
        with suppress(OSError):  # not every file system has locks
            fcntl.flock(file, fcntl.LOCK_EX)
        return (yield)


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Skip the tests that this machine cannot run. In CI they fail."""
    if IN_CI:
        return
    for marker, obstacle in (("linux", _no_linux), ("embedded", _no_embedded_hosts)):
        marked = [item for item in items if item.get_closest_marker(marker)]
        if marked and (reason := obstacle()):
            for item in marked:
                item.add_marker(pytest.mark.skip(reason=reason))


def pytest_runtest_setup(item: pytest.Item) -> None:
    needed = [name for mark in item.iter_markers("packages") for name in mark.args]
    if missing := missing_here(needed):
        pytest.skip(f"apt-get install {' '.join(missing)}")


@pytest.fixture(scope="session", autouse=True)
def _enable_guards(pytestconfig: pytest.Config) -> None:
    """Let a guard warn from the first test on, as it does once any test has used our fixtures.

    Otherwise a test that makes its own `Runner` would fail at a guard only if it came first.
    """
    if HOOKS in pytestconfig.stash:  # `make mutate` runs some tests without the plug-in
        pytestconfig.stash[HOOKS].enable()


@pytest.hookimpl(wrapper=True, trylast=True)
def pytest_runtest_call():
    try:
        return (yield)
    except Exception as error:
        if missing_driver.is_cause(error):
            pytest.skip(missing_driver.REASON)
        raise


def pytest_collection_finish() -> None:
    gc.freeze()  # modules and tests stay until the end, so the collector need not visit them


def _is_worker(config: pytest.Config) -> bool:
    """Return whether this process is a worker of pytest-xdist."""
    return hasattr(config, "workerinput")


def _no_linux() -> str | None:
    return None if sys.platform == "linux" else "tests of code that only runs on Linux"


def _no_embedded_hosts() -> str | None:
    status, missing = preflight.status()
    if status == preflight.MISSING:
        return f"embedded hosts need {missing[0][0]}"
    if os.geteuid() != 0:
        return "embedded hosts need root: `make test-hosts`, or run pytest by way of it"
    return None if has_program("nft") else "embedded hosts need nft: `splitbrain doctor --fix`"


@pytest.fixture
def repository() -> Path:
    """The top folder of the checkout."""
    return REPOSITORY


@pytest.fixture(autouse=True)
def _same_process(monkeypatch: pytest.MonkeyPatch) -> None:
    """Keep commands that a test calls directly from restarting pytest in a user namespace."""
    if os.geteuid() != 0:
        monkeypatch.setattr(user_namespace, "works", lambda: False)


@pytest.fixture(autouse=True)
def _nothing_left(request: pytest.FixtureRequest):
    """Check that an embedded test leaves no state of hosts."""
    if not request.node.get_closest_marker("embedded"):
        yield
        return
    before = list_states()
    yield
    left = find_left_states(before)
    assert not left, f"left behind: {left}"
