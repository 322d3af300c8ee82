"""`odradek-location`, the file in which a node's metadata directory records where it runs: its addresses, its machine and its path.
Its inode number tells it from a file-by-file copy with the same path and host name, as in another container.

A directory that starts somewhere else was either moved or copied. `copy_check` finds out which, so only such a start pays for the check. A
directory of an earlier release or of Apache Kafka has no record, and is checked too.
"""

from __future__ import annotations

import argparse
import logging
import os
import socket
import sys
from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path
from typing import Final, NamedTuple

from odradek.broker.quorum.machine_name import registered_endpoints
from odradek.broker.ready_report import ReadyReport
from odradek.cli.node.machine_addresses import machine_addresses
from odradek.config.broker.listeners import listeners
from odradek.config.broker.precedence import metadata_log_directory
from odradek.config.settings import Settings
from odradek.net.loopback import is_loopback
from odradek.storage.directories.metadata_location import METADATA_LOG
from odradek.storage.files.bulk_sync import file_system_type
from odradek.storage.files.filesystem import RealFileSystem

log = logging.getLogger("odradek.cli")

LOCATION_FILE: Final = "odradek-location"
# These file systems store their inode numbers. Network, FUSE and overlay file systems may assign others at each mount.
STABLE_INODE_TYPES: Final = ("ext4", "xfs")
# Docker and Podman create these files. Kubernetes, ECS and systemd-nspawn set these variables.
_CONTAINER_FILES: Final = ("/.dockerenv", "/run/.containerenv")
_CONTAINER_VARIABLES: Final = ("KUBERNETES_SERVICE_HOST", "ECS_CONTAINER_METADATA_URI_V4", "container")


class _Record(NamedTuple):
    location: str
    inode: str


def check_location(nodes: Sequence[Settings], *, is_moved: bool, is_cluster_named: bool = True) -> None:
    """Check that the nodes which this command is about to start are not copies of running ones.

    `is_cluster_named` is false if only the directory, and not the user, leads to a cluster. `is_moved` is the flag `--moved`.

    Raises:
        CommandFailed: a directory is a copy.
    """
    records = [_record_in(Path(metadata_log_directory(settings))) for settings in nodes]
    if any(_has_run(settings) and record != _record_of(settings) for settings, record in zip(nodes, records, strict=True)):
        # Loads a client and the metadata, which other starts do not need.
        from odradek.cli.node.copy_check import reject_copy

        earlier_place = _earlier_place(records[0], Path(metadata_log_directory(nodes[0])))
        reject_copy(nodes, is_cluster_named=is_cluster_named, earlier_place=None if is_moved else earlier_place)
        if earlier_place is not None:
            # A program that copies files does not sync them, and new records are durable only if the earlier files are.
            os.sync()


def add_moved_argument(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--moved", action="store_true", help="the data has moved here; its original will never run")


def _earlier_place(record: _Record, directory: Path) -> str | None:
    """Where the directory last ran, if that was another path, machine or inode. New addresses do not count, because DHCP changes them."""
    _, has_machine, place = record.location.partition("\nmachine=")
    machine, has_path, path = place.removesuffix("\n").partition("\ndirectory=")
    if not has_machine or not has_path:
        return None
    host_name = machine.partition(",")[0]
    is_other_machine = host_name != socket.gethostname() and _has_stable_host_name()
    is_elsewhere = is_other_machine or path != os.path.realpath(directory) or _has_other_inode(record, directory)
    return f"{path} on {host_name}" if is_elsewhere else None


def _has_other_inode(record: _Record, directory: Path) -> bool:
    recorded, present = record.inode, _inode_of(directory)
    return bool(recorded and present) and recorded != present


def _inode_of(directory: Path) -> str:
    """The inode number of the metadata log's folder, or nothing if it could change without a copy. `directory` may be a volume's root."""
    try:
        status = os.stat(directory / METADATA_LOG)
        mount_table = Path("/proc/self/mountinfo").read_text(encoding="utf-8", errors="replace")
    except OSError:
        return ""
    return str(status.st_ino) if file_system_type(mount_table, status.st_dev) in STABLE_INODE_TYPES else ""


def _has_stable_host_name() -> bool:
    """Each new container gets another host name, and a Mac takes its name from the network."""
    has_container_file = any(map(os.path.exists, _CONTAINER_FILES))
    has_container_variable = any(name in os.environ for name in _CONTAINER_VARIABLES)
    return not (has_container_file or has_container_variable or sys.platform == "darwin")


def recording_location(settings: Settings, on_ready: Callable[[ReadyReport], None]) -> Callable[[ReadyReport], None]:
    """Extend `on_ready` to record the location. Until a node has served somewhere, each of its starts there is checked."""
    return partial(_record_and_call, settings, on_ready)


def _record_and_call(settings: Settings, on_ready: Callable[[ReadyReport], None], report: ReadyReport) -> None:
    if _has_moved(settings):
        _record(settings)
    on_ready(report)


def has_last_run_here(directory: Path) -> bool:
    """Whether the record in a metadata directory names this machine and this path, whatever the node's addresses were."""
    record = _record_in(directory)
    place = record.location.partition("\n")[2]
    is_here = place in (_place_of(directory, is_local=True), _place_of(directory, is_local=False))
    return is_here and not _has_other_inode(record, directory)


def _has_moved(settings: Settings) -> bool:
    return _record_in(Path(metadata_log_directory(settings))) != _record_of(settings)


def _record_of(settings: Settings) -> _Record:
    return _Record(_location_of(settings), _inode_of(Path(metadata_log_directory(settings))))


def _has_run(settings: Settings) -> bool:
    try:
        return any(name.endswith(".log") for name in os.listdir(Path(metadata_log_directory(settings), METADATA_LOG)))
    except OSError:
        return False


def _location_of(settings: Settings) -> str:
    endpoints = registered_endpoints(settings, listeners(settings), {})
    is_local = all(is_loopback(endpoint.host) for endpoint in endpoints)
    return f"listeners={','.join(map(str, endpoints))}\n{_place_of(Path(metadata_log_directory(settings)), is_local=is_local)}"


def _place_of(directory: Path, *, is_local: bool) -> str:
    """A clone of a machine differs only in its IP addresses. They are omitted for a node on loopback, because a laptop's change often."""
    addresses = [] if is_local else machine_addresses()
    return f"machine={','.join([socket.gethostname(), *addresses])}\ndirectory={os.path.realpath(directory)}\n"


def _record_in(directory: Path) -> _Record:
    try:
        text = os.fsdecode((directory / LOCATION_FILE).read_bytes())
    except OSError:
        return _Record("", "")
    location, has_inode, inode = text.rpartition("\ninode=")
    return _Record(f"{location}\n", inode.strip()) if has_inode else _Record(text, "")


def _record(settings: Settings) -> None:
    path = Path(metadata_log_directory(settings), LOCATION_FILE)
    record = _record_of(settings)
    text = f"{record.location}inode={record.inode}\n" if record.inode else record.location
    try:
        RealFileSystem().replace(str(path), os.fsencode(text), sync=True)
    except OSError as error:
        # A node must also start on a full disk. Without the record, each start is checked.
        log.info("cannot record where this node runs", extra={"file": str(path), "reason": error.strerror})
