"""The command that repeats a trial has the options that a project may need, and no others."""

import pytest

from splitbrain.pytest_plugin.sweeping.swept import drop_unneeded_options


@pytest.mark.parametrize(
    "unneeded",
    [
        "-q -xvv --verbose --splitbrain-sweep=files --",
        "--splitbrain-sweep-for 20s --splitbrain-sweep-jobs=2",
        "--junitxml report.xml -k wallet",
        "-n 2 -nauto --numprocesses=4 --dist loadfile",
    ],
)
def test_options_that_select_limit_or_report_are_dropped(unneeded):
    before, after = ["--cluster", "vagrant", "-s"], ["--quiet-period=3", "-p", "shop"]
    assert drop_unneeded_options([*before, *unneeded.split(), *after]) == [*before, *after]
