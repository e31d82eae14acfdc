"""The built-in systems, workloads, nemeses, checkers, models and clusters by name.

The tables hold import references instead of classes, so that listing names imports nothing.
"""

# ruff: noqa: ISC004 - a summary may take two lines

from collections.abc import Mapping
from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class Entry:
    """A built-in: its import reference, and a one-line description."""

    reference: str
    summary: str


def _entries(package: str, *rows: tuple[str, str, str]) -> Mapping[str, Entry]:
    """Return entries by name. rows: the name, `module:Class` in the package, and the summary."""
    return {name: Entry(f"{package}.{reference}", summary) for name, reference, summary in rows}


CLUSTERS = _entries(
    "splitbrain.cluster",
    ("embedded", "embedded.kind:KIND",
     "hosts made of Linux namespaces on this machine, with a root, a network and an sshd each"),
    ("vagrant", "vagrant.kind:KIND",
     "virtual machines by Vagrant, on libvirt or VirtualBox: real disks, clocks and power cuts"),
    ("vagrantfile", "vagrant.kind:PROJECT_KIND",
     "the machines of your own Vagrantfile: vagrant:DIR, or some as vagrant:DIR:NAME,NAME"),
    ("sim", "sim.kind:KIND",
     "the simulator: systems without I/O in virtual time, replayed exactly by their seed"),
    ("replay", "replay.kind:KIND",
     "embedded hosts in one emulated machine: any database, replayed exactly by its seed"),
    ("kubernetes", "kubernetes.kind:KIND",
     "pods: kubernetes:NAMESPACE/statefulset/NAME, kubernetes:NAMESPACE/SELECTOR or a manifest"),
    ("inventory", "inventory.kind:KIND",
     "your own hosts over SSH: name a file as HOSTS.toml, or hosts as ssh:HOST,HOST"),
    ("compose", "containers.kind:KIND",
     "the containers of a Docker Compose file: name it as compose.yaml"),
)  # fmt: skip

PROTOCOLS = {
    "Postgres": "PostgreSQL", "MySql": "MySQL", "Redis": "Redis",
    "Etcd": "etcd", "MongoDb": "MongoDB", "Kafka": "Kafka",
}  # fmt: skip
"""Maps the start of a class name ("Postgres" for `PostgresProtocol`) to the name of the database
whose wire protocol that class speaks."""

SYSTEMS = _entries(
    "splitbrain.system_under_test",
    ("raft", "reference.raft.system:RaftSystem",
     "the reference Raft: a linearizable keyed store"),
    ("store", "reference.store.system:StoreSystem",
     "the reference store after Dynamo: strong, sequential, causal or eventual, by key"),
    ("actors", "reference.actors.system:ActorSystem",
     "the reference actor system: supervised actors on every node, reached by their path"),
    ("pubsub", "reference.pubsub.system:PubSubSystem",
     "the reference brokers: publish and subscribe, at least once, ordered by publisher"),
    ("membership", "reference.membership.system:MembershipSystem",
     "the reference membership: a phi accrual failure detector, and views spread as by SWIM"),
    ("etcd", "databases.etcd.system:Etcd",
     "etcd: a strictly serializable store of keys, with locks"),
    ("redis", "databases.redis.system:Redis",
     "Redis with Sentinel: asynchronous replicas, one of which takes over"),
    ("postgres", "databases.postgres.system:Postgres",
     "PostgreSQL: one node, or a primary with hot standbys to read from"),
    ("patroni", "databases.postgres.patroni:Patroni",
     "PostgreSQL with Patroni, which elects another primary when one fails"),
    ("zookeeper", "databases.zookeeper.system:ZooKeeper",
     "ZooKeeper: registers, sets, queues, locks and transactions on its tree"),
    ("rabbitmq", "databases.rabbitmq.system:RabbitMQ",
     "RabbitMQ: quorum queues or mirrored ones, and locks made of them"),
    ("nats", "databases.nats.system:Nats",
     "NATS JetStream: registers, sets, logs and queues in a replicated stream"),
    ("cassandra", "databases.cassandra.system:Cassandra",
     "Cassandra: registers, sets and counters, with a consistency level for each request"),
    ("kafka", "databases.kafka.system:Kafka",
     "Kafka: replicated logs, and queues by share groups"),
    ("hazelcast", "databases.hazelcast.system:Hazelcast",
     "Hazelcast: registers, sets, queues and locks in memory; or registers and locks by Raft"),
    ("mysql", "databases.mysql.system:MySql",
     "MySQL: one node, or a group that replicates"),
    ("galera", "databases.galera.system:Galera",
     "MariaDB with Galera: a SQL database in which every node accepts writes"),
    ("mongodb", "databases.mongodb.system:MongoDb",
     "MongoDB: documents in a replica set, which elects another primary when one fails"),
    ("maelstrom", "maelstrom.system:Maelstrom",
     "your own program, written for Maelstrom or Gossip Glomers: see `splitbrain maelstrom`"),
    ("containers", "commands.system:Containers",
     "whatever the containers of a Compose file run, for --commands"),
    *((f"{name.lower()}-protocol", f"protocols.{name.lower()}:{name}Protocol",
       f"any server with the protocol of {original}, in containers or with --attach")
      for name, original in PROTOCOLS.items()),
)  # fmt: skip

