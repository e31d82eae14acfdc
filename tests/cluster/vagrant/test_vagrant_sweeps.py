"""Sweeps on one machine, which the plain run, the screening and all trials must share."""

import pytest
from swept_project import Project

from splitbrain.cluster.vagrant.fleet import Fleet
from splitbrain.cluster.vagrant.settings import read_settings

pytestmark = [
    pytest.mark.vagrant,
    pytest.mark.timeout(3600),
    pytest.mark.slow("a sweep takes minutes on an emulated machine; CI sweeps embedded hosts"),
]

FILES = """
from swept_notebook import Notebook

def test_it(splitbrain):
    with splitbrain.start(system=Notebook, options={"bug": "in-place"}, load=False) as cluster:
        assert cluster.client("n1").write("a", 1)
"""
MESSAGES = """
def test_it(splitbrain):
    with start_store(splitbrain) as cluster:
        name = uuid.uuid4().hex
        push_again_and_again(cluster, name)
        assert count(cluster, name) == 1, "paid twice"
"""


@pytest.fixture(scope="module")
def _machine(state_folder):
    """The first sweep brings it up."""
    yield
    fleet = Fleet(read_settings(1), print)
    with fleet.held():
        fleet.destroy()


@pytest.fixture
def project(_machine, tmp_path):
    return Project(tmp_path, "--cluster vagrant")


def test_a_crash_image_is_screened_tried_and_confirmed(project):
    project.write(FILES)
    output = project.run("pytest --splitbrain-sweep=kill@n1/write/format/1", 1)
    assert "no-recovery: notebook on n1 exits: the format is unknown" in output
    assert "confirmed: a real kill" in output


def test_a_lost_reply_is_found(project):
    project.write(MESSAGES)
    output = project.run("pytest --splitbrain-sweep=reply-lost@clients/n1/PUSH", 1)
    assert "1 trial: 1 fails" in output
    assert "paid twice" in output
