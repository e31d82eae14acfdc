"""No test finds what an earlier one has left on the hosts."""

import pytest
from messy_suite import check_messy_suite

from splitbrain.cluster.inventory.cluster import Inventory
from splitbrain.core.errors import HarnessError, RemoteError

pytestmark = pytest.mark.embedded

THEIRS = """set -e
nft add table inet theirs
nft add chain inet theirs in '{ type filter hook input priority 0; }'
nft add rule inet theirs in tcp dport 6001 accept
echo theirs >/tmp/theirs
setsid sleep 6001 >/dev/null 2>&1 &
"""


def shell(foreign, script):
    return foreign.cluster.host("n2").run(("sh", "-c", script), check=False).stdout.decode()


@pytest.mark.parametrize(
    "options",
    [
        (),
        pytest.param(
            ("--cluster=embedded",),
            marks=pytest.mark.slow("CI has the same suite without this option"),
        ),
    ],
    ids=["plain", "inside"],
)
@pytest.mark.packages("iptables")
def test_on_embedded_hosts(tmp_path, options):
    check_messy_suite(tmp_path, *options)


@pytest.mark.slow("CI has the same suite on embedded hosts")
@pytest.mark.packages("iptables")
def test_on_ssh_hosts(foreign, tmp_path):
    check_messy_suite(tmp_path, f"--cluster={foreign.file('messy', nodes={'n1': {}})}")
    assert foreign.remains() == {}


@pytest.fixture
def kept(foreign):
    """A kept host with a firewall, a file and a process of its owner."""
    shell(foreign, THEIRS)
    cluster = Inventory(foreign.file("kept", user="free", nodes={"n2": {}}))
    cluster.is_kept = True
    try:
        cluster.up()
        yield cluster
    finally:
        shell(
            foreign, "rm -f /run/splitbrain-left.json; nft flush ruleset; pkill -f 'sleep 600[1]'"
        )
        cluster.down()


def run(cluster, script, *, check=True):
    return cluster.run_for_test("n2", ("sh", "-c", script), timeout_s=20, check=check)


def test_only_what_commands_have_added_is_undone(foreign, kept):
    rules = shell(foreign, "nft list ruleset")
    run(kept, "nft add rule inet theirs in tcp dport 6001 accept")  # a second one like theirs
    run(kept, "sed -i s/theirs/changed/ /tmp/theirs; touch /tmp/ours /etc/installed")
    shell(foreign, "touch /tmp/meanwhile; mkdir /mnt/theirs; mount -t tmpfs tmpfs /mnt/theirs")
    run(kept, "iptables-legacy -A INPUT -m comment --comment 'a b' -j ACCEPT", check=False)
    done = run(kept, "echo out; echo error >&2; exit 3", check=False)
    assert (done.exit_status, done.stdout, done.stderr) == (3, b"out\n", b"error\n")
    copied = kept.run_for_test("n2", ("cat",), stdin=b"in", timeout_s=20, check=True)
    assert copied.stdout == b"in"
    with pytest.raises(RemoteError, match="no such thing"):
        run(kept, "echo no such thing >&2; false")

    assert kept.end_run(is_clean=True)
    assert shell(foreign, "nft list ruleset") == rules
    assert "comment" not in shell(foreign, "iptables-legacy -S")
    files = shell(foreign, "ls /tmp/theirs /tmp/ours /tmp/meanwhile /etc/installed").split()
    assert files == ["/etc/installed", "/tmp/meanwhile", "/tmp/theirs"]
    assert shell(foreign, "umount /mnt/theirs && pgrep -cf 'sleep 600[1]'") == "1\n"


def test_host_is_refused_until_its_owner_mends_what_cannot_be_undone(foreign, kept):
    run(kept, "nft flush chain inet theirs in")
    assert not kept.end_run(is_clean=True)
    with pytest.raises(HarnessError, match=r"rule inet theirs in .* is missing"):
        kept.down()
    with pytest.raises(HarnessError, match=r"an earlier test, .* is missing: undo that"):
        kept.up()
    with pytest.raises(HarnessError, match="is missing"):
        kept.down()

    shell(foreign, "nft add rule inet theirs in tcp dport 6001 accept")
    kept.up()
    assert shell(foreign, "ls /run/splitbrain-left.json") == ""


def test_files_of_a_command_in_the_background_are_removed(foreign, kept):
    argv = ("sh", "-c", "sleep 0.1; touch /tmp/late; echo done")
    done = kept.run_for_test("n2", argv, timeout_s=20, check=True, is_background=True)
    assert done.stdout == b"done\n"
    assert kept.end_run(is_clean=True)
    assert shell(foreign, "ls /tmp/late") == ""


def test_written_files_are_restored_where_installed_ones_stay(foreign, kept):
    kept.host("n2").records_files = False  # as on the machines of our own Vagrantfile
    for path in ("/tmp/theirs", "/etc/written"):
        kept.put_for_test("n2", b"ours", path, mode=0o644)
    assert kept.end_run(is_clean=True)
    assert shell(foreign, "cat /tmp/theirs /etc/written") == "theirs\n"


def test_table_stays_if_others_have_put_something_into_it(foreign, kept):
    run(kept, "nft add table inet shared")
    shell(foreign, "nft add chain inet shared added_later")
    assert not kept.end_run(is_clean=True)
    assert "added_later" in shell(foreign, "nft list ruleset")


def test_rule_that_appears_beside_a_background_process_is_named_and_not_touched(foreign, kept):
    run(kept, "sleep 6002 &")
    shell(foreign, "nft add table inet whose")
    assert not kept.end_run(is_clean=True)
    with pytest.raises(HarnessError, match="table inet whose is still there"):
        kept.down()
    assert "whose" in shell(foreign, "nft list tables")
