"""Logs made of random snippets, for the checker `logs`.

Its heuristics decide which lines are one crash, and which crash led to an exit. They depend on
the order of reports and the distances between them, so the snippets are few and the orders many.
"""

# mypy: disable-error-code="import-not-found"
# The modules of the tests have no types.

import random
from dataclasses import dataclass

import msgspec
from timed_runs import fault, op, timed_run

from compare_verdicts.judgement import Judgement, summarize
from splitbrain.checkers.every_run.logs import Logs
from splitbrain.core.evidence import ExpectedEvidence, Log
from splitbrain.core.rules import Rule

REPORTS = (
    "panic: no term\n\ngoroutine 1 [running]:\nmain.load()\n\t/src/disk.go:7 +0x1d",
    "thread 'worker' panicked at 'no term', a.rs:1:2",
    "thread 'main' panicked at src/log.rs:4:9:\nindex out of bounds",
    'Exception in thread "worker" a.BError: x\n\tat kv.Disk.load(Disk.java:7)',
    'Exception in thread "main" a.CError: y\n\tat kv.Main.run(Main.java:3)',
    'Traceback (most recent call last):\n  File "kv.py", line 3, in load\nKeyError: 7',
    'Traceback (most recent call last):\n  File "kv.py", line 9, in ask\nConnectionResetError',
    "raft.c:12: apply: Assertion `index > 0' failed.",
    "terminate called after throwing an instance of 'std::bad_alloc'",
    "FATAL no term",
    "FATAL giving up",
    "write: no space left on device",
)
ENDINGS = (
    "Aborted (core dumped)",
    "Segmentation fault (core dumped)",
    *(f"splitbrain: it ended by itself with status {status}" for status in (1, 101, -6, -11)),
    "splitbrain: it ended by itself",
)
CHATTER = tuple("\n".join(["serving"] * count) for count in (1, 2, 4, 5, 6, 12))
EFFECTS = {"disk": {"denies-writes": ["n1"]}, "partition": {}}


@dataclass(frozen=True, kw_only=True)
class RandomLog:
    """The logs of one daemon, and what else the checker knows about the run."""

    texts: tuple[str, ...]
    fault: str | None
    is_down: bool
    """Whether the daemon no longer ran at the end."""
    marks_exits: bool
    alarming: tuple[str, ...]

    def judge(self) -> Judgement:
        logs = tuple(
            Log(node="n1", daemon=f"db.{number}" if number else "db", text=text)
            for number, text in enumerate(self.texts)
        )
        down_note = Rule.DOWN_DAEMON.record("down", node="n1", daemon="db").to_note(0)
        evidence = timed_run(
            [op(0)],
            [fault(self.fault, 1, 2, effects=EFFECTS[self.fault])] if self.fault else [],
            notes=[down_note] if self.is_down else [],
            logs=logs,
            expected=ExpectedEvidence(marks_exits=self.marks_exits),
        )
        verdict = msgspec.to_builtins(Logs(alarming=self.alarming).check(evidence))
        return summarize({"status": verdict["status"], "verdicts": {"logs": verdict}})


def draw_log(seed: int) -> RandomLog:
    """Return the same log for the same seed."""
    rng = random.Random(seed)
    return RandomLog(
        texts=tuple(_draw_text(rng) for _ in range(rng.choice((1, 1, 1, 2)))),
        fault=rng.choice((None, None, *EFFECTS)),
        is_down=rng.random() < 0.25,
        marks_exits=rng.random() < 0.8,
        alarming=rng.choice(((), ("^FATAL",))),
    )


def _draw_text(rng: random.Random) -> str:
    # One crash makes a log invalid, so a long log would hide how the other snippets are judged.
    kinds = rng.choices((REPORTS, ENDINGS, CHATTER), weights=(2, 1, 1), k=rng.randint(2, 5))
    return "\n".join(rng.choice(snippets) for snippets in kinds)
