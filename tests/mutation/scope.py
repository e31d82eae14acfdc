"""The code that `make mutate` changes, and the tests that must notice it.

A test notices a mutant only if it runs the code in its own process. So tests that start commands
or hosts do not belong here, nor does code that only they reach.
"""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from pathlib import Path


@dataclass(frozen=True)
class Area:
    """Some code and its tests, as patterns of paths."""

    sources: Sequence[str]
    tests: Sequence[str]
    options: Sequence[str]
    """For pytest."""
    left_out: Sequence[str] = ()

    def list_sources(self) -> list[Path]:
        return sorted(_find(self.sources) - _find(self.left_out))

    def list_tests(self) -> list[Path]:
        return sorted(_find(self.tests) - _find(self.left_out))


def _find(patterns: Iterable[str]) -> set[Path]:
    return {path for pattern in patterns for path in Path().glob(pattern)}


_VERDICT_SOURCES = (
    "checkers/every_run/*.py",
    "harness/analysis/recovery/*.py",
    "harness/engine/controller/final/*.py",
    "harness/engine/controller/evidence/replica_*.py",
    "checkers/shared/final_view.py",
    "harness/engine/verdicts/missing_data.py",
    # What combines verdicts.
    "checkers/shared/compose.py",
    "harness/engine/verdicts/judge.py",
    "harness/engine/verdicts/rule_steps.py",
    "harness/engine/verdicts/lost_evidence.py",
    "harness/engine/verdicts/overload.py",
    "harness/core/verdict.py",
    # What groups and accepts findings.
    "harness/core/findings.py",
    "harness/engine/findings/*.py",
    # What decides whether a file may be touched.
    "harness/cluster/agent/files/birth.py",
    "harness/cluster/agent/files/creations.py",
    "harness/cluster/agent/files/ownership.py",
    "harness/cluster/agent/files/shared_folders.py",
    # What stands between users' code and the harness.
    "harness/generators/processes.py",
    "harness/user_code/adapter.py",
    "harness/core/type_checks.py",
    "harness/core/value_sizes/translation.py",
    # What orders the events of a report.
    "harness/engine/report/explanation/event.py",
)

_VERDICT_TESTS = (
    "tests/checkers/test_availability_and_messages.py",
    "tests/checkers/test_blind_spots.py",
    "tests/checkers/test_degradation.py",
    "tests/checkers/test_objectives.py",
    "tests/checkers/test_client_errors.py",
    "tests/checkers/test_raising_clients.py",
    "tests/checkers/test_unavailable_keys.py",
    "tests/engine/controller/test_service_watch.py",
    "tests/checkers/test_compose.py",
    "tests/checkers/test_crash_*.py",
    "tests/checkers/test_failover*.py",
    "tests/checkers/test_faults.py",
    "tests/checkers/test_logs*.py",
    "tests/checkers/test_*outages.py",
    "tests/checkers/test_recovery*.py",
    "tests/checkers/test_stats*.py",
    "tests/checkers/test_total_loss.py",
    "tests/engine/verdicts/test_gaps.py",
    "tests/engine/verdicts/test_judging.py",
    "tests/engine/verdicts/test_rules.py",
    "tests/engine/verdicts/test_verdict_limits.py",
    "tests/engine/verdicts/test_lost_evidence.py",
    "tests/engine/verdicts/test_overload*.py",
    "tests/cluster/test_file_ownership.py",
    "tests/cluster/test_file_creations.py",
    "tests/core/test_log_encodings.py",
    "tests/core/test_severity.py",
    "tests/core/test_verdict_laws.py",
    "tests/engine/findings/test_*.py",
    "tests/runs/test_known_findings.py",
    "tests/engine/controller/test_checks_during_load.py",
    "tests/engine/controller/test_replica_reader.py",
    "tests/engine/controller/test_every_node_serves.py",
    "tests/engine/controller/test_waiting_for_*.py",
    "tests/analysis/recovery/test_*.py",
    "tests/workloads/test_contention.py",
    "tests/workloads/test_final_reads.py",
    "tests/catalog/test_base_classes.py",
    "tests/catalog/test_broken_plugins.py",
    "tests/generators/test_coroutines.py",
    "tests/core/value_sizes/test_*.py",
    "tests/engine/report/test_event_order.py",
)

