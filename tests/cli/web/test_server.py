"""The server gives the store's runs to this machine, and nothing else to anybody."""

import io
import json
import os
import re
import socket
import subprocess
import sys
import zipfile
from contextlib import closing
from http.client import HTTPConnection
from pathlib import Path

import pytest
from starlette.testclient import TestClient

from splitbrain import catalog
from splitbrain.cli.main import run_command
from splitbrain.cli.web import listing
from splitbrain.cli.web.listing import Listing
from splitbrain.cli.web.server import StoreServer, restrict_to_own_user
from splitbrain.engine.report.null_monitor import NullMonitor
from splitbrain.engine.store.run_directory import RunDirectory, is_under_way
from splitbrain.runs.execute import execute


@pytest.fixture(scope="module")
def store(tmp_path_factory) -> Path:
    folder = tmp_path_factory.mktemp("store")
    for seed in (1, 2):
        plan = catalog.plan_of_bug(catalog.bug("stale-read"), seed=seed, cluster="sim")
        execute(plan, store=folder, monitor=NullMonitor())
    return folder


@pytest.fixture(scope="module")
def client(store):
    server = StoreServer(store)
    yield TestClient(server.application(), base_url="http://127.0.0.1:8400")
    server.close()


def runs(client) -> list[dict]:
    return client.get("/runs.json").json()


def address(row: dict) -> str:
    return f"/runs/{row['family']}/{row['name']}"


@pytest.mark.thorough
def test_the_table_has_every_run_the_newest_first(client):
    rows = runs(client)
    assert {row["seed"] for row in rows} == {"1", "2"}
    assert [row["began"] for row in rows] == sorted((row["began"] for row in rows), reverse=True)
    assert {row["verdict"] for row in rows} == {"invalid"}
    assert rows[0]["found"] == ["linearizable: stale-read"]


@pytest.mark.thorough
def test_the_terminal_lists_the_same_runs(client, store, capsys, monkeypatch):
    monkeypatch.setenv("COLUMNS", "200")
    assert run_command(["list", "runs", "verdict:invalid", "--store", str(store)]) == 0
    printed = capsys.readouterr().out
    assert [row["name"] in printed for row in runs(client)] == [True, True]


