"""`splitbrain manual` shows the pages that help and messages cite."""

import ast
import re
import sys
from pathlib import Path

import pytest

from splitbrain.cli.main import run_command
from splitbrain.cli.manual import find_page, pages

SOURCES = ("harness", "checkers", "nemeses", "workloads", "system_under_test")


@pytest.mark.parametrize(
    ("name", "file"),
    [
        ("tutorial", "start/tutorial.md"),
        ("start/tutorial", "start/tutorial.md"),
        ("docs/start/tutorial.md", "start/tutorial.md"),
        ("databases", "databases/README.md"),
        ("findings", "findings.md"),
    ],
)
def test_a_page_is_found_by_its_name_or_the_last_part(name, file, repository, capsys):
    assert run_command(["manual", name, "--path"]) == 0
    assert Path(capsys.readouterr().out.strip()) == (repository / "docs" / file).resolve()


@pytest.mark.parametrize(
    ("name", "advice"),
    [
        ("commands", "choose extend/commands or reference/commands"),
        ("torial", "`splitbrain manual` lists the pages"),
        ("../CHANGELOG", "`splitbrain manual` lists the pages"),
    ],
)
def test_an_unclear_name_is_a_usage_error_with_advice(name, advice, capsys):
    assert run_command(["manual", name]) == 254
    (line,) = capsys.readouterr().err.splitlines()
    assert advice in line


def test_the_list_has_every_page_with_its_title(capsys):
    assert run_command(["manual"]) == 0
    text = capsys.readouterr().out
    assert set(re.findall(r"^(\S+)(?:  |$)", text, re.MULTILINE)) == set(pages()) - {"README"}
    assert re.search(r"^reference/commands +Commands$", text, re.MULTILINE)


def test_a_page_has_its_example_files_and_names_the_pages_that_it_links_to(repository, capsys):
    assert run_command(["manual", "guides/ci"]) == 0
    text = capsys.readouterr().out
    assert (repository / "examples/nightly/hunt.sh").read_text() in text
    assert "(see reference/commands)" in text


def test_a_terminal_gets_the_page_formatted_in_a_pager(monkeypatch, capsys):
    paged = []
    monkeypatch.setattr(sys.stdout, "isatty", lambda: True)
    monkeypatch.setattr("click.echo_via_pager", paged.append)
    assert run_command(["manual", "limits"]) == 0
    assert "Limits" in paged[0]
    assert "# Limits" not in paged[0]


@pytest.mark.thorough
def test_messages_cite_pages_that_exist_and_no_path_of_a_checkout(repository):
    files = [file for top in SOURCES for file in (repository / top).rglob("*.py")]
    texts = {file: file.read_text("utf-8") for file in files if file.name != "manual.py"}
    cited = re.findall(r"`splitbrain manual ([\w/-]+)`", "".join(texts.values()))
    assert cited
    for name in cited:
        assert find_page(name).is_file()
    for file, text in texts.items():
        if "docs/" in text:
            nodes = list(ast.walk(ast.parse(text)))
            docstrings = {node.value for node in nodes if isinstance(node, ast.Expr)}
            strings = [
                it.value for it in nodes if isinstance(it, ast.Constant) and it not in docstrings
            ]
            assert not re.search(r"(?<![\w/])docs/[\w/-]+\.md", str(strings)), file