_OF_ALL_CHECKERS = (
    "approved_verdicts",
    "checker_docs",
    "empty_history",
    "no_crashes",
    "odd_values",
)
_OF_DATA_TYPES = (
    *("accounts*", "bank", "cart", "comments", "counter*", "delivery", "final_state*", "leases"),
    *("hidden_violations", "log", "log_transactions", "monotonic*", "mutex", "propagation*"),
    *("queue*", "set*", "stream", "watch*", "data_type_limits", "log_proofs"),
)
_OF_REGISTERS = (
    *("anomaly_names", "blame", "causal*", "deletions", "disguised_histories", "eventual"),
    *("fresh_reads", "linearizable*", "longest_order", "many_sessions", "models", "order_*"),
    *("porcupine_helper", "register*", "se[qs]*", "specifications", "version_order"),
)
_OF_SHARED = (
    *("compose", "final_view", "history_resets", "minimize*", "numbering", "plain_values"),
    *("positions", "shapes", "registers_of_others", "collected_anomalies", "key_batches"),
    *("phrases", "shared_parts"),
)
_OF_EVERY_RUN = (
    *("availability_*", "blind_spots", "builds", "client_errors", "crash_*", "degradation"),
    *("exit_reports", "expected_exits", "faults", "forced_stops", "logs*", "many_blocks"),
    *("objectives*", "raising_clients", "refused_sizes", "stats*", "total_loss"),
    "waits_for_settling",
)
_JUDGES_OF_RECOVERY = (
    *("compared_service", "failover*", "outages", "recovery", "refusals", "system_recovery"),
    "unrelated_failures",
)


def _checkers_in(folder: str, tests: Sequence[str], *others: str) -> Area:
    """Return the area of a folder. tests: NAME of tests/checkers/test_NAME.py. others: in tests."""
    return Area(
        [f"checkers/{folder}/**/*.py"],
        [
            *(f"tests/checkers/test_{name}.py" for name in (*tests, *_OF_ALL_CHECKERS)),
            *(f"tests/{path}" for path in others),
        ],
        ["--examples=6"],  # most comparisons with a brute force are thorough
        left_out=[f"checkers/every_run/{name}.py" for name in _JUDGES_OF_RECOVERY],
    )


CHECKERS = {
    "checkers/data_types": _checkers_in(
        "data_types",
        _OF_DATA_TYPES,
        "engine/report/test_losses.py",
        "system_under_test/node/test_pubsub_filters.py",
        "workloads/test_stalled_holders.py",
    ),
    "checkers/every_run": _checkers_in(
        "every_run",
        _OF_EVERY_RUN,
        "core/test_log_encodings.py",
        "core/value_sizes/test_runs_with_texts.py",
        "engine/controller/test_long_logs.py",
        "engine/verdicts/test_gaps.py",
        "system_under_test/databases/test_log_lines.py",
        "workloads/test_contention.py",
        "workloads/test_meanings.py",
    ),
    "checkers/protocols": _checkers_in(
        "protocols", ["actors", "assertions", "leaderless", "membership*", "raft*"]
    ),
    "checkers/registers": _checkers_in(
        "registers", [*_OF_REGISTERS, "minimize*"], "formats/test_known_verdicts.py"
    ),
    "checkers/replicas": _checkers_in(
        "replicas",
        ["cart", "replicas*"],
        "engine/controller/test_replica_reader.py",
        "engine/verdicts/test_judging_in_pieces.py",
    ),
    "checkers/shared": _checkers_in(
        "shared",
        [*_OF_SHARED, *_OF_DATA_TYPES, "eventual", "linearizable"],
        "catalog/test_base_classes.py",
        "checkers/transactions/test_minimize_transactions.py",
        "engine/verdicts/test_judging.py",
        "engine/verdicts/test_verdict_limits.py",
    ),
    "checkers/transactions": _checkers_in(
        "transactions",
        ["bank", "comments", "data_type_limits", "monotonic*"],
        "checkers/transactions/test_*.py",
    ),
}

RECOVERY = Area(
    [
        "harness/analysis/recovery/*.py",
        "harness/engine/controller/final/*.py",
        "checkers/every_run/compared_service.py",
        "checkers/every_run/failover*.py",
        "checkers/every_run/outages.py",
        "checkers/every_run/recovery.py",
        "checkers/every_run/refusals.py",
        "checkers/every_run/system_recovery.py",
        "checkers/every_run/unrelated_failures.py",
    ],
    [
        "tests/analysis/recovery/test_*.py",
        "tests/checkers/test_approved_verdicts.py",
        "tests/checkers/test_client_errors.py",
        "tests/checkers/test_failover*.py",
        "tests/checkers/test_*outages.py",
        "tests/checkers/test_raising_clients.py",
        "tests/checkers/test_recovery*.py",
        "tests/checkers/test_total_loss.py",
        "tests/checkers/test_unavailable_keys.py",
        "tests/checkers/test_waits_for_settling.py",
        "tests/engine/controller/test_checks_during_load.py",
        "tests/engine/controller/test_every_node_serves.py",
        "tests/engine/controller/test_service_watch.py",
        "tests/engine/controller/test_waiting_for_*.py",
        "tests/engine/verdicts/test_gaps.py",
        "tests/outcome/test_checkpoints.py",
        "tests/steps/test_recovery_of_steps.py",
        "tests/workloads/test_final_reads.py",
    ],
    ["--examples=6"],
)

