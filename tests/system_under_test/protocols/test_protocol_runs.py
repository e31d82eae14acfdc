"""Each known protocol works with a real server, as the client of a user's system."""

import json
import re
from pathlib import Path

import pytest
from command_line import run_cli

pytestmark = [pytest.mark.embedded, pytest.mark.thorough]

SYSTEM = """
from splitbrain import Role, {protocol}


class Own:
    name, facts = "own", {{}}
    roles = {{"db": Role({count}, system="{system}", clients=True)}}
    client = {protocol}({arguments})

    def install(self, host, topology):
        pass

    def daemons(self, node, topology):
        return []
"""


@pytest.mark.slow(
    "CI has each database with its included client",
    but=[
        "EtcdProtocol--etcd-1-register",
        "PostgresProtocol--postgres-2-list-append",
        "MySqlProtocol-user='splitbrain'-galera-1-bank",
    ],
)
@pytest.mark.parametrize(
    ("protocol", "arguments", "system", "count", "workload"),
    [
        ("EtcdProtocol", "", "etcd", 1, "register"),
        ("RedisProtocol", "", "redis", 2, "queue"),
        ("PostgresProtocol", "", "postgres", 2, "list-append"),
        ("MySqlProtocol", "user='splitbrain'", "galera", 1, "bank"),
        ("MongoDbProtocol", "", "mongodb", 2, "list-append"),
        ("KafkaProtocol", "", "kafka", 1, "log"),
    ],
)
def test_the_original_is_valid(protocol, arguments, system, count, workload, tmp_path: Path):
    source = SYSTEM.format(protocol=protocol, arguments=arguments, system=system, count=count)
    (tmp_path / "own.py").write_text(source)
    options = ("--workload", workload, "--nemesis", "none", "--time-limit", "4", "--rate", "50")
    done = run_cli("run", "--system", "own.py", *options, cwd=tmp_path)
    assert done.returncode == 0, done.stdout + done.stderr


STRICT_POSTGRES = """
class Strict(PostgresProtocol):
    def set_up(self, connection):
        super().set_up(connection)
        execute = connection.writer.execute
        assert execute("show transaction_isolation").fetchone() == ("serializable",)
        for (name,) in execute("select oid::regclass from pg_class where relkind = 'S'").fetchall():
            execute(f"alter sequence {name} cache 100")

Own.client = Strict()
"""


@pytest.mark.slow("other cases in CI take all its branches")
def test_postgres_isolates_single_statements_and_may_cache_sequences(tmp_path: Path):
    source = SYSTEM.format(protocol="PostgresProtocol", arguments="", system="postgres", count=1)
    (tmp_path / "own.py").write_text(source + STRICT_POSTGRES)
    options = "--workload log --parameter concurrent_keys=1 --concurrency 5 --nemesis none"
    done = run_cli("run", "--system=own.py:Own", "--time-limit=2", *options.split(), cwd=tmp_path)
    assert done.returncode == 0, done.stdout + done.stderr


def test_the_example_of_the_manual_is_valid_and_finds_lost_writes(repository: Path, tmp_path: Path):
    page = (repository / "docs/extend/protocols.md").read_text()
    (tmp_path / "mydb.py").write_text(re.findall(r"```python\n(.*?)```", page, re.DOTALL)[0])
    sound, lossy = re.findall(r"^splitbrain (run --system mydb.*?) +#", page, re.MULTILINE)
    done = run_cli(*sound.split(), "--time-limit", "2", "--rate", "50", cwd=tmp_path)
    assert done.returncode == 0, done.stdout + done.stderr
    kill = {"id": "kill", "kind": "kill", "start": {"at_s": 1}, "duration_s": 0.5, "target": "all"}
    (tmp_path / "kill.json").write_text(json.dumps({"version": 1, "faults": [kill]}))
    options = ("--schedule", "kill.json", "--time-limit", "3", "--rate", "50")
    done = run_cli(*lossy.split(), *options, cwd=tmp_path)
    assert done.returncode == 1, done.stdout + done.stderr
    assert "lost-element" in done.stdout


def test_a_protocol_alone_says_that_it_starts_no_server(tmp_path: Path):
    done = run_cli("run", "--system", "redis-protocol", "--nodes", "1", cwd=tmp_path)
    assert (done.returncode, done.stdout) == (254, "")
    assert "add --cluster compose.yaml, or --attach" in done.stderr
    assert not [*tmp_path.glob("store/*/*")]


def test_a_protocol_as_the_system_of_a_role_is_told_to_be_the_client(tmp_path: Path):
    text = SYSTEM.format(protocol="RedisProtocol", count=1, system="redis-protocol", arguments="")
    (tmp_path / "own.py").write_text(text)
    done = run_cli("run", "--system", "own.py", cwd=tmp_path)
    assert "write `client = RedisProtocol(...)`" in " ".join(done.stdout.split())
