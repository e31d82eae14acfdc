"""Reading known_hosts files like OpenSSH; compared with ssh-keygen if it is installed."""

import shutil
import subprocess

import pytest

from splitbrain.cluster.ssh.keys import KeyPair
from splitbrain.cluster.ssh.known_hosts import read_known_keys
from splitbrain.core.errors import UsageError

KEY, OTHER, THIRD = (KeyPair.generate().public for _ in range(3))


@pytest.fixture
def known(tmp_path):
    """Return a function for the keys that a file of these lines has for a host."""

    def of(text, name="db1.corp.example", port=22):
        file = tmp_path / "known_hosts"
        file.write_text(text)
        return read_known_keys([file, tmp_path / "none"], name, port)

    return of


@pytest.mark.parametrize(
    ("names", "is_known"),
    [
        ("db1.corp.example", True),
        ("DB1.Corp.example", True),
        ("*.corp.example", True),
        ("db?.corp.example,192.0.2.1", True),
        ("192.0.2.1,db1.corp.example", True),
        ("*", True),
        ("*.corp.example,!db1.corp.example", False),
        ("!db1.corp.example,*", False),
        ("db1", False),
        ("db[0-9].corp.example", False),
        ("db1xcorp.example", False),
        ("corp.example", False),
    ],
)
@pytest.mark.parametrize("queried", ["db1.corp.example", "DB1.corp.Example"])
def test_host_names_match_as_in_ssh(known, names, is_known, queried):
    assert known(f"{names} {KEY} a comment\n", queried) == ((KEY,) if is_known else ())


def test_entry_with_port_takes_precedence(known):
    text = f"db1.corp.example {KEY}\n[db1.corp.example]:2222 {OTHER}\n[*.corp.example]:23 {THIRD}\n"
    assert known(text) == (KEY,)
    assert known(text, port=2222) == (OTHER,)
    assert known(text, port=23) == (THIRD,)
    assert known(text, port=24) == (KEY,)


def test_certificate_authorities_and_invalid_lines_are_skipped(known):
    text = f"@cert-authority *.corp.example {OTHER}\n# {OTHER}\nodd\n\ndb1.corp.example x y\n"
    assert known(text) == ()
    assert known(f"{text}db1.corp.example {KEY}\n") == (KEY,)
    assert known(f"{text}db1.corp.example sk-ssh-ed25519@openssh.com AAAA\n") == ()


def test_revoked_key_is_never_accepted(known):
    line = f"db1.corp.example {KEY}\n"
    with pytest.raises(UsageError, match=r"every key of db1.corp.example .* is marked @revoked"):
        known(f"{line}@revoked * {KEY}\n")
    assert known(f"{line}@revoked * {KEY}\ndb1.corp.example {OTHER}\n") == (OTHER,)
    assert known(f"{line}@revoked other.example {KEY}\n") == (KEY,)


def test_all_keys_of_a_host_are_returned(known):
    assert known(f"db1.corp.example {KEY}\n*.corp.example {OTHER}\n") == (KEY, OTHER)


def test_hashed_names_match(known, tmp_path):
    if shutil.which("ssh-keygen") is None:
        pytest.skip("ssh-keygen hashes them")
    plain = tmp_path / "plain"
    plain.write_text(f"db1.corp.example {KEY}\n[db1.corp.example]:2222 {OTHER}\n")
    subprocess.run(["ssh-keygen", "-H", "-f", plain], check=True, capture_output=True)
    text = plain.read_text()
    assert "db1" not in text
    assert known(text, "DB1.corp.example") == (KEY,)
    assert known(text, port=2222) == (OTHER,)
    assert known(text, "db2.corp.example") == ()
