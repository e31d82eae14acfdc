"""The pytest plug-in: its options and hooks, and the fixture `splitbrain`.

Three lines make a test:

    def test_raft(splitbrain):
        run = splitbrain.run(system="raft", nemeses=["partition", "kill"])
        assert run.valid, run.explanation

With `--cluster embedded`, the whole session runs in the private network of the embedded hosts. It
must enter that network while it has only one thread. So it does that before any conftest.py is
imported, since modules may start threads when they are imported. Without the option, the session is
unchanged, and each run is a separate process.

pytest loads this package in every session, so the rest of splitbrain is imported only when needed.
"""

import os
import shutil
from collections.abc import Generator, Iterator, Sequence
from contextlib import closing, suppress
from dataclasses import replace
from typing import TYPE_CHECKING

import pytest

from splitbrain.cluster.embedded.user_namespace import enter_as_root
from splitbrain.core.errors import HarnessError
from splitbrain.pytest_plugin import guards, repeats, worker_network
from splitbrain.pytest_plugin.cluster_option import (
    OPTION,
    define_short_option,
    find_cluster_before_conftests,
)
from splitbrain.pytest_plugin.frozen_time import exempt_from_freezing
from splitbrain.pytest_plugin.imports import exempt_from_rewriting, tune_for_first_run
from splitbrain.pytest_plugin.outcome import OutcomeHooks
from splitbrain.pytest_plugin.page_notes import OutputPlugin
from splitbrain.pytest_plugin.recording import RECORDING
from splitbrain.pytest_plugin.results import MARGIN, USUAL_WIDTH, Checked, Hunted
from splitbrain.pytest_plugin.runner import Runner
from splitbrain.pytest_plugin.steps import sites
from splitbrain.pytest_plugin.suite_collector import SuiteCollector
from splitbrain.pytest_plugin.suite_store import find_chosen_store, retire_index
from splitbrain.pytest_plugin.sweeping import hooks as sweeping
from splitbrain.pytest_plugin.sweeping.names import SERVED_TEST
from splitbrain.pytest_plugin.unseen_results import UNSEEN, UnseenResults

if TYPE_CHECKING:
    from splitbrain.runs.hosts.kept_hosts import KeptHosts
    from splitbrain.shrinking.recheck import Recheck

__all__ = [
    "Checked",
    "Hunted",
    "Runner",
    "pytest_addoption",
    "pytest_after_initial_conftests",
    "pytest_configure",
    "pytest_generate_tests",
    "pytest_load_initial_conftests",
    "pytest_runtest_call",
    "pytest_runtest_makereport",
    "splitbrain",
    "splitbrain_class",
    "splitbrain_module",
    "splitbrain_session",
]

_EMBEDDED = "embedded"
_SHARING_FIXTURES = frozenset({"splitbrain_class", "splitbrain_module", "splitbrain_session"})
_LEAST_WIDTH = 46
_WIDTH = pytest.StashKey[int]()
_STDERR = pytest.StashKey[int]()
_RUNNER = pytest.StashKey[Runner]()


def pytest_addoption(parser: pytest.Parser) -> None:
    """Add the options of runs in tests."""
    group = parser.getgroup("splitbrain")
    group.addoption(
        OPTION,
        default=None,
        help="where the nodes of splitbrain's runs are; if you say `embedded`, the whole session "
        "enters their private network. --cluster means the same, unless your project has an option "
        "of that name  [default: embedded]",
    )
    group.addoption(
        "--splitbrain-attach",
        action="store_true",
        help="test a system that already runs on the hosts of --cluster; install and start nothing",
    )
    group.addoption(
        "--splitbrain-debug",
        action="store_true",
        help="like `splitbrain run --debug`: use one client, print each operation and full "
        "tracebacks, and wait at breakpoints",
    )
    group.addoption(
        guards.OPTION,
        action="store_true",
        help="fail a test for each probable mistake that would otherwise be a GuardWarning; "
        "`strict = true` in splitbrain.toml does the same",
    )
    group.addoption(
        "--splitbrain-store",
        default=None,
        help="directory in which runs are stored, with index.html for the whole suite  "
        "[default: pytest's temporary directory]",
    )
    group.addoption(
        "--splitbrain-seed", type=int, default=1, help="seed of all random choices  [default: 1]"
    )
    group.addoption(
        repeats.OPTION,
        type=repeats.parse_count,
        default=1,
        metavar="N",
        help="run each test with N seeds, and show the share that failed  [default: 1]",
    )
    sweeping.add_options(group)


