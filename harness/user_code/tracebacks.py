"""Locates errors in user code: its own line, not the frames of the harness around it.

A frame is foreign if it is neither the harness's nor from a pseudo-file such as "<string>". Foreign
code outside the directories of Python and of installed packages is the user's. A plug-in may itself
be installed, so if no frame is the user's, the first foreign file is taken for the plug-in.

`error_text` gives "KeyError: 'x'", and `located_error` gives "KeyError: 'x' (mydb.py, line 12)".
Most other `..._error_text` functions choose between those two forms. The `..._location` functions
return only "mydb.py, line 12".
"""

import inspect
import re
import sys
import sysconfig
import traceback
from collections.abc import Callable, Sequence
from pathlib import Path
from types import FrameType

from splitbrain.core.plugin import is_harness_module

_LIBRARIES = tuple(
    f"{folder}/"
    for name in ("stdlib", "purelib", "platlib")
    if (folder := sysconfig.get_path(name))
)


_PROGRAMMING_ERRORS = (
    *(AttributeError, ImportError, LookupError, NameError, NotImplementedError, SyntaxError),
    *(TypeError, ZeroDivisionError),
)
_ERRORS_WITH_LOCATION = (AssertionError, *_PROGRAMMING_ERRORS)
_PROGRAMMING_ERROR_NAMES = (
    *(error.__name__ for error in _PROGRAMMING_ERRORS),
    *("IndentationError", "IndexError", "KeyError", "ModuleNotFoundError", "UnboundLocalError"),
)
"""The names of `_PROGRAMMING_ERRORS` and of their common subclasses, as messages have them."""
_PROGRAMMING_ERROR_TEXT = re.compile(
    rf"(?:cannot open: )?(?:{'|'.join(_PROGRAMMING_ERROR_NAMES)})\b.* \([^()]+, line [0-9]+\)", re.S
)
"""Matches "KeyError: 'x' (mydb.py, line 12)", also with the prefix of a failed `open`."""
BAD_REPLY = "the client's reply cannot be kept: "
"""Prefix of an operation's error if the client returned an invalid reply."""
MESSAGE_LIMIT = 800
"""Longest part of an error message that is kept, so that its source location fits too."""


def error_text(
    error: BaseException,
    *,
    shorten: Callable[[str], str] = lambda message: " ".join(message.split()),
    plain: tuple[type[BaseException], ...] = (),
) -> str:
    """Return an error's type and message, by default on one line.

    shorten: returns what is kept of the message. plain: types whose name adds nothing.
    """
    try:
        message = shorten(str(error))
    except Exception:  # noqa: BLE001 - a foreign exception may not even have a text
        message = "?"
    if not message:
        return type(error).__name__
    return message if isinstance(error, plain) else f"{type(error).__name__}: {message}"


def brief_error_text(error: BaseException, plain: tuple[type[BaseException], ...] = ()) -> str:
    """Like `error_text`, with only the first line of the message, in characters that UTF-8 has."""
    text = error_text(error, shorten=lambda it: it.strip().partition("\n")[0], plain=plain)
    return text.encode(errors="replace").decode()


def client_error_text(error: BaseException) -> str:
    """Return an error's message, with file and line if it is a programming error.

    Errors that a client raises because of what the system did need no location.
    """
    return located_error(error) if isinstance(error, _ERRORS_WITH_LOCATION) else error_text(error)


def call_error_text(error: BaseException, method: object) -> str:
    """Like `client_error_text`, but also locates a method that has the wrong parameters.

    Such a method is never entered, so the traceback has only the caller's file. The location is
    then that of the method's definition.
    """
    files = {frame.f_code.co_filename for frame, _ in traceback.walk_tb(error.__traceback__)}
    is_from_call = len(files) == 1
    if isinstance(error, TypeError) and is_from_call and (at := definition_location(method)):
        return f"{error_text(error)} ({at})"
    return client_error_text(error)


def step_error_text(error: BaseException) -> str:
    """Return the message of an error that a step, such as a system's method, has raised.

    If the error is located in an installed package or in Python's library, file and line are added
    only for a programming error or a failed assertion. Otherwise they are always added.
    """
    frames = own_frames(error)
    is_library = bool(frames) and frames[-1].filename.startswith(_LIBRARIES)
    return client_error_text(error) if is_library else located_error(error)


def is_programming_error(text: str) -> bool:
    """Return whether `client_error_text` returned this text for a programming error.

    Such an error is a bug in the client, and says nothing about the system. A failed assertion
    does not count as one, because clients use assertions to check the system's answers.
    """
    return text.startswith(BAD_REPLY) or _PROGRAMMING_ERROR_TEXT.fullmatch(text) is not None