WORKLOADS = _entries(
    "splitbrain.workloads",
    ("register", "register:Register",
     "reads, writes and compare-and-set on independent keys, checked for linearizability"),
    ("quorum-register", "quorum_register:QuorumRegister",
     "reads and writes of registers with read and write quorums, checked for regularity"),
    ("deletions", "deletions:Deletions",
     "reads, writes and deletes: a deleted value must not come back"),
    ("sessions", "sessions:Sessions",
     "reads and writes of a few keys by sessions that move between nodes"),
    ("causal-chains", "causal_chains:CausalChains",
     "chains of reads and writes across keys, checked for causal consistency"),
    ("list-append", "list_append:ListAppend",
     "transactions that append to lists and read them, checked for an isolation level"),
    ("cart", "cart:ShoppingCart",
     "shopping carts that are changed concurrently and merged: no added item may be lost"),
    ("counter", "counter:Counters",
     "increments, decrements and reads of counters that a few workers share"),
    ("queue", "queue:Queues",
     "enqueues and dequeues: no element may be lost, duplicated or out of order"),
    ("log", "log:Logs",
     "sends to logs with offsets, and consumers that poll them, as in Kafka"),
    ("watch", "watch:Watches",
     "puts, deletes and compactions, and watches that must deliver every change, as in etcd"),
    ("leases", "leases:Leases",
     "keys with a lease, or ephemeral nodes: each lasts as long as promised, and then goes away"),
    ("mutex", "mutex:Mutexes",
     "locks that several clients acquire: only one may hold a lock at a time"),
    ("ping-chains", "ping_chains:PingChains",
     "pings that pass through actors on several nodes, and their replies"),
    ("supervision", "supervision:Supervision",
     "actors that fail or are stopped while they work, and their supervisors"),
    ("set", "set:Sets",
     "adds to sets, and reads of all elements"),
    ("bank", "bank:Bank",
     "transfers between accounts, and reads of all balances: the total must not change"),
    ("unique-ids", "unique_ids:UniqueIds",
     "requests for identifiers: each must be unique"),
    ("long-fork", "long_fork:LongFork",
     "writes of single keys and reads of groups: all readers must see the same order"),
    ("monotonic", "monotonic:MonotonicCounters",
     "counters that only increase: no client may see one decrease"),
    ("accounts", "accounts:Accounts",
     "transfers between accounts that are read one at a time: the total must not change"),
    ("topics", "topics:Topics",
     "publishers and subscribers with all kinds of topic filters"),
    ("membership", "membership:MembershipWorkload",
     "reads of membership views while members change metadata, leave and rejoin"),
    ("commands", "commands:Commands",
     "your own programs, named as in the test templates of Antithesis: see --commands"),
    ("none", "none:NoWorkload",
     "no operations, for tests that use the system's own driver: no history is checked"),
)  # fmt: skip

