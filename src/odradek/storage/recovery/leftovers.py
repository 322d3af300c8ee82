"""Cleans up what a shutdown left unfinished in a log's directory: partly replaced or deleted segments, and orphaned indexes."""

from __future__ import annotations

from odradek.storage.files.names import (
    CLEANED_SUFFIX,
    DELETED_SUFFIX,
    LOG_SUFFIX,
    OFFSET_INDEX_SUFFIX,
    PRODUCER_SNAPSHOT_SUFFIX,
    REPAIR_SUFFIX,
    SWAP_SUFFIX,
    TIME_INDEX_SUFFIX,
    TRANSACTION_INDEX_SUFFIX,
    offset_name,
    offset_of,
)
from odradek.storage.files.truncated_file import TRUNCATED_SUFFIX
from odradek.storage.log.location import LogLocation
from odradek.storage.segment.segment import Segment

_LEFTOVER_SUFFIXES = (DELETED_SUFFIX, CLEANED_SUFFIX, SWAP_SUFFIX)
_LOG_EXTENSION = LOG_SUFFIX.removeprefix(".")
INDEX_SUFFIXES = (OFFSET_INDEX_SUFFIX, TIME_INDEX_SUFFIX, TRANSACTION_INDEX_SUFFIX)
_INDEX_EXTENSIONS = frozenset(suffix.removeprefix(".") for suffix in INDEX_SUFFIXES)
# Metadata snapshots and repair markers have their own deletion logic.
_STAYING_SUFFIXES = (".checkpoint.deleted", REPAIR_SUFFIX)


def _is_in_order(names: list[str]) -> bool:
    """Whether nothing was interrupted and each index has its segment. This is the common case, so it takes a single pass."""
    segments: set[str] = set()
    indexes: set[str] = set()
    for name in names:
        stem, _, suffix = name.partition(".")
        if suffix == _LOG_EXTENSION:
            segments.add(stem)
        elif suffix in _INDEX_EXTENSIONS:
            indexes.add(stem)
        elif suffix.endswith(_LEFTOVER_SUFFIXES):
            return False
    return indexes <= segments


def settle_leftovers(location: LogLocation, names: list[str]) -> list[str]:
    """Complete or undo interrupted operations. Returns the remaining file names."""
    if _is_in_order(names):
        return names
    filesystem, directory = location.filesystem, location.directory
    if any(name.endswith(TRANSACTION_INDEX_SUFFIX + DELETED_SUFFIX) for name in names):
        # Its segment must not come back without it (`DelayedDeletions.remove`).
        filesystem.fsync_directory(directory)
    cleaned_from = min(
        (offset for name in names if name.endswith(CLEANED_SUFFIX) and (offset := offset_of(name)) is not None), default=1 << 63
    )
    abandoned = [name for name in names if name.endswith(SWAP_SUFFIX) and (offset_of(name) or 0) >= cleaned_from]
    for name in abandoned:
        filesystem.unlink(f"{directory}/{name}")
    if abandoned:
        # Only the `.cleaned` files mark these as incomplete. If one came back without them, the next start would swap it in.
        filesystem.fsync_directory(directory)
    kept: dict[str, None] = {}
    swapped: list[str] = []
    for name in names:
        if name.endswith(SWAP_SUFFIX) and (offset_of(name) or 0) < cleaned_from:
            swapped.append(name)
        elif name.endswith(CLEANED_SUFFIX) or (name.endswith(DELETED_SUFFIX) and not name.endswith(_STAYING_SUFFIXES)):
            filesystem.unlink(f"{directory}/{name}")
        elif name not in abandoned:
            kept[name] = None
    _complete_swaps(location, kept, swapped)
    for name in [name for name in kept if name.endswith(INDEX_SUFFIXES)]:
        if name.partition(".")[0] + LOG_SUFFIX not in kept:
            filesystem.unlink(f"{directory}/{name}")
            del kept[name]
    return list(kept)


def _complete_swaps(location: LogLocation, kept: dict[str, None], swapped: list[str]) -> None:
    """Remove the replaced segments, then give the cleaned segments their final names (`log.replacement`).

    Each step is durable before the next. A power loss in between must neither leave both old and new segments, nor make new indexes look
    old.
    """
    filesystem, directory = location.filesystem, location.directory
    batches = [name for name in swapped if name.endswith(LOG_SUFFIX + SWAP_SUFFIX)]
    first, end = 1 << 63, -1
    for name in batches:
        base_offset = offset_of(name) or 0
        first, end = min(first, base_offset), max(end, _end_offset(location, base_offset, name))
    for name in list(kept):
        offset = offset_of(name)
        if offset is None or not first <= offset < end or name.endswith(TRUNCATED_SUFFIX):
            continue
        if name.endswith(PRODUCER_SNAPSHOT_SUFFIX) and offset_name(offset) + LOG_SUFFIX + SWAP_SUFFIX in batches:
            # This snapshot covers the records before the segment, which are unchanged.
            continue
        filesystem.unlink(f"{directory}/{name}")
        del kept[name]
    for group in (batches, [name for name in swapped if name not in batches]):
        if batches:
            filesystem.fsync_directory(directory)
        for name in group:
            target = name.removesuffix(SWAP_SUFFIX)
            filesystem.rename(f"{directory}/{name}", f"{directory}/{target}")
            kept[target] = None


def _end_offset(location: LogLocation, base_offset: int, name: str) -> int:
    """The end offset of a segment that does not have its final name yet."""
    path = f"{location.directory}/{name}"
    segment = Segment(
        location.open_files, location.directory, base_offset, location.filesystem.size(path), created_ms=0, jitter_ms=0, is_new=True
    )
    segment.log.path = path
    return segment.last_boundary()[0]
