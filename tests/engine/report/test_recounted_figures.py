"""Recount the figures of reports from random histories, with more losses than a report shows."""

import random
from collections import Counter
from dataclasses import replace
from pathlib import Path

import pytest
from scaling import scaled

from splitbrain import catalog
from splitbrain.core.evidence import from_history
from splitbrain.core.history import History
from splitbrain.core.journal import Phase
from splitbrain.core.operation import Operation, Outcome
from splitbrain.core.run import RunResult
from splitbrain.engine.report.glyphs import UNICODE
from splitbrain.engine.report.headline import about, verdict_reasons

TIMES = UNICODE.times


def result_of(checker: str, load: list, final: list) -> RunResult:
    """Judge operations (f, key, argument, result, outcome) that come one after another."""
    history = History.of(
        Operation(
            process=at, session=at, f=f, key=key, argument=argument, result=result,
            outcome=Outcome(outcome), invoke_index=3 * at, complete_index=3 * at + 1,
        )
        for at, (f, key, argument, result, outcome) in enumerate([*load, *final])
    )  # fmt: skip
    phase = 3 * len(load) - 1, Phase(name="final", time_ns=0, settled=True)
    evidence = replace(from_history(history), phases=(phase,))
    verdict = catalog.checker(checker, {}).check(evidence)
    verdicts = {checker: verdict}
    return RunResult(
        label="run", path=Path("run"), status=verdict.status, verdicts=verdicts, evidence=evidence
    )


def headline(result: RunResult) -> list[str]:
    return [reason.text for reason in verdict_reasons(result, UNICODE)]


def test_lost_elements_are_counted_by_their_outcome():
    for seed in range(scaled(100)):
        rng, load, final, lost = random.Random(seed), [], [], Counter()
        fragile = rng.choice([("ok",), ("info",), ("ok", "info")])
        for key in range(rng.randint(6, 12)):
            outcomes = ["ok", "info", *rng.choices(["ok", "info", "fail"], k=rng.randint(0, 9))]
            load += [("add", key, item, None, outcome) for item, outcome in enumerate(outcomes)]
            held = [item for item, outcome in enumerate(outcomes) if outcome != "fail"]
            gone = [n for n in held if outcomes[n] in fragile and (n < 2 or rng.random() < 0.5)]
            load.append(("read", key, None, held, "ok"))
            final.append(("read", key, None, [item for item in held if item not in gone], "ok"))
            lost.update(outcomes[item] for item in gone)
        acknowledged = sum(f == "add" and outcome == "ok" for f, *_, outcome in load)
        texts = {
            "ok": f"{lost['ok']} of {acknowledged} acknowledged writes were lost",
            "info": f"{lost['info']} unacknowledged writes were read and then lost",
        }
        result = result_of("set", load, final)
        assert headline(result) == [
            f"set: lost-element {TIMES}{lost.total()}",
            "; ".join(texts[outcome] for outcome in fragile),
        ]
        counts = Counter(outcome for *_, outcome in [*load, *final])
        lines = " ".join(about(result, UNICODE))
        assert f"{counts.total()} operations: {counts['ok']} ok" in lines
        assert f"{counts['info']} outcome unknown" in lines


@pytest.mark.parametrize("checker", ["linearizable", "regular"])
def test_every_register_that_lost_a_write_is_counted(checker):
    for seed in range(scaled(50)):
        rng, load, final = random.Random(seed), [], []
        lost = rng.sample(range(40), rng.randint(2, 40))
        for key in range(40):
            last = rng.randint(1, 3)
            load += [("write", key, value, None, "ok") for value in range(1, last + 1)]
            load.append(("write", key, 9, None, rng.choice(["fail", "info"])))
            final += [("read", key, None, (last - 1 or None) if key in lost else last, "ok")] * 2
        assert headline(result_of(checker, load, final)) == [
            f"{checker}: lost-write {TIMES}{len(lost)}",
            f"at least {len(lost)} of {len(load) - 40} acknowledged writes were lost",
        ]


@pytest.mark.parametrize("checker", ["log", "queue"])
def test_every_lost_message_is_counted(checker):
    for seed in range(scaled(50)):
        rng, load, final, lost = random.Random(seed), [], [], 0
        for key in range(rng.randint(8, 16)):
            kept = [*sorted(rng.sample(range(5), rng.randint(0, 4))), 5]
            lost += 6 - len(kept)
            if checker == "log":
                load += [("send", key, item, item, "ok") for item in range(6)]
                final.append(("poll", key, 0, [[item, item] for item in kept], "ok"))
                final.append(("poll", key, 6, [], "ok"))
            else:
                load += [("enqueue", key, item, None, "ok") for item in range(6)]
                final.append(("drain", key, None, kept, "ok"))
        text = headline(result_of(checker, load, final))[-1].removeprefix("at least ")
        assert text == f"{lost} of {len(load)} acknowledged writes were lost"


@pytest.mark.parametrize(("keys", "count"), [(10, "10"), (27, "10+")])
def test_a_display_limit_is_not_given_as_a_count(keys, count):
    steps = (("write", 1, None), ("read", None, None), ("read", None, 1))
    load = [
        (f, key, argument, result, "ok") for key in range(keys) for f, argument, result in steps
    ]
    assert headline(result_of("linearizable", load, [])) == [
        f"linearizable: stale-read {TIMES}{count}"
    ]
