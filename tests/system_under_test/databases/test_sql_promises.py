"""The guarantees of PostgreSQL, MariaDB and MySQL depend on their options."""

import pytest

from splitbrain.core.guarantee import CheckedLevel, Source
from splitbrain.core.run import Plan
from splitbrain.runs.preparation.prepare import prepare

pytestmark = pytest.mark.usefixtures("empty_releases")

READ = "read committed"
SNAPSHOT = "repeatable read"
EVENTUAL = {"group_consistency": "EVENTUAL"}


def level(system, workload, nodes, **options):
    """Return the level that a run is checked for, and the setting that determines it."""
    plan = Plan(system=system, workload=workload, node_count=nodes, options=options)
    found = CheckedLevel.from_facts(prepare(plan).experiment.facts)
    return found and (found.level, found.setting if found.source is Source.SYSTEM else "default")


@pytest.mark.thorough(after=10)
@pytest.mark.parametrize(
    ("system", "workload", "nodes", "options", "expected"),
    [
        ("postgres", "list-append", 1, {}, ("strict-serializable", "isolation=serializable")),
        (
            *("postgres", "list-append", 3, {"isolation": SNAPSHOT}),
            ("strong-snapshot-isolation", "isolation=repeatable read"),
        ),
        (
            *("patroni", "list-append", 3, {"isolation": READ}),
            ("read-committed", "isolation=read committed"),
        ),
        ("postgres", "list-append", 3, {"reads": "own"}, ("read-atomic", "reads=own")),
        ("postgres", "register", 3, {"reads": "own"}, ("linearizable-writes", "reads=own")),
        ("postgres", "register", 1, {"reads": "own"}, ("linearizable", "default")),
        ("postgres", "bank", 1, {"isolation": READ}, ("snapshot-isolation", "default")),
        ("postgres", "counter", 2, {"reads": "own"}, ("eventual", "reads=own")),
        ("postgres", "queue", 1, {}, ("unordered-queue", None)),
        ("galera", "list-append", 1, {}, ("read-committed", "isolation=repeatable-read")),
        ("galera", "list-append", 3, {}, ("read-committed", "isolation=repeatable-read")),
        (
            *("galera", "list-append", 1, {"isolation": "serializable"}),
            ("strict-serializable", "isolation=serializable"),
        ),
        (
            *("galera", "list-append", 3, {"isolation": "serializable"}),
            ("read-committed", "isolation=serializable"),
        ),
        (
            *("galera", "list-append", 1, {"snapshot_isolation": True}),
            ("strong-snapshot-isolation", "snapshot_isolation=true"),
        ),
        ("galera", "bank", 3, {}, ("snapshot-isolation", "default")),
        ("galera", "register", 3, {"sync_wait": 0}, ("sequential", "sync_wait=0")),
        ("galera", "register", 1, {"sync_wait": 0}, ("linearizable", "default")),
        ("galera", "set", 3, {"sync_wait": 6}, ("eventual", "sync_wait=6")),
        ("galera", "set", 3, {}, ("linearizable", "default")),
        ("mysql", "list-append", 1, {}, ("read-committed", "isolation=repeatable-read")),
        (
            *("mysql", "list-append", 3, {"isolation": "serializable"}),
            ("strict-serializable", "isolation=serializable"),
        ),
        (
            *("mysql", "list-append", 3, {"isolation": "serializable", **EVENTUAL}),
            ("read-committed", "group_consistency=EVENTUAL"),
        ),
        (
            *("mysql", "list-append", 3, {"isolation": "serializable", "reads": "own"}),
            ("read-atomic", "reads=own"),
        ),
        ("mysql", "register", 3, {"reads": "own"}, ("linearizable-writes", "reads=own")),
        ("mysql", "quorum-register", 3, {"reads": "own"}, ("regular", "reads=own")),
        ("mysql", "register", 3, {}, ("linearizable", "default")),
        ("mysql", "register", 3, EVENTUAL, ("linearizable-writes", "group_consistency=EVENTUAL")),
        ("mysql", "register", 1, EVENTUAL, ("linearizable", "default")),
        ("mysql", "bank", 3, EVENTUAL, ("snapshot-isolation", "default")),
    ],
)
def test_the_level_depends_on_the_options(system, workload, nodes, options, expected):
    assert level(system, workload, nodes, **options) == expected


@pytest.mark.parametrize(
    ("system", "workload", "nodes", "options"),
    [
        ("postgres", "long-fork", 1, {"isolation": READ}),
        ("postgres", "long-fork", 2, {"reads": "own"}),
        ("postgres", "sessions", 2, {"reads": "own"}),
        ("galera", "long-fork", 1, {"isolation": "read-committed"}),
        ("galera", "register", 1, {"isolation": "read-uncommitted"}),
        ("galera", "bank", 1, {"locking_reads": False}),
        ("mysql", "long-fork", 1, {"isolation": "read-committed"}),
        ("mysql", "register", 1, {"isolation": "read-uncommitted"}),
        ("mysql", "monotonic", 3, EVENTUAL),
        ("mysql", "long-fork", 3, EVENTUAL),
        ("mysql", "long-fork", 3, {"reads": "own"}),
    ],
)
def test_workloads_without_a_guarantee_run_with_a_warning(system, workload, nodes, options):
    plan = Plan(system=system, workload=workload, node_count=nodes, options=options)
    assert "does not promise what the workload" in prepare(plan).warnings[0]
