"""docs/start/your-own-system.md and docs/extend/system.md work as printed, command by command."""

import json
import os
import re
import shlex
import shutil
import subprocess
import textwrap
from pathlib import Path

import pytest

from splitbrain.cli.main import run_command
from splitbrain.core.exit_code import INVALID, VALID
from splitbrain.formats.checking.check import show_path
from splitbrain.releases.go_toolchain import find_go

LISTING = re.compile(r"^```(?:python|go|js)\n(.*?)^```", re.MULTILINE | re.DOTALL)
COMMAND = re.compile(r"^splitbrain (new system kv|run .*|hunt .*)$", re.MULTILINE)
SHORT = ["--time-limit", "14", "--interval", "4"]
LIGHT = ["--nodes", "1", "--rate", "100"]
"""Only n1 serves, so on one node every kill can lose writes."""
DELETES = ["--rate", "100", "--parameter", "ops_per_key=8", "--parameter", "deletes=9"]
"""Only later keys get deletes, so the keys have to change often."""
CLIENTS = {"go": "./client", "node": "./client.js"}


@pytest.fixture(autouse=True)
def folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.chdir(tmp_path)
    return tmp_path


def page_of(repository: Path, name: str) -> str:
    return (repository / "docs" / name).read_text()


@pytest.mark.thorough
def test_the_page_names_the_files_that_are_written(repository: Path, folder: Path) -> None:
    step = page_of(repository, "start/your-own-system.md").partition("## 2.")[0]
    assert run_command(["new", "system", "kv"]) == VALID
    assert set(re.findall(r"`(\w+\.(?:py|toml))`", step)) == {
        path.name for path in folder.iterdir()
    }


@pytest.mark.wheel
@pytest.mark.embedded
def test_the_lost_write_of_the_tutorial_is_found_and_fixed(repository: Path, plain_project) -> None:
    def splitbrain(command: str, *more: str, status: int = VALID) -> str:
        return plain_project.run("splitbrain", *shlex.split(command), *more, status=status).stdout

    page = page_of(repository, "start/your-own-system.md")
    new, calm, hunt, kill, again = COMMAND.findall(page[: page.index("## 5.")])
    splitbrain(new)
    splitbrain(calm, "--time-limit", "5", *DELETES)
    checkers = json.loads(splitbrain("show --json"))["checkers"]
    assert "search" in checkers["linearizable"]["stats"]["routes"]  # keys with deletes
    narrow = ["--workload", "register", "--nemesis", "kill", *LIGHT]
    splitbrain(hunt, *narrow, "--no-shrink", status=INVALID)
    splitbrain(kill, *SHORT, *LIGHT, status=INVALID)
    service = plain_project.folder / "kv_server.py"
    flawed, mended = LISTING.findall(page[page.index("## 4.") : page.index("## 5.")])
    assert flawed in service.read_text()
    service.write_text(service.read_text().replace(flawed, mended))
    splitbrain(again)


FORGETFUL = """#!/usr/bin/python3
import socketserver, sys
values = {}

class Lines(socketserver.StreamRequestHandler):
    def handle(self):
        for line in self.rfile:
            verb, key, *value = line.split()
            if verb == b"SET":
                values[key] = value[0]
            self.wfile.write(values.get(key, b"NIL") + b"\\n")

class Server(socketserver.ThreadingTCPServer):
    allow_reuse_address, request_queue_size = True, 100

Server(("", int(sys.argv[1])), Lines).serve_forever()
"""


@pytest.mark.slow("CI hunts the server of the tutorial on the same page")
@pytest.mark.embedded
def test_a_server_of_ones_own_is_hunted_as_printed(repository: Path, folder: Path) -> None:
    page = page_of(repository, "start/your-own-system.md").replace("NAME", "mine")
    step = page[page.index("## 5.") : page.index("## 6.")]
    (folder / "server").write_text(FORGETFUL)
    (folder / "server").chmod(0o755)
    assert run_command(["new", "system", "mine", "--daemon", "server"]) == VALID
    methods, system = LISTING.findall(step)[0].partition("\n")[2], folder / "mine.py"
    system.write_text(
        system.read_text().replace("class Mine", f"{methods}import socket\nclass Mine")
    )
    calm, hunt = (f"{command} --nodes 2".split() for command in COMMAND.findall(step))
    assert run_command(calm) == VALID
    assert run_command([*hunt, "--nemesis", "kill"]) == INVALID


@pytest.mark.embedded
@pytest.mark.parametrize("language", [*CLIENTS])
@pytest.mark.slow("CI has the client in Go, which speaks the same protocol", but=["go"])
def test_a_client_in_another_language_works_as_printed(
    repository: Path, folder: Path, language: str
) -> None:
    shutil.copytree(repository / "examples/snippets", folder, dirs_exist_ok=True)
    if language == "go":
        subprocess.run([find_go(), "build", "-o", "client", "client.go"], check=True)
    elif shutil.which(language) is None and "SPLITBRAIN_CI" not in os.environ:
        pytest.skip(f"needs {language}, which is not on the path")
    else:
        (folder / "client.js").chmod(0o755)
    assert run_command(["new", "system", "kv"]) == VALID
    (folder / "mine.py").write_text(
        textwrap.dedent(f"""
            import kv
            from splitbrain import Program


            class Mine(kv.Kv):
                client = Program({CLIENTS[language]!r})
        """)
    )
    options = ["--nodes", "1", "--nemesis", "none", "--time-limit", "6", "--concurrency", "4"]
    assert run_command(["run", "--system", "mine.py", *options, *DELETES]) == VALID
    history = show_path(folder / "store/latest").evidence.history
    assert any(one.f == "delete" and one.took_effect for one in history)
