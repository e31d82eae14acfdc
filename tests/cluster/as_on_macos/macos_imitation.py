"""Hides from a Python process what macOS lacks. It cannot imitate what macOS does differently."""

import builtins
import ctypes
import ctypes.util  # its part for macOS is not in every Python
import importlib.util
import io
import os
import select
import signal
import socket
import subprocess
import sys
import sysconfig
import time
import types

LINUX_ONLY = {
    os: (
        *("sched_getaffinity", "sched_setaffinity", "pidfd_open", "pipe2", "setns", "unshare"),
        *("memfd_create", "posix_fadvise", "O_PATH", "O_TMPFILE", "O_DIRECT", "splice", "eventfd"),
        *("posix_fallocate", "fdatasync", "getresuid", "getresgid", "sched_setscheduler"),
        *("eventfd_read", "eventfd_write", "copy_file_range", "SCHED_BATCH", "waitid"),
        *("getxattr", "setxattr", "listxattr"),
    ),
    signal: ("pidfd_send_signal", "sigtimedwait", "sigwaitinfo", "SIGPWR"),
    socket: (
        *("TCP_USER_TIMEOUT", "TCP_KEEPIDLE", "SO_BINDTODEVICE", "SO_MARK"),
        *("AF_NETLINK", "AF_PACKET"),
    ),
    time: ("CLOCK_BOOTTIME", "CLOCK_TAI"),
    select: ("epoll",),
}
LINUX_FOLDERS = ("/proc", "/sys", "/dev/shm", "/dev/kvm")
LINUX_FUNCTIONS = ("unshare", "setns", "prctl", "malloc_trim", "umount2", "syncfs")
LINUX_PROGRAMS = (
    *("setpriv", "unshare", "nsenter", "ip", "nft", "setsid", "flock", "timeout", "taskset"),
    *("apt-get", "apt-cache", "dpkg", "dpkg-query", "dpkg-deb", "systemctl", "virsh", "ldd"),
)


def is_linux_path(path):
    return any(f"{path}/".startswith(f"{folder}/") for folder in LINUX_FOLDERS)


def is_hidden(path):
    if not isinstance(path, str | os.PathLike):
        return False
    folder, name = os.path.split(os.fsdecode(path))
    return is_linux_path(path) or (folder.endswith("bin") and name in LINUX_PROGRAMS)


def hiding_files(act):
    """Return a version of a function that does not find the files and programs of Linux."""

    def guarded(*arguments, **named):
        if arguments and is_hidden(arguments[0]):
            raise FileNotFoundError(2, "No such file or directory", os.fspath(arguments[0]))
        return act(*arguments, **named)

    for functions in (os.supports_dir_fd, os.supports_fd, os.supports_follow_symlinks):
        if act in functions:
            functions.add(guarded)
    return guarded


class Library(ctypes.CDLL):
    def __getitem__(self, name):
        if name in LINUX_FUNCTIONS:
            raise AttributeError(f"dlsym(RTLD_DEFAULT, {name}): symbol not found")
        return super().__getitem__(name)


class Process(subprocess.Popen):
    def __init__(self, args, *rest, **named):
        if isinstance(args, list | tuple):
            if args[0] in LINUX_PROGRAMS or is_hidden(args[0]):
                raise FileNotFoundError(2, "No such file or directory", args[0])
            if args[0] == sys.executable:  # an isolated Python would not load the imitation
                args = ["-P" if word in ("-I", "-IS") else word for word in args]
        super().__init__(args, *rest, **named)


def exempt_psutil():
    """Let psutil, which Dask uses, go on seeing Linux: on a Mac it has other code."""
    if importlib.util.find_spec("psutil"):
        psutil = importlib.import_module("psutil")
        psutil._common.open = open
        psutil._pslinux.os = types.SimpleNamespace(**vars(os))


def imitate():
    exempt_psutil()
    sysconfig.get_config_vars()  # importers look them up by the platform's name
    for module, names in LINUX_ONLY.items():
        for name in names:
            if hasattr(module, name):
                delattr(module, name)
    io.open = builtins.open = hiding_files(io.open)
    for name in ("open", "scandir", "listdir", "stat", "lstat", "statvfs", "readlink"):
        setattr(os, name, hiding_files(getattr(os, name)))
    ctypes.CDLL, subprocess.Popen = Library, Process
    # urllib imports this on macOS.
    sys.modules["_scproxy"] = proxies = types.ModuleType("_scproxy")
    proxies._get_proxies = dict
    proxies._get_proxy_settings = lambda: {"exclude_simple": False}
    sys.platform = "darwin"
    # These choose their system calls when they are imported.
    for name in ("selectors", "shutil", "tempfile"):
        sys.modules.pop(name, None)
