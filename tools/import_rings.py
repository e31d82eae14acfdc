"""The contract `rings` for import-linter: no module imports from a ring outside its own.

The built-in contract `layers` cannot say this, because some packages lie in two rings: `nemeses` is
made of plug-ins, but their base class in `nemeses.shared` belongs to the engine.
"""

from collections.abc import Mapping, Sequence

from grimp import ImportGraph
from importlinter import Contract, ContractCheck, fields, output
from importlinter.application.contract_utils import AlertLevel, remove_ignored_imports

ROOT = "splitbrain"
RINGS = ("engine", "plugins", "applications")
"""From the inside out. Each is an option of the contract, with names below `ROOT`."""


def find_ring(module: str, members: Mapping[str, Sequence[str]]) -> str | None:
    """Return the ring that lists a module, or else the nearest package around it."""
    name = module.removeprefix(f"{ROOT}.")
    while name:
        for ring in RINGS:
            if name in members[ring]:
                return ring
        name = name.rpartition(".")[0]
    return None


class Rings(Contract):
    """Every module is in a ring, and imports only from that ring and those inside it.

    Imports for types and within functions count too. The root package is left out: it only offers
    the public names of all rings, and loads each on first use.
    """

    engine = fields.ListField(subfield=fields.StringField())
    plugins = fields.ListField(subfield=fields.StringField())
    applications = fields.ListField(subfield=fields.StringField())
    ignored_imports = fields.SetField(subfield=fields.ImportExpressionField(), required=False)

    def check(self, graph: ImportGraph, verbose: bool) -> ContractCheck:
        # This fails for an exception that is no longer needed.
        remove_ignored_imports(graph, self.ignored_imports, AlertLevel.ERROR)
        members = self.contract_options
        problems = [
            f"{ROOT}.{name} is listed under {ring}, but does not exist"
            for ring in RINGS
            for name in members[ring]
            if f"{ROOT}.{name}" not in graph.modules
        ]

        rings = {module: find_ring(module, members) for module in sorted(graph.modules - {ROOT})}
        for module, ring in rings.items():
            if ring is None:
                problems.append(f"{module} is in no ring: add it to one in pyproject.toml")
                continue
            outer_rings = RINGS[RINGS.index(ring) + 1 :]
            problems += [
                f"{module} ({ring}) must not import {imported} ({rings[imported]})"
                for imported in sorted(graph.find_modules_directly_imported_by(module))
                if rings.get(imported) in outer_rings
            ]
        return ContractCheck(kept=not problems, metadata={"problems": problems})

    def render_broken_contract(self, check: ContractCheck) -> None:
        for problem in check.metadata["problems"]:
            output.print_error(problem)
