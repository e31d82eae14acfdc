"""Without a workload, the logs and the daemons of a real server still decide."""

import re
import urllib.request
from pathlib import Path

import pytest

from splitbrain import DaemonSpec, System

pytestmark = pytest.mark.embedded

PORT = 8000
SERVER = f"""
import http.server, os, socketserver

class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200)
        self.end_headers()
        if self.path == "/survive":
            raise ValueError("one request fails")
        if self.path == "/abort":
            os.abort()

socketserver.TCPServer.allow_reuse_address = True
socketserver.TCPServer(("", {PORT}), Handler).serve_forever()
"""


class Web(System):
    """It has no client."""

    usual_nodes = 1
    recovery_bound_s = 2.0

    def daemons(self, node, topology):
        return [DaemonSpec(name="web", argv=("/usr/bin/python3", "-c", SERVER), ready_port=PORT)]


def get(cluster, path):
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    with opener.open(f"http://{cluster.address('n1')}:{PORT}{path}", timeout=30) as reply:
        return reply.status


@pytest.mark.slow("other cases in CI take all its branches")
def test_a_crash_fails_the_test_though_its_assertions_hold(splitbrain):
    with splitbrain.start(system=Web, workload="none", expect="daemon-down") as cluster:
        assert get(cluster, "/abort") == 200
        cluster.wait_until(lambda: not cluster.run("n1", "pgrep -f socketserve[r]", check=False))


def test_a_survived_error_and_a_crash_after_finish_do_not(splitbrain):
    with splitbrain.start(system=Web, workload="none") as cluster:
        assert get(cluster, "/survive") == 200
        cluster.wait_for_log("one request fails")
        cluster.finish()
        cluster.kill("n1").heal()
        assert get(cluster, "/abort") == 200
    assert "no history was checked" in cluster.result.explanation
    assert "GET /abort" in (cluster.result.result.path / "after-finish/logs/n1/web.log").read_text()


HARMFUL_TEARDOWN = """
@pytest.fixture(scope="module")
def cluster(splitbrain_module):
    with splitbrain_module.start(system=Web, workload="none") as cluster:
        yield cluster

@pytest.fixture
def harmful(cluster):
    assert get(cluster, "/") == 200
    yield
    get(cluster, "/abort")
    with contextlib.suppress(OSError):  # without a step, which would cause a check by itself
        while get(cluster, "/"):
            pass

def test_culprit(harmful):
    pass

def test_next(cluster):
    assert get(cluster, "/") == 200
"""


def test_a_crash_that_a_teardown_causes_with_a_driver_belongs_to_its_test(tmp_path):
    (tmp_path / "web.py").write_text(Path(__file__).read_text())
    imports = "import contextlib, pytest\nfrom web import Web, get\n"
    (tmp_path / "test_it.py").write_text(imports + HARMFUL_TEARDOWN)
    from forked_python import run_pytest_in  # the copy of this file cannot import it

    output = run_pytest_in(tmp_path, "-v").stdout
    outcomes = re.findall(r"^test_it.py::test_(\w+ [A-Z]+)", output, re.MULTILINE)
    assert outcomes == ["culprit PASSED", "culprit ERROR", "next PASSED"], output
