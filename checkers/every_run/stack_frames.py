"""Frames in stack traces of Go, Rust, C, C++, the JVM, Node.js and Python.

The innermost frames of most crashes are the same: the runtime's code that panics, aborts or prints
the stack. So a frame also says whether it is the program's own.
"""

import re
from collections.abc import Sequence
from dataclasses import dataclass, replace
from functools import lru_cache
from itertools import groupby

_PYTHON = re.compile(r'[\s|]+File "(?P<file>[^"]*)", line \d+,? in (?P<name>\S+)')
"""Matches `File "kv.py", line 7, in commit`."""
_JAVA = re.compile(r"\s*at (?:[\w.@-]*/){0,2}(?P<name>[\w$.<>/]+) ?\((?P<file>[^)]*)\)")
"""Matches `at com.example.Store.commit(Store.java:7)`, and the frames of Node.js."""
_GO = re.compile(r"(?P<name>panic|[\w/%@~-]+\.[\w./%@~*()\[\]-]+)\((?:[{0._][^()]*)?\)$")
"""Matches `main.(*Store).commit(0xc000012000)`."""
_RUST = re.compile(r"\s*\d{1,4}: +(?:0x[0-9a-f]+ - )?(?P<name><.*|\S+::.*|\w+)$")
"""Matches `4: kv::store::commit`."""
_DEBUGGER = re.compile(
    r"\s*(?:#\d+ +(?:0x[0-9a-f]+ +)?|@ +0x[0-9a-f]+ +)(?:in )?"
    r"(?P<name>(?:\(anonymous namespace\)|<[^()]*>|[^\s(])*)(?P<file>.*)"
)
"""Matches `#2 0x4011d6 in commit store.c:7`, also from sanitizers, and the frames of glog."""
_GLIBC = re.compile(
    r"\s*(?P<file>[^\s(]+(?: [^\s(]+)?)\((?P<name>[^+)]*)(?:\+\w+)?\) ?\[0x[0-9a-f]+\]$"
)
"""Matches `./server(commit+0x1a) [0x4011d6]`."""
_JVM_NATIVE = re.compile(r"# [CV] +\[(?P<file>[^\]+]*)[^\]]*\] *(?P<name>[\w:]*)")
"""Matches `# C [libstore.so+0x11d6] commit` in the crash report of a JVM."""
_ADDRESS = re.compile(r"(?P<file>[\w.+-]{1,100}?)(?: \S{1,50})?\(?\+(?P<offset>0x[0-9a-f]+)[)\]]")
"""Matches the file and offset of a frame without a name, as in `server(+0x1139)`."""
_LOGGED_STACK = "splitbrain: stack at the crash: "
"""Begins the line with the stack that `harness/cluster/crash_stack.c` logs at a crash, for programs
that print no stack trace themselves."""
_RUST_SYMBOL = re.compile(r"^_R\w*?Cs[^_]*_")
"""The start of a newer Rust symbol. With `_ZN` in its place, one that the log has cut short still
demangles in part, like one of C++."""
_LOGGED_FRAME = re.compile(r"(?P<file>[^(]+)\((?P<name>[^)]*)\+(?P<offset>0x[0-9a-f]+)\)")
"""Matches `server(commit+0x1a)` in the line that begins with `_LOGGED_STACK`."""

