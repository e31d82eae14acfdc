"""A suite in random order, whose tests each leave a mess after asserting that they find none."""

import os
from pathlib import Path

from forked_python import run_pytest_in

SUITE = '''
import os, random, signal
import pytest

LISTEN = (
    "import socket, time; server = socket.create_server(('127.0.0.1', 7007));"
    " ends = socket.create_connection(('127.0.0.1', 7007)), server.accept(); time.sleep(7001)"
)
MESS = f"""set -e
setsid env -i sleep 7001 >/dev/null 2>&1 &
python3 -ISc "{LISTEN}" &
nft add table inet mess
nft add chain inet mess in '{{ type filter hook input priority 0; }}'
nft add rule inet mess in tcp dport 7002 drop
iptables -A INPUT -p tcp --dport 7003 -j DROP
mkdir -p '/tmp/mess/a mount'
mount -t tmpfs mess '/tmp/mess/a mount'
touch /var/tmp/mess /dev/shm/mess /var/lib/splitbrain/mess
until ss -tn | grep -q :7007; do sleep 0.01; done
"""
LOOK = """
pgrep -f 'sleep.700[1]' | sed s/^/process:/
ss -tanH state established state listening | grep :7007 | sed s/^/connection:/
nft list ruleset 2>/dev/null | grep -e 700 -e mess -e 10.77 | sed s/^/rule:/
grep mess /proc/mounts | sed s/^/mount:/
ls -d /tmp/mess /var/tmp/mess /dev/shm/mess /var/lib/splitbrain/mess 2>/dev/null | sed s/^/file:/
[ $(od -An -td8 -j8 -N8 /run/splitbrain/skew) = 0 ] || echo clock:
"""
KINDS = {"process", "connection", "rule", "mount", "file", "clock"}
ENDINGS = ["passes", "fails", "command times out", "test times out"]
random.Random(os.environ["ORDER"]).shuffle(ENDINGS)


def find_mess(cluster):
    return {line.partition(":")[0] for line in cluster.run("n1", LOOK).stdout.splitlines()}


@pytest.mark.parametrize("ending", [*ENDINGS, "leaves nothing"])
def test_mess(splitbrain, ending):
    with splitbrain.start(system="raft", nodes=1, load=False, yes=True) as cluster:
        assert find_mess(cluster) == set()
        client = cluster.client("n1")
        assert cluster.wait_until(lambda: client.read("k")).result is None
        assert client.write("k", 1)
        if ending == "leaves nothing":
            return

        cluster.clock("n1", shape="jump", offset_s=3600)
        cluster.run("n1", MESS)
        assert find_mess(cluster) == KINDS
        if ending == "fails":
            pytest.fail("as planned")
        if ending == "command times out":
            cluster.run("n1", "sleep 7001", timeout_s=0.1)
        if ending == "test times out":
            signal.signal(signal.SIGALRM, lambda *_: pytest.fail("as planned"))
            signal.setitimer(signal.ITIMER_REAL, 0.2)
            cluster.run("n1", "sleep 7001", timeout_s=1)
'''


def check_messy_suite(folder: Path, *options: str) -> None:
    """Run the suite, and assert that only the tests fail that are meant to, and as planned."""
    (folder / "test_mess.py").write_text(SUITE)
    order = os.urandom(4).hex()
    options = ("-q", "-rf", "--splitbrain-store=store", *options)
    session = run_pytest_in(folder, *options, ORDER=order, COLUMNS="300")
    output = f"ORDER={order}\n{session.stdout}{session.stderr}"
    failures = [line for line in session.stdout.splitlines() if line.startswith("FAILED")]
    assert "3 failed, 2 passed" in session.stdout, output
    assert all("as planned" in line or "timed out after 0.1" in line for line in failures), output
