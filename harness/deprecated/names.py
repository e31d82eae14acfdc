"""The names of earlier releases, and what they are called now.

`forwarding.py` keeps old imports working with three tables, each keyed by the imported module:

- `MOVED`: a module or package has a new path. `GROUPS` and `REGROUPED` abbreviate most entries.
- `MODULES`: its contents are now in one or more other modules. `MERGED` abbreviates most entries.
- `NAMES`: single classes, functions or constants of it were renamed or moved.

The abbreviated tables list several names in one string, separated by spaces.
"""

from collections.abc import Mapping

_TESTED = "splitbrain.system_under_test"
_SYSTEMS = f"{_TESTED}.systems"
_REFERENCE = f"{_TESTED}.reference"

# In the tables below, a long string of names continues on the next line without a comma.
GROUPS: Mapping[str, Mapping[str, str]] = {
    "splitbrain.checkers": {
        "registers": "linearizable sequential causal regular staleness deletions linearizability "
        "causal_order models porcupine",
        "transactions": "list_append rw_register long_fork bank",
        "data_types": "set counter queue log mutex unique_ids monotonic cart accounts echo "
        "delivery",
        "replicas": "durability quorum convergence siblings vector_clocks ring",
        "protocols": "raft membership actors raft_traces members",
        "every_run": "recovery stats logs faults",
        "shared": "compose minimize",
    },
    _SYSTEMS: {
        "databases": "etcd galera nats postgres rabbitmq redis zookeeper",
        "reference": "raft store pubsub actors membership conversation host_python quick_json "
        "session_client simulated_service",
        "client": "connected_client event_loop_client every_node line_process names program",
    },
}
"""For each package, its new subpackages and their modules: `checkers.bank` is now
`checkers.transactions.bank`. The level `systems` is not part of the new paths."""

REGROUPED: Mapping[tuple[str, str], str] = {
    ("runtime", "controller.clients"): "cancellations client_process client_processes "
    "client_thread completion event_interpreter interpreter multiprocess_interpreter "
    "virtual_interpreter virtual_listener wake_up",
    ("runtime", "controller.faults"): "conditions data_needs effect_recorder episode_player "
    "fault_scheduler outage_probe pacer scenario_player scheduler testbed upgrade",
    ("runtime", "controller.evidence"): "collection daemon_watch fetcher leader_watch observer "
    "own_logs replica_reader stall_detector thread_watch",
    ("checking", "verdicts.files"): "choose_checker delete_answers dropped_answers final_reads "
    "history_file initial_value jepsen_store meanings minimize misfit other_readings reading "
    "stated_levels weaker_levels",
    ("runs", "runs.preparation"): "plan prepare contention fault_validation local_files "
    "upgrade_releases",
    ("runs", "runs.hosts"): "attached_service held kept_hosts lingering node_data",
    ("runs", "runs.emulator"): "emulated guest machine_export time_travel",
    ("report", "report.terminal"): "anomaly_card checker_table console coverage "
    "fault_table indented legal_order listing live live_view many_runs shrunk story "
    "timeline",
    ("report.terminal", "report"): "headline time_scale",
    ("report", "report.exports"): "as_json ci_files hunt_ci_files plot trace_file",
    ("report", "report.explanation"): "account clues fault_effect leaders log_excerpt "
    "told_operations what_happened",
    ("formats", "formats.readers"): "awdit dbcop edn edn_table etcd_operations jepsen_log "
    "json_lines json_operations parquet spreadsheet workbook",
    ("nemeses", "nemeses.schedules"): "by_role catch_up_schedule coincidence crash_loop_schedule "
    "damage_schedule drawing even_schedule failover_schedule varied_faults",
    ("core", "plugins"): "watchdog role_systems",
    ("core", "analysis"): "controller_pause file_damage node_time suspect_pauses suspects "
    "trace_events",
    ("core", "util"): "delta_debugging digits log_encodings passwords polling resource_limits "
    "spill_file text_files",
    ("core", "store"): "arrow parquet string_limits",
    ("verdicts", "parallel"): "check_many check_on_workers",
    ("web", "pytest_plugin"): "suite_page",
}
"""By former and present package: the modules that moved from one to the other."""

