"""Follows the README from the clone to a Vagrant cluster, as a new user of machine.sh.

It tests the last commit, and needs root and the standard library alone. With KEEP=1 the machine
stays up afterwards. PYTEST_ADDOPTS is passed on.
"""

import os
import re
import subprocess
import sys
import time
from collections.abc import Sequence
from pathlib import Path

MACHINE = ("sh", str(Path(__file__).with_name("machine.sh")))
README = Path(__file__).parents[2] / "README.md"
CLONE = ("git clone https://HOST/PATH/splitbrain.git", "cd splitbrain", "make install")
"""`make demo` would install too, but it runs without a network here."""
DOWNLOADING = ("make install", "splitbrain doctor --fix")
LASTING = ("cd ", ". ", "export ")
"""Commands that change the shell; each command runs in a new one, after all of these."""
COMMAND_LIMIT_S = 3600

_VIRSH = "virsh --connect qemu:///system --quiet"
LEFTOVERS = {
    "machines": f"{_VIRSH} list --all --name",
    "networks": f"{_VIRSH} net-list --all --name | sed '/^default *$/d'",
    "disks": "sudo ls -A /var/lib/libvirt/images",
    "processes": "cat /proc/[0-9]*/comm 2>/dev/null | sed -n '/qemu\\|dnsmasq/p'",
    "boxes": "ls -A ~/.vagrant.d/boxes",
    "state": "find ~/.local/state/splitbrain -name vagrant",
    "files of the build": "find /var/tmp -maxdepth 1 -name 'splitbrain*'",
    "files of other users in the home": 'find ~/.cache ~/.vagrant.d ! -user "$USER"',
    "rights of others to the home": "find ~ -maxdepth 0 -perm /077",
}
_BLOCK = re.compile(r"^```(\w*)\n(.*?)^```$", re.MULTILINE | re.DOTALL)
_SUDO_LOG = "/var/log/sudo.log"


def first_screen(readme: str) -> dict[str, list[str]]:
    """Return the commands up to the end of the first section, by what each block is for."""
    introduction, first_section, *_ = readme.split("\n## ")
    (demo, *tests), vagrant = (
        [re.sub(r"\s+#.*", "", line) for line in block.splitlines()]
        for language, block in _BLOCK.findall(f"{introduction}\n{first_section}")
        if not language
    )
    return {"install": [*CLONE, demo], "vagrant": vagrant, "tests": tests}


def follow(commands: Sequence[str], earlier: Sequence[str] = ()) -> None:
    lasting = [command for command in earlier if command.startswith(LASTING)]
    for command in commands:
        print(f"\n$ {command}", flush=True)
        network = "online" if command.startswith(DOWNLOADING) else "offline"
        began_s = time.monotonic()
        argv = (*MACHINE, network, " && ".join([*lasting, command]))
        done = subprocess.run(argv, stdin=subprocess.DEVNULL, timeout=COMMAND_LIMIT_S, check=False)
        if done.returncode != 0:
            sys.exit(f"ordinary: `{command}` exited with {done.returncode}")
        print(f"ordinary: {time.monotonic() - began_s:.0f} s", flush=True)
        lasting += [command] if command.startswith(LASTING) else []


def ask(command: str) -> str:
    argv = (*MACHINE, "offline", f"set -o pipefail; {command}")
    return subprocess.check_output(argv, stdin=subprocess.DEVNULL, text=True).strip()


def follow_on_vagrant(commands: Sequence[str], earlier: Sequence[str]) -> None:
    ask(f"echo 'Defaults logfile={_SUDO_LOG}, loglinelen=0' | sudo tee /etc/sudoers.d/log")
    follow(commands, earlier)
    calls = re.findall("COMMAND=(.*)", ask(f"sudo cat {_SUDO_LOG}"))[:-1]
    calls = [call for call in calls if not call.endswith("/true")]  # whether it needs a password
    if len(calls) != 1:
        sys.exit(f"ordinary: sudo was used {len(calls)} times, not once: {calls}")
    left = {what: found for what, command in LEFTOVERS.items() if (found := ask(command))}
    if left:
        sys.exit(f"ordinary: left behind: {left}")


def main() -> None:
    blocks = first_screen(README.read_text(encoding="utf-8"))
    try:
        subprocess.run((*MACHINE, "start"), check=True)
        follow(blocks["install"])
        follow_on_vagrant(blocks["vagrant"], blocks["install"])
    finally:
        if not os.environ.get("KEEP"):
            subprocess.run((*MACHINE, "stop"), check=True)
    print("ordinary: passed")


if __name__ == "__main__":
    main()
