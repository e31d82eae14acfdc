"""Process descriptors, also where Python was built without them; needs no root."""

import os
import signal
import subprocess

import pytest

from splitbrain.cluster.agent import pidfd


@pytest.fixture(params=["of Python", "by ctypes"])
def _python(request, monkeypatch):
    """Hide the functions that some builds of Python lack."""
    if request.param == "by ctypes":
        monkeypatch.delattr(os, "pidfd_open", raising=False)
        monkeypatch.delattr(signal, "pidfd_send_signal", raising=False)


@pytest.mark.usefixtures("_python")
def test_signal_reaches_only_the_original_process():
    with subprocess.Popen(["sleep", "60"]) as child:
        descriptor = pidfd.open_process(child.pid)
        try:
            assert not os.get_inheritable(descriptor)
            pidfd.send_signal(descriptor, signal.SIGKILL)
            assert child.wait(10) == -signal.SIGKILL
            with pytest.raises(ProcessLookupError):
                pidfd.send_signal(descriptor, signal.SIGKILL)
        finally:
            os.close(descriptor)
            child.kill()
    with pytest.raises(ProcessLookupError):
        pidfd.open_process(child.pid)
