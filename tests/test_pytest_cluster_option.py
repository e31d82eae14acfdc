"""`pytest --cluster` is splitbrain's, except in a project that has an option of that name."""

import subprocess
import sys

import pytest

OWN = 'def pytest_addoption(parser):\n    parser.addoption("--cluster", default="local")\n'
OTHER = 'def pytest_addoption(parser):\n    parser.addoption("--other")\n'
TEST = """
from splitbrain.cluster.embedded.network_namespace import is_program_private


def test_it(splitbrain, request):
    print("seen:", splitbrain.cluster, request.config.getoption("--cluster"), is_program_private())
"""


@pytest.mark.slow(
    "CI has the cases in which two options clash",
    but=["both", "own-value-like-ours", "own-in-a-subfolder"],
)
@pytest.mark.parametrize(
    ("folder", "conftest", "arguments", "seen"),
    [
        ("tests", OWN, "--cluster embedded --splitbrain-cluster sim", "sim embedded False"),
        ("tests", OWN, "--cluster embedded", "embedded embedded False"),
        ("loaded/late", OWN, "", "embedded local False"),
        (
            "tests",
            OTHER,
            "--cluster lab/hosts.toml --other 1",
            "lab/hosts.toml lab/hosts.toml False",
        ),
        ("tests", OTHER, "", "embedded None False"),
    ],
    ids=["both", "own-value-like-ours", "own-in-a-subfolder", "ours", "none"],
)
def test_whose_option_it_is(tmp_path, folder, conftest, arguments, seen):
    files = {f"{folder}/conftest.py": conftest, f"{folder}/test_it.py": TEST}
    for name, text in {**files, "pytest.ini": "[pytest]", "lab/hosts.toml": ""}.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text)
    # To rewrite assertions, pytest would compile all of splitbrain and Hypothesis anew.
    command = (sys.executable, "-m", "pytest", "-qs", "--assert=plain", *arguments.split())
    done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False)
    assert f"seen: {seen}\n" in done.stdout, done.stdout + done.stderr
