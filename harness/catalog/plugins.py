"""Loads plug-ins: `package.module:Attribute`, `path/to/file.py:Attribute`, entry points."""

import importlib
import importlib.util
import sys
import traceback
from functools import cache
from itertools import takewhile
from pathlib import Path
from types import ModuleType
from typing import TYPE_CHECKING

from splitbrain.core.errors import UsageError
from splitbrain.core.plugin import is_harness_module
from splitbrain.user_code.references import module_name_of, named_object, names_object
from splitbrain.user_code.tracebacks import located_error
from splitbrain.util.untrusted_files import is_file

if TYPE_CHECKING:
    from importlib.metadata import EntryPoints

NAMES_SHOWN = 12
DRIVER_EXTRAS = {
    "aio_pika": "rabbitmq",
    "cassandra": "cassandra",
    "confluent_kafka": "kafka",
    "hazelcast": "hazelcast",
    "kazoo": "zookeeper",
    "nats": "nats",
    "psycopg": "postgres",
    "pymongo": "mongodb",
    "pymysql": "mysql",
    "redis": "redis",
}
"""For each client library, the extra of splitbrain that installs only that library."""


def looks_like_reference(name: str) -> bool:
    """Return whether a name refers to an attribute of a module or file."""
    return ":" in name


def load_reference(reference: str) -> object:
    """Return the attribute that `module:Attribute` or `file.py:Attribute` names.

    Modules are searched for in the working directory, too.
    Raises: UsageError if the file, the module or the attribute does not exist, or if importing it
    fails; the message names the line of the failure.
    """
    _add_working_directory_to_path()
    # Some references stand for an object that cannot be imported, such as an instance that Python
    # code has passed as an argument.
    if names_object(reference):
        return named_object(reference)
    source, _, attribute = reference.rpartition(":")
    module = _load_file(Path(source)) if source.endswith(".py") else _load_module(source)
    try:
        return getattr(module, attribute)
    except AttributeError as error:
        names = _list_defined_classes(module)
        shown = ", ".join(names[:NAMES_SHOWN]) + (", ..." if len(names) > NAMES_SHOWN else "")
        message = f"{source} has no attribute {attribute!r} (it defines: {shown or 'none'})"
        raise UsageError(message) from error


def looks_like_file(name: str) -> bool:
    """Return whether a name is a file without an attribute."""
    return name.endswith(".py")


def references_into(file: str) -> tuple[str, ...]:
    """Return `file.py:Attribute` for everything that a file itself defines.

    Raises: UsageError if the file does not exist, or if importing it fails.
    """
    _add_working_directory_to_path()
    return tuple(f"{file}:{name}" for name in _list_defined_classes(_load_file(Path(file))))


def load_installed(group: str, name: str) -> object | None:
    """Return the entry point of this name, loaded, or None if no installed package has it."""
    for entry in _entry_points(group, tuple(sys.path)).select(name=name):
        try:
            loaded: object = entry.load()
            return loaded
        except (Exception, SystemExit) as error:
            raise _import_error(f"the plug-in {name!r} ({entry.value})", error) from error
    return None


def find_installed(group: str, name: str) -> str | None:
    """Return the `module:Attribute` of the entry point of this name, without importing it."""
    entries = _entry_points(group, tuple(sys.path))
    return next((f"{entry.module}:{entry.attr}" for entry in entries if entry.name == name), None)


def installed_names(group: str) -> tuple[str, ...]:
    """Return the names of the entry points in a group."""
    return tuple(sorted(entry.name for entry in _entry_points(group, tuple(sys.path))))


@cache
def _entry_points(group: str, search_path: tuple[str, ...]) -> EntryPoints:
    return _read_entry_points(search_path).select(group=group)


@cache
def _read_entry_points(_search_path: tuple[str, ...]) -> EntryPoints:
    """Return all entry points; cached, since that reads a file of every package.

    _search_path: only part of the cache key, so that a change of `sys.path` is noticed.
    """
    from importlib.metadata import entry_points  # noqa: PLC0415 - slow to import

    return entry_points()


def _list_defined_classes(module: ModuleType) -> list[str]:
    """Return the classes that a module or its submodules define, without imported ones."""
    prefix = f"{module.__name__}."
    return sorted(
        name
        for name, thing in vars(module).items()
        if name[:1].isupper() and f"{getattr(thing, '__module__', None)}.".startswith(prefix)
    )


def _load_file(path: Path) -> ModuleType:
    if not is_file(path):
        raise UsageError(f"there is no file {path}")
    name = module_name_of(path)
    if name in sys.modules:
        return sys.modules[name]
    spec = importlib.util.spec_from_file_location(name, path)
    assert spec is not None
    assert spec.loader is not None
    module = importlib.util.module_from_spec(spec)
    sys.modules[name] = module
    try:
        spec.loader.exec_module(module)
    except BaseException as error:
        sys.modules.pop(name, None)
        if not isinstance(error, (Exception, SystemExit)):
            raise
        # A file that is loaded by its path belongs to no package, so its relative imports fail.
        is_relative = isinstance(error, ImportError) and "no known parent package" in str(error)
        advice = f"name it as a module: {_derive_module_name(path)}:CLASS" if is_relative else None
        raise _import_error(str(path), error, advice) from error
    return module


def _derive_module_name(file: Path) -> str:
    """Return the dotted name of a file in its package: "mydb.system" for mydb/system.py."""
    file = file.resolve()
    packages = takewhile(lambda folder: (folder / "__init__.py").exists(), file.parents[1:])
    return ".".join(
        reversed([file.stem, file.parent.name, *(package.name for package in packages)])
    )


def _load_module(name: str) -> ModuleType:
    if not name.strip("."):
        message = f"a reference is module:Attribute or file.py:Attribute, not {name + ':'!r}"
        raise UsageError(message)
    try:
        return importlib.import_module(name)
    except (Exception, SystemExit) as error:
        raise _import_error(f"the module {name!r}", error) from error


def missing_extra(name: str, error: ModuleNotFoundError) -> UsageError:
    """Return the error for a built-in whose library is not installed."""
    message = f"{name} needs the Python package {error.name}"
    extra = DRIVER_EXTRAS.get(str(error.name).partition(".")[0], "databases")
    if extra == "cassandra" and sys.version_info >= (3, 15):
        message += ", which has no build for Python 3.15 yet"
        return UsageError(message, advice="install splitbrain[cassandra] with Python 3.14")
    return UsageError(message, advice=f"pip install 'splitbrain[{extra}]'")


def _import_error(source: str, error: BaseException, advice: str | None = None) -> UsageError:
    """Return the error for a plug-in that cannot be imported.

    If it uses a client of splitbrain whose library is missing, the error names the extra to install
    instead of blaming the plug-in.
    """
    if isinstance(error, ModuleNotFoundError) and not is_harness_module(str(error.name)):
        frames = traceback.walk_tb(error.__traceback__)
        modules = [str(frame.f_globals.get("__name__")) for frame, _ in frames]
        importer = next(name for name in reversed(modules) if not name.startswith("importlib"))
        if importer.startswith("splitbrain.system_under_test."):
            # `missing_extra` completes the sentence with "needs the Python package ...".
            return missing_extra(f"{source} uses a client of splitbrain that", error)
    return UsageError(f"{source} cannot be imported: {located_error(error)}", advice=advice)


def _add_working_directory_to_path() -> None:
    """Let plug-ins import modules from the working directory; installed modules take precedence."""
    here = str(Path.cwd())
    if here not in sys.path:
        sys.path.append(here)