MAELSTROM_WORKLOADS: Mapping[str, str] = {
    "echo": "maelstrom:Echo",
    "unique-ids": "unique_ids:UniqueIds",
    "broadcast": "maelstrom:Broadcast",
    "g-set": "maelstrom:GSet",
    "g-counter": "maelstrom:GCounter",
    "pn-counter": "maelstrom:PnCounter",
    "lin-kv": "register:Register",
    "txn-list-append": "list_append:ListAppend",
    "txn-rw-register": "maelstrom:TxnRwRegister",
    "kafka": "maelstrom:Kafka",
}
"""Further names of workloads, each with `module:Class`. Hunts use them only if they are named."""

NEMESES = _entries(
    "splitbrain.nemeses",
    ("partition", "partition:Partition",
     "cuts the network: halves, one node, rings, bridges, one way, the leader"),
    ("packets", "packets:Packets",
     "delays, drops, duplicates, corrupts, reorders or rate-limits packets"),
    ("kill", "restarts.process:Kill",
     "kills daemons with SIGKILL and starts them"),
    ("pause", "restarts.process:Pause",
     "pauses daemons with SIGSTOP for a while"),
    ("stop", "restarts.process:Stop",
     "stops daemons with SIGTERM and starts them"),
    ("signal", "signals:SignalProcess",
     "sends a signal to one process of a daemon, by default SIGSTOP to the first"),
    ("restart", "restarts.process:Restart",
     "kills and starts daemons again and again"),
    ("rolling-restart", "restarts.rolling_restart:RollingRestart",
     "stops and starts one node after the other, each once the one before it is ready"),
    ("reboot", "machine:Reboot",
     "restarts machines, alone or together"),
    ("power", "machine:Power",
     "cuts the power of machines, which loses what was not synced"),
    ("pod-delete", "pods:PodDelete",
     "deletes pods of Kubernetes, which their owner replaces"),
    ("pod-evict", "pods:PodEvict",
     "evicts pods of Kubernetes, as far as their disruption budget allows"),
    ("stress", "stress:Stress",
     "keeps hosts busy: computing, holding memory, writing files"),
    ("disk", "disk:Disk",
     "disk faults under the data directories: full, read-only, slow, I/O errors"),
    ("fsync", "disk:Fsync",
     "makes fsync fail and drop the unsynced writes, as Linux does after an I/O error"),
    ("corruption", "corruption:Corruption",
     "corrupts data files: flipped bits, truncation, misdirected and lost writes"),
    ("upgrade", "restarts.upgrade:Upgrade",
     "restarts daemons with another release, build or options, on the same data"),
    ("membership", "membership:Membership",
     "removes members and adds them again, through the system's own requests"),
    ("clock", "clock:Clock",
     "skews wall clocks: jumps, strobes, drift"),
    ("dns", "dns:Dns",
     "breaks name resolution: no answer, slow answers, wrong addresses"),
    ("admin", "admin:Admin",
     "runs the system's own commands under load: defragment, compact, checkpoint, step down"),
    ("file-crash", "file_crash:FileCrash",
     "holds a write, sync or rename of a data file, preferably a rare one, and kills the daemons"),
    ("file-power", "file_crash:FilePower",
     "the same with a power cut, which tears and reorders the writes that were not synced"),
    ("file-error", "file_error:FileError",
     "lets one call on a data file fail, with EIO or ENOSPC"),
    ("thread-pause", "thread_pause:ThreadPauses",
     "pauses single threads at source lines or system calls, which exposes races in a server"),
    ("reset", "reset:Reset",
     "resets connections after a request has arrived, instead of the reply"),
    ("message", "message:MessageFault",
     "loses one request or reply, or kills its client or server at that moment"),
    ("cancel", "cancel:Cancel",
     "makes clients cancel some requests while the system is still working on them"),
    ("failpoint", "failpoint:Failpoint",
     "delays or crashes programs at the failpoints of a build with gofail"),
    ("wipe", "wipe:Wipe",
     "replaces the disk of one node with an empty one, if the system promises to survive that"),
    ("branch", "restarts.branch:Branch",
     "saves an emulated machine at a rare state, from which each seed continues"),
)  # fmt: skip

