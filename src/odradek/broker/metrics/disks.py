"""Metrics that name a full, slow or stalled log directory, and the other reasons for which a broker hands its work over."""

from __future__ import annotations

from collections.abc import Collection, Iterator
from typing import Final

from odradek.base.prometheus import COUNTER, HISTOGRAM, Family, Metric, escaped
from odradek.storage.directories.directory_set import DirectorySet

SLOW: Final = Metric("odradek_log_directory_slow", ("directory",), "1 while the directory's disk is slow or has stalled, otherwise 0.")
SLOW_WRITES: Final = Metric(
    "odradek_log_directory_slow_write_seconds_total", ("directory",), "Time spent in writes that took at least 100 ms.", COUNTER
)
SYNC_TIMES: Final = Metric(
    "odradek_log_directory_sync_seconds", ("directory",), "How long the syncs take that acknowledgements wait for.", HISTOGRAM
)
SIZE: Final = Metric("odradek_log_directory_size_bytes", ("directory",), "The size of the directory's file system.")
USABLE: Final = Metric("odradek_log_directory_usable_bytes", ("directory",), "Its free space, including the reserve.")
RESERVE: Final = Metric("odradek_log_directory_reserve_bytes", ("directory",), "The free space that producers cannot use.")
FULL: Final = Metric("odradek_log_directory_full", ("directory",), "1 while the directory rejects records for lack of space, otherwise 0.")
NO_DESCRIPTORS: Final = Metric("odradek_file_descriptors_exhausted", (), "1 while the node keeps running out of file descriptors.")
FLUSH_STALLED: Final = Metric("odradek_log_flush_stalled_logs", (), "Logs whose recovery point is overdue by five minutes or more.")
WITHDRAWN: Final = Metric("odradek_withdrawn_replicas", (), "Local replicas that have left their ISRs because of a lasting fault.")
UNREACHABLE: Final = Metric("odradek_unreachable_leaders", (), "Brokers from which this broker should replicate and gets no response.")
BLOCKED: Final = Metric("odradek_broker_unreachable", (), "1 while other brokers cannot connect to this broker, otherwise 0.")
STALE: Final = Metric("odradek_metadata_stale", (), "1 while the broker does not serve because it cannot apply committed metadata.")


def space_families(directories: DirectorySet) -> Iterator[Family]:
    online = [((escaped(directory.path),), directory) for directory in directories.online_with_metadata()]
    measured = [(labels, directory.space) for labels, directory in online if directory.space.total_bytes > 0]
    yield SIZE, [(labels, space.total_bytes) for labels, space in measured]
    yield USABLE, [(labels, space.usable_bytes) for labels, space in measured]
    yield RESERVE, [(labels, space.reserve_bytes) for labels, space in measured]
    yield FULL, [(labels, int(directories.is_full(directory))) for labels, directory in online]
    yield NO_DESCRIPTORS, [((), int(directories.lacks_descriptors))]


def withdrawal_families(withdrawn_count: int, unreachable_count: int, *, is_stale: bool, is_unreachable: bool) -> Iterator[Family]:
    yield WITHDRAWN, [((), withdrawn_count)]
    yield UNREACHABLE, [((), unreachable_count)]
    yield BLOCKED, [((), int(is_unreachable))]
    yield STALE, [((), int(is_stale))]


def flush_families(stalled_count: int) -> Iterator[Family]:
    yield FLUSH_STALLED, [((), stalled_count)]


def disk_families(directories: DirectorySet, slow_paths: Collection[str]) -> Iterator[Family]:
    disks = [directory.health for directory in directories if directory.health is not None]
    yield SLOW, [((escaped(disk.path),), int(disk.path in slow_paths)) for disk in disks]
    yield SLOW_WRITES, [((escaped(disk.path),), disk.slow_total_s) for disk in disks]
    yield SYNC_TIMES, [sample for disk in disks for sample in disk.sync_times.samples((escaped(disk.path),))]