MOVED: Mapping[str, str] = {
    **{
        f"splitbrain.{former}.{name}": f"splitbrain.{now}.{name}"
        for (former, now), names in REGROUPED.items()
        for name in names.split()
    },
    **{
        f"{package}.{name}": f"{package.removesuffix('.systems')}.{group}.{name}"
        for package, groups in GROUPS.items()
        for group, names in groups.items()
        for name in names.split()
    },
    "splitbrain.foreign": "splitbrain.formats",
    f"{_SYSTEMS}.reference": _REFERENCE,
    f"{_TESTED}.node": f"{_REFERENCE}.node",
    "splitbrain.runtime": "splitbrain.controller",
    "splitbrain.checking": "splitbrain.verdicts",
    "splitbrain.executors": "splitbrain.parallel.calls",
    "splitbrain.workers": "splitbrain.parallel.clusters",
    "splitbrain.report.message_diagram": "splitbrain.report.messages.text",
    "splitbrain.report.message_scene": "splitbrain.report.messages.scene",
    "splitbrain.report.message_svg": "splitbrain.report.messages.svg",
    "splitbrain.core.plugin_calls": "splitbrain.plugins.calls",
    "splitbrain.core.crash": "splitbrain.plugins.tracebacks",
    "splitbrain.linux": "splitbrain.util.linux",
    "splitbrain.machine_load": "splitbrain.util.machine_load",
    "splitbrain.signals": "splitbrain.util.signals",
    "splitbrain.sources": "splitbrain.util.sources",
    "splitbrain.event_loop": "splitbrain.plugins.event_loop",
    "splitbrain.heartbeat": "splitbrain.plugins.heartbeat",
    "splitbrain.references": "splitbrain.plugins.references",
    "splitbrain.recorder": "splitbrain.formats.recorder",
    "splitbrain.pytest_arguments": "splitbrain.pytest_plugin.arguments",
    "splitbrain.pytest_cluster_option": "splitbrain.pytest_plugin.cluster_option",
    "splitbrain.pytest_debugging": "splitbrain.pytest_plugin.debugging",
    "splitbrain.pytest_failure": "splitbrain.pytest_plugin.failure",
}
"""Modules and packages that moved with all that they hold."""

MERGED: Mapping[str, str] = {
    "checkers.data_types.counter": "checkers.counting",
    "checkers.data_types.counter.reads": "checkers.counting.bounds checkers.counting.earlier "
    "checkers.counting.unit_steps",
    "checkers.data_types.counter.tally": "checkers.counting.tally",
    "checkers.data_types.delivery": "checkers.deliveries checkers.deliveries.record",
    "checkers.data_types.log": "checkers.offsets checkers.offsets.findings",
    "checkers.data_types.log.record": "checkers.offsets.record",
    "checkers.data_types.log.rules": "checkers.offsets.ends checkers.offsets.known "
    "checkers.offsets.reads checkers.offsets.rules",
    "checkers.data_types.queue": "checkers.queues checkers.queues.findings",
    "checkers.data_types.queue.order": "checkers.queues.crashes checkers.queues.order "
    "checkers.queues.rules",
    "checkers.data_types.queue.record": "checkers.queues.balance checkers.queues.record "
    "checkers.queues.timeline",
    "checkers.data_types.set": "checkers.sets checkers.sets.telling",
    "checkers.data_types.set.contents": "checkers.sets.contents checkers.sets.held",
    "checkers.data_types.set.presence": "checkers.sets.forks checkers.sets.visibility",
    "checkers.data_types.topic_filters": "checkers.deliveries.filters",
    "checkers.shared.compose": "checkers.limited",
    "checkers.shared.effects": "checkers.minimization checkers.minimization.ties",
    "checkers.shared.findings": "checkers.emptiness checkers.kinds checkers.settled",
    "checkers.shared.minimize": "checkers.minimization.transactions",
    "checkers.shared.numbering": "checkers.linearizability.numbering",
    "checkers.shared.phrases": "checkers.wording",
    "checkers.shared.positions": "checkers.places checkers.windows",
    "checkers.transactions.bank": "checkers.counting.accounts",
    "checkers.transactions.cycles": "checkers.transactions.edges",
    "checkers.transactions.direct": "checkers.transactions.wording",
    "checkers.transactions.levels": "checkers.transactions.judgement",
    "core.bug": "core.finding",
    "core.client": "core.conversation",
    "core.evidence": "core.message",
    "core.fault_slots": "nemeses.slots",
    "core.fault_targets": "nemeses.targets",
    "core.history_frame": "core.from_frame",
    "core.names": "core.known_names core.listed_names",
    "analysis.node_time": "core.dated_lines",
    "core.run": "core.planned core.shrunk",
    "core.schedule_validation": "core.schedule_filter core.startable",
    "core.system": "core.recovery_bound",
    "core.value": "core.quoted",
    "core.verdict": "core.harm store.verdicts",
    "coverage.behaviour": "coverage.circumstances",
    "coverage.goals": "core.goal",
    "formats.readers.edn": "formats.edn_events",
    "formats.export": "formats.export_edn formats.export_events",
    "formats.header": "formats.first_writes",
    "formats.readers.json_lines": "formats.json_array",
    "formats.line_kinds": "formats.text_integers",
    "formats.pairing": "formats.independent_keys",
    "formats.similar_lines": "formats.alike",
    "generators.base": "generators.pending generators.steady",
    "generators.functions": "generators.function generators.transform",
    "system_under_test.reference.actors.system": "system_under_test.systems.actors.client",
    "system_under_test.reference.membership.system": "system_under_test.systems.membership.client",
    "system_under_test.reference.node.actors.messages": "system_under_test.node.actors.names "
    "system_under_test.node.actors.requests",
    "system_under_test.reference.node.pubsub.messages": "system_under_test.node.pubsub.requests",
    "system_under_test.reference.node.raft.leadership": "system_under_test.node.raft.lease",
    "system_under_test.reference.node.raft.state_machine": "system_under_test.node.raft.sessions "
    "system_under_test.node.raft.store",
    "system_under_test.reference.node.store.messages": "system_under_test.node.store.requests",
    "workloads.derived": "workloads.new_keys workloads.replay workloads.replayed",
    "workloads.standard_checkers": "workloads.consistency_levels workloads.level_checkers",
}
"""For each module of today, the former modules that were merged into it."""

