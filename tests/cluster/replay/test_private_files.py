"""What an emulated machine must not have of this computer."""

import hashlib
import pwd

from splitbrain.cluster.replay import private_files
from splitbrain.cluster.replay.guest_files import used_modules
from splitbrain.cluster.replay.private_files import apparent_secrets, own_settings, public_settings


def test_only_settings_as_packages_have_them_are_taken(tmp_path, monkeypatch):
    files = {"shipped.conf": "a=1", "changed.conf": "password=x", "pip.conf": "token"}
    for name, text in files.items():
        (tmp_path / name).write_text(text)
    (tmp_path / "link").symlink_to("pip.conf")
    digest = hashlib.md5(b"a=1").hexdigest()
    shipped = {str(tmp_path / name): digest for name in ("shipped.conf", "changed.conf")}
    monkeypatch.setattr(private_files, "shipped_settings", lambda: shipped)
    taken = public_settings(sorted(tmp_path.iterdir()))
    assert [path.name for path in taken] == ["link", "shipped.conf"]


def test_accounts_of_people_are_left_out(monkeypatch):
    accounts = [
        pwd.struct_passwd((name, "hash", uid, uid, "Full Name", "/", "/bin/sh"))
        for name, uid in (("root", 0), ("redis", 105), ("alice", 1000), ("nobody", 65534))
    ]
    monkeypatch.setattr(pwd, "getpwall", lambda: accounts)
    passwd = own_settings()["passwd"]
    assert [line.split(":")[0] for line in passwd.splitlines()] == ["root", "redis", "nobody"]
    assert "hash" not in passwd
    assert "Full Name" not in passwd


def test_python_files_that_the_plan_does_not_use_are_left_out(tmp_path):
    texts = {"my-db": "import wire", "wire": 'run("server.py")', "server": "", "credentials": ""}
    for name, text in texts.items():
        (tmp_path / f"{name}.py").write_text(text)
    used = used_modules(["my-db.py:Db", "register"], tmp_path.iterdir())
    assert [path.stem for path in used] == ["my-db", "server", "wire"]


def test_keys_and_files_for_passwords_are_noticed(tmp_path):
    files = {"tls": "-----BEGIN EC PRIVATE KEY-----", ".env": "", "server": "a program"}
    for name, text in files.items():
        (tmp_path / name).write_text(text)
    found = apparent_secrets(sorted(tmp_path.iterdir()))
    assert [*found] == [str(tmp_path / ".env"), str(tmp_path / "tls")]
