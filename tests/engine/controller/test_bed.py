"""Which nemeses a cluster supports, and the reasons that are reported for the others."""

from types import SimpleNamespace
from typing import Any

import pytest

from splitbrain.core.cluster import Cluster
from splitbrain.core.errors import UsageError
from splitbrain.core.facets import Testbed
from splitbrain.engine.controller.faults.testbed import find_unusable_kinds

NOWHERE: Any = None
BED = Testbed(nodes=("n1", "n2"), host=NOWHERE, daemons=NOWHERE)
CLUSTER = Cluster()
CLUSTER.network_reason = "no root"


def nemeses(**reasons: str | None) -> Any:
    return {
        kind: SimpleNamespace(kind=kind, unavailable=lambda _, reason=reason: reason)
        for kind, reason in reasons.items()
    }


def test_what_is_optional_is_left_out_with_its_reason() -> None:
    requested = nemeses(kill=None, disk="no disks")
    assert find_unusable_kinds(requested, {"disk"}, BED, CLUSTER) == {"disk": "no disks"}
    assert find_unusable_kinds({}, (), BED, CLUSTER) == {}


def test_an_unsupported_nemesis_is_refused_with_the_reason_of_the_cluster() -> None:
    with pytest.raises(UsageError, match=r"'cut' cannot work here: no network \(no root\)$"):
        find_unusable_kinds(nemeses(kill=None, cut="no network"), (), BED, CLUSTER)


def test_one_of_them_must_work() -> None:
    with pytest.raises(UsageError, match="none of the nemeses can work here: no disks"):
        find_unusable_kinds(nemeses(disk="no disks"), {"disk"}, BED, CLUSTER)


def test_any_nemesis_that_ends_daemons_needs_a_way_to_start_them() -> None:
    cluster: Any = SimpleNamespace(forbidden=lambda _: None, cannot_end_daemons=lambda: "no start")
    requested = nemeses(crash=None, boot=None)
    requested["crash"].effects = ["ends-process"]
    requested["boot"].effects = ["ends-process", "reboots"]
    assert find_unusable_kinds(requested, {"crash"}, BED, cluster) == {"crash": "no start"}