PACKAGED_IF_USABLE = (
    *("admin", "file-crash", "file-power", "wipe", "reset", "cancel", "failpoint"),
    *("pod-delete", "pod-evict", "thread-pause"),
)
"""Kinds that many systems and clusters lack. A package brings one only to a run that has its facet,
so that the others do not lose turns to it."""
PACKAGES: Mapping[str, tuple[str, ...]] = {
    "network": ("partition", "packets"),
    "process": ("kill", "stop", "pause", "restart"),
    "machine": ("reboot", "power"),
    "storage": ("admin", "file-crash", "file-power", "wipe"),
    "transient": (
        *("partition", "packets", "kill", "stop", "pause", "restart", "stress", "dns"),
        *("admin", "file-crash", "reset", "cancel", "failpoint"),
    ),
    "all": (
        *("partition", "packets", "kill", "stop", "pause", "restart", "reboot", "power"),
        *("stress", "disk", "clock", "membership", "dns"),
        *PACKAGED_IF_USABLE,
    ),
}
"""Packages of nemeses: only faults that a correct system survives, if the cluster supports them.

Those in "transient" leave no damage behind once they are healed and the system has settled. Others
may: wrong clocks leave wrong timestamps, disk faults and power cuts lose data, and a member that
was removed and added again may differ from the others.
"""

