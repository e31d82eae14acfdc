"""Gives names to the classes and instances that Python code passes in place of names.

A plan holds only names, because it is stored, replayed and sent to other processes. So:

- A class at the top of a module gets the name that one would type: `file.py:Name` or `module:Name`.
- Anything else that a system declares is `system-SLOT:Name`. Each process that creates the system
  learns this name again, so it works everywhere.
- Anything else that a caller passes is `in-python:Name`, and exists until the call returns. Child
  processes unpickle a copy from a temporary directory that their environment names, and only if
  that is their user's own. It is never stored with a run, since opening a run must execute nothing.
"""

import hashlib
import os
import pickle
import re
import sys
import tempfile
import threading
from collections.abc import Callable, Iterable, Iterator
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path
from types import ModuleType

from msgspec import structs

from splitbrain.core.errors import UsageError
from splitbrain.core.roles import Roles
from splitbrain.user_code.tracebacks import error_text
from splitbrain.util.own_folder import OwnFolder

_PASSED = re.compile(r"in-python(-\d+)?:\w+")
_DECLARED = re.compile(r"system-[\w-]+:\w+")
_FOLDER_VARIABLE = "_SPLITBRAIN_OBJECTS"
"""The environment variable that names the directory with the pickles."""
_ADVICE = "pass a class that is defined at the top level of a file"
_objects: dict[str, object] = {}


def module_name_of(file: Path) -> str:
    """Return the name under which the file of `file.py:Name` is imported."""
    digest = hashlib.sha256(str(file.resolve()).encode()).hexdigest()[:8]
    return f"splitbrain_plugin_{file.stem}_{digest}"


def _find_importable_name(thing: object) -> str | None:
    """Return a name by which any process can find a class or function, if there is one."""
    if isinstance(thing, str | os.PathLike):
        return os.fspath(thing)
    name = getattr(thing, "__qualname__", "")
    module = sys.modules.get(getattr(thing, "__module__", ""))
    file = Path(getattr(module, "__file__", None) or "")
    if module is None or getattr(module, name, None) is not thing or file.suffix != ".py":
        return None

    if _is_importable_by_name(module, file):
        return f"{module.__name__}:{name}"

    # Loading `file.py:Name` imports the file as `module_name_of(file)`. Register the module under
    # that name too, so that the file is not executed a second time.
    sys.modules[module_name_of(file)] = module
    if file.is_relative_to(Path.cwd()):
        file = file.relative_to(Path.cwd())
    return f"{file}:{name}"


def _is_importable_by_name(module: ModuleType, file: Path) -> bool:
    """Return whether other programs can import a module by the name that it has here."""
    if module.__name__ == "__main__":
        return False
    if "site-packages" in file.parts:
        return True
    if not module.__package__:
        return False

    # pytest may invent a package, so check that the files on disk agree with it.
    expected_file = Path.cwd() / f"{module.__name__.replace('.', '/')}.py"
    return file == expected_file or file.with_name("__init__.py").exists()


def _choose_passed_name(thing: object) -> str:
    """Return the first unused one of `in-python:Name`, `in-python-2:Name` and so on."""
    name = f"in-python:{_class_name(thing)}"
    number = 1
    while name in _objects:
        number += 1
        name = f"in-python-{number}:{_class_name(thing)}"
    return name


def _class_name(thing: object) -> str:
    return re.sub(r"\W", "", getattr(thing, "__name__", type(thing).__name__))


def declared_name(thing: object, slot: str) -> str:
    """Return the name of something that a system declares. slot: its place, such as "workload"."""
    name = _find_importable_name(thing)
    if name is None:
        name = f"system-{slot}:{_class_name(thing)}"
        _objects[name] = thing
    return name


def with_named_systems(roles: Roles) -> Roles:
    """Return the roles with each system class or instance replaced by its name."""
    return {
        name: structs.replace(role, system=role.system and declared_name(role.system, f"role-{at}"))
        for at, (name, role) in enumerate(roles.items(), 1)
    }


