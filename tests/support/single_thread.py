"""The marker `forks`: the test calls code that forks, so it gets a process without threads.

A worker of pytest-xdist has threads, and so has a process in which other tests have run. A fork
inherits the locks that they hold, and may hang. On a node, the same code has only one thread.
"""

import os
import subprocess
import sys

import pytest

_IS_APART = "_SPLITBRAIN_TEST_IS_APART"


@pytest.hookimpl(tryfirst=True)
def pytest_pyfunc_call(pyfuncitem: pytest.Function) -> bool | None:
    if not pyfuncitem.get_closest_marker("forks") or _IS_APART in os.environ:
        return None
    done = subprocess.run(
        (sys.executable, "-m", "pytest", *("-q", "-p", "no:cacheprovider"), pyfuncitem.nodeid),
        cwd=pyfuncitem.config.rootpath,
        env={
            **os.environ,
            _IS_APART: "1",
            "PYTEST_ADDOPTS": "--disable-plugin-autoload -p timeout",
        },
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        check=False,
    )
    # A skip would show as a pass here, and a warning about threads would get lost.
    if done.returncode != 0 or not done.stdout.splitlines()[-1].startswith("1 passed in "):
        pytest.fail(done.stdout, pytrace=False)
    return True
