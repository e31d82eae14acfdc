"""When CI runs each test that is slow, or starts machines: every time, in its turn, or never.

The other tests belong to `make test` and `make test-rest`. A tier is a list of beginnings of test
ids, without `tests/`. A case belongs to the first tier that matches; `pytest --tier NAME` runs one.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator

MARKS = frozenset({"slow", "vagrant", "replay", "containers", "kubernetes"})
"""A test with one of these needs a tier."""

_BUGS = "gate/test_directed_schedules.py::"
_ADMIN = "test_every_command_of_administration_is_carried_out"
_COMPOSE = "cluster/containers/test_compose_runs.py::"
_DEFAULTS = "system_under_test/databases/test_defaults_are_valid.py::"
_EXAMPLE = "cluster/vagrant/test_vagrant_example.py::"
_FAULTS = "runs/test_embedded_faults.py::"
_KILLED = "system_under_test/databases/test_under_faults.py::test_kill_and_partition"
_PODS = "cluster/kubernetes/test_kubernetes_runs.py::"
_SEEDS = "runs/test_embedded_runs.py::test_ten_seeds_in_a_row_are_valid_and_see_every_fault"
_SHRINKING = "shrinking/test_shrink_runs.py::"
_SUITES = "cluster/vagrant/test_vagrant_suites.py::test_the_suites_pass"

EVERY_RUN = {
    "smoke": (
        f"{_BUGS}test_every_directed_schedule_finds_its_bug[2000-",
        f"{_SHRINKING}test_a_bug_shrinks_and_its_case_repeats_exactly",
        f"{_FAULTS}test_raft_is_valid_under_all_kinds_in_turns",
        f"{_FAULTS}test_raft_is_valid_under_each_kind[power]",
        f"{_FAULTS}test_corruption_takes_hold_and_is_never_undone",
        "docs/test_own_nemeses.py::test_they_work_on_embedded_hosts",
        "hunt/test_life_of_a_finding.py",
        "cluster/test_rootless.py::test_run_of_an_ordinary_user_owns_its_files",
        "system_under_test/databases/test_data_types.py",
        "system_under_test/databases/test_members.py::test_a_member_catches_up",
        f"{_DEFAULTS}test_defaults_are_valid[patroni-register-1]",
        f"{_DEFAULTS}{_ADMIN}[etcd]",
        "system_under_test/protocols/",
    ),
    "vagrant-smoke": ("cluster/vagrant/test_vagrant_run.py",),
    "replay-smoke": ("cluster/replay/test_replay_runs.py::test_equal_seeds_give_equal_runs",),
    "containers-smoke": (f"{_COMPOSE}test_a_database_without_rights_survives_faults",),
    "kubernetes-smoke": (f"{_PODS}test_every_fault_once",),
}
"""One short case of each feature."""

TURNS = {
    "linearizable": ("checkers/test_linearizable",),
    "sessions": ("checkers/test_session_guarantees.py", "checkers/test_fresh_reads.py"),
    "minimize": ("checkers/test_minimize_checkers.py",),
    "checkers": ("checkers/",),
    "bugs": (_BUGS,),
    "simulator": (
        "workloads/test_broken_servers.py::",
        "system_under_test/node/",
        "system_under_test/test_store_runs.py",
    ),
    "shrinking-raft": (f"{_SHRINKING}test_every_planted_bug_shrinks[raft-",),
    "shrinking": (_SHRINKING, "shrinking/test_pytest_case.py::"),
    "faults": (_FAULTS, "cluster/test_embedded_", "symbols/"),
    "seeds": (f"{_SEEDS}[100]",),
    "more-seeds": (_SEEDS,),
    "schedules": ("runs/test_embedded_runs.py",),
    "hosts": (
        "cluster/test_inventory_",
        "cluster/test_ownership.py",
        "cluster/test_rootless.py",
        "docs/test_own_nemeses.py",
    ),
    "maelstrom": ("system_under_test/maelstrom/",),
    "databases": (
        "system_under_test/databases/test_members.py",
        "system_under_test/databases/test_release_sources.py",
    ),
    "stores": tuple(f"{_KILLED}[{name}]" for name in ("etcd", "redis", "zookeeper", "mongodb")),
    "sql": tuple(f"{_KILLED}[{name}]" for name in ("postgres", "patroni", "galera", "mysql")),
    "brokers": tuple(f"{_KILLED}[{name}]" for name in ("nats", "rabbitmq", "kafka")),
    "sharded": tuple(f"{_KILLED}[{name}]" for name in ("cassandra", "hazelcast")),
    "admin": (f"{_DEFAULTS}{_ADMIN}",),
    "vagrant-cleanup": ("cluster/vagrant/test_vagrant_death.py",),
    "vagrant-attach": (f"{_EXAMPLE}test_a_hunt_finds",),
    "vagrant-example": (f"{_EXAMPLE}test_the_suite",),
    "vagrant-neighbour": (_EXAMPLE,),
    **{f"vagrant-suites-{part}": (f"{_SUITES}[{part}]",) for part in range(4)},
    "vagrant": ("cluster/vagrant/",),
    "replay": ("cluster/replay/",),
    "containers": ("cluster/containers/",),
    "kubernetes": (_PODS,),
}
"""Each run of CI has one of these, or one of the other turns in `.ci/turn`."""

MANUAL = {"defaults": (_DEFAULTS,)}
"""They take hours. `make test-NAME` runs each."""

TIERS = {**EVERY_RUN, **TURNS, **MANUAL}


def matches(test_id: str, marks: Collection[str]) -> Iterator[tuple[str, str]]:
    """Yield the tiers that list a case, each with the entry that does."""
    if not MARKS.isdisjoint(marks):
        for tier, entries in TIERS.items():
            yield from ((tier, one) for one in entries if test_id.startswith(f"tests/{one}"))


def tier_of(test_id: str, marks: Collection[str]) -> str | None:
    return next((tier for tier, _ in matches(test_id, marks)), None)


def may_contain(tier: str, file: str) -> bool:
    """Return whether a file may have cases of a tier: importing all files takes long."""
    return any(file.startswith(f"tests/{one.partition('::')[0]}") for one in TIERS[tier])
