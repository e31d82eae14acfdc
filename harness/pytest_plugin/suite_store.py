"""Finds the store that gets the index of a suite, and retires an outdated index."""

from argparse import Namespace
from contextlib import suppress
from pathlib import Path

import pytest

from splitbrain.core.errors import HarnessError

_OPTIONS_THAT_RUN_NO_TESTS = (
    "collectonly",
    "help",
    "version",
    "markers",
    "showfixtures",
    "show_fixtures_per_test",
    "setuponly",
    "setupplan",
    "cacheshow",
)


def find_chosen_store(config: pytest.Config, options: Namespace) -> Path | None:
    """Return the store of `--splitbrain-store`, whichever directory a test has changed to."""
    store = getattr(options, "splitbrain_store", None)
    return None if store is None else Path(config.invocation_params.dir, store)


def choose_index_store(config: pytest.Config) -> Path:
    """Return the store for the index. Call it in the main process: workers may be elsewhere."""
    if (store := find_chosen_store(config, config.option)) is not None:
        return store
    # Outside of fixtures, this attribute is the only way to the session's temporary directory.
    factory: pytest.TempPathFactory = config._tmp_path_factory  # type: ignore[attr-defined]  # noqa: SLF001
    return factory.getbasetemp() / "splitbrain"


def runs_tests(options: Namespace) -> bool:
    """Return whether a session is meant to run tests, and not only to list something."""
    return not any(getattr(options, name, None) for name in _OPTIONS_THAT_RUN_NO_TESTS)


def has_index(store: Path | None) -> bool:
    """Return whether an earlier session has left its index in a store."""
    return store is not None and (store / "index.html").is_file()


def retire_index(config: pytest.Config) -> None:
    """Replace the last session's index by one that says "unfinished".

    That one stays if pytest is killed, or ends before it has collected anything.
    """
    options = config.known_args_namespace
    store = find_chosen_store(config, options)
    if store is None or not has_index(store) or not runs_tests(options):
        return
    from splitbrain.pytest_plugin.suite_page import write_suite_page  # noqa: PLC0415 - keeps pytest quick

    with suppress(HarnessError, OSError):  # reported at the end, when writing fails again
        write_suite_page(store, config.rootpath.name, [], exit_code=None)
