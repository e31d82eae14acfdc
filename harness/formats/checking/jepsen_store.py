"""Reads what the folder of a Jepsen or Maelstrom test says about that test.

jepsen.log begins with the command line and the test map, and the folder is store/NAME/TIME.
results.edn is only compared with our verdict.

The test map is printed with one top-level entry on each line, such as ` :workload :lin-kv`. Each
search returns "" if it finds nothing, so in a chain of `or` the first source with an answer counts.
"""

import re
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path

from splitbrain.core.verdict import Status
from splitbrain.engine.verdicts.options import Recipe
from splitbrain.formats.edn_fields import split_map_fields
from splitbrain.formats.source import STANDARD_INPUT

LOG = "jepsen.log"
EDN = "history.edn"
RESULTS = "results.edn"

_EVENTUAL = {"consistency": "eventual"}
WORKLOADS: Mapping[str, Recipe] = {
    **dict.fromkeys(("broadcast", "g-set"), ("set", _EVENTUAL)),
    **dict.fromkeys(("g-counter", "pn-counter"), ("counter", _EVENTUAL)),
    **dict.fromkeys(("lin-kv", "register", "cas-register"), ("linearizable", {})),
    **dict.fromkeys(("txn-list-append", "list-append", "append"), ("list-append", {})),
    **dict.fromkeys(("txn-rw-register", "rw-register", "wr"), ("rw-register", {})),
    **{name: (name, {}) for name in ("bank", "comments", "counter", "echo", "long-fork")},
    **{name: (name, {}) for name in ("queue", "set", "unique-ids")},
    "causal-reverse": ("comments", {}),
    "kafka": ("log", {}),
}
"""Our checker and its parameters for each well-known workload name of Jepsen and Maelstrom."""

_HEAD_BYTES = 1024**2
_RESULTS_BYTES = 4 * 1024**2
_TIME = re.compile(r"\d{8}T\d{6}|(?:latest|current)$")
"""Matches TIME in store/NAME/TIME: a timestamp, or the link `latest` or `current`."""
_LEVEL = re.compile(
    r"(?:(?:strong-session|strong|strict)-)?"
    r"(?:serializable|snapshot-isolation|repeatable-read|read-(?:un)?committed)"
)
_NAME = r"[a-zA-Z][\w+.-]{0,60}"
_REGISTER_MODEL = r"[^\s{]*\{:value (nil|0|-?[1-9]\d{0,17})\}"
"""Captures the initial value in a model such as `#knossos.model.CASRegister{:value 0}`."""


@dataclass(frozen=True, slots=True, kw_only=True)
class JepsenTest:
    """What is known about the test that wrote a file."""

    workload: str | None = None
    models: tuple[str, ...] = ()
    """The consistency models that it checked, as Elle names them."""
    source: str = LOG
    """Where the workload is named."""
    models_source: str = LOG
    initial: str | None = None
    """The value that its model of a register begins with, as JSON."""
    negative_balances: bool = False
    has_log: bool = False
    """Whether a log with a test map was found."""


def read_test_description(file: Path) -> JepsenTest:
    """Return what the folder of a file says about its test."""
    if file == STANDARD_INPUT:
        return JepsenTest()

    folder = file.absolute().parent.resolve()
    # Jepsen stores the history of each single key in store/NAME/TIME/independent/KEY.
    if folder.parent.name == "independent":
        folder = folder.parent.parent
    # The file may itself be a log under another name, such as saved terminal output.
    is_log_itself = file.suffix == ".log" and file.name != LOG
    log = (_read_head(file) if is_log_itself else "") or _read_head(folder / LOG)
    test_name = _guess_test_name(file, folder)
    command = _search(r"Command line:\s*\n(.*)", log)
    test_map = _search(r"(?s)Running test:\s*(\{.*?)(?:\n\s*\n|\Z)", log)

    workload = _find_logged_workload(test_map, command)
    models = _find_logged_models(test_map, command)
    model_names = re.findall(_NAME, models)
    levels_in_name = _LEVEL.findall(test_name)
    if not model_names and len(levels_in_name) == 1:
        model_names = levels_in_name

    log_name = file.name if is_log_itself else LOG
    initial = _find_entry("model", _REGISTER_MODEL, test_map)
    return JepsenTest(
        workload=_search(f"^({_NAME})", workload) or _find_workload_in_name(test_name) or None,
        models=tuple(dict.fromkeys(model_names)),
        source=log_name if workload else "the folder",
        models_source=log_name if models else "the folder",
        initial=initial.replace("nil", "null") or None,
        negative_balances=bool(_find_entry(r"negative-balances\?", "(true)", test_map)),
        has_log=bool(test_map),
    )