MODULES: Mapping[str, tuple[str, ...]] = {
    **{
        f"splitbrain.{former}": (f"splitbrain.{now}",)
        for now, names in MERGED.items()
        for former in names.split()
    },
    _SYSTEMS: (_TESTED,),
    **dict.fromkeys(
        (
            "splitbrain.checkers.monotonic_reads",
            "splitbrain.checkers.monotonic_writes",
            "splitbrain.checkers.read_your_writes",
            "splitbrain.checkers.writes_follow_reads",
        ),
        ("splitbrain.checkers.registers.session_guarantees",),
    ),
    "splitbrain.check": ("splitbrain.verdicts.check", "splitbrain.catalog.lookup"),
    "splitbrain.execute": (
        "splitbrain.runs.execute",
        "splitbrain.runs.preparation.prepare",
        "splitbrain.verdicts.judge",
        "splitbrain.store.result_file",
    ),
    "splitbrain.replay": ("splitbrain.runs.replay",),
    "splitbrain.simulation": ("splitbrain.runs.simulate",),
    "splitbrain.dealing": ("splitbrain.parallel.calls",),
    "splitbrain.foreign": (
        "splitbrain.formats.read",
        "splitbrain.formats.export",
        "splitbrain.formats.header",
        "splitbrain.formats.imported",
    ),
    "splitbrain.foreign.judged": ("splitbrain.formats.export",),
    "splitbrain.core.arrow_numbers": ("splitbrain.store.arrow",),
    "splitbrain.core.interruption": ("splitbrain.util.signals",),
    "splitbrain.nemeses.complete": ("splitbrain.nemeses.adapter",),
    "splitbrain.nemeses.draw": ("splitbrain.nemeses.schedules.even_schedule",),
    "splitbrain.nemeses.mix": ("splitbrain.nemeses.schedules.even_schedule",),
    "splitbrain.nemeses.timing": ("splitbrain.core.fault_slots", "splitbrain.core.fault"),
    "splitbrain.workloads.key_by_key": ("splitbrain.workloads.keyed",),
    f"{_TESTED}.node.actors.chain": (f"{_REFERENCE}.node.actors.kinds",),
    f"{_TESTED}.node.actors.counter": (f"{_REFERENCE}.node.actors.kinds",),
    f"{_TESTED}.node.actors.family": (f"{_REFERENCE}.node.actors.kinds",),
    f"{_TESTED}.node.actors.repertoire": (f"{_REFERENCE}.node.actors.kinds",),
    f"{_TESTED}.node.membership.member": (f"{_REFERENCE}.node.membership.messages",),
    f"{_TESTED}.node.membership.requests": (f"{_REFERENCE}.node.membership.messages",),
    f"{_TESTED}.node.membership.storage": (f"{_REFERENCE}.node.membership.messages",),
    f"{_TESTED}.node.store.write": (f"{_REFERENCE}.node.store.cell",),
    f"{_TESTED}.node.value": (f"{_REFERENCE}.node.codec",),
    **{
        f"{_SYSTEMS}.{former}": (f"{_TESTED}.databases.{former.split('.')[0]}.client",)
        for former in (
            *(
                "etcd.gateway",
                "etcd.locks",
                "galera.connection",
                "postgres.connection",
                "redis.connection",
            ),
            "zookeeper.data_types",
        )
    },
    f"{_SYSTEMS}.node_client": (
        f"{_REFERENCE}.node_client",
        f"{_REFERENCE}.connection",
    ),
    f"{_SYSTEMS}.raft_bugs": (f"{_REFERENCE}.raft.bugs",),
    f"{_SYSTEMS}.raft_election_bugs": (f"{_REFERENCE}.raft.bugs",),
    f"{_SYSTEMS}.raft_log_bugs": (f"{_REFERENCE}.raft.bugs",),
    f"{_SYSTEMS}.raft_member_bugs": (f"{_REFERENCE}.raft.member_bugs",),
    f"{_SYSTEMS}.raft_read_bugs": (f"{_REFERENCE}.raft.bugs",),
    f"{_SYSTEMS}.session_locks": (f"{_TESTED}.client.database_client",),
    f"{_SYSTEMS}.store_bugs": (f"{_REFERENCE}.store.bugs",),
    f"{_SYSTEMS}.store_client": (f"{_REFERENCE}.store.client",),
}
"""A former module, and the modules that have its names now."""

