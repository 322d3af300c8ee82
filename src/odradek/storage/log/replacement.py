"""Replaces a group of segments with the segment that the cleaner made of them (`LocalLog.replaceSegments`).

After a power loss, any subset of the renames since the last directory fsync may have survived. The replacement therefore proceeds in
steps, with a directory fsync after each. The event loop runs the short steps, and threads wait for the disk:

    begin      the new files are renamed to `.swap`, next to the old ones     from now on, recovery picks the new segment
    switch     readers find the new segment; open old files stay readable
    retire     the old files are renamed to `.deleted` (in a thread)          the old segments cannot come back
    end        the new `.log` file gets its final name, then the indexes do

At every point, recovery finds either all old segments or the whole new one (`recovery.leftovers`).

The cleaner's lease can be revoked between any two steps. A truncation first undoes the replacement or, after the switch, completes it.
Otherwise a late rename could hit a new segment that reuses an old segment's name. For the same reason, no file is touched once the log is
offline. In both cases the remaining steps do nothing.
"""

from __future__ import annotations

import threading
from collections.abc import Mapping, Sequence
from typing import final

from odradek.storage.files.names import CLEANED_SUFFIX, DELETED_SUFFIX, SWAP_SUFFIX
from odradek.storage.files.open_files import FileHandle
from odradek.storage.log.log import Log
from odradek.storage.log.owner import Lease, Revocation
from odradek.storage.segment.segment import Segment


@final
class SegmentReplacement:
    """Replaces `old` with `made` in `log`. Every step raises OSError if the disk fails, and can then be repeated."""

    __slots__ = ("_has_switched", "_is_over", "_lease", "_log", "_made", "_old", "_renaming", "_retired_paths")

    def __init__(self, log: Log, lease: Lease, made: Segment, old: Sequence[Segment]) -> None:
        self._log = log
        self._lease = lease
        self._made = made
        self._old = tuple(old)
        self._retired_paths: set[str] = set()
        self._has_switched = False
        self._is_over = False
        # Held while old files are renamed, because a revocation on the event loop can coincide with `retire` in a thread.
        self._renaming = threading.Lock()

    def begin(self) -> None:
        """Make recovery pick the new segment. After an error, the caller discards the new segment."""
        for handle in self._made.handles():
            _change_suffix(handle, CLEANED_SUFFIX, SWAP_SUFFIX)
        self._lease.listeners.append(self._on_revoked)

    def sync(self) -> None:
        """Make the renames durable. May run in any thread."""
        if not self._is_over:
            self._log.location.filesystem.fsync_directory(self._log.directory)

    def switch(self) -> bool:
        """Let readers find the new segment. Returns False if the replacement was abandoned."""
        if self._is_over:
            return False
        log = self._log
        self._made.settle_in(log.location.open_files)
        for segment in self._old:
            log.segments.remove(segment.base_offset)
        log.segments.add(self._made)
        self._has_switched = True
        return True

    def retire(self) -> None:
        """Rename the old files, which the log no longer uses. May run in any thread."""
        for segment in self._old:
            with self._renaming:
                if self._is_over:
                    return
                self._retired_paths.update(segment.mark(DELETED_SUFFIX))
                segment.close()
        self.sync()

    def name_batches(self) -> None:
        """Give the new `.log` file its final name. `sync` and `end` come next.

        While that file has the `.swap` suffix, recovery treats any index with a final name as an old one.
        """
        if not self._is_over:
            _change_suffix(self._made.log, SWAP_SUFFIX, "")

    def end(self) -> None:
        """Give the new indexes their final names, and schedule the old files for removal after `file.delete.delay.ms`."""
        if self._is_over:
            return
        log = self._log
        for handle in self._made.handles():
            _change_suffix(handle, SWAP_SUFFIX, "")
        if not self._made.transaction_index.entries():
            # A segment without aborted transactions has no such index. It does no harm if a power loss brings the empty file back.
            self._made.transaction_index.handle.unlink()
        for segment in self._old:
            if segment.base_offset != self._made.base_offset:
                snapshot = log.producers.mark_snapshot_deleted(segment.base_offset)
                if snapshot is not None:
                    log.location.delete_later(snapshot, log.configuration)
        self._close()
        for path in sorted(self._retired_paths):
            log.location.delete_later(path, log.configuration)

    def _on_revoked(self, reason: Revocation) -> None:
        if reason is Revocation.OFFLINE:
            self._close()
        elif reason is Revocation.TRUNCATED and self._has_switched:
            self.retire()
            self.name_batches()
            self.sync()
            self.end()
        elif reason is Revocation.TRUNCATED:
            self._undo()

    def _undo(self) -> None:
        """Remove the new segment durably: recovery would otherwise restore the records that are about to be truncated."""
        # From here on the new segment is incomplete and must not be switched in, even if the disk fails and the truncation is retried.
        self._is_over = True
        filesystem, directory = self._log.location.filesystem, self._log.directory
        batches, *indexes = self._made.handles()
        # Recovery discards the `.swap` files of a segment while one of its files is `.cleaned`, so that file is removed last.
        _change_suffix(batches, SWAP_SUFFIX, CLEANED_SUFFIX)
        filesystem.fsync_directory(directory)
        for handle in indexes:
            handle.unlink()
        filesystem.fsync_directory(directory)
        batches.unlink()
        self._close()

    def _close(self) -> None:
        with self._renaming:
            self._is_over = True
        self._lease.listeners.remove(self._on_revoked)


def _change_suffix(handle: FileHandle, old: str, new: str) -> None:
    if handle.path.endswith(old):
        handle.rename(handle.path.removesuffix(old) + new)


def begin_replacement(log: Log, lease: Lease, made: Segment, size_by_segment: Mapping[int, int]) -> SegmentReplacement | None:
    """Start to replace the segments that `made` was made of. Returns None if the lease is revoked or the segments have changed.

    Raises:
        OSError: the disk failed. The log is unchanged.
    """
    assert lease.is_granted
    old = [segment for segment in log.segments if segment.base_offset in size_by_segment]
    is_same = {segment.base_offset: segment.size for segment in old} == dict(size_by_segment)
    if lease.is_revoked or not is_same or old[-1] is log.segments.active:
        return None
    replacement = SegmentReplacement(log, lease, made, old)
    replacement.begin()
    return replacement
