"""The page of all public Python names, generated from signatures and docstrings."""

from __future__ import annotations

import ast
import enum
import importlib
import inspect
import re
import textwrap
from collections.abc import Iterator, Mapping, Sequence
from itertools import pairwise
from pathlib import Path

from splitbrain import generators
from splitbrain.core import operation

INTRO = Path(__file__).with_name("python_api_intro.md")

SECTIONS: Mapping[str, Mapping[str, Sequence[str]]] = {
    "Checking histories": {
        "splitbrain": ("judge", "Recorder", "History", "Operation", "Outcome", "Evidence"),
        "splitbrain.core.evidence": ("Need", "Trace", "Log"),
    },
    "Checkers": {
        "splitbrain": ("Checker", "Verdict", "Status", "Anomaly"),
        "splitbrain.core.verdict": ("valid", "unknown", "invalid", "figures"),
        "splitbrain.checkers.registers.linearizable": ("Linearizable",),
        "splitbrain.checkers.every_run.stats": ("Stats",),
    },
    "Systems": {
        "splitbrain": ("System", "DaemonSpec", "Role", "LogLines", "Guarantee", "Replica"),
        "splitbrain.core.host": ("Topology", "Host", "Completed"),
        "splitbrain.releases.conda": ("CondaPackage",),
        "splitbrain.system_under_test.client.home": ("program",),
    },
    "Optional methods of systems": {
        "splitbrain.core.system": (
            "AfterEnd",
            *("AfterStart", "Primaries", "Settled", "Dump", "Traces", "ChangesMembers"),
            "LimitsMemberChanges",
            *("DeclaresAdminCommands", "DeclaresFailpoints", "SurvivesWipe", "SurvivesCorruption"),
            *("RestartsAfterDiskFault", "ClientsShareMemory", "DriverMayCrash", "DeclaresCheckers"),
            *("DeclaresDrawableOptions", "DeclaresGoals", "DeclaresGuarantees"),
            *("DeclaresLogLines", "DeclaresNodes", "DeclaresOperations", "DeclaresPackages"),
            *("DeclaresMounts", "DeclaresReleases", "ReportsVersion", "RunsFromHome", "Thresholds"),
            *("LimitsSettling", "TracePieces", "ReadsReplicas"),
        ),
    },
    "Clients": {
        "splitbrain": (
            *("Client", "Ok", "Fail", "Info", "ConnectedClient", "Meaning", "Program"),
            *("ask_every_node", "no_common_leader"),
        ),
        "splitbrain.core.client": ("Streaming",),
    },
    "Known protocols": {
        "splitbrain": (
            *("PostgresProtocol", "MySqlProtocol", "RedisProtocol"),
            *("EtcdProtocol", "MongoDbProtocol", "KafkaProtocol"),
        ),
    },
    "Workloads": {
        "splitbrain": ("Workload", "Vocabulary"),
        "splitbrain.core.operation": ("Function", "Kind"),
        "splitbrain.core.workload": (
            *("Load", "Floor", "ChecksLevels", "DeclaresDrawableParameters", "DoesWithout"),
        ),
        "splitbrain.core.randomness": ("Keyed",),
    },
    "Generators": {"splitbrain.generators": tuple(sorted(generators.__all__, key=str.isupper))},
    "Faults": {
        "splitbrain": ("Nemesis", "Fault", "At", "Schedule", "Injection", "Testbed"),
        "splitbrain.core.fault": (
            *("After", "When", "Condition", "ResolvedFault", "ClusterView", "DrawContext"),
            *("DeclaresParams", "Prepares", "Varies"),
        ),
        "splitbrain.nemeses.node_fault": ("require_ready",),
    },
    "Facets of the testbed": {
        "splitbrain.core.facets": (
            *("Network", "PacketFault", "Daemons", "Clocks", "Skew", "Disks", "DiskFault"),
            *("FileCorruption", "Hosts", "HostStress", "StressLoad", "Dns", "DnsFault", "Members"),
        ),
    },
    "Simulated systems": {
        "splitbrain.runs.simulate": ("simulate",),
        "splitbrain.core.run": ("Plan", "RunResult"),
        "splitbrain.core.simulated": ("OnlySimulated",),
        "splitbrain.system_under_test.reference.simulated_service": ("SimulatedNodes",),
        "splitbrain.system_under_test.reference.conversation": ("LeaderClient",),
        "splitbrain.system_under_test.reference.node.effects": (
            *("Tick", "Received", "Requested", "Persisted", "Gone", "PeerStatus", "Stop"),
            *("Persist", "Trace", "Send", "Reply", "Push", "SetTimer"),
        ),
    },
    "Errors": {
        "splitbrain": ("HarnessError",),
        "splitbrain.core.errors": (
            *("UsageError", "SetupError", "CheckerError", "RemoteError"),
            *("NotInjectedYetError", "NotHealedYetError"),
        ),
    },
    "pytest": {"splitbrain.pytest_plugin": ("Runner", "Checked")},
}
"""The names of the page by section and module."""

