"""Cassandra's driver has no build for Python 3.15, so its cases are skipped there."""

import sys
from importlib.util import find_spec

from splitbrain import catalog

IS_MISSING = sys.version_info >= (3, 15) and find_spec("cassandra") is None
REASON = "cassandra needs the Python package cassandra, which has no build for Python 3.15 yet"
SYSTEMS = [name for name in catalog.SYSTEMS if not (IS_MISSING and name == "cassandra")]
"""The built-in systems that can be loaded, for what collects cases from them."""


def is_cause(error: BaseException) -> bool:
    """Return whether a test has failed on the product's error, or because it expected another."""
    return IS_MISSING and any(str(one).startswith(REASON) for one in (error, error.__context__))
