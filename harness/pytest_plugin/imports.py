"""Makes importing splitbrain cheaper in pytest's process, which the first test has to wait for."""

import sys
from contextlib import AbstractContextManager, nullcontext

import pytest

from splitbrain.util.process_tuning import collecting_seldom


def exempt_from_rewriting(config: pytest.Config) -> None:
    """Keep pytest from rewriting the assertions in splitbrain's own modules.

    It does so for the whole package of an installed plug-in, and ignores the compiled files of the
    installation. That takes many seconds in each new environment, as in CI. Tests and conftest.py
    files are rewritten regardless. pytest has no public way to exempt a package.
    """
    hook = config.pluginmanager.rewrite_hook
    getattr(hook, "_must_rewrite", set()).discard("splitbrain")


def tune_for_first_run() -> AbstractContextManager[None]:
    """Return a context for a test. Until there has been a run, that test will import a lot."""
    return nullcontext() if "splitbrain.cli.from_python" in sys.modules else collecting_seldom()