@pytest.mark.thorough
def test_the_command_serves_at_the_address_that_it_prints(client, store):
    command = [sys.executable, "-m", "splitbrain", "serve", "--store", store, "--port", "0"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as server:
        try:
            port = int(re.search(r"http://127.0.0.1:(\d+)/", server.stdout.readline())[1])
            with closing(HTTPConnection("127.0.0.1", port, timeout=60)) as connection:
                # The user is that of the connection, whatever a header says.
                connection.request("GET", "/runs.json", headers={"X-Forwarded-For": "127.0.0.9"})
                assert json.load(connection.getresponse()) == runs(client)
        finally:
            server.terminate()


@pytest.mark.linux
def test_another_user_of_the_machine_is_refused(client, monkeypatch):
    def ask(caller):
        url = f"http://127.0.0.1:{caller.getpeername()[1]}"
        application = restrict_to_own_user(client.app)
        return TestClient(application, base_url=url, client=caller.getsockname()).get("/")

    with socket.create_server(("127.0.0.1", 0)) as listener, socket.socket() as caller:
        caller.connect(listener.getsockname())
        assert ask(caller).status_code == 200
        monkeypatch.setattr(
            "splitbrain.cli.web.server.find_uid_at", lambda *_: os.geteuid() + 61234
        )
        assert (ask(caller).status_code, "--all-users" in ask(caller).text) == (403, True)


def test_unchanged_pages_are_not_resent(client):
    tag = client.get("/runs.json").headers["ETag"]
    assert client.get("/runs.json", headers={"If-None-Match": tag}).status_code == 304


@pytest.mark.thorough
def test_a_run_has_its_page_and_its_archive(client, store):
    row = runs(client)[0]
    assert "stale-read" in client.get(address(row)).text
    archive = zipfile.ZipFile(io.BytesIO(client.get(f"{address(row)}.zip").content))
    journal = store / row["family"] / row["name"] / "journal"
    assert archive.read(f"{row['name']}/journal") == journal.read_bytes()


@pytest.mark.thorough
def test_two_runs_stand_side_by_side(client):
    names = [f"{row['family']}/{row['name']}" for row in runs(client)]
    text = client.get("/compare", params={"run": names}).text
    assert all(name in text for name in names)
    assert client.get("/compare", params={"run": names[:1]}).status_code == 400


@pytest.mark.parametrize(
    "path",
    [
        "/runs/../plan.json",
        "/runs/%2e%2e/%2e%2e/etc/passwd",
        "/runs/raft-register/..",
        "/runs/raft-register/../../secret/1",
        "/runs/elsewhere/1",
        "/runs/raft-register/link",
        "/campaigns/raft-register/seeds-link.json",
    ],
)
def test_nothing_outside_the_store_is_served(client, store, tmp_path, path):
    secret = tmp_path / "secret"
    (secret / "1").mkdir(parents=True)
    (secret / "1" / "journal").write_text("a secret")
    for link, target in [
        (store / "elsewhere", secret),
        (store / "raft-register" / "link", secret / "1"),
        (store / "raft-register" / "seeds-link.json", secret / "1" / "journal"),
    ]:
        link.unlink(missing_ok=True)
        link.symlink_to(target)
    answer = client.get(path)
    assert answer.status_code == 404
    assert "secret" not in answer.text


def test_a_run_with_links_in_it_is_not_packed(client, store):
    row = runs(client)[1]
    link = store / row["family"] / row["name"] / "logs" / "link"
    link.parent.mkdir(exist_ok=True)
    link.symlink_to("/etc/hostname")
    try:
        answer = client.get(f"{address(row)}.zip")
    finally:
        link.unlink()
    assert answer.status_code == 422
    assert "symbolic link" in answer.text


def test_other_names_and_origins_get_nothing(client):
    assert client.get("/runs.json", headers={"Host": "evil.example"}).status_code == 400
    headers = client.get("/runs.json", headers={"Origin": "http://evil.example"}).headers
    assert "access-control-allow-origin" not in headers
    assert headers["Cross-Origin-Resource-Policy"] == "same-origin"
    assert headers["X-Frame-Options"] == "SAMEORIGIN"


def test_damaged_files_leave_a_row(client, store):
    run = store / "raft-register" / "20260101T000000-dead"
    run.mkdir()
    (run / "journal").write_bytes(b"no journal")
    (run / "plan.json").write_text("[")
    try:
        row = next(row for row in runs(client) if row["name"] == run.name)
        assert row["verdict"] == "not judged"
        assert client.get(address(row)).status_code == 422
    finally:
        for file in run.iterdir():
            file.unlink()
        run.rmdir()


def test_a_campaign_shows_its_failures_by_seed(client, store):
    row = runs(client)[0]
    kept = store / row["family"] / row["name"]
    summary = {
        "counts": {"valid": 7, "invalid": 2},
        "failures": [
            {
                "checker": "linearizable",
                "anomaly": "stale-read",
                "seeds": [3, 9],
                "stored": {"3": str(kept)},
                "reasons": {"9": "the read <b>missed</b> a write"},
            }
        ],
        "unknown_reasons": [],
        "command": "splitbrain run --system raft",
    }
    file = store / "raft-register" / "seeds-20260101T000001-1234.json"
    file.write_text(
        json.dumps({"plan": {"system": "raft", "workload": "register"}, "summary": summary})
    )
    found = next(row for row in runs(client) if row["kind"] == "campaign")
    assert (found["verdict"], found["counts"]) == ("invalid", "2 of 9 invalid")
    file.write_text(file.read_text().replace('"valid": 7', '"valid": 17'))
    assert "2 of 19 invalid" in [row.get("counts") for row in runs(client)]
    text = client.get(f"/campaigns/raft-register/{file.name}").text
    file.unlink()
    assert "linearizable: stale-read" in text
    assert f'href="{address(row)}">3</a>' in text
    assert "the read &lt;b&gt;missed&lt;/b&gt; a write" in text
    assert "splitbrain run --system raft --seed 9<" in text


@pytest.mark.thorough
def test_runs_are_read_again_only_after_a_change(store, monkeypatch):
    before = Listing(store).rows()
    read = []
    monkeypatch.setattr(listing, "expected_files", lambda run: read.append(run) or ())
    again = Listing(store)
    assert again.rows() == again.rows() == before
    assert read == []
    changed = store / before[0]["family"] / before[0]["name"]
    result = (changed / "result.json").read_bytes()
    RunDirectory(changed).write("result.json", b'{"status": "valid"}')
    assert again.rows()[0]["verdict"] == "valid"
    assert read == [changed]
    RunDirectory(changed).write("result.json", result)
    (store / listing.INDEX).write_text('{"format": 1, "rows": {"a/b": [[], [], {}]}}')
    assert Listing(store).rows() == before


@pytest.mark.thorough
def test_a_run_is_under_way_until_it_is_kept(store):
    seen = []

    class Watcher(NullMonitor):
        def started(self, plan, path):
            self.path = path

        def message(self, text):
            seen.append((text, is_under_way(self.path)))

    plan = catalog.plan_of_bug(catalog.bug("stale-read"), seed=5, cluster="sim")
    watcher = Watcher()
    execute(plan, store=store, monitor=watcher)
    assert ("judging", True) in seen
    assert not is_under_way(watcher.path)