def pytest_configure(config: pytest.Config) -> None:
    """Record the terminal's width and standard error, and register the marker and the report."""
    # Measure the terminal now, because pytest captures the output during tests.
    columns = shutil.get_terminal_size().columns
    config.stash[_WIDTH] = max(_LEAST_WIDTH, columns - MARGIN)

    has_debugger = config.getoption("usepdb", None) or config.getoption("trace", None)
    if not has_debugger:
        _keep_stderr_for_watchdog(config)

    config.addinivalue_line("markers", "embedded: brings up hosts, for which it needs root")
    config.pluginmanager.register(OutcomeHooks())
    config.pluginmanager.register(config.stash.setdefault(UNSEEN, UnseenResults()))
    config.pluginmanager.register(SuiteCollector(config))
    config.pluginmanager.register(sites)
    config.pluginmanager.register(worker_network)
    config.pluginmanager.register(OutputPlugin())
    config.pluginmanager.register(config.stash.setdefault(guards.HOOKS, guards.GuardHooks()))
    sweeping.configure(config)


def _keep_stderr_for_watchdog(config: pytest.Config) -> None:
    """Store a copy of standard error that pytest does not capture.

    Storing the copy also enables the watchdog of runs, which writes a report about hanging code to
    the copy and kills the process. So do not call this in a session that may wait in a debugger.
    """
    with suppress(OSError):
        stderr = os.dup(2)
        config.stash[_STDERR] = stderr
        config.add_cleanup(lambda: os.close(stderr))


@pytest.hookimpl(tryfirst=True)
def pytest_load_initial_conftests(
    early_config: pytest.Config, parser: pytest.Parser, args: list[str]
) -> None:
    """Enter the private network, if requested, before any of the user's files is imported.

    Also retire the index of the last session, since importing those files may end this one.
    """
    exempt_from_rewriting(early_config)
    sweeping.complete_bare_option(early_config, args)
    if cluster := find_cluster_before_conftests(early_config, parser, args):
        from splitbrain import catalog  # noqa: PLC0415 - keeps pytest quick

        # A user's own cluster is not loaded here, since its code may start threads. Each of its
        # runs gets a separate process instead.
        is_built_in = cluster in catalog.CLUSTERS
        if is_built_in and catalog.cluster_kind(cluster).network == "private":
            enter_as_root()
    if SERVED_TEST not in os.environ:
        retire_index(early_config)


@pytest.hookimpl(trylast=True, specname="pytest_load_initial_conftests")
def pytest_after_initial_conftests(
    early_config: pytest.Config, parser: pytest.Parser, args: list[str]
) -> None:
    """Define `--cluster`, unless one of the project's conftest.py files has defined it."""
    define_short_option(early_config, parser, args)


@pytest.hookimpl(trylast=True)  # so that the seed is the last part of a test's id
def pytest_generate_tests(metafunc: pytest.Metafunc) -> None:
    """Repeat tests with several seeds, if that was asked for."""
    shares_cluster = not _SHARING_FIXTURES.isdisjoint(metafunc.fixturenames)
    repeats.parametrize_seeds(metafunc, shares_cluster=shares_cluster)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_call(item: pytest.Item) -> Generator[None]:
    """Report calls of `start` without `with`. A test fails for them if it has run nothing else."""
    yield
    runner = item.stash.get(_RUNNER, None)
    if runner is None or not (problems := runner.unfinished.describe_unentered_blocks()):
        return
    if not (runner.outcomes or runner.unfinished.open_blocks):
        pytest.fail(problems[0], pytrace=False)
    guards.defer_guards(problems)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(
    item: pytest.Item, call: pytest.CallInfo[None]
) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    """Shorten the report of a failed assertion about a run, unless `--tb` or `-l` asks for more."""
    report = yield
    fixtures = getattr(item, "funcargs", None) or {}
    error = call.excinfo
    if not (report.failed and error):
        return report
    if report.when == "setup" and "function scoped fixture splitbrain " in report.longreprtext:
        advice = "to share a cluster, use splitbrain_class, splitbrain_module or splitbrain_session"
        report.sections.append(("splitbrain", advice))

    runners = [fixtures.get(name) for name in ("splitbrain", *_SHARING_FIXTURES)]
    outcomes = [it for runner in runners if isinstance(runner, Runner) for it in runner.outcomes]
    if not outcomes:
        return report

    if isinstance(error.value, AssertionError) and not _wants_full_report(item.config):
        from splitbrain.pytest_plugin.failure import shorten_failure  # noqa: PLC0415 - keeps pytest quick

        width = item.config.stash.get(_WIDTH, USUAL_WIDTH)
        with suppress(OSError, HarnessError):  # after an error, pytest's own report is kept
            if explanation := _find_explanation(str(error.value), outcomes, width):
                file = fixtures["tmp_path_factory"].mktemp("failed") / "output.txt"
                shorten_failure(item, report, error, explanation, file)
    return report