@contextmanager
def passing(*, to_children: bool = True) -> Iterator[Callable[[object], str]]:
    """Yield a function that gives an object a name, which is valid until the context ends.

    to_children: also pickle the object, so that child processes can resolve its name.
    """

    def name_of(thing: object) -> str:
        if (importable_name := _find_importable_name(thing)) is not None:
            return importable_name
        name = _choose_passed_name(thing)
        _objects[name] = thing
        stack.callback(_objects.pop, name)
        if to_children:
            folder = stack.enter_context(share_objects())
            (folder / name).write_bytes(_try_pickle(thing))
        return name

    with ExitStack() as stack:
        yield name_of


class _PickleFolder:
    """The folder of this process's pickles, which exists for as long as anybody uses it.

    Runs may overlap and end in any order, as those of a module's and a session's fixture do. They
    have one folder, because those within this process also have one environment to name it in.
    """

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._user_count = 0
        self._cleanup = ExitStack()
        self._path = ""

    @contextmanager
    def share(self) -> Iterator[Path]:
        """Yield the folder for pickled objects, which exists at least until the context ends.

        A child process that starts within the context inherits the path, and so also finds objects
        that are pickled after its start.
        """
        with self._lock:
            if self._user_count == 0:
                # Never use an inherited folder: its creator may remove it at any time.
                folder = tempfile.TemporaryDirectory(prefix="splitbrain-")
                self._path = self._cleanup.enter_context(folder)
                self._cleanup.callback(_restore_variable, os.environ.get(_FOLDER_VARIABLE))
            self._user_count += 1
            os.environ[_FOLDER_VARIABLE] = self._path
        try:
            yield Path(self._path)
        finally:
            with self._lock:
                self._user_count -= 1
                if self._user_count == 0:
                    self._cleanup.close()


def _restore_variable(former_value: str | None) -> None:
    if former_value is None:
        os.environ.pop(_FOLDER_VARIABLE, None)
    else:
        os.environ[_FOLDER_VARIABLE] = former_value


share_objects = _PickleFolder().share


def _try_pickle(thing: object) -> bytes:
    """Return a pickle of an object, or of a string that says why it cannot be pickled.

    That is no error yet, since perhaps no child process will need the object.
    """
    import cloudpickle  # type: ignore[import-untyped]  # noqa: PLC0415 - few runs need it

    try:
        return bytes(cloudpickle.dumps(thing))
    except Exception as error:  # noqa: BLE001 - an object may raise anything
        return pickle.dumps(error_text(error))


def names_object(name: str) -> bool:
    """Return whether a name is that of an object which cannot be imported."""
    return bool(_PASSED.fullmatch(name) or _DECLARED.fullmatch(name))


def named_object(name: str) -> object:
    """Return the object behind an `in-python:` or `system-SLOT:` name.

    Raises: UsageError if it is not available in this process.
    """
    if name in _objects:
        return _objects[name]
    short_name = name.partition(":")[2]
    if not _PASSED.fullmatch(name):
        raise UsageError(
            f"{short_name} exists only with the system that declares it", advice=_ADVICE
        )

    try:
        with closing(OwnFolder(os.environ[_FOLDER_VARIABLE])) as folder:
            pickled = folder.read(name)
    except KeyError, OSError:
        raise UsageError(str(why_only_here([name])), advice=_ADVICE) from None
    try:
        thing: object = pickle.loads(pickled)
    except Exception as error:  # noqa: BLE001 - its modules may raise anything
        thing = error_text(error)
    if isinstance(thing, str):  # the reason why pickling or unpickling failed
        raise UsageError(f"{short_name} cannot be sent to another process: {thing}", advice=_ADVICE)
    return thing


def why_only_here(names: Iterable[str]) -> str | None:
    """Return why a run with these names cannot be repeated elsewhere; None if it can."""
    for name in filter(_PASSED.fullmatch, names):
        return (
            f"{name.partition(':')[2]} was passed as an instance or a local class, "
            "so its runs cannot be replayed or sent to another machine"
        )
    return None


def require_portable(names: Iterable[str]) -> None:
    """Raises: UsageError if another machine could not find one of the names."""
    if why := why_only_here(names):
        raise UsageError(why, advice=_ADVICE)
