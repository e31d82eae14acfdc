"""Correct and wrong nodes on embedded hosts, with the commands of Maelstrom."""

import contextlib
import json
import subprocess
from pathlib import Path

import pytest
from forked_python import run_module
from starlette.testclient import TestClient

from splitbrain.cli.web.server import StoreServer

pytestmark = pytest.mark.embedded

NODE = Path(__file__).with_name("nodes") / "node.py"
USUAL = "--node-count 2 --concurrency 2n --rate 200 --time-limit 1 --option settle_s=0.5 --seed 1"
PARTITION = "--nemesis partition --time-limit 6 --option settle_s=3"
POWER = "--node-count 1 --nemesis power --disk ext4 --time-limit 8"
COMMITTED = "--consistency-models read-committed --availability total"


def splitbrain(folder: Path, *words: str) -> subprocess.CompletedProcess[str]:
    return run_module("splitbrain", *words, cwd=folder)


def maelstrom(folder: Path, node: str, options: str) -> subprocess.CompletedProcess[str]:
    """node: its workload and its flaw. options: later ones replace the usual ones."""
    workload = node.split(maxsplit=1)[0]
    words = ["-w", workload, "--bin", str(NODE), *f"{node} {USUAL} {options}".split()]
    return splitbrain(folder, "maelstrom", "test", *words)


def slow(*values):
    return pytest.param(
        *values,
        marks=pytest.mark.slow(
            "CI has other nodes and flaws on hosts, and each workload in the simulator"
        ),
    )


@pytest.mark.parametrize(
    ("node", "options", "accuser"),
    [
        slow("echo", "--availability total", None),
        slow("echo loud", "", "echo"),
        slow("echo exit", "--concurrency 1n", "logs"),
        slow("echo parent", "--concurrency 1n", "logs"),
        slow("unique-ids", "", None),
        slow("unique-ids local", "", "unique-ids"),
        slow("broadcast", PARTITION, None),
        slow("broadcast once", PARTITION, "propagation"),
        slow("g-set", "", None),
        ("g-set deaf", "", "propagation"),
        slow("g-set durable", POWER, None),
        slow("g-set unsynced", POWER, "set"),
        slow("g-counter", "", None),
        slow("g-counter racy", "--latency 5", "counter"),
        slow("pn-counter", "", None),
        slow("pn-counter racy", "--latency 5 --time-limit 3", "counter"),
        ("lin-kv", "", None),
        slow("lin-kv lww-kv", "", "linearizable"),
        slow("txn-list-append", "", None),
        slow("txn-list-append racy", "--latency 5", "list-append"),
        slow("txn-rw-register", COMMITTED, None),
        slow("txn-rw-register", "", "rw-register"),
        slow("txn-rw-register first", f"{COMMITTED} --time-limit 3", "rw-register"),
        slow("kafka", "", None),
        slow("kafka mixed", "--time-limit 2", "log"),
        slow("kafka ahead", "--time-limit 2", "log"),
        slow("kafka racy", "--latency 5 --time-limit 2", "log"),
    ],
)
def test_wrong_nodes_are_found_and_correct_ones_are_valid(tmp_path, node, options, accuser):
    done = maelstrom(tmp_path, node, f"{options} --json")
    assert done.returncode == (0 if accuser is None else 1), done.stdout + done.stderr
    checkers = json.loads(done.stdout)["checkers"]
    assert accuser is None or checkers[accuser]["anomalies"]


@pytest.mark.slow("other cases in CI take all its branches")
def test_a_node_that_refuses_requests_is_not_totally_available(tmp_path):
    done = maelstrom(tmp_path, "echo busy", "--availability total --json")
    verdict = json.loads(done.stdout)["checkers"]["availability"]
    assert "ended with: NodeError: temporarily-unavailable" in str(verdict)
    was_overloaded = verdict["stats"].get("withdrawn") == "low-availability"
    assert done.returncode == (2 if was_overloaded else 1), done.stdout + done.stderr


@pytest.mark.node_python
def test_messages_are_delayed_counted_and_stored(tmp_path):
    done = maelstrom(tmp_path, "broadcast once", "--latency 100 --option settle_s=2 --json")
    assert done.returncode == 0, done.stdout + done.stderr
    checkers = json.loads(done.stdout)["checkers"]
    # Each element goes to the other node, which tells it back.
    sent = 2 * checkers["set"]["stats"]["elements"]
    assert (checkers["messages"]["stats"]["sent"], checkers["messages"]["stats"]["lost"]) == (
        sent,
        0,
    )
    assert checkers["propagation"]["stats"]["stable_latency_max_ms"] > 0
    assert checkers["messages"]["stats"]["delay_median_ms"] > 0
    lines = (tmp_path / "store/latest/messages.jsonl").read_text().splitlines()
    messages = [json.loads(line) for line in lines]
    assert {(it["sender"], it["receiver"], it["kind"]) for it in messages} == {
        ("n1", "n2", "gossip"),
        ("n2", "n1", "gossip"),
    }
    assert max(it["arrived_ns"] - it["sent_ns"] for it in messages) > 90e6


@pytest.mark.slow("other cases in CI take nearly all its branches")
def test_logs_are_shown_and_never_count_as_crashes(tmp_path):
    done = maelstrom(tmp_path, "echo", "--log-stderr --rate 10")
    assert done.returncode == 0, done.stdout + done.stderr
    assert "n0: panic: only a log" in done.stdout


@pytest.mark.parametrize(
    ("flaw", "words"),
    [
        ("chatty", "wrote 'starting up' to standard output, which is not a line of JSON"),
        slow("import", "No module named 'absent'; give hosts that file with --mount"),
        slow("stranger", "there is no node, client or service 'n77'"),
        slow("silent --option init_s=2", "did not answer `init` within 2 s"),
    ],
)
def test_a_node_that_does_not_start_is_explained(tmp_path, flaw, words):
    done = maelstrom(tmp_path, f"echo {flaw}", "")
    assert done.returncode == 254
    assert words in " ".join((done.stdout + done.stderr).split())


@pytest.mark.slow("CI finds a wrong node in a single run, and has hunts of other systems")
def test_a_hunt_finds_a_wrong_node_and_has_a_page(tmp_path):
    options = "--node-count 2 --nemesis pause --time-limit 2 --workers 1 --fail-fast --no-shrink"
    node = ["-w", "echo", "--bin", str(NODE), "echo", "loud"]
    done = splitbrain(tmp_path, "maelstrom", "hunt", *node, *options.split())
    assert done.returncode == 1, done.stdout + done.stderr
    (summary,) = tmp_path.glob("store/*-hunt/seeds-*.json")
    with contextlib.closing(StoreServer(tmp_path / "store")) as server:
        client = TestClient(server.application(), base_url="http://127.0.0.1:8400")
        page = client.get(f"/campaigns/{summary.parent.name}/{summary.name}").text
    assert "foreign-answer" in page
    assert "PLEASE ECHO" in page
    assert "Situations: " in page
