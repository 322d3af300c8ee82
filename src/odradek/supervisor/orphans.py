"""Lets `odradek up` wait for the nodes and servers of a killed predecessor, which hold their ports while they shut down.

A process that loses its supervisor takes a shared lock on its data directory, and keeps it until it exits. The processes of a living
supervisor hold no such lock, so a second `up` on the same data still fails immediately.
"""

from __future__ import annotations

import fcntl
import logging
import os
import time
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final

from odradek.base.process.child_process import exit_immediately, stop_gracefully

log = logging.getLogger("odradek.cli")

# After this time, the start continues and reports the port or directory that is still in use.
WAIT_S_MAX: Final = 60.0
_POLL_S: Final = 0.05


def stop_as_orphan(data_directory: str | None, grace_s: float | None = None) -> None:
    """Stop this process gracefully, from a thread. With `grace_s`, end it after that time, as its supervisor would have."""
    if data_directory:
        # Some network file systems cannot lock directories.
        with suppress(OSError):
            fcntl.flock(os.open(data_directory, os.O_RDONLY), fcntl.LOCK_SH)
    stop_gracefully()
    if grace_s is not None:
        time.sleep(grace_s)
        exit_immediately()


def wait_for_orphans(data_directories: Sequence[Path]) -> None:
    if not any(map(_has_orphan, data_directories)):
        return
    log.warning(
        "waiting for the processes of the previous run to stop",
        extra={
            "data": str(data_directories[0]),
            "help": "the previous `odradek up` was killed; the start continues when they have exited or the wait times out",
        },
    )
    deadline_s = time.monotonic() + WAIT_S_MAX
    while any(map(_has_orphan, data_directories)) and time.monotonic() < deadline_s:
        time.sleep(_POLL_S)
    # An exiting process releases its lock and its sockets in no fixed order.
    time.sleep(_POLL_S)


def _has_orphan(data_directory: Path) -> bool:
    try:
        descriptor = os.open(data_directory, os.O_RDONLY | os.O_DIRECTORY)
    except OSError:
        return False
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except OSError as error:
        return isinstance(error, BlockingIOError)
    finally:
        os.close(descriptor)
    return False
