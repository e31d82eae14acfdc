"""Final reads are repeated for a user's checker only if that could mend its verdict."""

from dataclasses import replace

import pytest
from analysis.recovery.defective_store import BOUND_S
from analysis.recovery.order_store import ALL_DOWN, CUT, Orders, plan_for
from analysis.recovery.shops import FIXED_KEYS
from timed_runs import ns, op, timed_run

from splitbrain import Anomaly, Checker, Need, Verdict
from splitbrain.checkers.shared.adapter import adapt_checker
from splitbrain.checkers.shared.final_view import select_evidence
from splitbrain.core.evidence import RETRIES_FACT
from splitbrain.core.verdict import found_anomalies
from splitbrain.engine.verdicts.missing_data import find_curable_anomalies
from splitbrain.engine.verdicts.unmendable import ignores_final_reads
from splitbrain.runs.simulate import simulate


def done(evidence, f):
    return [it for it in evidence.history if it.took_effect and it.f == f]


def final_audits(evidence):
    return [it for it in done(evidence, "audit") if it.start_ns >= evidence.phase_start_ns("final")]


def lacking(evidence, audits):
    shown = {item for audit in audits for item in audit.result or ()}
    return [order for order in done(evidence, "order") if order.argument not in shown]


def audits_that_lack(evidence):
    orders = done(evidence, "order")
    return [
        audit
        for audit in final_audits(evidence)
        if {it.argument for it in orders if it.key == audit.key} - {*(audit.result or ())}
    ]


def last_audits(evidence):
    return {audit.key: audit for audit in done(evidence, "audit")}.values()


def orders_in_no_list(evidence):
    shown = set()
    for audit in final_audits(evidence):
        match audit.result:
            case [*items]:
                shown.update(items)
    return [order for order in done(evidence, "order") if order.argument not in shown]


def orders_not_in_column(evidence):
    history = evidence.history
    rows = (
        history.is_f("audit") & (history.start_ns >= evidence.phase_start_ns("final"))
    ).nonzero()
    shown = {item for row in rows[0] for item in history.result.value(row) or ()}
    return [order for order in done(evidence, "order") if order.argument not in shown]


def orders_lacking_by_key(evidence):
    parts = (evidence.with_history(history) for _, history in evidence.history.by_key())
    return [order for part in parts for order in lacking(part, final_audits(part))]


def audits_before_a_loss(evidence):
    """Blame each audit after an order that no audit has, even those of the load."""
    lost = lacking(evidence, done(evidence, "audit"))
    return [it for it in done(evidence, "audit") if any(o.start_ns < it.start_ns for o in lost)]


# Each shape returns the operations that are wrong.
UNMENDABLE = {
    "an order": lambda evidence: done(evidence, "order")[:1],
    "an audit of the load": lambda evidence: done(evidence, "audit")[:1],
}
LOSSES = {
    "in no final audit": lambda evidence: lacking(evidence, final_audits(evidence)),
    "in no audit": lambda evidence: lacking(evidence, done(evidence, "audit")),
    "not in the last audit": lambda evidence: lacking(evidence, last_audits(evidence)),
    "empty last audit": lambda evidence: [it for it in last_audits(evidence) if it.result is None],
    "matched": orders_in_no_list,
    "by column": orders_not_in_column,
    "by key": orders_lacking_by_key,
    "each audit before a loss": audits_before_a_loss,
    "the first audit before a loss": lambda evidence: audits_before_a_loss(evidence)[:1],
}
SHAPES = {**UNMENDABLE, **LOSSES, "each audit that lacks": audits_that_lack}


class Shaped(Checker):
    name = "shaped"
    needs = (Need.HISTORY,)

    def __init__(self, shape, cites, relies):
        self.find, self._cites, self.relies_on_final_reads = SHAPES[shape], cites, relies

    def check(self, evidence):
        return Verdict.of(
            [
                Anomaly(name="wrong", explanation="wrong", operations=(it,) if self._cites else ())
                for it in self.find(evidence)
            ]
        )