_CONVERSATION = {
    "Ask": "splitbrain.core.client:Request",
    "Heard": "splitbrain.core.client:Response",
    "Lost": "splitbrain.core.client:NoReply",
}
_GENERATORS = {
    name: f"splitbrain.deprecated.generators:{name}" for name in ("NEMESIS", "clients", "nemesis")
}

FORMER_PROTOCOLS: Mapping[str, Mapping[str, str]] = {
    "splitbrain.workloads.workload:Workload": {
        "ChecksLevels": "level_parameter level",
        "DeclaresDrawableParameters": "drawable_parameters",
        "DoesWithout": "optional",
        "BringsClients": "precheck before_up clients",
    },
    "splitbrain.core.system:System": {
        "DeclaresOperations": "functions",
        "DeclaresNodes": "usual_nodes",
        "DeclaresMemory": "needed_memory_mb",
        "DeclaresPackages": "packages",
        "RunsFromHome": "home",
        "DeclaresReleases": "releases",
        "ReportsVersion": "version",
        "DeclaresMounts": "mounts",
        "ClientsShareMemory": "clients_share",
        "DriverMayCrash": "driver_may_crash",
        "AfterStart": "after_start",
        "AfterEnd": "after_end",
        "DeclaresLogLines": "log_lines",
        "DeclaresCheckers": "judged_by",
        "DeclaresGuarantees": "guarantee",
        "DeclaresGoals": "goals",
        "Thresholds": "thresholds",
        "DeclaresDrawableOptions": "drawable_options",
        "Primaries": "primaries",
        "ChangesMembers": "members change_members",
        "LimitsMemberChanges": "can_change_members",
        "RestartsAfterDiskFault": "to_restart",
        "DeclaresAdminCommands": "admin_commands",
        "DeclaresFailpoints": "failpoint_port",
        "SurvivesWipe": "survives_wipe",
        "SurvivesCorruption": "survives_corruption",
        "Settled": "unsettled",
        "LimitsSettling": "settle_limit_s",
        "Traces": "trace_path read_trace",
        "TracePieces": "trace_path read_trace read_trace_pieces",
        "Dump": "dump",
        "ReadsReplicas": "read_replica",
    },
    "splitbrain.core.nemesis:Nemesis": {
        "SimpleNemesis": "inject heal",
        "Prepares": "prepare",
        "DeclaresParams": "params",
        "RefusesFaults": "refused",
        "Varies": "varied",
        "Aims": "aimed",
    },
}
"""Earlier releases declared optional members of plug-ins in separate `Protocol` classes. This maps
the base class that has those members now to each former protocol and the names of its members."""


def _protocols(base: str) -> Mapping[str, str]:
    return {name: f"splitbrain.deprecated.protocols:{name}" for name in FORMER_PROTOCOLS[base]}