def _wants_full_report(config: pytest.Config) -> bool:
    has_long_tracebacks = config.getoption("tbstyle", "auto") in ("long", "native")
    return has_long_tracebacks or bool(config.getoption("showlocals", None))


def _find_explanation(
    message: str, outcomes: Sequence[Checked | Hunted | Recheck], width: int
) -> str | None:
    """Return the explanation of the one result that the message of a failed assertion is about.

    `assert run.valid, run.explanation` quotes the explanation, and `assert run` only the repr.
    """
    from splitbrain.engine.report.terminal.brief import brief_run  # noqa: PLC0415
    from splitbrain.formats.checking.check import show_path  # noqa: PLC0415 - keeps pytest quick

    text = _collapse_spaces(message)  # pytest indents the message
    matches = [outcome for outcome in outcomes if _collapse_spaces(outcome.explanation) in text]
    if not matches:
        matches = [outcome for outcome in outcomes if repr(outcome) in message]
    if len(matches) != 1:
        return None

    outcome = matches[0]
    if isinstance(outcome, Checked | Hunted) or outcome.path is None:
        return outcome.explanation
    # This is a result of `Runner.recheck`, and its path is the run that showed the finding again.
    return f"{outcome}\n{brief_run(show_path(outcome.path), width)}"


def _collapse_spaces(text: str) -> str:
    return " ".join(text.split())


@pytest.fixture
def _splitbrain_imports() -> Iterator[None]:
    with tune_for_first_run():
        yield


@pytest.fixture(scope="session")
def _splitbrain_hosts() -> Iterator[KeptHosts]:
    """The Vagrant or SSH hosts of the session: set up once, and restored after the last test."""
    from splitbrain.runs.hosts.kept_hosts import KeptHosts  # noqa: PLC0415 - keeps pytest quick

    with closing(KeptHosts()) as hosts:
        yield hosts


@pytest.fixture(scope="session")
def _splitbrain_seed(request: pytest.FixtureRequest) -> int:
    """The seed of a test. With `--splitbrain-repeat`, it is a parameter."""
    seed: int = getattr(request, "param", request.config.getoption("--splitbrain-seed"))
    return seed


def _make_runner(
    request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory, seed: int
) -> Runner:
    """Return a runner for the test, class, module or session that a fixture belongs to."""
    exempt_from_freezing()
    config = request.config
    config.stash[guards.HOOKS].enable()
    store = find_chosen_store(config, config.option)
    path = request.node.path
    folders = (path, *path.parents) if path.is_dir() else path.parents
    return Runner(
        folders=tuple(folder for folder in folders if folder.is_relative_to(config.rootpath)),
        cluster=config.getoption(OPTION) or _EMBEDDED,
        store=store or tmp_path_factory.mktemp("store"),
        seed=seed,
        width=config.stash.get(_WIDTH, USUAL_WIDTH),
        stderr=config.stash.get(_STDERR, None),
        is_attached=config.getoption("--splitbrain-attach"),
        debug=config.getoption("--splitbrain-debug"),
        config=config,
        test=request.node.nodeid,
        hosts=request.getfixturevalue("_splitbrain_hosts"),
    )


def _stop_unfinished(runner: Runner) -> None:
    if (problem := runner.unfinished.stop_all()) is not None:
        pytest.fail(problem, pytrace=False)


@pytest.fixture
def splitbrain(
    request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory, _splitbrain_seed: int
) -> Iterator[Runner]:
    """Provide a runner for the cluster that `--cluster` names."""
    request.getfixturevalue("_splitbrain_imports")
    runner = _make_runner(request, tmp_path_factory, _splitbrain_seed)
    runner = replace(runner, recording=request.node.stash.setdefault(RECORDING, runner.recording))
    request.node.stash[_RUNNER] = runner
    yield runner

    # pytest keeps its items until the session ends, and results are large.
    del request.node.stash[_RUNNER]
    _stop_unfinished(runner)


def _provide_sharing_runner(
    request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory, _splitbrain_seed: int
) -> Iterator[Runner]:
    """Provide a runner for a fixture that starts one cluster for several tests."""
    from splitbrain.pytest_plugin.shared_clusters import SharedClusters  # noqa: PLC0415 - keeps pytest quick

    runner = _make_runner(request, tmp_path_factory, _splitbrain_seed)
    item = request._pyfuncitem  # noqa: SLF001 - `request.node` is the class or module
    SharedClusters.register(item).watch(runner)
    yield runner
    runner.outcomes.clear()
    _stop_unfinished(runner)


splitbrain_class = pytest.fixture(scope="class", name="splitbrain_class")(_provide_sharing_runner)
splitbrain_module = pytest.fixture(scope="module", name="splitbrain_module")(
    _provide_sharing_runner
)
splitbrain_session = pytest.fixture(scope="session", name="splitbrain_session")(
    _provide_sharing_runner
)