YES = {True: "yes", False: "no"}
SHORT = {"Seconds": "float", "Name": "str", "AnyValue": "Value"}
"""Names of types with limits, by what they are without."""

INHERITED = frozenset(dir(object)) | {"count", "index"}


def page() -> str:
    """Return the page in Markdown."""
    parts = [INTRO.read_text().replace("INDEX", _index())]
    for section, modules in SECTIONS.items():
        parts.append(f"## {section}\n")
        for module, names in modules.items():
            parts.append(f"From `{module}`:\n")
            home = importlib.import_module(module)
            parts += [_entry(name, getattr(home, name)) for name in names]
            if home is operation:
                parts.append(_constants())
    return "\n".join(parts)


def listed(module: str) -> set[str]:
    """Return the names of a module that the page has."""
    return {name for modules in SECTIONS.values() for name in modules.get(module, ())}


def _constants() -> str:
    """Return the tables of the operations and vocabularies that are there to be used."""
    found = vars(operation).items()
    functions = ["| function | name in a history | argument | result |", "|---|---|---|---|"]
    functions += [
        f"| `{name}` | `{item.name}` | {item.argument} | {item.result} |"
        for name, item in found
        if isinstance(item, operation.Function)
    ]
    vocabularies = ["| vocabulary | functions | keys |", "|---|---|---|"]
    vocabularies += [
        f"| `{name}` | {', '.join(f'`{one}`' for one in item.functions)} | {YES[item.keyed]} |"
        for name, item in found
        if isinstance(item, operation.Vocabulary)
    ]
    return "\n".join(["### Constants", "", *functions, "", *vocabularies, ""])


def described(item: type) -> dict[str, str]:
    """Return what the docstring of a class says about its fields."""
    found = _documented(inspect.getdoc(item) or "", _fields(item))[1] | _beside_fields(item)
    return {name: _cell(text) for name, text in found.items()}


def _index() -> str:
    rows = ["| section | names |", "|---|---|"]
    for section, modules in SECTIONS.items():
        names = ", ".join(
            f"[`{name}`](#{name.lower()})" for row in modules.values() for name in row
        )
        rows.append(f"| [{section}](#{section.lower().replace(' ', '-')}) | {names} |")
    return "\n".join(rows) + "\n"


def _entry(name: str, item: object) -> str:
    if not (inspect.isclass(item) or inspect.isfunction(item)):
        return f"### {name}\n\n`{item!r}`, a value of `{type(item).__name__}`.\n"
    fields = _fields(item)
    own = fields or (dict.fromkeys(_members(item)) if inspect.isclass(item) else {})
    text, meanings = _documented(inspect.getdoc(item) or "", own)
    meanings |= _beside_fields(item)
    parts = [f"### {name}\n"]
    if inspect.isfunction(item):
        parts.append(_code(_signature(name, item)))
    elif fields:
        parts.append(_code(f"{name}({', '.join(fields)})"))
    parts.append(f"{text}\n")
    if fields and inspect.isclass(item):
        parts.append(_field_table(item, fields, meanings))
    elif meanings and inspect.isfunction(item):
        parts.append(_table("argument", "meaning", meanings.items()))
    if inspect.isclass(item) and issubclass(item, enum.Enum):
        rows = [(member.name, meanings.get(member.name, "")) for member in item]
        parts.append(_table("member", "meaning", rows))
    elif inspect.isclass(item) and not name.endswith("Protocol"):  # users call none of theirs
        parts += _member_tables(item, fields)
    return "\n".join(parts)


def _code(text: str, language: str = "") -> str:
    return f"```{language}\n{text}\n```\n"


def _fields(item: type | object) -> dict[str, inspect.Parameter]:
    """Return the arguments of a function, or of a class that is made with arguments."""
    if inspect.isclass(item) and (
        issubclass(item, enum.Enum) or getattr(item, "_is_protocol", False)
    ):
        return {}
    try:
        found = inspect.signature(item).parameters  # type: ignore[arg-type]
    except (TypeError, ValueError):
        return {}
    is_open = {inspect.Parameter.VAR_KEYWORD}
    if inspect.isclass(item) and issubclass(item, Exception):
        return {}
    return {name: value for name, value in found.items() if value.kind not in is_open}


def _documented(text: str, fields: Mapping[str, object]) -> tuple[str, dict[str, str]]:
    """Return a docstring without the meanings of fields, and these: `name, name: meaning.`."""
    names = "|".join(map(re.escape, fields)) or "(?!)"
    begins = re.compile(rf"(?:(?<=^)|(?<=\n)|(?<=[.)] ))((?:{names})(?:,\s+(?:{names}))*):\s")
    meanings: dict[str, str] = {}
    kept = []
    for paragraph in re.split(r"\n\n(?! )", text):
        prose, *code = re.split(r"(?:^|\n\n)(?=    )", paragraph, maxsplit=1)
        kept += _prose(prose, begins, meanings)
        kept += [_code(textwrap.dedent(item), "python").strip() for item in code]
    return "\n\n".join(kept), meanings


