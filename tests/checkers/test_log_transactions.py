"""Operations of several sends and polls: specimens, and a comparison with brute force."""

import json
from itertools import permutations
from pathlib import Path
from random import Random

import pytest
from scaling import scaled

from splitbrain.checkers.data_types.log import Log
from splitbrain.core.evidence import from_history
from splitbrain.formats.export import write_history
from splitbrain.formats.read import read_history

SPECIMENS = Path(__file__).parents[1] / "testdata" / "log"
OWN = {"int-nonmonotonic-send", "precommitted-read", "G1c", "G1c-realtime"}
LEVELS = ("read_committed", "read_uncommitted")


def judge(path: Path, level: str = "read_committed"):
    imported = read_history(path)
    return Log(isolation_level=level).check(from_history(imported.history, **imported.facts))


@pytest.mark.thorough(after=2)
@pytest.mark.parametrize("path", sorted(SPECIMENS.glob("*.edn")), ids=lambda path: path.stem)
def test_specimens(path, tmp_path):
    """Each is named ANOMALY.edn, or ANOMALY.uncommitted.edn if `read_uncommitted` allows it."""
    names = {path.name.partition(".")[0]} - {"valid"}
    assert {item.name for item in judge(path).anomalies} == names
    weaker = judge(path, "read_uncommitted")
    assert weaker.valid is (not names or ".uncommitted" in path.name)
    has_hint = any("isolation_level" in reason for reason in judge(path).reasons)
    assert has_hint is (".uncommitted" in path.name)
    imported = read_history(path)
    write_history(imported.history, tmp_path / "again.edn", imported.facts)
    assert {item.name for item in judge(tmp_path / "again.edn").anomalies} == names


def test_a_cycle_is_explained_step_by_step():
    (found,) = judge(SPECIMENS / "G1c-realtime.uncommitted.edn").anomalies
    assert [item.f for item in found.operations].count("poll") == 2
    assert "is in one transaction with" in found.explanation
    assert "had ended before" in found.explanation


@pytest.mark.parametrize(
    ("sent", "polled"),
    [(key, key) for key in ('"8"', "8", '"~8"', '"true"', ":a", '":a"', '["t" 0]', "1.5", '"[1]"')]
    + [('"8"', ":8"), ('"8"', "8"), ("8", ":8")],
)
def test_the_key_of_a_poll_names_the_log_of_the_send(tmp_path, sent, polled):
    (tmp_path / "h.edn").write_text(f"""
        {{:process 0, :type :invoke, :f :send, :value [[:send {sent} 1]]}}
        {{:process 0, :type :ok, :f :send, :value [[:send {sent} [0 1]]]}}
        {{:process 0, :type :invoke, :f :poll, :value [[:poll]]}}
        {{:process 0, :type :ok, :f :poll, :value [[:poll {{{polled} [[0 1]]}}]]}}""")
    assert judge(tmp_path / "h.edn").valid


def drawn(rng: Random) -> list[dict]:
    """Return up to four transactions whose polls return any value that was sent."""
    count = rng.randint(1, 4)
    moments = rng.sample(range(2 * count), 2 * count)
    offsets = iter(rng.sample(range(20), 20) if rng.random() < 0.2 else range(20))
    whole = [
        {
            "span": sorted(moments[2 * number : 2 * number + 2]),
            "type": rng.choice(["ok"] * 8 + ["info", "fail"]),
            "micro": [
                ["send", rng.randrange(2), next(offsets)] if rng.random() < 0.5 else ["poll"]
                for _ in range(rng.choice([1, 2, 2, 2, 3]))
            ],
        }
        for number in range(count)
    ]
    for item in whole:
        sends = [
            step
            for other in whole
            if other["span"][0] < item["span"][1] and (other is not item or rng.random() < 0.1)
            for step in other["micro"]
            if step[0] == "send"
        ]
        for step in item["micro"]:
            if step[0] == "poll":
                step.append(rng.choice(sends) if sends else None)
    return whole


def written(whole: list[dict], path: Path) -> Path:
    events = {}
    for process, item in enumerate(whole):
        asked = [step if step[0] == "send" else ["poll"] for step in item["micro"]]
        answered = [
            ["send", step[1], [step[2]] * 2]
            if step[0] == "send"
            else ["poll", {step[1][1]: [[step[1][2]] * 2]} if step[1] else {}]
            for step in item["micro"]
        ]
        event = {"process": process, "f": "txn"}
        events[item["span"][0]] = event | {"type": "invoke", "value": asked}
        events[item["span"][1]] = event | {"type": item["type"], "value": answered}
    path.write_text("".join(json.dumps(events[at]) + "\n" for at in sorted(events)))
    return path


def can_happen(whole: list[dict], level: str) -> bool:
    """Return whether sends are in order, and some order of commits or steps explains the polls."""
    for item in whole:
        for key in (0, 1) if item["type"] == "ok" else ():
            offsets = [step[2] for step in item["micro"] if step[:2] == ["send", key]]
            if offsets != sorted(offsets):
                return False
    if level == "read_committed":
        orders = permutations(item for item in whole if item["type"] != "fail")
        aborted = [step for item in whole if item["type"] == "fail" for step in item["micro"]]
        return any(_commits(order, list(aborted)) for order in orders)
    return _interleaves(whole, (0,) * len(whole), set())


def _precedes(one: dict, other: dict) -> bool:
    return one["type"] == "ok" and one["span"][1] < other["span"][0]


def _commits(order: tuple[dict, ...], visible: list) -> bool:
    for at, item in enumerate(order):
        polled = [step[1] for step in item["micro"] if step[0] == "poll" and step[1]]
        if item["type"] == "ok" and any(send not in visible for send in polled):
            return False
        if any(_precedes(later, item) for later in order[at:]):
            return False
        visible += item["micro"]
    return True


def _interleaves(whole: list[dict], done: tuple[int, ...], tried: set) -> bool:
    left = [at for at, item in enumerate(whole) if done[at] < len(item["micro"])]
    if done in tried:
        return False
    tried.add(done)
    visible = [step for at, item in enumerate(whole) for step in item["micro"][: done[at]]]
    for at in left:
        item = whole[at]
        step = item["micro"][done[at]]
        waits = step[0] == "poll" and item["type"] == "ok" and step[1] and step[1] not in visible
        may = not waits and not any(_precedes(whole[other], item) for other in left)
        if may and _interleaves(whole, (*done[:at], done[at] + 1, *done[at + 1 :]), tried):
            return True
    return not left


@pytest.mark.thorough
def test_transactions_match_brute_force(tmp_path):
    seen = set()
    for seed in range(scaled(400)):
        whole = drawn(Random(seed))
        for level in LEVELS:
            verdict = judge(written(whole, tmp_path / "h.jsonl"), level)
            names = OWN & verdict.stats.keys()
            assert (not names) is can_happen(whole, level), (seed, level)
            seen |= names or {"none"}
    assert seen >= {"none", "G1c", "precommitted-read", "int-nonmonotonic-send"}
