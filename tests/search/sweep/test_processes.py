"""How the process of a job ends, whether it is a fork of the session or the session itself."""

from contextlib import closing
from types import SimpleNamespace

import psutil
import pytest

from splitbrain.engine.store.sweep_file import Outcome
from splitbrain.parallel import forking
from splitbrain.search.sweep.kind import Probe
from splitbrain.search.sweep.processes import Isolation, Processes, Session
from splitbrain.util.polling import tries

pytestmark = [pytest.mark.thorough, pytest.mark.linux]

SESSION = """
import os, signal, socket, sys, time
from splitbrain.engine.store.sweep_file import Outcome, Try
from splitbrain.search.sweep import server
from splitbrain.search.sweep.job import Testimony

def perform(job, folder):
    if (pid := os.fork()) == 0:  # it keeps the line open
        time.sleep(3600)
    (folder / "left").write_text(str(pid))
    if job.ending == "crash":
        os.kill(os.getpid(), signal.SIGKILL)
    if job.ending == "hangup":
        try:
            (folder / "waits").touch()
            time.sleep(3600)
        except KeyboardInterrupt:
            pass
    return Testimony(Try(outcome=Outcome.SURVIVED))

server._PRELOADED = ()
server.serve(socket.socket(fileno=os.dup(0)), perform, forks=sys.argv[1] == "fork")
"""


def has_ended(pid):
    try:
        return psutil.Process(pid).status() == psutil.STATUS_ZOMBIE
    except psutil.NoSuchProcess:
        return True


@pytest.mark.timeout(300)
@pytest.mark.parametrize("isolation", [Isolation.FORK, Isolation.TURNS])
def test_each_ending_is_noticed_without_waiting_and_leaves_no_process(
    isolation, tmp_path, monkeypatch
):
    monkeypatch.setattr(forking, "_HEALING_S", 3600)
    outcomes = {"return": Outcome.SURVIVED, "crash": Outcome.FAILED, "hangup": Outcome.SURVIVED}
    session = Session(["-c", SESSION, isolation], {}, tmp_path)
    with closing(Processes(session, isolation)) as processes:
        for ending, outcome in outcomes.items():
            (folder := tmp_path / ending).mkdir()
            job = SimpleNamespace(probe=Probe(), patience_s=3600, ending=ending)
            assert processes.run(job, folder, (folder / "waits").exists).result.outcome is outcome
            left = int((folder / "left").read_text())
            assert any(has_ended(left) for _ in tries(120))