def located_error(error: BaseException) -> str:
    """Return an error on one line with file and line; a syntax error names its own.

    The location is the innermost frame of user code: neither the harness that called it nor the
    library that it called.
    """
    frames = own_frames(error)
    if not frames or isinstance(error, SyntaxError):
        return error_text(error)
    location = source_location(frames[-1].filename, frames[-1].lineno)
    return f"{error_text(error)[:MESSAGE_LIMIT]} ({location})"


def own_frames(error: BaseException) -> Sequence[traceback.FrameSummary]:
    """Return the part of a traceback that matters to the user; its last frame locates the error.

    The part is contiguous, so that it can be printed. `user_frames` filters the frames instead:

        the stack                                    own_frames              user_frames
        harness, user, library, user, library        user, library, user     user, user
        harness, installed plug-in, library          installed plug-in       installed plug-in
        harness only                                 the last frame          nothing
    """
    stack = [frame for frame, _ in traceback.walk_tb(error.__traceback__)]
    files = [frame.f_code.co_filename for frame in stack]
    summaries = traceback.extract_tb(error.__traceback__)
    foreign = [index for index, frame in enumerate(stack) if _is_foreign(frame)]

    # Usually, that is everything from the first frame of the user's code to the last.
    in_user_code = [index for index in foreign if not files[index].startswith(_LIBRARIES)]
    if in_user_code:
        return summaries[in_user_code[0] : in_user_code[-1] + 1]

    # Otherwise the file that the harness has called is taken for an installed plug-in.
    if foreign:
        plugin_file = files[foreign[0]]
        in_plugin = [index for index in foreign if files[index] == plugin_file]
        return summaries[in_plugin[0] : in_plugin[-1] + 1]

    # The error is the harness's own, so return the line that raised it, if that is in a real file.
    if files and files[-1].startswith("<"):
        return []
    return summaries[-1:]


def _is_foreign(frame: FrameType) -> bool:
    """Return whether a frame is in a real file that is neither the harness's nor importlib's."""
    module = str(frame.f_globals.get("__name__", ""))
    if is_harness_module(module) or module.partition(".")[0] == "importlib":
        return False
    return not frame.f_code.co_filename.startswith("<")


def user_frames(stack: Sequence[FrameType]) -> Sequence[FrameType]:
    """Return the frames of users' code, without those of the libraries that it calls.

    stack: the outermost frame first. An installed plug-in is among the libraries; it is recognised
    as the first file that is neither ours nor Python's.
    """

    def may_be_plugin(frame: FrameType) -> bool:
        package = str(frame.f_globals.get("__name__", "")).partition(".")[0]
        is_known = is_harness_module(package) or package in sys.stdlib_module_names
        return not is_known and not frame.f_code.co_filename.startswith("<")

    candidates = [*filter(may_be_plugin, stack)]
    in_user_code = [
        frame for frame in candidates if not frame.f_code.co_filename.startswith(_LIBRARIES)
    ]
    if in_user_code:
        return in_user_code

    # Frames with the same globals are of the same module, here that of the installed plug-in.
    return [frame for frame in candidates if frame.f_globals is candidates[0].f_globals]


def stack_location(stack: Sequence[FrameType]) -> str | None:
    """Return the file and line at which users' code is now; None if the stack has none of it."""
    frames = user_frames(stack)
    return source_location(frames[-1].f_code.co_filename, frames[-1].f_lineno) if frames else None


def own_location(frame: FrameType | None) -> str | None:
    """Return the file and line of a frame, unless it is ours or that of an installed library."""
    if frame is None or frame.f_code.co_filename.startswith(_LIBRARIES):
        return None
    return stack_location([frame])


def error_location(error: BaseException) -> str | None:
    """Return the file and line of users' code that an error came through; None if there is none."""
    line_by_frame = dict(traceback.walk_tb(error.__traceback__))
    frames = user_frames([*line_by_frame])
    if not frames:
        return None
    innermost = frames[-1]
    return source_location(innermost.f_code.co_filename, line_by_frame[innermost])


def definition_location(function: object) -> str | None:
    """Return the file and line at which a function is defined; None for other objects."""
    code = getattr(inspect.unwrap(function), "__code__", None) if callable(function) else None
    return None if code is None else source_location(code.co_filename, code.co_firstlineno)


def source_location(file: str, line: int | None) -> str:
    """Return a file and line as messages show them."""
    return f"{Path(file).name}, line {line}"