class AuditedOrders(Orders):
    """The load audits too, so that checkers see every round of final reads."""

    async def process(self, client):
        await client.call("audit", client.rng.choice(FIXED_KEYS))
        await super().process(client)

    def checkers(self, load):
        return [Shaped(load.params["shape"], load.params.get("cites"), load.params.get("relies"))]


def run_of(store, late_s=0.0, schedule=ALL_DOWN, **parameters):
    changes = {"workload": f"{__file__}:AuditedOrders", "parameters": parameters}
    plan = plan_for(store, "set", {"amount": late_s}, schedule=schedule)
    run = simulate(replace(plan, **changes))
    assert run.failure is None
    return run


def count_anomalies(run):
    return len([*found_anomalies(run.verdicts)])


def measure_final_phase_s(run):
    """Return for how long the run read, before it began its retries."""
    until_ns = run.evidence.phase_start_ns("retry") or run.evidence.history.start_ns.max()
    return (until_ns - run.evidence.phase_start_ns("final")) / 1e9


@pytest.mark.thorough
@pytest.mark.parametrize("cites", [True, False])
@pytest.mark.parametrize("shape", UNMENDABLE)
def test_an_anomaly_of_the_load_needs_no_further_reads(shape, cites):
    run = run_of("Healthy", schedule=CUT, shape=shape, cites=cites)
    assert count_anomalies(run) == 1
    assert "last_reads_ns" not in run.evidence.facts


@pytest.mark.parametrize("cites", [True, False])
def test_a_checker_that_rejects_each_read_gets_no_more_anomalies_from_the_wait(cites):
    run = run_of("Forgetful", shape="each audit that lacks", cites=cites)
    first_answers = {(it.key, it.node) for it in audits_that_lack(run.evidence)}
    assert 0 < count_anomalies(run) <= len(first_answers)


@pytest.mark.thorough
@pytest.mark.parametrize("cites", [True, False])
@pytest.mark.parametrize("shape", LOSSES)
def test_data_that_appears_just_before_the_bound_is_found(shape, cites):
    run = run_of("SlowToLoad", BOUND_S - 0.2, shape=shape, cites=cites)
    assert run.valid, run.verdicts


def test_a_short_wait_also_withdraws_what_the_load_says_about_the_same_write():
    operations = [op(0, f="write"), op(1, f="read"), op(2, f="read"), op(6, f="read")]
    run = timed_run(operations, phases={"main": 0, "final": 5}, facts={RETRIES_FACT: {}})
    write, read, other_read, final_read = run.history
    cited = [(write, read), (write, final_read), (other_read,)]
    found = [Anomaly(name="wrong", explanation="wrong", operations=it) for it in cited]
    checker = Shaped("an order", cites=False, relies=None)
    curable = find_curable_anomalies(checker, Verdict.of(found), run)
    assert [anomaly.operations for anomaly in curable] == cited[:2]


@pytest.mark.thorough
def test_a_checker_that_declares_its_reliance_always_gets_the_bound():
    assert run_of("SlowToLoad", BOUND_S - 0.2, shape="each audit that lacks", relies=True).valid
    run = run_of("Healthy", schedule=CUT, shape="an order", relies=True)
    assert measure_final_phase_s(run) > BOUND_S * 0.75


@pytest.mark.parametrize("applied", [True, False])
def test_a_checker_may_miss_data_from_outcomes_alone(applied):
    run = timed_run([op(0, f="order"), op(5, applied=applied)], phases={"main": 0, "final": 5})
    assert ignores_final_reads(Shaped("an order", cites=False, relies=None), run) == applied


def test_a_checker_sees_each_change_of_an_answer_but_no_repetition():
    answers = [1, 1, 2, 1, 1]
    reads = [op(5 + number, result=answer) for number, answer in enumerate(answers)]
    run = timed_run([op(0), *reads], phases={"main": 0, "final": 4}, facts={"last_reads_ns": ns(9)})
    seen = select_evidence(adapt_checker(Shaped("an order", cites=False, relies=None)), run)
    assert [read.result for read in seen.history] == [None, 1, 2, 1]
