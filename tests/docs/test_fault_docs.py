"""docs/reference/faults.md describes every kind of fault, parameter, target and partition shape."""

import re
from pathlib import Path

import pytest

from splitbrain import catalog
from splitbrain.core import fault_targets as targets
from splitbrain.nemeses import partition


@pytest.fixture
def text(repository: Path) -> str:
    return (repository / "docs/reference/faults.md").read_text()


def rows(text: str, heading: str) -> list[list[str]]:
    """Return the cells of the table below a heading, without the table's own heading."""
    part = re.split(r"\n##+ ", text.split(f"\n{heading}\n", 1)[1], maxsplit=1)[0]
    lines = [line for line in part.splitlines() if line.startswith("|")]
    return [[cell.strip() for cell in line.strip("|").split("|")] for line in lines[2:]]


def names(cell: str) -> list[str]:
    return re.findall(r"`\"?([\w-]+)\"?`", cell)


def test_every_kind_is_described_with_its_proof_and_for_each_cluster(
    text: str, repository: Path
) -> None:
    matrix = "\n" + (repository / "docs/reference/fault-matrix.md").read_text()
    for table, width in (
        (rows(text, "## Kinds of fault"), 3),
        (rows(matrix, "# Faults and clusters"), 1 + len(catalog.CLUSTERS)),
    ):
        assert sorted(kind for row in table for kind in names(row[0])) == sorted(catalog.NEMESES)
        assert all(len(row) == width and all(row) for row in table)


def test_every_parameter_is_described(text: str) -> None:
    described: dict[str, set[str]] = {kind: set() for kind in catalog.NEMESES}
    kinds: list[str] = []
    for row in rows(text, "## Parameters"):
        kinds = names(row[0]) or kinds
        for kind in kinds:
            described[kind] |= set(names(row[1]))
    for kind, found in described.items():
        nemesis = catalog.nemesis(kind)
        assert nemesis.params is not None
        assert found == nemesis.params, kind


def test_every_target_and_partition_shape_is_described(text: str) -> None:
    described = {name for row in rows(text, "## Targets") for name in names(row[0])}
    assert described == set(targets.NAMES)
    shapes = [name for row in rows(text, "### Partition shapes") for name in names(row[0])]
    assert shapes == list(partition.SHAPES)