_NATIVE_RUNTIME = re.compile(
    r"[<&]*(?:std|core|alloc|backtrace|tokio|futures\w*|google|absl)::|<\w as core::|__|rust_"
    r"|<(?:\[|fn\().* as (?:std|core|alloc)::|<\[.*\]>::"  # Rust's slices and function pointers
    r"|(?:_start|abort|raise|gsignal|pthread_kill|start_thread|clone3?|\?\?|<unknown>|<signal.*|)$"
)
"""Matches the functions of the runtimes and common libraries of C, C++ and Rust, or no name."""
_RUNTIME_NAMES = {
    _JAVA: re.compile(r"(?:javax?|jdk|sun|scala|kotlin|clojure)\.|.*\$\$Lambda"),
    _GO: re.compile(
        r"panic$|(?:runtime|internal|sync|log|reflect|syscall|os|io|net|fmt|bytes|strings|encoding)"
        r"[./]|go\.uber\.org/zap|.*/(?:logrus|zerolog|[gk]log|capnslog)[./]|.*\.(?:Panic|Fatal)f?$"
    ),
    _RUST: _NATIVE_RUNTIME,
    _DEBUGGER: _NATIVE_RUNTIME,
    _GLIBC: _NATIVE_RUNTIME,
    _JVM_NATIVE: re.compile("$"),  # matches only an empty name
}
"""For each pattern of frames, the function names that are not the program's own."""
_RUNTIME_FILE = re.compile(
    r"/lib(?:64)?/python[\d.]+/(?!(?:site|dist)-packages)|^<frozen |^node:|sanitizer"
    r"|\blib(?:c|pthread|stdc\+\+|gcc_s|[at]san)[.-]"
)
"""Matches the files of standard libraries and sanitizers."""
_STARTS_PANIC_OR_SIGNAL = re.compile(
    r"panic$|(?:core|std)::panicking::(?:panic_fmt|begin_panic|\w*with_hook)|.*rust_begin_unwind"
    r"|(?:__GI_)?(?:abort|raise)$|__restore_rt|<signal"
)
"""The functions that start a panic or deliver a signal. What they call is not the crash site."""
_HANDLES_SIGNAL = re.compile(
    r"(?i)(?:__sigaction|killpg|funlockfile|__kernel_rt_sigreturn)$"
    r"|.*(?:(?:signal|sigsegv|segv|crash)_?(?:handler|cb)|handle_?fatal_?signal)$"
)
"""Usual names of signal handlers, and what unwinders call the frame that a handler returns to."""
_HANDLER_FRAMES = 4
"""A signal handler and what it calls to print the stack are at most this many frames."""
_BUILD_DETAIL = re.compile(
    r"\[[0-9a-f]{8,}\]|::h[0-9a-f]{16}$|::<.*>$|::\{\{?closure[^}]*\}+|\[\.\.\.\]|\+0x[0-9a-f]+"
    r"|\+\d+$"
)
"""The parts of a name that vary between builds: hashes, type arguments, closures and offsets."""
_BETWEEN_FRAMES = re.compile(
    r"\s|$|#|goroutine \d+ |created by |\[signal |PC=0x|signal arrived |runtime stack:|Caused by"
    r"|\.\.\.|note: |={5}|-{5}|[a-z]\w{1,6} +0x[0-9a-f]+$|(?:Current t|T)hread 0x"
    r"|(?i:(?:stack )?(?:back|stack ?)trace:?\s*$|(?:previous )?(?:read|write) (?:of size|at) )"
    rf"|==\d+==(?!ERROR|WARNING)|{_LOGGED_STACK}"
)
"""The lines that runtimes print around frames, such as headings and registers."""


@dataclass(frozen=True, slots=True)
class Frame:
    """A function on a stack."""

    name: str
    is_own: bool
    """False for the language's runtime, its standard library, and loggers."""
    file: str = ""
    address: str = ""
    """The program's file and the offset in it, as server+0x1139, if the function has no name."""


@lru_cache(1024)  # a log may repeat one stack trace for every request
def parse_frame(line: str) -> Frame | None:
    """Return the frame in a line, or None if it has none."""
    for pattern in (_PYTHON, _JAVA, _GO, _RUST, _JVM_NATIVE, _DEBUGGER, _GLIBC):
        if match := pattern.match(line):
            return _build_frame(line, pattern, match)
    return None


def _build_frame(line: str, pattern: re.Pattern[str], match: re.Match[str]) -> Frame:
    full_name = _BUILD_DETAIL.sub("", _demangle(match["name"]))
    # Rust names a method either <Store>::commit or Store::commit.
    full_name = re.sub(r"^<([\w:]+)>", r"\1", full_name)
    file = match.groupdict().get("file", "")
    name = _shorten_name(full_name, file, pattern)
    if _RUNTIME_FILE.search(file):
        return Frame(name, is_own=False, file=file)

    is_runtime = pattern in _RUNTIME_NAMES and _RUNTIME_NAMES[pattern].match(full_name)
    address = ""
    if not name and (place := _ADDRESS.search(line)):
        address = f"{place['file']}+{place['offset']}"
    return Frame(name, is_own=not is_runtime, file=file, address=address)