CHECKERS = _entries(
    "splitbrain.checkers",
    ("linearizable", "registers.linearizable:Linearizable",
     "every operation takes effect at one instant between its start and its end (Herlihy & "
     "Wing 1990). It is decided as in Gibbons & Korach 1997 if values are unique, by versions,"
     " or by search (Wing & Gong 1993, Lowe 2017, Porcupine)"),
    ("list-append", "transactions.list_append:ListAppend",
     "the isolation level of transactions that append to lists and read them (Adya 1999; "
     "Kingsbury & Alvaro 2020)"),
    ("rw-register", "transactions.rw_register:RwRegister",
     "the isolation level of transactions that write and read registers (Biswas & Enea 2019; "
     "Moldrup & Pavlogiannis 2025)"),
    ("sequential", "registers.sequential:Sequential",
     "one order of all operations keeps the order of each session (Lamport 1979)"),
    ("causal", "registers.causal:Causal",
     "a client that sees an effect also sees its causes: models ccv, cc and cm (Bouajjani, "
     "Enea, Guerraoui & Hamza 2017)"),
    ("read-your-writes", "registers.session_guarantees:ReadYourWrites",
     "a session reads its own writes, or newer values (Terry et al. 1994)"),
    ("monotonic-reads", "registers.session_guarantees:MonotonicReads",
     "a session never reads older values than before (Terry et al. 1994)"),
    ("monotonic-writes", "registers.session_guarantees:MonotonicWrites",
     "a client that sees a write also sees earlier writes of its session (Terry et al. 1994)"),
    ("writes-follow-reads", "registers.session_guarantees:WritesFollowReads",
     "a client that sees a write also sees what its session read before (Terry et al. 1994)"),
    ("linearizable-writes", "registers.linearizable_writes:LinearizableWrites",
     "writes and compare-and-sets are linearizable, whatever reads return (Hunt et al. 2010)"),
    ("regular", "registers.regular:Regular",
     "a read returns the last write that completed before it, or one at its time (Lamport "
     "1986; Shao et al. 2011)"),
    ("staleness", "registers.staleness:Staleness",
     "how stale reads are, in time and in versions; judges by bounds delta_ms and k (Golab, Li"
     " & Shah 2011; Golab, Hurwitz & Li 2013)"),
    ("eventual", "registers.eventual:Eventual",
     "in the end all nodes agree on each register, and none that was written is empty"),
    ("deletions", "registers.deletions:Deletions",
     "deleted values do not come back: regularity with deletes as writes of null (Lamport "
     "1986; Shao et al. 2011)"),
    ("cart", "data_types.cart:Cart",
     "items that were added to a cart and never removed are present at the end (DeCandia et "
     "al. 2007, 4.4)"),
    ("set", "data_types.set:Set",
     "every read of a set returns all elements that were added before it"),
    ("counter", "data_types.counter:Counter",
     "reads of a counter return a value that its increments and decrements allow"),
    ("final-state", "data_types.final_state:FinalState",
     "in the end every node has all acknowledged changes of sets, counters and transactions"),
    ("bank", "transactions.bank:Bank",
     "every read of all accounts has the same total; no account is overdrawn (Jepsen's bank)"),
    ("unique-ids", "data_types.unique_ids:UniqueIds",
     "no identifier is returned twice"),
    ("long-fork", "transactions.long_fork:LongFork",
     "no two reads of a group of keys see writes in opposite orders (Sovran, Power, Aguilera &"
     " Li 2011)"),
    ("comments", "transactions.comments:Comments",
     "a reader of a row also sees all rows acknowledged before its insert began (Jepsen's "
     "causal-reverse)"),
    ("g2", "transactions.g2:G2",
     "of two inserts that exclude each other, only one succeeds (Adya 1999)"),
    ("monotonic", "data_types.monotonic:Monotonic",
     "numbers that only increase, such as timestamps, never decrease"),
    ("accounts", "data_types.accounts:Accounts",
     "the final balances of all accounts add up to the opening total"),
    ("queue", "data_types.queue:Queue",
     "enqueued elements are dequeued once and in order, as far as the model requires it: "
     "total-queue, unordered-queue or fifo-queue (Henzinger, Sezgin & Vafeiadis 2013)"),
    ("log", "data_types.log:Log",
     "entries of a log keep their offsets, and every consumer receives all of them in order "
     "(Jepsen's kafka workload)"),
    ("watch", "data_types.watch:Watch",
     "a watch delivers every change from its start on, once and in order, and reports progress "
     "only after that (etcd's watch guarantees)"),
    ("leases", "data_types.leases:Leases",
     "an item exists until its lease is revoked or expires, and never after that"),
    ("mutex", "data_types.mutex:Mutex",
     "only one client holds a lock at a time, and fencing tokens increase"),
    ("values", "every_run.values:Values",
     "no value is cut, mixed with other bytes, or returned for another key"),
    ("echo", "data_types.echo:Echo",
     "each ping is answered with its own value"),
    ("propagation", "data_types.propagation:Propagation",
     "every node has each element of a set in the end, and how long that took"),
    ("actors", "protocols.actors:Actors",
     "the guarantees of actors, from the nodes' traces: messages at most once and in order, "
     "one at a time, supervision, watching (Agha 1986; Armstrong 2003)"),
    ("delivery", "data_types.delivery:Delivery",
     "subscribers receive their messages: none lost, duplicated or out of order"),
    ("stream", "data_types.stream:Stream",
     "a consumer of a stream receives all messages published while it was subscribed"),
    ("raft", "protocols.raft:Raft",
     "Raft's safety properties, from the nodes' traces (Ongaro & Ousterhout 2014, figure 3)"),
    ("membership", "protocols.membership:Membership",
     "members detect failed ones, and follow SWIM's rules for incarnations (Das, Gupta & "
     "Motivala 2002; quality of detection: Chen, Toueg & Aguilera 2002)"),
    ("stats", "every_run.stats:Stats",
     "counts and latencies; unknown if too few succeeded"),
    ("availability", "every_run.availability:Availability",
     "failures, outages, latency and throughput meet the declared objectives"),
    ("messages", "every_run.messages:Messages",
     "how many messages nodes sent for each operation"),
    ("faults", "every_run.faults:Faults",
     "whether faults of every kind became active and were healed"),
    ("logs", "every_run.logs:Logs",
     "panics and other signs of crashes in the daemons' logs"),
    ("assertions", "protocols.assertions:Assertions",
     "no command of --commands fails, and no assertion of the SDKs of Antithesis"),
    ("recovery", "every_run.recovery:Recovery",
     "whether the system recovers within the time limit after all faults are healed"),
    ("durability", "replicas.durability:Durability",
     "no acknowledged write is lost: the final dumps contain it or a later write (DeCandia et "
     "al. 2007)"),
    ("quorum", "replicas.quorum:Quorum",
     "W distinct replicas had made a write durable when it was acknowledged (Gifford 1979; "
     "DeCandia et al. 2007, 4.5)"),
    ("convergence", "replicas.convergence:Convergence",
     "at the same position in the log, or after healing, replicas are equal (DeCandia et al. 2007, "
     "4.7)"),
    ("siblings", "replicas.siblings:Siblings",
     "a key has exactly the versions that no writer had seen (Preguica et al. 2012)"),
    ("vector-clocks", "replicas.vector_clocks:VectorClocks",
     "vector clocks and dots only grow, also over restarts (Fidge 1988, Mattern 1989)"),
    ("ring", "replicas.ring:Ring",
     "all nodes have the same balanced hash ring, and a change moves as few keys as possible "
     "(Karger et al. 1997)"),
)  # fmt: skip

