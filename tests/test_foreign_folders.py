"""A run takes nothing from a folder whose name another user has taken."""

import os
import socket
from contextlib import closing

import pytest

from splitbrain.cluster.agent import host_lock
from splitbrain.engine.controller.script.live_test import SOCKET, LiveTest


def become_another_user(monkeypatch):
    uid = os.geteuid()
    monkeypatch.setattr(os, "geteuid", lambda: uid + 1)


def test_steps_come_only_from_the_folder_of_our_user(tmp_path_factory, monkeypatch):
    folder = tmp_path_factory.mktemp("steps")
    with socket.socket(socket.AF_UNIX) as listener:
        listener.bind(str(folder / SOCKET))
        listener.listen()
        with closing(LiveTest(folder)) as own:
            assert not own.is_gone()
        become_another_user(monkeypatch)
        with closing(LiveTest(folder)) as foreign:
            assert foreign.is_gone()


@pytest.mark.linux
def test_a_host_is_not_claimed_if_its_data_would_be_in_a_foreign_folder(tmp_path, monkeypatch):
    tmp_path.chmod(0o1777)
    host_lock.require_own_folder(tmp_path)
    become_another_user(monkeypatch)
    monkeypatch.setattr(host_lock, "look", lambda: {"owner": None, "left_s": 0, "remains": []})
    monkeypatch.setattr(host_lock, "VOLATILE", None)  # it must not get as far as writing there
    with pytest.raises(SystemExit, match="splitbrain belongs to another user"):
        host_lock.take({"owner": {"token": "t"}, "directory": str(tmp_path)})
