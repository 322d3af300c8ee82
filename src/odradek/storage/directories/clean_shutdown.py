"""The `.kafka_cleanshutdown` marker, which exists only while a node is stopped after a clean shutdown (`CleanShutdownFileHandler.java`).

It lets the next start skip log recovery. It also stores the broker epoch, from which the controller knows that no data was lost.
"""

from __future__ import annotations

import json

from odradek.storage.files.filesystem import FileSystem

CLEAN_SHUTDOWN_FILE = ".kafka_cleanshutdown"
FILE_VERSION = 0
NO_BROKER_EPOCH = -1


def has_clean_shutdown(filesystem: FileSystem, directory: str) -> bool:
    return filesystem.exists(f"{directory}/{CLEAN_SHUTDOWN_FILE}")


def read_broker_epoch(filesystem: FileSystem, directory: str) -> int:
    """The broker epoch of the last clean shutdown, or -1 if there was none or the epoch is unknown."""
    try:
        content = json.loads(filesystem.read_bytes(f"{directory}/{CLEAN_SHUTDOWN_FILE}"))
        epoch = content["brokerEpoch"]
    except FileNotFoundError, ValueError, KeyError, TypeError:
        return NO_BROKER_EPOCH
    return epoch if isinstance(epoch, int) else NO_BROKER_EPOCH


def write_clean_shutdown(filesystem: FileSystem, directory: str, broker_epoch: int) -> None:
    """Durably mark `directory` as cleanly shut down."""
    content = json.dumps({"version": FILE_VERSION, "brokerEpoch": broker_epoch}, separators=(",", ":"))
    filesystem.write_bytes(f"{directory}/{CLEAN_SHUTDOWN_FILE}", content.encode(), sync=True)
    filesystem.fsync_directory(directory)


def remove_clean_shutdown(filesystem: FileSystem, directory: str) -> None:
    """Durably remove the marker, so that the next start detects a crash."""
    filesystem.unlink(f"{directory}/{CLEAN_SHUTDOWN_FILE}")
    filesystem.fsync_directory(directory)
