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
import os, signal, socket, sys, time, types
from splitbrain.engine.store.sweep_file import Outcome, Try
from splitbrain.search.sweep import server
from splitbrain.search.sweep.job import Testimony

def perform(job, folder):
    if job is None:
        return Testimony(Try(outcome=Outcome.GAVE_UP))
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
    result = Try(outcome=Outcome.SURVIVED, text=str(os.getpid()))
    return Testimony(result, is_kept=job.ending == "kept")

server._PRELOADED = ()
performer = types.SimpleNamespace(perform=perform, stop=bool)
server.serve(socket.socket(fileno=os.dup(0)), performer, forks=sys.argv[1] == "fork")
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
            testimony = processes.start(job).perform(job, folder, (folder / "waits").exists)
            assert (testimony.result.outcome, testimony.is_kept) == (outcome, False)
            left = int((folder / "left").read_text())
            assert any(has_ended(left) for _ in tries(120))

        job = SimpleNamespace(probe=Probe(), patience_s=3600, ending="kept")
        for dies, outcome in ((False, Outcome.GAVE_UP), (True, Outcome.FAILED)):
            process = processes.start(job)
            (pid,) = {int(process.perform(job, tmp_path, bool).result.text) for _ in range(2)}
            if dies:
                psutil.Process(pid).kill()
            assert process.perform(None, tmp_path, bool).result.outcome is outcome
            left = int((tmp_path / "left").read_text())
            assert any(has_ended(pid) and has_ended(left) for _ in tries(120))
