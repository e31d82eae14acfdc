"""Programs that are copied to hosts which cannot run them."""

from types import SimpleNamespace

import pytest

from splitbrain.cluster import copied_files

X86 = b"\x7fELF".ljust(18, b"\0") + b"\x3e\0"
ARM = b"\x7fELF".ljust(18, b"\0") + b"\xb7\0"
MAC = b"\xcf\xfa\xed\xfe\x0c\0\0\x01"
JAVA = b"\xca\xfe\xba\xbe\0\0\0\x3d"


class ArmHost:
    def run(self, argv, **_options):
        return SimpleNamespace(stdout=b"aarch64\n" if argv[0] == "uname" else b"")


@pytest.mark.parametrize(
    ("files", "warning"),
    [
        ({"server": MAC}, "server is compiled for macOS, and n1 runs Linux on aarch64"),
        ({"fast.so": X86}, "fast.so is compiled for Linux on x86_64, and n1 runs Linux on aarch64"),
        ({"server": ARM, "client": MAC}, None),
        ({"start": b"#!/bin/sh\n", "Main.class": JAVA, "empty": b""}, None),
    ],
)
def test_user_is_warned_once_if_nothing_fits(files, warning, tmp_path, monkeypatch, caplog):
    monkeypatch.setattr(copied_files, "ask", lambda *_: None)
    for name, content in files.items():
        (tmp_path / name).write_bytes(content)
        (tmp_path / name).chmod(0o644 if name.endswith(".so") else 0o755)
    copied_files.copy_to_hosts({"n1": ArmHost(), "n2": ArmHost()}, [str(tmp_path)])
    said = [record.getMessage() for record in caplog.records if record.levelname == "WARNING"]
    assert [line.split(";")[0] for line in said] == ([f"{tmp_path}/{warning}"] if warning else [])
