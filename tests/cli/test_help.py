"""The help of commands is grouped, and complete."""

from __future__ import annotations

import re

import pytest

from splitbrain.cli.main import commands, run_command


@pytest.mark.parametrize("name", ["run", "hunt"])
def test_each_option_is_in_one_group_and_the_common_ones_come_first(name, capsys):
    assert run_command([name, "--help"]) == 0
    text = capsys.readouterr().out
    shown = re.findall(r"^  (?!--help)(--[\w-]+)", text, re.MULTILINE)
    options = [item.opts[0] for item in commands.commands[name].params if not item.hidden]
    assert sorted(shown) == sorted(options)
    assert text.index("Common options:") < text.index("  --seed") < text.index("\nSystem:")


@pytest.mark.parametrize("name", ["run", "hunt", "doctor", "cleanup"])
def test_the_help_of_cluster_has_names_and_patterns(name, capsys):
    assert run_command([name, "--help"]) == 0
    quoted = set(re.findall(r"`(\S+)`", capsys.readouterr().out))
    assert quoted >= {"vagrant", "kubernetes:*", "*.toml", "*.yaml"}
