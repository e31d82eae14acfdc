"""We log in wherever `ssh db1` does, and nowhere else: both try a real sshd on an embedded host."""

import contextlib
import itertools
import re
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

import msgspec
import pytest

from splitbrain.cluster.inventory.hosts_file import read_hosts
from splitbrain.cluster.inventory.preflight import HostNeeds, check_hosts
from splitbrain.cluster.ssh.config import SshConfigFile
from splitbrain.cluster.ssh.control import SshHost
from splitbrain.cluster.ssh.keys import KeyPair
from splitbrain.cluster.ssh.login import Login, SshConnections
from splitbrain.core.errors import HarnessError

_KEY_FILES = """set -e
for name in locked 'a key of root' only_public; do cp -p id_ed25519 "$name"; done
ssh-keygen -q -p -a 1 -N sesame -f locked
ssh-keygen -y -f only_public > only_public.pub; rm only_public
for name in authority signed held; do ssh-keygen -q -t ed25519 -N '' -f $name; done
ssh-keygen -q -s authority -I test -n root signed.pub held.pub
SSH_AUTH_SOCK=$1 ssh-add -q id_ed25519 held
rm held held-cert.pub
sed 's/^[^ ]*/@revoked */' known_hosts > revoked
ssh-keygen -q -t ecdsa -m PKCS8 -N '' -f pkcs8
for name in host one two three four; do ssh-keygen -q -t ed25519 -N '' -f $name; done
ssh-keygen -q -s authority -I test -h -n db1.test host.pub
echo "@cert-authority *.test $(cat authority.pub)" > signers
echo "@cert-authority *.test $(cat one.pub)" > other_signers
{ cat signers; echo "@revoked * $(cat authority.pub)"; } > revoked_signers
{ cat revoked_signers; echo "db2.test $(cat host.pub)"; } > listed_with_revoked_signer
printf '#!/bin/sh\\n[ "$1" = ORDER ] || cat %s/known_hosts\\n' "$PWD" > print_hosts
chmod +x print_hosts
cut -d ' ' -f 2- known_hosts > hosts.pub
for name in hosts one authority host-cert; do ssh-keygen -q -k -f $name.krl $name.pub; done
head -c 20 one.krl > damaged.krl
"""
PORTS = itertools.count(2230)
PASSWORD = 'password_env = "LOGIN_PASSWORD"'
KEY = "IdentityFile id_ed25519"
CERTIFIED = f"{KEY};Port 2223;StrictHostKeyChecking yes;UserKnownHostsFile"
AGENT = "IdentityAgent {agent};IdentitiesOnly yes"


def start_certified_sshd(foreign):
    """Start an sshd on port 2223 whose key no file lists, and which has a certificate."""
    host = foreign.cluster.host("n1")
    for name in ("host", "host-cert.pub"):
        host.put((foreign.folder / name).read_bytes(), f"/etc/foreign/{name}", mode=0o600)
    config = host.get("/etc/foreign/sshd_config").replace(b"2222", b"2223")
    config = config.replace(b"/hostkey", b"/host\nHostCertificate /etc/foreign/host-cert.pub")
    host.put(config, "/etc/foreign/certified_config")
    host.run(["/usr/sbin/sshd", "-f", "/etc/foreign/certified_config"])


@pytest.fixture(scope="module")
def agent(foreign, wait_until):
    """Write key files of all kinds, and return the socket of an agent that holds some of them."""
    with tempfile.TemporaryDirectory() as short_folder:
        path = Path(short_folder, "agent")
        with subprocess.Popen(["ssh-agent", "-D", "-a", path], stdout=subprocess.DEVNULL) as agent:
            try:
                wait_until(path.exists, "the agent listens")
                subprocess.run(["sh", "-c", _KEY_FILES, "-", path], cwd=foreign.folder, check=True)
                (foreign.folder / "changed").write_text(f"* {KeyPair.generate().public}\n")
                line = "cert-authority " + (foreign.folder / "authority.pub").read_text()
                line += (foreign.folder / "pkcs8.pub").read_text()
                start_certified_sshd(foreign)
                append = 'echo "$1" >> /etc/foreign/authorized_keys'
                foreign.cluster.host("n1").run(["sh", "-c", append, "-", line])
                yield path
            finally:
                agent.terminate()


@pytest.fixture
def configure(foreign, agent, monkeypatch):
    """Write a configuration for db1, with options that are separated by semicolons."""
    monkeypatch.chdir(foreign.folder)
    monkeypatch.delenv("SSH_AUTH_SOCK", raising=False)

    def write(options, fields=""):
        options = options.format(agent=agent, here=foreign.folder)
        text = (
            f"Host db1;HostName {foreign.address('n1')};{options};"
            f"Host gate;HostName {foreign.address('n4')};{KEY};"
            "Host *;Port 2222;User root;UserKnownHostsFile known_hosts;UpdateHostKeys no;"
        )
        Path("config").write_text(text.replace(";", "\n"))
        Path("db.toml").write_text(f'ssh_config = "config"\n[nodes.db1]\nssh = "db1"\n{fields}')

    return write


