"""`Facts` reads what runs write, and copes with facts that are missing or malformed."""

import pytest

from splitbrain.checkers.every_run.objectives import check_objectives
from splitbrain.core import evidence, guarantee, observed, system, workload
from splitbrain.core.errors import UsageError
from splitbrain.core.facts import Facts
from splitbrain.core.meanings import Meanings
from splitbrain.core.scenario import Played
from splitbrain.core.value import Value


@pytest.mark.parametrize(
    ("name", "stored", "accessor", "expected", "default"),
    [
        (evidence.ADDED_OPERATIONS, ["delete"], "added_operations", ["delete"], ()),
        (evidence.CLIENTS_FACT, {"concurrency": 4}, "concurrency", 4, None),
        (evidence.CLIENTS_FACT, {"nodes": ["n1"]}, "client_nodes", ["n1"], None),
        (evidence.DISTURBED_FACT, "a tracer died", "disturbance", "a tracer died", None),
        (evidence.LEAVE_OPERATION, "leave", "leave_operation", "leave", None),
        (evidence.LEFTOVER_FACT, "/data", "has_leftover_data", True, False),
        (evidence.LOG_LENGTHS, {"n1/db": 7}, "log_lengths", {"n1/db": 7}, None),
        (evidence.MACHINE, {}, "is_emulated", True, False),
        (evidence.OLD_DATA, True, "has_old_data", True, False),
        (evidence.OVERTIME_FACT, 1.5, "overtime_s", 1.5, None),
        (evidence.REFUSED_CALL_FACT, "ioctl", "refused_call", "ioctl", None),
        (evidence.OWN_CLIENTS, True, "has_own_clients", True, False),
        (evidence.FINAL_READ_NAME_FACT, "scan", "final_read", "scan", "read"),
        (evidence.PLAN_WARNINGS, ["short"], "plan_warnings", ["short"], ()),
        (evidence.READY_TIMES_FACT, {"n1": 0.5}, "ready_s", {"n1": 0.5}, None),
        (evidence.RETRIES_FACT, {"timeout_s": 2.0}, "operation_timeout_s", 2.0, None),
        (evidence.VERSION_FACT, "1.0", "system_version_text", "1.0", ""),
        (guarantee.CHECKED_LEVEL_FACT, {}, "has_checked_level", True, False),
        (guarantee.REPAIRS_REPLICAS_FACT, False, "repairs_replicas", False, True),
        (
            guarantee.UNPROMISED_CHECKERS_FACT,
            {"set": "why"},
            "unpromised_checkers",
            {"set": "why"},
            {},
        ),
        (
            observed.REACHED_BY_CLIENTS_FACT,
            {"n1": False},
            "reached_by_clients",
            {"n1": False},
            None,
        ),
        (system.FILL_BYTES, 1024, "fill_bytes", 1024, 0),
        (workload.CONTENTION, "required", "contention", "required", None),
        ("initial", None, "has_initial", True, False),
        ("minimum_ok", 0, "minimum_ok", 0, 1),
        ("pace", 3, "pace", 3, 1),
        ("persisted", [], "persisted_kinds", [], None),
        ("realtime", False, "has_real_time", False, True),
    ],
)
def test_a_fact_is_read_or_has_its_default(
    name: str, stored: Value, accessor: str, expected: object, default: object
) -> None:
    assert getattr(Facts({name: stored}), accessor) == expected
    assert getattr(Facts({}), accessor) == default


@pytest.mark.parametrize(
    ("name", "stored", "accessor"),
    [
        ("clients", 4, "concurrency"),
        ("clients", {"nodes": "n1"}, "client_nodes"),
        ("minimum_ok", "none", "minimum_ok"),
        ("n", 2.5, "replica_count"),
        ("pace", "slow", "recovery_pace"),
        ("persisted", "account", "persisted_kinds"),
        ("rate_hz", "100", "rate_hz"),
        ("realtime", 0, "has_real_time"),
        ("recovery_bound_s", True, "declared_recovery_bound_s"),
        ("retries", 3, "operation_timeout_s"),
        ("sloppy", "no", "is_sloppy"),
    ],
)
def test_a_malformed_fact_counts_as_missing(name: str, stored: Value, accessor: str) -> None:
    assert getattr(Facts({name: stored}), accessor) == getattr(Facts({}), accessor)


@pytest.mark.parametrize(
    ("name", "read"),
    [
        ("declared_functions", lambda run: Meanings.of(run.facts)),
        ("load_objectives", lambda run: check_objectives(run, None)),
        ("observed", observed.read_observed),
        ("scenarios", lambda run: Played.of(run.facts)),
    ],
)
def test_a_malformed_record_is_a_usage_error(name, read):
    with pytest.raises(UsageError, match=f"^the fact '{name}' .* rename it.*$"):
        read(evidence.Evidence(facts={name: "mine"}))
