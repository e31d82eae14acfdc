"""What the sweep of each subject must find. Any other finding is a false alarm, or a new defect."""

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from splitbrain.engine.store.sweep_file import Finding


@dataclass(frozen=True)
class Defect:
    """A defect that is confirmed in the library's source, and the signs by which it shows."""

    name: str
    symptom: str
    """A regular expression for the symptom of its findings."""
    trial: str
    """A regular expression that is searched in the names of a finding's trials."""
    is_required: bool = True
    """If not, a sweep may miss it, as it needs a race."""
    text: str = ""
    """A regular expression that is searched in the text of its findings."""

    def explains(self, finding: Finding) -> bool:
        """Return whether the finding has the signs of this defect."""
        has_trial = any(re.search(self.trial, name) for name in finding.trials)
        has_text = re.search(self.text, finding.failure.text) is not None
        has_symptom = re.fullmatch(self.symptom, finding.failure.symptom) is not None
        return has_trial and has_text and has_symptom


_LOSS = "lost-write|stale-read"
_TORN_DATABASE = Defect(
    "torn database", "no-recovery", "torn-write@.*/snap/db", text="open database"
)
_NO_VOTERS = Defect("no voters", "no-recovery", "kill@.*/member/wal/", text="does not serve")
_PURGED = Defect("purged message returns", _LOSS, "@", text='key "k1" returned "')
_EMPTY_LOG = Defect("empty log", "no-recovery", r"kill@.*/log\.", text="exits")
_UNSYNCED_SNAPSHOT = Defect("unsynced snapshot", "no-recovery", "(data|names)-lost@", text="exits")

DEFECTS: Mapping[str, Sequence[Defect]] = {
    "test_lock.py::test_lock": (
        Defect("free lock refused", "LockError", "SET"),
        Defect("release denied", "LockNotOwnedError", "EVALSHA"),
        Defect("script lost", "NoScriptError", "server-killed@.*EVALSHA", is_required=False),
    ),
    "test_checkout.py::test_checkout": (),
    "test_checkout.py::test_checkout_with_bug": (
        Defect("planted bug", "assertion", "COMMIT|shipments"),
    ),
    "test_dramatiq.py::test_dramatiq": (
        Defect("stranded job", "timeout", "@worker/.*reply=queue_name"),
    ),
    "test_celery.py::test_celery": (
        Defect("lost job", "timeout", "@worker/.*(BRPOP|ZADD)"),
        Defect("AttributeError", "AttributeError", "@clients/"),
    ),
    "test_saq.py::test_saq": (),
    "test_saq.py::test_saq_after_a_kill": (
        Defect("job lost in recovery", "timeout", "@worker/.*(LREM|GET|PSUBSCRIBE)"),
    ),
    "test_huey.py::test_huey": (Defect("documented loss", "timeout", "@worker/.*(BRPOP|HMGET)"),),
    "test_alembic.py::test_alembic": (),
    "test_django.py::test_django": (),
    "test_procrastinate.py::test_procrastinate": (
        Defect("job stays `doing`", "timeout", "@worker/.*finish_job"),
    ),
    "test_pgqueuer.py::test_pgqueuer": (),
    "test_dbos.py::test_dbos": (),
    "test_rq.py::test_rq": (),
    "stores/test_libraries.py::test_rosedb": (
        Defect("torn record", "no-recovery", "torn-write@.*SEG", text="invalid crc|out of range"),
    ),
    "stores/test_libraries.py::test_fjall": (
        Defect("empty version", "no-recovery", "/version/", text="InvalidVersion"),
    ),
    "stores/test_libraries.py::test_fjall_with_errors": (
        Defect("writes after an error", _LOSS, "io-error@.*write/journals"),
    ),
    "stores/test_redis.py::test_redis": (),
    "stores/test_redis.py::test_redis_tenfold": (),
    "stores/test_redis.py::test_redis_waitaof[7.4.0]": (
        Defect("early WAITAOF", _LOSS, "(data|names)-lost@"),
    ),
    "stores/test_redis.py::test_redis_waitaof[8.8.0]": (),
    "stores/test_nats.py::test_nats[2.10.22]": (
        Defect("new stream vanishes", _LOSS, "create/.*meta.sum", text='"start" returned null'),
        Defect("update loses the stream", _LOSS, "meta.inf/2", text='"k0" returned null'),
    ),
    "stores/test_nats.py::test_nats[2.15.4]": (_PURGED,),
    "stores/test_etcd.py::test_etcd[3.7.5]": (_NO_VOTERS, _TORN_DATABASE),
    "stores/test_etcd.py::test_etcd_tenfold": (_NO_VOTERS, _TORN_DATABASE),
    "stores/test_etcd.py::test_etcd[3.5.0]": (
        _NO_VOTERS,
        _TORN_DATABASE,
        Defect("reply before the sync", _LOSS, "@"),
    ),
    "stores/test_zookeeper.py::test_zookeeper[3.9.1]": (_EMPTY_LOG, _UNSYNCED_SNAPSHOT),
    "stores/test_zookeeper.py::test_zookeeper[3.10.0]": (_UNSYNCED_SNAPSHOT,),
    "stores/test_etcd.py::test_etcd_defragment[3.5.0]": (
        _TORN_DATABASE,
        Defect("revisions diverge", ".*diverge.*", "@n1/.*db.tmp"),
    ),
    "stores/test_etcd.py::test_etcd_defragment[3.7.5]": (_TORN_DATABASE,),
    "stores/test_etcd.py::test_etcd_catch_up": (
        _TORN_DATABASE,
        Defect("lost snapshot", f"{_LOSS}|.*diverge.*", "names-lost@"),
    ),
    "stores/test_zookeeper.py::test_zookeeper_catch_up": (_EMPTY_LOG, _UNSYNCED_SNAPSHOT),
}
"""By the id of the test, roughly from the quickest sweep to the slowest."""

FAULTS = {"stores/test_libraries.py::test_fjall_with_errors": "io-error@n1/write/journals/*"}
"""For the subjects that do not get all the usual faults of their kind."""