def _shorten_name(name: str, file: str, pattern: re.Pattern[str]) -> str:
    """Return module.function for Python, Class.method for Java, and package.function for Go."""
    if pattern is _PYTHON:
        module = file.rpartition("/")[2].removesuffix(".py")
        return f"{module}.{name}"
    if pattern is _JAVA:
        return ".".join(name.split(".")[-2:])
    if pattern is _GO:
        return name.rpartition("/")[2]
    return name


def parse_logged_stack(line: str) -> tuple[str, ...]:
    """Return the program's functions in the line that splitbrain logs at a crash.

    If no frame is the program's own, return just the innermost frame. For any other line of a log,
    return an empty tuple.
    """
    stack = []
    for text in line.partition(_LOGGED_STACK)[2].split(" < "):
        if frame := _LOGGED_FRAME.match(text):
            from splitbrain.analysis.symbols.rust_names import demangle_v0  # noqa: PLC0415 - rarely needed

            # Compilers name their copies of a function as in commit.part.0 or commit.cold.
            symbol = frame["name"].partition(".")[0]
            name = demangle_v0(symbol) or _demangle(_RUST_SYMBOL.sub("_ZN", symbol))
            name = _BUILD_DETAIL.sub("", name)
            is_runtime = _RUNTIME_FILE.search(frame["file"]) or (
                name and _NATIVE_RUNTIME.match(name)
            )
            stack.append(Frame(name or f"{frame['file']}+{frame['offset']}", not is_runtime))
    return list_own_functions(stack) or tuple(frame.name for frame in stack[:1])


def is_part_of_stack(line: str) -> bool:
    """Return whether a line is a frame, or what runtimes print around frames."""
    return bool(_BETWEEN_FRAMES.match(line) or parse_frame(line))


def list_own_functions(stack: Sequence[Frame]) -> tuple[str, ...]:
    """Return the program's functions that led to a crash.

    Both `stack` and the result begin with the innermost frame.

    Panic hooks and signal handlers are left out, since they run after every crash.
    """
    names = [frame.name for frame in stack if frame.is_own]
    for depth, frame in enumerate(stack):
        # A nameless frame of the C library near the top is taken for the delivery of a signal.
        is_signal = depth <= _HANDLER_FRAMES and not frame.name and _RUNTIME_FILE.search(frame.file)
        if is_signal or _STARTS_PANIC_OR_SIGNAL.match(frame.name):
            # Keep only the callers of this frame, if any of them is the program's own.
            names = [outer.name for outer in stack[depth + 1 :] if outer.is_own] or names
    # Name a recursive function only once, since the depth varies between equal crashes.
    return tuple(name for name, _ in groupby(names))


def find_crash_site(stack: Sequence[Frame]) -> tuple[str, ...]:
    """Return the program's functions that led to a crash, or their addresses if they are unnamed.

    Unlike `list_own_functions`, this also leaves out signal handlers that only their names reveal.
    """
    handler_depths = [
        depth for depth, frame in enumerate(stack) if _HANDLES_SIGNAL.match(frame.name)
    ]
    interrupted_frames = stack[handler_depths[-1] + 1 :] if handler_depths else stack
    if names := list_own_functions(interrupted_frames):
        return names
    named_by_address = [
        replace(frame, name=frame.address, is_own=True) if frame.address else frame
        for frame in interrupted_frames
    ]
    return list_own_functions(named_by_address)


def _demangle(symbol: str) -> str:
    """Return the qualified name in a C++ symbol, as kv::commit for _ZN2kv6commitEc."""
    start = re.match(r"_Z(N?)[KL]?(St)?", symbol)
    if start is None:
        return symbol

    is_nested, is_in_std = start.groups()
    parts = ["std"] if is_in_std else []
    rest = symbol[start.end() :]
    # Each part of the name is preceded by its length.
    while length := re.match(r"\d{1,3}", rest):
        end = length.end() + int(length[0])
        parts.append(rest[length.end() : end])
        rest = rest[end:] if is_nested else ""  # a name that is not nested is followed by arguments
    return "::".join(parts) or symbol