OUTCOME = Area(
    [
        # What makes a user's test pass or fail.
        "harness/pytest_plugin/guards.py",
        "harness/pytest_plugin/lost_errors.py",
        "harness/pytest_plugin/outcome.py",
        "harness/pytest_plugin/recording.py",
        "harness/pytest_plugin/results.py",
        "harness/pytest_plugin/runner.py",
        "harness/pytest_plugin/shared_*.py",
        "harness/pytest_plugin/trials.py",
        "harness/pytest_plugin/unfinished.py",
        "harness/pytest_plugin/unseen_results.py",
        "harness/pytest_plugin/steps/block.py",
        "harness/pytest_plugin/steps/conditions.py",
        "harness/pytest_plugin/steps/handle.py",
        "harness/pytest_plugin/steps/outcomes.py",
        "harness/pytest_plugin/steps/thread_errors.py",
        "harness/util/watched.py",
        # What makes a step, or a test's part of a shared run, fail or unknown.
        "harness/engine/controller/script/checkpoints.py",
        "harness/engine/controller/script/idle_faults.py",
        "harness/engine/controller/script/part_*.py",
        "harness/engine/controller/script/player.py",
        "harness/engine/controller/script/service_sample.py",
        "harness/engine/verdicts/parts.py",
        # What combines verdicts.
        "harness/core/exit_code.py",
        "harness/core/verdict.py",
        "harness/engine/verdicts/judge.py",
        "harness/engine/verdicts/lost_evidence.py",
        "harness/engine/verdicts/missing_data.py",
        "harness/engine/verdicts/overload.py",
        "harness/engine/verdicts/rule_steps.py",
    ],
    [
        "tests/outcome/test_*.py",
        "tests/test_truth_of_results.py",
        "tests/checkers/test_longest_order.py",
        "tests/core/test_severity.py",
        "tests/core/test_verdict_laws.py",
        "tests/engine/verdicts/test_gaps.py",
        "tests/engine/verdicts/test_judging.py",
        "tests/engine/verdicts/test_one_connection.py",
        "tests/engine/verdicts/test_overload.py",
        "tests/engine/verdicts/test_verdict_limits.py",
        "tests/steps/test_block_endings.py",
        "tests/steps/test_checkpoints_of_a_block.py",
        "tests/steps/test_guards_of_steps.py",
    ],
    ["-p", "splitbrain.pytest_plugin", "--timeout=30"],  # a mutant may wait for ever
)

AREAS = {
    "verdicts": Area(_VERDICT_SOURCES, _VERDICT_TESTS, ["--quick"]),
    # Most tests of steps simulate a whole run, so the thorough ones count too.
    "steps": Area(
        [
            "harness/pytest_plugin/steps/*.py",
            "harness/engine/controller/script/*.py",
            "harness/core/script.py",
        ],
        ["tests/steps/test_*.py"],
        ["-p", "splitbrain.pytest_plugin"],
        left_out=[
            # What needs hosts.
            "harness/engine/controller/script/command_quotes.py",
            "harness/engine/controller/script/host_steps.py",
            "harness/engine/controller/script/message_steps.py",
            "harness/engine/controller/script/pump.py",
            "harness/engine/controller/script/relay_process.py",
            "harness/pytest_plugin/steps/hosts.py",
            "harness/pytest_plugin/steps/messages.py",
            # Shared clusters, whose tests start pytest.
            "harness/engine/controller/script/checkpoints.py",
            "harness/engine/controller/script/part_*.py",
            "harness/engine/controller/script/service_sample.py",
            "tests/steps/test_shared_*.py",
        ],
    ),
    "sweeps": Area(
        ["harness/search/sweep/*.py"],
        ["tests/search/sweep/test_*.py"],
        [],  # the comparison of images with a brute force is thorough
        # What starts the processes of tries, or runs in them.
        left_out=[
            "harness/search/sweep/file_reruns.py",
            "harness/search/sweep/files.py",
            "harness/search/sweep/image_probes.py",
            "harness/search/sweep/messages.py",
            "harness/search/sweep/processes.py",
            "harness/search/sweep/screeners.py",
            "harness/search/sweep/server.py",
        ],
    ),
    **CHECKERS,
    "recovery": RECOVERY,
    "outcome": OUTCOME,
}
"""By name; "checkers" chooses all that begin with "checkers/". A file counts in its last area."""
