"""The agent process on a node: answers, errors and restarts."""

import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor

import pytest

from splitbrain.cluster.agent_client import NodeRefusedError, agent_files, archive, ask
from splitbrain.core.errors import RemoteError

pytestmark = [pytest.mark.embedded, pytest.mark.node_python]


@pytest.fixture
def host(one):
    return one.host("n1")


def serving(host):
    """Return the ids of the agent's processes, without the watchdog."""
    found = host.run(["pgrep", "-x", "python3"], check=False).stdout.split()
    watchdog = host.run(["sh", "-c", "tr -dc '0-9,' < /run/splitbrain/watchdog.json"]).stdout
    return set(found) - {watchdog.split(b",")[0]}


def test_agent_process_serves_many_threads(host, wait_until):
    ask(host, "running", {"names": []})
    wait_until(lambda: len(serving(host)) == 1, "the child of the answer has ended")
    before = serving(host)
    with ThreadPoolExecutor(10) as pool:
        requests = [[f"d{n}"] for n in range(50)]
        answers = list(pool.map(lambda names: ask(host, "running", {"names": names}), requests))
    assert answers == [{f"d{n}": False} for n in range(50)]
    assert before <= serving(host)  # the child of the last answer may still exist


def test_dead_agent_is_restarted(host):
    ask(host, "running", {"names": []})
    for pid in serving(host):
        host.run(["kill", "-9", pid.decode()], check=False)  # one may be the last answer
    host.run(["true"])  # so that the end of the channel has arrived
    try:
        answer = ask(host, "running", {"names": ["x"]})
    except RemoteError:  # it was dying: the call fails and is not repeated
        answer = ask(host, "running", {"names": ["x"]})
    assert answer == {"x": False}


def test_refused_command_is_a_one_line_error(host):
    with pytest.raises(NodeRefusedError, match=r"^n1: cut: nft: ") as caught:
        ask(host, "cut", {"layer": "bad", "addresses": ["no address"]})
    assert caught.value.why.startswith("nft: ")
    assert "\n" not in str(caught.value)
    with pytest.raises(NodeRefusedError, match=r"^n1: nonsense: KeyError: 'nonsense'$"):
        ask(host, "nonsense", {})
    ask(host, "heal", {})
    assert ask(host, "running", {"names": []}) == {}


def test_late_answer_is_an_error_and_discarded(host):
    slow = {
        "daemons": [
            {
                "name": "slow",
                "argv": ["/bin/sleep", "1000"],
                "env": {},
                "data_dirs": [],
                "ready_port": None,
                "ready_line": "never",
                "ready_timeout_s": 2.0,
                "restarts": False,
            }
        ],
        "addresses": ["127.0.0.1"],
    }
    ask(host, "start", slow)
    with pytest.raises(RemoteError, match=r"^n1: await_ready: timed out after 0\.1 s$"):
        ask(host, "await_ready", {**slow, "waited_s": 0.0}, timeout_s=0.1)
    assert ask(host, "running", {"names": ["slow"]}) == {"slow": True}
    ask(host, "kill", {"names": ["slow"]})


def test_watchdog_and_keepers_are_adopted_by_init(host):
    spec = {
        "name": "child",
        "argv": ["/bin/sleep", "1000"],
        "env": {},
        "data_dirs": [],
        "ready_port": None,
        "ready_line": None,
        "ready_timeout_s": 1.0,
        "restarts": False,
    }
    started = ask(host, "start", {"daemons": [spec]})
    watchdog = ask(host, "prepare", {"lease_s": 15})["watchdog"]

    def parent(pid):
        return int(host.run(["ps", "-o", "ppid=", "-p", str(pid)]).stdout)

    assert parent(watchdog) == parent(parent(started["child"])) == 1
    ask(host, "kill", {"names": ["child"]})


def test_agent_is_complete_and_uses_only_the_standard_library():
    files = agent_files()
    assert {"agent/__init__.py", "agent/program.py", "agent/watchdog.py"} <= set(files)
    for name, text in files.items():
        assert b"splitbrain." not in text.replace(b'"inet splitbrain"', b""), name


def test_a_node_does_not_run_the_bytecode_of_an_earlier_agent(tmp_path):
    """Python tells by a file's size and time whether its cached bytecode is outdated."""
    for release in ("1", "2"):
        packed = archive((("release.py", f"print({release})".encode()),))
        subprocess.run(("tar", "-x"), input=packed, cwd=tmp_path, check=True)
        program = (sys.executable, "-ISc", "import sys; sys.path.append('.'); import release")
        assert subprocess.check_output(program, cwd=tmp_path, text=True) == f"{release}\n"