def _beside_fields(item: object) -> dict[str, str]:
    """Return the docstrings that follow the fields of a class and of its bases."""
    found: dict[str, str] = {}
    for base in reversed(item.__mro__[:-1]) if inspect.isclass(item) else ():
        if base.__module__.startswith("splitbrain"):
            body = ast.parse(textwrap.dedent(inspect.getsource(base))).body[0].body  # type: ignore[attr-defined]
            for statement, after in pairwise(body):
                match statement, after:
                    case (
                        ast.AnnAssign(target=ast.Name(id=name))
                        | ast.Assign(targets=[ast.Name(id=name)]),
                        ast.Expr(value=ast.Constant(value=str(text))),
                    ):
                        found[name] = text
    return found


def _prose(text: str, begins: re.Pattern[str], meanings: dict[str, str]) -> Iterator[str]:
    """Yield what a paragraph says beside the meanings of fields, which are added to those known."""
    first, *pairs = begins.split(" ".join(text.split()))
    if first.strip():
        yield first.strip()
    for named, meaning in zip(pairs[::2], pairs[1::2], strict=True):
        shown = meaning.strip()
        meanings |= dict.fromkeys(re.split(r",\s+", named), shown[:1].upper() + shown[1:])


def _field_table(
    item: type, fields: Mapping[str, inspect.Parameter], meanings: Mapping[str, str]
) -> str:
    rows = ["| field | type | default | meaning |", "|---|---|---|---|"]
    for name, field in fields.items():
        default = "" if field.default is inspect.Parameter.empty else f"`{_default(field.default)}`"
        meaning = _cell(meanings.get(name, ""))
        rows.append(f"| `{name}` | {_type(item, field)} | {default} | {meaning} |")
    return "\n".join(rows) + "\n"


def _default(value: object) -> str:
    if inspect.isfunction(value):  # its repr has an address, which differs each time
        return "a function"
    if repr(value) in {"<factory>", "<factory_default>", "NODEFAULT"}:
        return "{}"
    if isinstance(value, enum.Enum):
        return str(value.name)
    return _cell(re.sub(r"<class '(\w+)'>", r"\1", repr(value)))


def _type(item: type, field: inspect.Parameter) -> str:
    """Return the type of a field as the source has it."""
    written = next(
        (base for base in item.__mro__ if field.name in vars(base).get("__annotations__", {})), None
    )
    found = field.annotation if written is None else written.__annotations__[field.name]
    text = found if isinstance(found, str) else inspect.formatannotation(found)
    for short, full in SHORT.items():
        text = re.sub(rf"\b{short}\b", full, text)
    return f"`{_cell(text)}`"


def _member_tables(item: type, fields: Mapping[str, object]) -> Iterator[str]:
    rows = []
    for name in _members(item):
        member = inspect.getattr_static(item, name)
        if name in fields or (name.startswith("_") and name != "__call__"):
            continue
        if isinstance(member, (classmethod, staticmethod)):
            member = member.__func__
        text = " ".join((inspect.getdoc(member) or "").split())
        if isinstance(member, property):
            rows.append((f"{name}: {_returned(member.fget)}", text))
        elif inspect.isfunction(member):
            rows.append((_signature(name, member), text))
    if rows:
        yield _table("method or attribute", "meaning", rows)


def _members(item: type) -> Iterator[str]:
    """Yield the names that a class and its bases of ours define, in their order."""
    seen = set()
    for base in item.__mro__:
        if base.__module__.startswith("splitbrain"):
            for name in vars(base):
                if name not in seen and name not in INHERITED:
                    seen.add(name)
                    yield name


def _signature(name: str, function: object) -> str:
    found = inspect.signature(function)  # type: ignore[arg-type]
    arguments = [item for key, item in found.parameters.items() if key not in {"self", "cls"}]
    shown = str(found.replace(parameters=arguments))
    shown = re.sub(r"""(: |-> )(["'])(.*?)\2(?=[,)= ]|$)""", r"\1\3", shown)
    return name + re.sub(r"<function .*? at 0x\w+>", "...", shown)


def _returned(function: object) -> str:
    found = inspect.signature(function).return_annotation  # type: ignore[arg-type]
    return str(found).strip("'")


def _table(left: str, right: str, rows: object) -> str:
    lines = [f"| {left} | {right} |", "|---|---|"]
    lines += [f"| `{_cell(name)}` | {_cell(text)} |" for name, text in rows]  # type: ignore[attr-defined]
    return "\n".join(lines) + "\n"


def _cell(text: str) -> str:
    return " ".join(text.split()).replace("|", "\\|")