def ssh_logs_in():
    argv = ["ssh", "-n", "-F", "config", "-o", "BatchMode=yes", "db1", "true"]
    return subprocess.run(argv, check=False, timeout=60).returncode == 0


def log_in():
    (node,) = read_hosts("db.toml").nodes
    # As in the process that renews leases, which gets it as JSON and runs in /.
    login = msgspec.json.decode(msgspec.json.encode(node.login), type=Login)
    with (
        contextlib.chdir("/"),
        contextlib.closing(SshConnections()) as connections,
        contextlib.closing(connections.host(login, kind=SshHost)) as host,
    ):
        return host.run(["id", "-un"]).stdout.decode().strip()


@pytest.mark.embedded
@pytest.mark.parametrize(
    "options",
    [
        f"IdentityFile missing;IdentityFile locked;IdentityFile only_public.pub;{KEY}",
        f"{AGENT};IdentityFile locked",
        f"{AGENT};IdentityFile only_public.pub",
        f"{AGENT};IdentityFile only_public",
        "IdentityAgent {agent};IdentityFile missing",
        'IdentityFile "a key of %r"',
        "IdentityFile signed",
        f"Match originalhost db1 exec true;{KEY} # a comment",
        f"{KEY};UserKnownHostsFile /dev/null;StrictHostKeyChecking no",
        f"{KEY};UserKnownHostsFile changed;StrictHostKeyChecking no",
        f"{KEY};ProxyJump ssh://powerless@gate:2222",
        f"{KEY};ProxyCommand ssh -F config -W %h:%p gate",
        "IdentityFile pkcs8",
        f"{KEY};RevokedHostKeys one.pub",
        f"{KEY};RevokedHostKeys one.krl",
        f"{CERTIFIED} signers;HostKeyAlias db1.test",
        f"{KEY};UserKnownHostsFile /dev/null;KnownHostsCommand {{here}}/print_hosts %I",
    ],
)
def test_logs_in_like_ssh(configure, options):
    configure(options)
    assert log_in() == "root"
    assert ssh_logs_in()


@pytest.mark.embedded
@pytest.mark.parametrize(
    ("options", "expected_error"),
    [
        ("IdentityFile missing;IdentityFile locked", "locked is encrypted.* ssh-add"),
        (f"{AGENT};IdentityFile authority", "Authentication failed"),
        (f"{KEY};UserKnownHostsFile /dev/null", "set StrictHostKeyChecking no"),
        (f"{KEY};UserKnownHostsFile changed;StrictHostKeyChecking accept-new", "another key"),
        (f"{KEY};UserKnownHostsFile revoked;StrictHostKeyChecking accept-new", "is revoked"),
        (f"{KEY};ProxyCommand cat no_token", "ProxyCommand failed: cat: no_token"),
        (f"{CERTIFIED} signers;HostKeyAlias db2.test", "another key"),
        (f"{CERTIFIED} other_signers;HostKeyAlias db1.test", "another key"),
        (f"{CERTIFIED} revoked_signers;HostKeyAlias db1.test", "is revoked"),
        (f"{CERTIFIED} listed_with_revoked_signer;HostKeyAlias db2.test", "is revoked"),
        (f"{KEY};KnownHostsCommand /bin/cat {{here}}/revoked", "is revoked"),
        (f"{KEY};RevokedHostKeys hosts.pub", "is revoked in .*hosts.pub"),
        (f"{KEY};RevokedHostKeys hosts.krl;StrictHostKeyChecking no", "is revoked"),
        (f"{KEY};RevokedHostKeys missing", "cannot be checked"),
        (f"{KEY};RevokedHostKeys damaged.krl", "cannot be checked"),
        (f"{KEY};RevokedHostKeys known_hosts", "line 1 is not a public key"),
        *(
            (f"{CERTIFIED} signers;HostKeyAlias db1.test;RevokedHostKeys {file}", "is revoked")
            for file in ("host.pub", "authority.pub", "authority.krl", "host-cert.krl")
        ),
        (f"{KEY};UserKnownHostsFile /dev/null;KnownHostsCommand /bin/true", "another key"),
    ],
)
def test_is_refused_like_ssh(configure, options, expected_error):
    configure(options)
    with pytest.raises(HarnessError, match=expected_error):
        log_in()
    assert not ssh_logs_in()


@pytest.mark.embedded
def test_the_keys_of_the_agent_are_offered_before_those_in_files(configure):
    """sshd allows six attempts."""
    files = ("one", "two", "three", "four", "host", "authority")
    configure(";".join(("IdentityAgent {agent}", *(f"IdentityFile {name}" for name in files))))
    assert log_in() == "root"
    assert ssh_logs_in()


@pytest.mark.embedded
def test_certificate_that_only_the_agent_holds(configure):
    configure(f"{AGENT};IdentityFile held.pub")
    assert log_in() == "root"


