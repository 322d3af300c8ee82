"""Describes what keeps this broker from doing its work. The texts name no topic, because their reader may not describe topics."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from odradek.base.units import bytes_text
from odradek.broker.logs.disk_watch import DiskWatch
from odradek.broker.logs.flush_watch import FlushWatch
from odradek.broker.logs.scrubber import Scrubber
from odradek.broker.replicas.follower_fetchers import FollowerFetchers
from odradek.broker.replicas.reachability import Reachability
from odradek.config.broker.precedence import log_directories
from odradek.config.broker.table import NODE_ID
from odradek.config.settings import Settings
from odradek.protocol.node_problems import Problem
from odradek.storage.directories.directory_set import DirectorySet

_FREE_SPACE: Final = "lower a topic's retention, delete a topic, or enlarge the disk"
_REPAIR_DISK: Final = "repair or replace the disk, and restart the broker"


def problems_of(
    settings: Settings,
    directories: DirectorySet,
    scrubber: Scrubber,
    disks: DiskWatch,
    fetchers: FollowerFetchers,
    *,
    reachability: Reachability,
    flushes: FlushWatch,
) -> Iterator[Problem]:
    broker = f"broker {settings[NODE_ID]}"
    if directories.lacks_descriptors:
        yield Problem(f"{broker} has run out of file descriptors", "raise its limit of open files, or lower max.connections")
    if flushes.stalled:
        remedy = "check its disks, their free space and its limit of open files"
        yield Problem(f"logs on {broker} whose recovery point is not advancing: {len(flushes.stalled)}", remedy, is_early_warning=True)
    if corrupt := scrubber.corrupt_partitions():
        remedy = "check the disk; if the count stays, search the broker's log for `corrupt replica could not be repaired`"
        yield Problem(f"corrupt segments on {broker}: {len(corrupt)}", remedy)
    if files_count := scrubber.truncated_files_count():
        remedy = "if the count stays, read the `*.truncated` files in its log directories with `odradek log dump FILE`, then remove them"
        yield Problem(f"files with records that crash recovery removed from the logs of {broker}: {files_count}", remedy)
    if reachability.is_unreachable:
        yield Problem(
            f"other brokers cannot connect to {broker}", "check for a firewall that blocks its ports, and its advertised.listeners"
        )
    if leaders := fetchers.unreachable_leaders():
        names = ", ".join(f"broker {leader}" for leader in leaders)
        yield Problem(f"{broker} cannot reach {names} to replicate", "check the network between them, in both directions")
    failures = {directory.path: directory.failure for directory in directories}
    for path in log_directories(settings):
        failure = failures.get(path, "it could not be opened at the start")
        if failure is not None:
            reason = failure.strerror if isinstance(failure, OSError) else failure
            yield Problem(f"the log directory {path} of {broker} is offline: {reason or 'a disk error'}", _REPAIR_DISK)
    for directory in directories.online_with_metadata():
        name = f"the log directory {directory.path} of {broker}"
        if directories.is_full(directory):
            yield Problem(f"{name} is full and rejects records", _FREE_SPACE)
        elif directory.space.is_low:
            yield Problem(f"{name} is almost full: {bytes_text(directory.space.usable_bytes)} free", _FREE_SPACE, is_early_warning=True)
        if directory.path in disks.slow_paths or directory.is_crawling:
            yield Problem(
                f"{name} is slow or stalled", "check the disk, and move replicas off it", is_early_warning=not directory.is_crawling
            )
