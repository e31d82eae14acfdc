"""The import path that this process hands to the Python programs that it starts."""

import sys


def copy_import_path() -> list[str]:
    """Return `sys.path` as plain strings, whose `repr` is valid code.

    Other entries, such as a `Path` that a conftest.py has added, are left out: Python ignores them.
    """
    return [str(entry) for entry in sys.path if isinstance(entry, str)]