NAMES: Mapping[str, Mapping[str, str]] = {
    "splitbrain": {"Bed": "splitbrain.core.facets:Testbed"},
    "splitbrain.catalog": {
        "BUGS": "splitbrain.catalog.builtins:BUGS",
        "FILE_NAMES": "splitbrain.catalog.lookup:FILE_NAMES",
        "SIMULATED_RATE_HZ": "splitbrain.cluster.sim.kind:RATE_HZ",
    },
    "splitbrain.core.workload": {
        "Workload": "splitbrain.workloads.workload:Workload",
        **_protocols("splitbrain.workloads.workload:Workload"),
    },
    "splitbrain.dealing": {
        "Crew": "splitbrain.parallel.calls:Executor",
        "CrewLostError": "splitbrain.parallel.calls:ExecutorLostError",
        "crew": "splitbrain.parallel.calls:open_executor",
        "deal": "splitbrain.parallel.calls:run_calls",
    },
    "splitbrain.core.cluster": {
        "Bed": "splitbrain.core.facets:Testbed",
        "Burden": "splitbrain.core.facets:StressLoad",
        "Burdens": "splitbrain.core.facets:HostStress",
        "Completed": "splitbrain.core.host:Completed",
        "DISTRIBUTIONS": "splitbrain.core.facets:DISTRIBUTIONS",
        "DiskDamage": "splitbrain.core.facets:FileCorruption",
        "DiskTrouble": "splitbrain.core.facets:DiskFault",
        "Disks": "splitbrain.core.facets:Disks",
        "Grudge": "splitbrain.core.facets:Grudge",
        "Hosts": "splitbrain.core.facets:Hosts",
        "Later": "splitbrain.core.facets:CallLater",
        "Members": "splitbrain.core.facets:Members",
        "Network": "splitbrain.core.facets:Network",
        "Skew": "splitbrain.core.facets:Skew",
        "Trouble": "splitbrain.core.facets:PacketFault",
        "Troubles": "splitbrain.core.facets:PacketFaults",
    },
    "splitbrain.core.conversation": _CONVERSATION,
    "splitbrain.core.crash": {
        "said": "splitbrain.plugins.tracebacks:error_text",
        "told": "splitbrain.plugins.tracebacks:client_error_text",
        "where": "splitbrain.plugins.tracebacks:located_error",
    },
    "splitbrain.core.fault": {
        **_protocols("splitbrain.core.nemesis:Nemesis"),
        **{
            name: f"splitbrain.core.nemesis:{name}"
            for name in ("Nemesis", "by_kind", "resolved_by")
        },
        "KnowsParams": "splitbrain.deprecated.protocols:DeclaresParams",
        "Preparing": "splitbrain.deprecated.protocols:Prepares",
        "Resolved": "splitbrain.core.fault:ResolvedFault",
        "Shape": "splitbrain.core.fault:DrawContext",
        "View": "splitbrain.core.fault:ClusterView",
    },
    "splitbrain.core.generator": {"NEMESIS": _GENERATORS["NEMESIS"]},
    "splitbrain.core.recovery_bound": {
        "DEFAULT_S": "splitbrain.core.system:DEFAULT_RECOVERY_BOUND_S",
        "is_default": "splitbrain.core.system:has_default_recovery_bound",
    },
    "splitbrain.core.simulated": {
        "Asked": "splitbrain.core.simulated:RequestedBytes",
        "Delivered": "splitbrain.core.simulated:ReceivedBytes",
        "Life": "splitbrain.core.simulated:NodeInstance",
        "Moment": "splitbrain.core.simulated:ClockReading",
        "World": "splitbrain.core.simulated:SimulatedCluster",
    },
    "splitbrain.core.system": {
        **_protocols("splitbrain.core.system:System"),
        "JudgedBy": "splitbrain.deprecated.protocols:DeclaresCheckers",
        "Speaks": "splitbrain.deprecated.protocols:DeclaresOperations",
    },
    "splitbrain.findings": {
        name: f"splitbrain.gate.findings:{name}"
        for name in ("as_expected", "described", "entry", "main", "result_of", "update")
    },
    "splitbrain.generators": _GENERATORS,
    "splitbrain.generators.workers": _GENERATORS,
    f"{_SYSTEMS}.conversation": _CONVERSATION,
    f"{_TESTED}.databases.shared.database": {
        "wait_until_settled": "splitbrain.util.polling:wait_until"
    },
    f"{_TESTED}.node.store.anti_entropy": {"leaf_of": f"{_REFERENCE}.node.store.hash_tree:leaf_of"},
    f"{_REFERENCE}.raft": {"RaftSystem": f"{_REFERENCE}.raft.system:RaftSystem"},
    f"{_REFERENCE}.store": {"StoreSystem": f"{_REFERENCE}.store.system:StoreSystem"},
}
"""By module: a name that it had, and `module:name` of what has taken its place."""