def _guess_test_name(file: Path, folder: Path) -> str:
    """Return NAME in store/NAME/TIME, or else the folder's name if Jepsen has named the file."""
    if _TIME.match(folder.name) and folder.parent.name:
        return folder.parent.name
    is_named_by_jepsen = file.name == LOG or file.name.startswith(("history.edn", "history.txt"))
    return folder.name if is_named_by_jepsen else ""


def _find_logged_workload(test_map: str, command: str) -> str:
    return (
        _find_entry("workload", f":({_NAME})", test_map)
        or _find_option("-w|--workload", command)
        or _find_workload_in_name(_find_entry("name", r'"([^"\n]*)"', test_map))
    )


def _find_logged_models(test_map: str, command: str) -> str:
    """Return the text that names the test's consistency models, which may be several."""
    return (
        _find_entry("expected-consistency-model", f":({_NAME})", test_map)
        or _find_option("--expected-consistency-model", command)
        or _find_entry("consistency-models", r"[\[(#{]+([^\])}]*)", test_map)
        or _find_option("--consistency-models?", command)
        or _find_entry("isolation", f":({_NAME})", test_map)
        or _find_option("--isolation", command)
    )


def compare_with_results(file: Path, status: Status) -> str | None:
    """Return a line if results.edn beside a file has another verdict."""
    text = (
        ""
        if file == STANDARD_INPUT
        else _read_head(file.with_name(RESULTS), _RESULTS_BYTES).strip()
    )
    if not text.startswith("{") or not text.endswith("}"):
        return None
    try:
        fields = dict(split_map_fields(text))
        parts = {
            name: dict(split_map_fields(part)) for name, part in fields.items() if part[0] == "{"
        }
    except ValueError:
        return None

    statuses = {"true": Status.VALID, "false": Status.INVALID, ":unknown": Status.UNKNOWN}
    their_status = statuses.get(fields.get(":valid?", ""), status)
    if their_status is status:
        return None
    failed = [name for name, part in parts.items() if part.get(":valid?") == "false"]
    because = f" because of {', '.join(failed)}" if failed else ""
    return (
        f"{RESULTS} differs: it says {their_status.value}{because}; verdicts are not taken from it"
    )


def _read_head(path: Path, size: int = _HEAD_BYTES) -> str:
    try:
        if not path.is_file():
            return ""
        with path.open("rb") as file:
            return file.read(size).decode(errors="replace").replace("\r", "")
    except OSError:
        return ""


def _search(pattern: str, text: str) -> str:
    match = re.search(pattern, text)
    return match[1] if match else ""


def _find_entry(key: str, value_pattern: str, test_map: str) -> str:
    """Return the first group of `value_pattern` in a top-level entry of the test map, or "".

    Top-level keys are known by their indentation: those of nested maps are indented further.
    """
    return _search(rf"(?m)^ ?[ {{]:{key}\s+{value_pattern}", test_map)


def _find_option(names: str, command: str) -> str:
    """Return the value of an option; as in Jepsen, the last one counts."""
    values: list[str] = re.findall(rf"(?:^|\s)(?:{names})[ =]+['\"]?:?([\w+.,:-]+)", command)
    return values[-1] if values else ""


def _find_workload_in_name(name: str) -> str:
    """Return the longest known workload name that occurs in the name of a test, or "".

    It must be a whole word, or end a word after a hyphen. For example, "etcd-list-append" matches
    both "append" and "list-append", and the latter is returned.
    """
    words = name.split()
    matches = [
        workload for workload in WORKLOADS for word in words if f"-{word}".endswith(f"-{workload}")
    ]
    return max(matches, key=len, default="")
