"""Compiles the Python files of the emulated machine.

Otherwise each host would compile them when it first imports them, which is slow there. What is
compiled does not depend on the times of the files, so that equal files give equal machines.

The *guest* is the emulated machine. Two Pythons may run in it, each with its own bytecode: Debian's
on the hosts, and a copy of this one for the controller.
"""

import json
import sys
import sysconfig
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path

from splitbrain.cluster.agent_client import FOLDER
from splitbrain.cluster.programs import first_error, run_tool
from splitbrain.core.errors import SetupError

LIBRARY = Path(sysconfig.get_path("stdlib")).resolve()
"""This Python's standard library. It may lie beside that of Debian's default Python."""
_HOSTS_PYTHON = "/usr/bin/python3"
_HOSTS_MODULES = ("/usr/lib/python3", f"{FOLDER}/")
"""Directories of the modules that Debian's Python imports: its own, and the agent."""
_LIMIT_S = 600.0
_BATCH = 200
"""Number of modules that one process compiles, in about a second. Ctrl-C waits for it."""
_COMPILE = """
import importlib.util, json, py_compile, sys
mode = py_compile.PycInvalidationMode.UNCHECKED_HASH
for name, source in json.load(sys.stdin).items():
    target = sys.argv[1] + importlib.util.cache_from_source(name)
    py_compile.compile(source, target, name, quiet=2, invalidation_mode=mode)
"""


def compile_modules(
    sources: Mapping[str, Path], folder: Path, check: Callable[[], None] = lambda: None
) -> Iterator[tuple[str, Path]]:
    """Compile modules; yield the path in the guest and the file of each, in a fixed order.

    sources: the files by their paths in the guest. folder: where the compiled ones are written.
    check: called between batches; it raises to give up.
    Files that are not valid Python are left out.
    """
    hosts = {
        name: path
        for name, path in sources.items()
        if name.startswith(_HOSTS_MODULES) and not name.startswith(f"{LIBRARY}/")
    }
    others = {name: path for name, path in sources.items() if name not in hosts}
    for python, modules in ((_HOSTS_PYTHON, hosts), (sys.executable, others)):
        listed = [(name, str(path)) for name, path in modules.items()]
        for first in range(0, len(listed), _BATCH):
            check()
            _compile(python, dict(listed[first : first + _BATCH]), folder)
    for path in sorted(folder.rglob("*.pyc")):
        yield f"/{path.relative_to(folder)}", path


def _compile(python: str, sources: Mapping[str, str], folder: Path) -> None:
    names = json.dumps(sources)
    done = run_tool((python, "-ISc", _COMPILE, str(folder)), stdin=names, limit_s=_LIMIT_S)
    if done.returncode != 0:
        message = f"{python} cannot compile the emulated machine's modules: {first_error(done)}"
        raise SetupError(message)
