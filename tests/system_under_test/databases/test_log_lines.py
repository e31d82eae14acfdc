"""Which lines of the databases' logs are alarming; the lines are from real runs."""

import pytest

from splitbrain import catalog
from splitbrain.checkers.every_run.logs import Logs
from splitbrain.core.evidence import Evidence, Log

NO_SOCKET = 'Cannot invoke "java.net.Socket.isClosed()" because "this.learner.sock" is null'
SEVERE = (
    "ERROR [SyncThread:1:ZooKeeperCriticalThread] Severe unrecoverable error, from thread : "
    "SyncThread:1 "
)


@pytest.mark.parametrize(
    ("system", "line", "is_alarming"),
    [
        ("zookeeper", f"{SEVERE}java.io.IOException: No space left on device", True),
        ("zookeeper", f"{SEVERE}java.net.SocketException: Broken pipe", False),
        ("zookeeper", f"{SEVERE}java.lang.NullPointerException: {NO_SOCKET}", False),
        ("etcd", "panic: failed to find local ID bc07c0d2317b056e in cluster ca04ab1596b4", False),
        ("etcd", '{"level":"panic","msg":"failed to find local ID in cluster members"}', False),
        ("etcd", '{"level":"fatal","msg":"listener failed","error":"server is stopping"}', False),
        ("etcd", '{"level":"fatal","msg":"listener failed","error":"too many open files"}', True),
        ("etcd", '{"level":"fatal","error":"cannot fetch cluster info from peer urls: x"}', False),
        ("postgres", "PANIC:  could not locate a valid checkpoint record", True),
        ("patroni", "PANIC:  WAL contains references to invalid pages", True),
        ("postgres", "LOG:  server process (PID 71) was terminated by signal 11: x", True),
        ("postgres", "LOG:  server process (PID 71) was terminated by signal 9: Killed", False),
        ("etcd", "panic: tocommit(7) is out of range [lastIndex(3)]", True),
        ("etcd", "2026-01-02 10:11:12.131415 C | etcdserver: read wal error (walpb: crc)", True),
        ("etcd", '{"level":"fatal","ts":"2026-01-02T10:11:12Z","msg":"failed to open WAL"}', True),
        ("etcd", "2026-01-02 10:11:12.131415 E | etcdserver: publish error: timed out", False),
        ("redis", "=== REDIS BUG REPORT START: Cut & paste starting from here ===", True),
        ("redis", "=== VALKEY BUG REPORT START: Cut & paste starting from here ===", True),
        ("redis", "9:M 02 Jan 2026 10:11:12.131 # Redis 7.0.15 crashed by signal: 11", True),
        ("redis", "9:M 02 Jan 2026 10:11:12.131 # === ASSERTION FAILED ===", True),
        ("redis", "9:M 02 Jan 2026 10:11:12.131 # Guru Meditation: bad type #object.c:526", True),
        ("redis", "9:signal-handler (17) Received SIGTERM scheduling shutdown...", False),
        (
            "redis",
            "9:C 02 Jan 2026 10:11:12.131 # WARNING Memory overcommit must be enabled!",
            False,
        ),
        ("nats", "[9] 2026/01/02 10:11:12.131415 [FTL] Can't start JetStream: no space", True),
        ("nats", "[9] 2026/01/02 10:11:12.131415 [INF] Initiating Shutdown...", False),
        ("kafka", "2026-01-02T10:11:12,131 ERROR [main:x] Encountered fatal fault: caught", True),
        ("cassandra", "ERROR [main] JVMStabilityInspector - Exiting due to error", True),
        ("mongodb", '{"s":"F",  "c":"ASSERT",   "id":23089,   "msg":"Fatal assertion"}', True),
        ("rabbitmq", "BOOT FAILED", True),
        ("rabbitmq", "Kernel pid terminated (application_controller) (shutdown)", True),
        ("rabbitmq", 'eheap_alloc: Cannot allocate 229520 bytes of memory (of type "heap").', True),
        ("rabbitmq", "2026-01-02 10:11:12.13+00:00 [notice] <0.9.0> SIGTERM received", False),
        ("mysql", "2026-01-02T10:11:12Z UTC - mysqld got signal 11 ;", True),
        ("mysql", "[ERROR] [MY-011906] [InnoDB] Database page corruption on disk", True),
        ("mysql", "[ERROR] [MY-011496] [Repl] This server is not able to reach a majority", False),
        ("zookeeper", "ERROR [main:QuorumPeerMain] Unexpected exception, exiting abnormally", True),
        ("zookeeper", "WARN [main:QuorumPeer] PeerState set to LOOKING", False),
    ],
)
def test_a_line_is_alarming_or_not(system, line, is_alarming):
    assert is_alarming is not is_quiet(system, line)


