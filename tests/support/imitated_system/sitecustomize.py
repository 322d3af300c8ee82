"""Makes Python on Linux behave like the system in ODRADEK_IMITATE, in the ways that have broken Odradek. See `other_systems.py`."""

import fcntl
import mmap
import os
import resource
import select
import selectors
import socket
import struct
import sys
import sysconfig
from importlib import reload
from types import SimpleNamespace

LINUX_ONLY = (
    (select, ("epoll",)),
    (socket, ("MSG_MORE", "TCP_CORK", "TCP_KEEPIDLE", "TCP_QUICKACK", "TCP_USER_TIMEOUT")),
    (os, ("RWF_NOWAIT", "eventfd", "fdatasync", "memfd_create", "pidfd_open", "pipe2", "posix_fadvise", "sched_getaffinity", "splice")),
    (mmap, ("MADV_HUGEPAGE", "MAP_POPULATE")),
    (fcntl, ("F_OFD_SETLK", "F_OFD_SETLKW", "F_SETPIPE_SZ")),
)


def imitate_macos():
    try_lock, wait_for_lock, set_limit, process_id = fcntl.F_OFD_SETLK, fcntl.F_OFD_SETLKW, resource.setrlimit, os.getpid()
    linux_flock = fcntl.flock

    def flock(file, operation):
        """Like macOS's flock, an open file description lock conflicts with POSIX locks, even those of its own process."""
        if fcntl.fcntl(file, fcntl.F_GETFL) & os.O_ACCMODE != os.O_RDWR:
            # Such a descriptor cannot take every kind of POSIX lock.
            linux_flock(file, operation)
            return
        kind = {fcntl.LOCK_EX: fcntl.F_WRLCK, fcntl.LOCK_SH: fcntl.F_RDLCK, fcntl.LOCK_UN: fcntl.F_UNLCK}[operation & ~fcntl.LOCK_NB]
        fcntl.fcntl(file, try_lock if operation & fcntl.LOCK_NB else wait_for_lock, struct.pack("h62x", kind))

    def setrlimit(which, limits):
        if which == resource.RLIMIT_DATA:
            raise ValueError("current limit exceeds maximum limit")
        set_limit(which, limits)

    def system_proxies():
        if os.getpid() != process_id:
            os.abort()
        return {}

    set_limit(resource.RLIMIT_NOFILE, (256, resource.getrlimit(resource.RLIMIT_NOFILE)[1]))
    fcntl.flock, resource.setrlimit = flock, setrlimit
    sys.modules["_scproxy"] = SimpleNamespace(_get_proxies=system_proxies, _get_proxy_settings=lambda: {"exclude_simple": False})
    for module, names in LINUX_ONLY:
        for name in names:
            vars(module).pop(name, None)
    os.process_cpu_count = os.cpu_count
    reload(selectors)
    # The name of this cached file depends on the platform.
    sysconfig.get_config_vars()
    sys.platform = "darwin"


def imitate_windows():
    """Only the missing modules, which is how far a node gets there."""
    sys.modules["fcntl"] = sys.modules["resource"] = None


{"macos": imitate_macos, "windows": imitate_windows}[os.environ["ODRADEK_IMITATE"]]()