MODELS = _entries(
    "splitbrain.checkers.registers",
    ("register", "models:Register",
     "one value: read and write"),
    ("cas-register", "models:CasRegister",
     "the same, and compare-and-set"),
    ("keyed-store", "models:KeyedStore",
     "the same, and append to a list or a string"),
    ("mutex", "models:Mutex",
     "a lock: acquire and release"),
    ("fifo-queue", "models:FifoQueue",
     "a queue, first in first out: enqueue and dequeue"),
    ("multi-register", "models:MultiRegister",
     "registers that transactions read and write together"),
    ("map-entry", "models:MapEntry",
     "a keyed store with a delete that returns whether the key existed"),
)  # fmt: skip

# The catalogues of the bugs that can be planted in the reference systems.
BUGS: tuple[str, ...] = (
    "splitbrain.system_under_test.reference.raft.bugs:BUGS",
    "splitbrain.system_under_test.reference.store.bugs:BUGS",
    "splitbrain.system_under_test.reference.actors.bugs:BUGS",
    "splitbrain.system_under_test.reference.pubsub.bugs:BUGS",
    "splitbrain.system_under_test.reference.membership.bugs:BUGS",
)

# The catalogues of the known anomalies of real databases.
FINDINGS: tuple[str, ...] = (
    "splitbrain.system_under_test.databases.etcd.findings:FINDINGS",
    "splitbrain.system_under_test.databases.redis.findings:FINDINGS",
    "splitbrain.system_under_test.databases.postgres.findings:FINDINGS",
    "splitbrain.system_under_test.databases.zookeeper.findings:FINDINGS",
    "splitbrain.system_under_test.databases.rabbitmq.findings:FINDINGS",
    "splitbrain.system_under_test.databases.nats.findings:FINDINGS",
    "splitbrain.system_under_test.databases.galera.findings:FINDINGS",
    "splitbrain.system_under_test.databases.mongodb.findings:FINDINGS",
    "splitbrain.system_under_test.databases.kafka.findings:FINDINGS",
    "splitbrain.system_under_test.databases.cassandra.findings:FINDINGS",
    "splitbrain.system_under_test.databases.hazelcast.findings:FINDINGS",
    "splitbrain.system_under_test.databases.mysql.findings:FINDINGS",
)