ORDINARY = {
    "etcd": (
        "2026-01-02 10:11:12.1 N | pkg/osutil: received terminated signal, shutting down...",
        "2026-01-02 10:11:12.1 E | rafthttp: failed to read 7ae on stream Message (EOF)",
        "2026-01-02 10:11:12.1 W | rafthttp: failed to process raft message (raft: stopped)",
    ),
    "redis": (
        "9:M 02 Jan 2026 10:11:12.131 # Connection with replica 10.77.0.12:6379 lost.",
        "9:S 02 Jan 2026 10:11:12.131 * MASTER aborted replication with an error: LOADING",
    ),
    "mongodb": (
        r'{"s":"F",  "msg":"Writing fatal message","attr":{"message":"\n"}}',
        '{"s":"W",  "c":"REPL",     "id":21120,   "msg":"Oplog fetcher returned error"}',
        '{"s":"I",  "c":"ROLLBACK", "id":6984700, "msg":"Operations reverted by rollback"}',
    ),
    "nats": (
        "[9] 2026/01/02 10:11:12.1 [ERR] JetStream out of resources, will be DISABLED",
        "[9] 2026/01/02 10:11:12.1 [ERR] Error trying to connect to route (attempt 1): refused",
    ),
    "rabbitmq": (
        "2026-01-02 10:11:12.1+00:00 [error] <0.9.0> ** {port_died,normal}",
        "2026-01-02 10:11:12.1+00:00 [error] <0.9.0> ** Generic server <0.9.0> terminating",
        "2026-01-02 10:11:12.1+00:00 [info] <0.9.0> Memory high watermark set to 953 MiB",
    ),
    "zookeeper": (
        "2026-01-02 10:11:12,1 WARN  [NIOWorkerThread-1:NIOServerCnxn] Unexpected exception ",
        "java.net.SocketException: Socket closed",
        "2026-01-02 10:11:12,1 WARN  [RecvWorker:3] Connection broken for id 3, my id = 1 ",
    ),
}


@pytest.mark.parametrize(
    ("system", "line"), [(system, line) for system, lines in ORDINARY.items() for line in lines]
)
def test_lost_peers_and_clients_are_not_crashes(system, line):
    assert is_quiet(system, line)


@pytest.mark.parametrize(
    ("prefix", "reason", "is_ordinary"),
    [
        ("", "exit:terminating", True),
        ("2026-01-02 10:11:12.1+00:00 [error] <0.506.0> ", "exit:terminating", True),
        ("", "error:{badmatch,{error,eacces}}", False),
    ],
)
def test_a_broker_that_is_stopped_while_it_starts_has_not_crashed(prefix, reason, is_ordinary):
    message = ("", "BOOT FAILED", "===========", "Exception during startup:", "", reason, "")
    text = "\n".join(f"{prefix}{line}\x1b[0m" for line in message)
    assert is_quiet("rabbitmq", text) is is_ordinary


@pytest.mark.parametrize(("reason", "is_ordinary"), [("exit:terminating", True), ("badarg", False)])
def test_a_failed_boot_is_judged_by_its_logged_copy_if_the_two_are_mixed(reason, is_ordinary):
    message = ("", "BOOT FAILED", "===========", "Exception during startup:", "", reason, "")
    logged = [f"2026-01-02 10:11:12.13+00:00 [error] <0.144.0> {line}" for line in message]
    assert is_quiet("rabbitmq", "\n".join((*message[:5], *logged, *message[5:]))) is is_ordinary


@pytest.mark.parametrize("system", ["postgres", "patroni"])
@pytest.mark.parametrize(
    ("line", "is_damage"),
    [
        ("LOG:  invalid magic number 0000 in log segment 00000001000000000000000C", False),
        ("LOG:  invalid magic number 0000 in WAL segment 00000001000000000000000C", False),
        ("LOG:  invalid magic number 7F3A in log segment 00000001000000000000000C", True),
        ("ERROR:  invalid magic number 0000 in log segment 00000001000000000000000C", True),
    ],
)
def test_an_unwritten_page_at_the_end_of_the_wal_is_no_damage(system, line, is_damage):
    assert any("damaged" in text for text in verdict_of(system, line).warnings) == is_damage


def is_quiet(system, line):
    """Return whether the checker of logs accepts a line of a system."""
    return verdict_of(system, line).valid


def verdict_of(system, line):
    lines = catalog.system(system, {}, seed=0).log_lines
    checker = Logs(alarming=lines.alarming, ordinary=lines.ordinary)
    log = Log(node="n1", daemon=system, text=f"INFO begins\n{line}\n")
    return checker.check(Evidence(logs=(log,)))
