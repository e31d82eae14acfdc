"""The checker of the user's own commands and assertions."""

import random

from splitbrain import catalog
from splitbrain.core.evidence import from_journal
from splitbrain.core.journal import Complete, FaultEvent, Invoke, Observe
from splitbrain.core.verdict import Status

FAILED = {"message": "once", "result": "failed", "place": "pay.go:7", "details": '{"order": 7}'}


class Run:
    """Writes a journal with one record a second."""

    def __init__(self):
        self.records = []

    def add(self, kind, /, **fields):
        self.records.append(kind(time_ns=(1 + len(self.records)) * 10**9, **fields))
        return len(self.records) - 1

    def command(self, f="anytime", status=0, *assertions, name="anytime_a"):
        own = len(self.records)
        invoke = self.add(Invoke, process=own, session=own, f=f, argument=name, node="n1")
        for value in assertions:
            self.add(Observe, session=own, f="assertion", value=value)
        if status is None:
            self.add(Complete, invoke=invoke, outcome="info", error="killed")
        else:
            result = {"status": status, "output": "a\nb"}
            self.add(Complete, invoke=invoke, outcome="ok", result=result)

    def fault(self, state):
        self.add(FaultEvent, fault="kill-1", kind="kill", state=state, resolved={"nodes": ["n1"]})

    def verdict(self, *, is_whole=True):
        if is_whole:
            invoke = self.add(Invoke, process=999, session=999, f="assertions", node="n1")
            self.add(Complete, invoke=invoke, outcome="ok")
        return catalog.checker("assertions", {}).check(from_journal(self.records))


def test_failures_have_their_place_output_and_faults():
    run = Run()
    run.fault("active")
    run.command("anytime", 0, FAILED)
    run.fault("healed")
    run.add(Observe, session=1, f="assertion", key="n2", value={**FAILED, "age_s": 1.5})
    run.command("eventually", -11, name="eventually_a")
    failed = "'once' failed at pay.go:7 with {\"order\": 7}"
    assert [item.explanation for item in run.verdict().anomalies] == [
        f"{failed}, in anytime_a, during kill-1 on n1; its output: a | b",
        f"{failed}, in a daemon on n2, during kill-1 on n1",
        "eventually_a ended by signal 11, during no fault; its output: a | b",
    ]


def test_a_run_that_missed_its_faults_or_its_end_is_unknown():
    run = Run()
    run.command()
    run.fault("active")
    first, second = run.verdict(is_whole=False).reasons
    assert first == "no command ran during a fault"
    assert second.startswith("the run ended before")


def test_random_runs_are_judged_as_by_the_definition():
    statuses = set()
    for seed in range(200):
        rng, run, commands = random.Random(seed), Run(), []
        for _ in range(rng.randrange(5)):
            name, status = rng.choice("ab"), rng.choice([0, 0, 0, 0, None, None, 1])
            result = rng.choice(["reached", "missed"] * 4 + ["failed"])
            run.command("anytime", status, {**FAILED, "result": result}, name=name)
            commands.append((name, status, result))
        names, statuses_of, results = (*zip(*commands, strict=True),) or ((), (), ())
        ended = {name for name, status, _ in commands if status == 0}
        expected = Status.VALID if "reached" in results and ended == {*names} else Status.UNKNOWN
        verdict = run.verdict()
        is_broken = 1 in statuses_of or "failed" in results
        assert verdict.status is (Status.INVALID if is_broken else expected), seed
        assert verdict.stats["goals"].get("once", False) == ("reached" in results)
        statuses.add(verdict.status)
    assert statuses == {*Status}
