"""Machines that build or boot the box, unlike this one. Each is made of private namespaces."""

import os
import re
import shlex
import shutil
import subprocess
import tarfile
from pathlib import Path
from urllib.parse import unquote

SUITE = "bookworm"
FIRMWARE = Path("/usr/share/qemu-efi-aarch64/QEMU_EFI.fd")
PRIVATE = ("unshare", "--mount", "--pid", "--kill-child", "--mount-proc")
# What each box.ovf describes; neither has a serial port.
HARDWARE = {
    "x86_64": "-device VGA -device ide-hd,drive=disk",
    "aarch64": f"-machine virt,gic-version=3 -cpu cortex-a57 -bios {FIRMWARE} -device ramfb "
    "-device virtio-scsi-pci -device scsi-hd,drive=disk",
}
BOOT_LIMIT_S = 900


def run_without_apt(folder: Path, *argv: str) -> None:
    """Run a command where there is no apt, no dpkg and no keyring of Debian, as on Fedora."""
    script = """mkdir upper work
        mount -t overlay -o lowerdir=/usr/bin,upperdir=upper,workdir=work overlay /usr/bin
        rm /usr/bin/apt* /usr/bin/dpkg*
        mount -t tmpfs tmpfs /usr/share/keyrings
        if command -v apt-get || command -v dpkg; then exit 1; fi
        "$@"
    """
    subprocess.run((*PRIVATE, "sh", "-ec", script, "sh", *argv), cwd=folder, check=True)


def run_with_arm_programs(folder: Path, *argv: str) -> None:
    """Run a command in a user namespace whose own binfmt_misc (Linux 6.7) emulates ARM."""
    unpacked = unpack(folder, "qemu-user-static")  # installed, it would register with the machine
    pattern = (unpacked / "usr/lib/binfmt.d/qemu-aarch64.conf").read_text().rsplit(":", 2)[0]
    entry = f"{pattern}:{unpacked}/usr/bin/qemu-aarch64-static:F"
    script = """mount -t binfmt_misc none /proc/sys/fs/binfmt_misc
        printf %s "$0" >/proc/sys/fs/binfmt_misc/register
        "$@"
    """
    await_ids = ("unshare", "--user", "sh", "-ec", 'echo; read -r _; exec "$@" >&2', "sh")
    command = (*await_ids, *PRIVATE, "sh", "-ec", script, entry, *argv)
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
        process.stdout.readline()
        for name in ("uid_map", "gid_map"):
            Path(f"/proc/{process.pid}/{name}").write_text("0 0 65536")
        process.communicate(b"\n")
    assert process.returncode == 0


def unpack(folder: Path, *packages: str) -> Path:
    """Return a folder with the files of Debian packages."""
    subprocess.run(("apt-get", "-qq", "download", *packages), cwd=folder, check=True)
    for file in folder.glob("*.deb"):
        subprocess.run(("dpkg", "-x", file, folder / "unpacked"), check=True)
    return folder / "unpacked"


def debian_image(folder: Path, packages: Path) -> Path:
    """Return the tar of a minimal Debian that contains its mirror: containers have no network.

    packages: the cache of a build of the box.
    """
    root = folder / "root"
    bootstrap = ("debootstrap", "--variant=minbase", f"--cache-dir={packages}", SUITE, root)
    subprocess.run((*PRIVATE, *bootstrap), check=True, stdout=subprocess.DEVNULL)
    download = ("apt-get", "-qq", "install", "--download-only", "--no-install-recommends")
    subprocess.run(("chroot", root, *download, "debootstrap", "qemu-utils"), check=True)
    lists, archives = root / "var/lib/apt/lists", root / "var/cache/apt/archives"
    index = next(lists.glob("*_Packages"))
    mirror = {
        f"dists/{SUITE}/InRelease": next(lists.glob("*_InRelease")),
        f"dists/{SUITE}/main/binary-amd64/Packages": index,
    }
    paths = re.findall(r"^Filename: (.*)", index.read_text(), re.MULTILINE)
    pool = {path.rpartition("/")[2]: path for path in paths}
    for file in (*packages.glob("*.deb"), *archives.glob("*.deb")):
        without_epoch = re.sub(r"_\d+:", "_", unquote(file.name))
        if without_epoch in pool:
            mirror[pool[without_epoch]] = file
    for path, file in mirror.items():
        (root / "mirror" / path).parent.mkdir(parents=True, exist_ok=True)
        os.link(file, root / "mirror" / path)
    for unwanted in (lists, archives, root / "dev"):
        shutil.rmtree(unwanted)
    (root / "etc/apt/sources.list").write_text(f"deb file:///mirror {SUITE} main\n")
    (root / "etc/apt/apt.conf").write_text(
        "Acquire { IndexTargets::deb::Packages::CompressionTypes uncompressed; Languages none; };\n"
    )
    subprocess.run(("tar", "-C", root, "-cf", folder / "image.tar", "."), check=True)
    return folder / "image.tar"


def run_in_box(box: Path, architecture: str, folder: Path, command: str) -> str:
    """Boot a box for VirtualBox in QEMU, log in as Vagrant does, and return a command's output."""
    with tarfile.open(box) as archive:
        (folder / "disk.vmdk").write_bytes(archive.extractfile("disk.vmdk").read())
    homes = ("/usr/share/vagrant", "/usr/share/rubygems-integration", "/opt/vagrant")
    key = next(key for home in homes for key in Path(home).rglob("keys/vagrant"))
    script = f"""ip link set lo up
        install -m 600 {key} key || exit
        qemu-img convert disk.vmdk disk.raw # as an import does: compressed sectors are slow to read
        qemu-system-{architecture} -accel tcg,tb-size=128 -m 256 -nodefaults -display none \
            -drive file=disk.raw,format=raw,id=disk,if=none {HARDWARE[architecture]} \
            -nic user,model=virtio-net-pci,restrict=on,hostfwd=tcp:127.0.0.1:2222-:22 &
        until ssh-keyscan -T 60 -t ed25519 -p 2222 127.0.0.1 >known
        do kill -0 $! || exit; sleep 1; done
        ssh -F none -i key -o UserKnownHostsFile=known -p 2222 vagrant@127.0.0.1 \
            {shlex.quote(command)}"""
    argv = ("unshare", "--map-root-user", "--net", "--pid", "--kill-child", "sh", "-c", script)
    done = subprocess.run(
        argv, cwd=folder, capture_output=True, text=True, timeout=BOOT_LIMIT_S, check=False
    )
    assert done.returncode == 0, done.stderr
    return done.stdout
