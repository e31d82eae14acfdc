"""The demonstrations run by `make demo` and `make vagrant-demo`."""

import sys
from collections.abc import Callable
from typing import NoReturn

from splitbrain.core.errors import HarnessError
from splitbrain.core.exit_code import FAILED, UNKNOWN


def run_demo(name: str, main: Callable[[], int]) -> NoReturn:
    """Run a demonstration and exit with its exit code."""
    try:
        sys.exit(main())
    except HarnessError as error:
        sys.stderr.write(f"{name}: {error}\n")
        sys.exit(FAILED)
    except KeyboardInterrupt:
        sys.exit(UNKNOWN)