@pytest.mark.embedded
@pytest.mark.parametrize("naming", ["HashKnownHosts yes", "HostKeyAlias Other"])
def test_accepted_key_is_stored_for_ssh(configure, tmp_path, naming):
    file = tmp_path / "new hosts"
    file.write_text("# no end of line")
    options = f'{KEY};{naming};UserKnownHostsFile "{file}";StrictHostKeyChecking'
    configure(f"{options} accept-new")
    assert log_in() == log_in() == "root"
    assert len(file.read_text().splitlines()) == 2
    configure(f"{options} yes")
    assert ssh_logs_in()


@pytest.mark.embedded
def test_host_key_of_the_inventory_is_always_checked(configure):
    configure(f"{KEY};StrictHostKeyChecking no", f'host_key = "{KeyPair.generate().public}"')
    with pytest.raises(HarnessError, match="another key"):
        log_in()


@pytest.fixture
def sshd_with(foreign, configure, monkeypatch, wait_until):
    """Start an sshd with one more setting, and configure db1 for it."""
    monkeypatch.setenv("LOGIN_PASSWORD", "open sesame")

    def start(setting, options=KEY, fields=""):
        host, port = foreign.cluster.host("n1"), next(PORTS)
        first = f"{setting};PasswordAuthentication yes;KbdInteractiveAuthentication yes;"
        first += f"PidFile /tmp/sshd-{port};"
        config = host.get("/etc/foreign/sshd_config").decode().replace("2222", str(port))
        host.put((first.replace(";", "\n") + config).encode(), f"/etc/foreign/{port}")
        host.put(
            b"auth required pam_unix.so\naccount required pam_permit.so\n"
            b"session required pam_permit.so\n",
            "/etc/pam.d/sshd",
        )
        host.run(["/usr/sbin/sshd", "-f", f"/etc/foreign/{port}"])
        wait_until(lambda: host.run(["cat", f"/tmp/sshd-{port}"], check=False).stdout, "it listens")
        unknown = "UserKnownHostsFile /dev/null;StrictHostKeyChecking no"
        configure(f"{options};Port {port};User careful;{unknown}", fields)

    return start


@pytest.mark.embedded
@pytest.mark.parametrize(
    ("setting", "options", "fields"),
    [
        (
            "AuthenticationMethods publickey,publickey",
            f"{KEY};IdentityFile one;IdentityFile pkcs8",
            "",
        ),
        ("AuthenticationMethods publickey,password", KEY, PASSWORD),
        ("AuthenticationMethods password,publickey", KEY, PASSWORD),
        ("AuthenticationMethods password", "IdentityFile missing", PASSWORD),
        ("AuthenticationMethods publickey,keyboard-interactive;UsePAM yes", KEY, PASSWORD),
        ("KexAlgorithms curve25519-sha256", KEY, ""),
    ],
)
def test_logs_in_to_a_strict_sshd(sshd_with, setting, options, fields):
    sshd_with(setting, options, fields)
    assert log_in() == "careful"


@pytest.mark.embedded
@pytest.mark.parametrize(
    ("setting", "fields", "expected_error"),
    [
        ("AuthenticationMethods publickey,publickey", "", "also demands another key"),
        ("AuthenticationMethods publickey,password", "", "also demands a password.*password_env"),
        ("AuthenticationMethods publickey,password", 'password_env = "PATH"', "is not accepted"),
        ("Ciphers chacha20-poly1305@openssh.com", "", "none of the Ciphers.* add aes256-gcm"),
        ("KexAlgorithms sntrup761x25519-sha512@openssh.com", "", "none of the KexAlgorithms"),
        ("MACs umac-128-etm@openssh.com", "", "none of the MACs"),
    ],
)
def test_doctor_says_what_a_strict_sshd_demands(sshd_with, setting, fields, expected_error):
    sshd_with(setting, KEY, fields)
    (problem,) = check_hosts(read_hosts("db.toml"), SshConnections(), HostNeeds())["db1"].problems
    assert re.search(expected_error, f"{problem.what}: {problem.advice}")


@pytest.mark.embedded
def test_no_password_goes_to_a_host_whose_key_has_changed(sshd_with):
    sshd_with("AuthenticationMethods password", f"{KEY};UserKnownHostsFile changed", PASSWORD)
    with pytest.raises(HarnessError, match="another key"):
        log_in()


@pytest.mark.parametrize("has_ssh", [True, False])
def test_included_host_ends_with_its_file(tmp_path, monkeypatch, has_ssh):
    if not has_ssh:
        monkeypatch.setattr(shutil, "which", lambda _name: None)
    (tmp_path / "more").write_text("Host other\n  Port 23\n")
    config = tmp_path / "config"
    config.write_text(f"Include {tmp_path}/more\nUser admin\nHost db1\n  HostName a.test # ours\n")
    settings = SshConfigFile(config).look_up("db1")
    assert (settings.user, settings.address, settings.port) == ("admin", "a.test", 22)


def test_paramiko_imports_invoke_only_when_it_needs_it():
    script = (
        "import sys, splitbrain.cluster.ssh, paramiko\n"
        "assert 'invoke' not in sys.modules\n"
        "config = paramiko.SSHConfig.from_text('Match exec true\\n User matched')\n"
        "assert config.lookup('any')['user'] == 'matched'\n"
    )
    subprocess.run((sys.executable, "-c", script), stdin=subprocess.DEVNULL, check=True)
