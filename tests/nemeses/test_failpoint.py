"""The fault `failpoint`, on a daemon that answers the requests of gofail."""

import contextlib
from typing import Any

import pytest
from one_daemon import FAILPOINT_PORT, output, running, under

from splitbrain import catalog
from splitbrain.core.errors import (
    HarnessError,
    NotInjectedYetError,
    NotTriggeredYetError,
    UsageError,
)
from splitbrain.core.fault import At, Fault, Injection, ResolvedFault
from splitbrain.core.system import System
from splitbrain.engine.controller.faults.testbed import make_testbed
from splitbrain.util.polling import tries

GOFAIL = f"""
import http.server
terms = dict.fromkeys(["neverA", "neverB", "often"], "")
class Handler(http.server.BaseHTTPRequestHandler):
    def answer(self, status, text=""):
        with open("/var/lib/own/active", "w") as file:
            file.write("".join(terms.values()))
        self.send_response(status)
        self.end_headers()
        self.wfile.write(text.encode())
    def do_GET(self):
        name = self.path.split("/")[1]
        if not name:
            self.answer(200, "".join(f"{{name}}={{terms[name]}}\\n" for name in terms))
        elif terms[name]:
            self.answer(200, "7" if name == "often" else "0")
        else:
            self.answer(500, "failed to GET: failpoint: failpoint is disabled")
    def do_PUT(self):
        terms[self.path[1:]] = self.rfile.read(int(self.headers["Content-Length"])).decode()
        self.answer(204)
    def do_DELETE(self):
        terms[self.path[1:]] = ""
        self.answer(204)
server = http.server.HTTPServer(("0.0.0.0", {FAILPOINT_PORT}), Handler)
print("ready", flush=True)
server.serve_forever()
"""


@pytest.mark.embedded
def test_failpoints_are_activated_until_one_fires_and_are_deactivated_again() -> None:
    with running(GOFAIL) as cluster:
        with under(cluster, "failpoint", terms="sleep(5)") as proof:
            assert proof == {"n1": {"often": 7}}
            assert "sleep(5)" in output(cluster, "cat /var/lib/own/active")
        assert output(cluster, "cat /var/lib/own/active") == ""
        with under(cluster, "failpoint", 0.3, name="never*") as reason:
            assert reason == "no failpoint 'never*' has fired"
        with under(cluster, "failpoint", kill=True) as proof:
            assert proof["killed"]["n1"]["own"]
            assert cluster.daemons.running("n1") == {"own": False}
        unknown = pytest.raises(HarnessError, match="no failpoint 'oftn'; there are neverA")
        with unknown, under(cluster, "failpoint", name="oftn"):
            pass


@pytest.mark.embedded
def test_a_gofail_that_does_not_count_is_refused_and_left_without_failpoints() -> None:
    with running(GOFAIL.replace("elif terms[name]:", "elif False:")) as cluster:
        system = System()
        system.failpoint_port = FAILPOINT_PORT
        nemesis, testbed = catalog.nemesis("failpoint"), make_testbed(system, cluster)
        fault = Fault(id="f", kind="failpoint", start=At(0))
        resolved = ResolvedFault(fault=fault, nodes=("n1",), detail={"seed": 1})

        def inject() -> None:
            for _ in tries(20):
                with contextlib.suppress(NotInjectedYetError):
                    nemesis.inject(testbed, resolved)

        with pytest.raises(HarnessError, match=r"0\.2\.0 or later"):
            inject()
        nemesis.heal(testbed, Injection(resolved=resolved))
        assert output(cluster, "cat /var/lib/own/active") == ""


@pytest.mark.parametrize("terms", ["panic", "2*off->1*panic", "break"])
def test_a_panic_is_refused_with_what_to_use_instead(terms: str) -> None:
    nemesis: Any = catalog.nemesis("failpoint")
    with pytest.raises(UsageError, match='"kill": true'):
        nemesis.read_parameters(
            Fault(id="f", kind="failpoint", start=At(0), params={"terms": terms})
        )


@pytest.mark.embedded
def test_a_fault_is_armed_only_once_all_its_failpoints_are_active() -> None:
    with running(GOFAIL) as cluster:
        system = System()
        system.failpoint_port = FAILPOINT_PORT
        nemesis, testbed = catalog.nemesis("failpoint"), make_testbed(system, cluster)
        fault = Fault(id="f", kind="failpoint", start=At(0), params={"name": "never*"})
        resolved = ResolvedFault(fault=fault, nodes=("n1",), detail={"seed": 1})
        for _ in tries(20):
            with pytest.raises(NotInjectedYetError) as raised:
                nemesis.inject(testbed, resolved)
            if raised.type is NotTriggeredYetError:
                break
        assert raised.type is NotTriggeredYetError
        assert output(cluster, "cat /var/lib/own/active") == "sleep(1000)" * 2
