"""The page of all public Python names, generated from signatures and docstrings."""

from __future__ import annotations

import ast
import enum
import importlib
import inspect
import re
import textwrap
from collections.abc import Iterable, Mapping, Sequence
from itertools import groupby, pairwise

from page_generators.markers import filled
from splitbrain import generators
from splitbrain.core import operation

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

EXPLAINED_IN = {
    "Optional methods of systems": "../extend/system.md#optional-attributes-and-methods",
    "Known protocols": "../extend/protocols.md#options",
    "Simulated systems": "../clusters/simulator.md#write-a-system-for-the-simulator",
}
"""Sections whose names another page explains; here they have only their signatures."""
WITH_FIELDS = {"Operation", "Evidence", "Anomaly"}
"""What every checker uses: the meanings of their fields are on the page."""

INHERITED = frozenset(dir(object)) | {"count", "index"}


def page() -> str:
    """Return the page in Markdown."""
    parts = []
    for section, modules in SECTIONS.items():
        parts.append(f"## {section}\n")
        if guide := EXPLAINED_IN.get(section):
            parts.append(f"[Their guide]({guide}) explains these.\n")
        entry = _brief_entry if guide else _entry
        for module, names in modules.items():
            parts.append(f"From `{module}`:\n")
            home = importlib.import_module(module)
            parts.append("".join(entry(name, getattr(home, name)) for name in names).strip() + "\n")
            if home is operation:
                parts.append(_constants())
    return filled("reference/python-api.md", names="\n".join(parts))


def listed(module: str) -> set[str]:
    """Return the names of a module that the page has."""
    return {name for modules in SECTIONS.values() for name in modules.get(module, ())}


def _constants() -> str:
    """Return the operations and vocabularies that are there to be used."""
    found = vars(operation).items()
    lines = [
        "### Constants",
        "",
        "Functions, with their names in a history, arguments and results:",
        "",
    ]
    lines += [
        f"- `{name}`: `{item.name}({item.argument})` returns {item.result}"
        for name, item in found
        if isinstance(item, operation.Function)
    ]
    lines += ["", "Vocabularies:", ""]
    lines += [
        f"- `{name}`: {_codes(item.functions)}{'' if item.keyed else ', without keys'}"
        for name, item in found
        if isinstance(item, operation.Vocabulary)
    ]
    return "\n".join(lines) + "\n"


def described(item: type) -> dict[str, str]:
    """Return what the docstring of a class says about its fields."""
    found = _documented(inspect.getdoc(item) or "", _fields(item)) | _beside_fields(item)
    return {name: _cell(text) for name, text in found.items()}


def _brief_entry(name: str, item: object) -> str:
    members = _codes(_members(item))
    return f"- `{_signature(name, item)}`{members and ': '}{members}\n"


def _entry(name: str, item: object) -> str:
    if not (inspect.isclass(item) or inspect.isfunction(item)):
        return f"### {name}\n\nA value of `{type(item).__name__}`.\n\n"
    signature = _signature(name, item)
    summary = _cell((inspect.getdoc(item) or "").partition("\n\n")[0])
    parts = [f"### {name}", summary if signature == name else f"`{signature}`\n\n{summary}"]
    if name in WITH_FIELDS:
        meanings = described(item)
        alike = groupby((field for field in _fields(item) if field in meanings), meanings.get)
        parts.append("\n".join(f"- {_codes(fields)}: {text}" for text, fields in alike))
    if members := _codes(_members(item)):
        parts.append(f"Members: {members}.")
    return "\n\n".join(parts) + "\n\n"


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
    if inspect.isclass(item) and issubclass(item, Exception):
        return {}
    return {name: value for name, value in found.items() if name not in {"self", "cls"}}


def _documented(text: str, fields: Mapping[str, object]) -> dict[str, str]:
    """Return the meanings of fields in a docstring: `name, name: meaning.`."""
    names = "|".join(map(re.escape, fields)) or "(?!)"
    begins = re.compile(rf"(?:(?<=^)|(?<=\n)|(?<=[.)] ))((?:{names})(?:,\s+(?:{names}))*):\s")
    meanings: dict[str, str] = {}
    for paragraph in text.split("\n\n"):
        _, *pairs = begins.split(" ".join(paragraph.split()))
        for named, meaning in zip(pairs[::2], pairs[1::2], strict=True):
            meanings |= dict.fromkeys(re.split(r",\s+", named), meaning[:1].upper() + meaning[1:])
    return meanings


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


def _default(value: object) -> str:
    if inspect.isfunction(value):  # its repr has an address, which differs each time
        return "..."
    if repr(value) in {"<factory>", "<factory_default>", "NODEFAULT"}:
        return "{}"
    if isinstance(value, enum.Enum):
        return str(value.name)
    return _cell(re.sub(r"<class '(\w+)'>", r"\1", repr(value)))


def _members(item: object) -> list[str]:
    """Return the methods and properties of a class and of its bases of ours, or its values."""
    if not inspect.isclass(item) or item.__name__.endswith("Protocol"):  # users call none of theirs
        return []
    found = list(item.__members__) if issubclass(item, enum.Enum) else []
    bases = [base for base in item.__mro__ if base.__module__.startswith("splitbrain")]
    hidden = {*INHERITED, *_fields(item)}
    for name in dict.fromkeys(name for base in bases for name in vars(base)):
        if name in hidden or (name.startswith("_") and name != "__call__"):
            continue
        member = inspect.getattr_static(item, name)
        if isinstance(member, property):
            found.append(name)
        elif inspect.isfunction(function := getattr(member, "__func__", member)):
            found.append(_signature(name, function))
    return found


def _signature(name: str, item: object) -> str:
    """Return a name with its arguments and their defaults, without types."""
    words: list[str] = []
    for field in _fields(item).values():
        if field.kind is field.KEYWORD_ONLY and not any(word[0] == "*" for word in words):
            words.append("*")
        bare = str(field.replace(annotation=field.empty, default=field.empty))
        words.append(bare if field.default is field.empty else f"{bare}={_default(field.default)}")
    return f"{name}({', '.join(words)})" if words or inspect.isfunction(item) else name


def _codes(words: Iterable[str]) -> str:
    return ", ".join(f"`{word}`" for word in words)


def _cell(text: str) -> str:
    return " ".join(text.split()).replace("|", "\\|")
