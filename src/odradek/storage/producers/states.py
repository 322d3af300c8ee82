"""The producers of one partition, their open transactions, and their snapshots (`ProducerStateManager.java`).

The log's tail reads and updates the `entries` dictionary directly while appending. This module handles the rest: transaction boundaries
(the last stable offset), the expiration of idle producers, writing snapshots, and restoring the latest valid snapshot after a restart or
truncation. The log loader replays the batches after that snapshot.

A snapshot covers exactly the batches below the offset in its name. This module is compiled by mypyc and also runs interpreted.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right, insort
from collections.abc import Iterable, Mapping
from contextlib import suppress
from typing import final

from odradek.records.control import ControlType, EndMarker
from odradek.records.header import BatchHeader
from odradek.storage.errors import CorruptSnapshot, room_can_wait
from odradek.storage.files.filesystem import FileSystem
from odradek.storage.files.names import DELETED_SUFFIX, PRODUCER_SNAPSHOT_SUFFIX, offset_name
from odradek.storage.producers.earlier_batches import EarlierBatches
from odradek.storage.producers.entry import ProducerEntry
from odradek.storage.producers.snapshot import decode_snapshot, encode_snapshot
from odradek.storage.segment.transaction_index import AbortedTransaction

PRODUCER_ID_EXPIRATION_MS_DEFAULT = 86_400_000


@final
class CompletedTransaction:
    """A transaction that a marker has ended; `last_offset` is the marker's."""

    __slots__ = ("first_offset", "is_aborted", "last_offset", "producer_id")

    def __init__(self, *, producer_id: int, first_offset: int, last_offset: int, is_aborted: bool) -> None:
        self.producer_id = producer_id
        self.first_offset = first_offset
        self.last_offset = last_offset
        self.is_aborted = is_aborted


@final
class _Transactions:
    """The transactions that hold back a partition's last stable offset, keyed by first offset."""

    __slots__ = ("first_marker_offset", "first_offset", "is_summarized", "ongoing", "unreplicated")

    def __init__(self) -> None:
        # Maps to the producer id. Insertion order is offset order, because transactions begin sequentially.
        self.ongoing: dict[int, int] = {}
        # Maps to the marker's offset, until the high watermark passes it.
        self.unreplicated: dict[int, int] = {}
        # The lowest key of both, and the lowest marker offset, or -1. Every fetch needs them. Any change clears `is_summarized`.
        self.first_offset = -1
        self.first_marker_offset = -1
        self.is_summarized = True

    def summarize(self) -> None:
        if self.is_summarized:
            return
        self.is_summarized = True
        self.first_offset = self.first_marker_offset = -1
        for first_offset in self.ongoing:
            self.first_offset = first_offset
            break
        for first_offset, marker_offset in self.unreplicated.items():
            if self.first_offset < 0 or first_offset < self.first_offset:
                self.first_offset = first_offset
            if self.first_marker_offset < 0 or marker_offset < self.first_marker_offset:
                self.first_marker_offset = marker_offset


@final
class ProducerStates:
    """The producers of the log in `directory`."""

    __slots__ = (
        "_directory",
        "_filesystem",
        "_last_snapshot_offset",
        "_snapshots",
        "_transactions",
        "earlier_batches",
        "end_offset",
        "entries",
        "expiration_ms",
    )

    def __init__(self, filesystem: FileSystem, directory: str, snapshot_offsets: Iterable[int], expiration_ms: int) -> None:
        self._filesystem = filesystem
        self._directory = directory
        self._snapshots = sorted(snapshot_offsets)
        self._last_snapshot_offset = 0
        # None in a log without transactions.
        self._transactions: _Transactions | None = None
        self.entries: dict[int, ProducerEntry] = {}
        # None unless the entries come from a snapshot of this log.
        self.earlier_batches: EarlierBatches | None = None
        self.end_offset = 0
        self.expiration_ms = expiration_ms

    @property
    def snapshot_offsets(self) -> list[int]:
        return list(self._snapshots)

    def first_unstable_offset(self, high_watermark: int) -> int | None:
        """The first offset of the oldest transaction whose marker is not below the high watermark yet."""
        transactions = self._transactions
        if transactions is None:
            return None
        self.forget_replicated(high_watermark)
        transactions.summarize()
        return None if transactions.first_offset < 0 else transactions.first_offset

    def begin_transaction(self, producer_id: int, first_offset: int) -> None:
        """Register a transaction whose entry's `transaction_first_offset` has just been set."""
        self._unstable().ongoing[first_offset] = producer_id

    def _unstable(self) -> _Transactions:
        """Return the transactions for a change."""
        if self._transactions is None:
            self._transactions = _Transactions()
        self._transactions.is_summarized = False
        return self._transactions

    def end_transaction(self, header: BatchHeader, marker: EndMarker, offset: int) -> CompletedTransaction | None:
        """Apply a marker at `offset`. Return the transaction that it ends, or None if the producer had none open."""
        producer_id = int(header.producer_id)
        entry = self.entries.get(producer_id)
        if entry is None:
            entry = self.entries[producer_id] = ProducerEntry(producer_id, header.producer_epoch)
        first_offset = int(entry.transaction_first_offset)
        entry.adopt_epoch(header.producer_epoch)
        entry.coordinator_epoch = marker.coordinator_epoch
        entry.last_timestamp = header.max_timestamp
        entry.transaction_first_offset = -1
        if first_offset < 0:
            return None
        return CompletedTransaction(
            producer_id=producer_id, first_offset=first_offset, last_offset=offset, is_aborted=marker.control_type is ControlType.ABORT
        )

    def _last_stable_offset_of(self, completed: CompletedTransaction) -> int:
        """The last stable offset after `completed`: the first offset of another open transaction, or the offset after the marker."""
        for first_offset, producer_id in self._unstable().ongoing.items():
            if producer_id != completed.producer_id:
                # Ignore a transaction that began after the marker in the same write, because recovery would not know of it at this point.
                return min(first_offset, completed.last_offset + 1)
        return completed.last_offset + 1

    def complete(self, completed: CompletedTransaction) -> AbortedTransaction | None:
        """Complete the transaction. It stays unstable until `forget_replicated` passes its marker.

        Return the entry for the segment's transaction index, or None if the transaction was committed.
        """
        transactions = self._unstable()
        transactions.ongoing.pop(completed.first_offset, None)
        transactions.unreplicated[completed.first_offset] = completed.last_offset
        if not completed.is_aborted:
            return None
        return AbortedTransaction(
            producer_id=completed.producer_id,
            first_offset=completed.first_offset,
            last_offset=completed.last_offset,
            last_stable_offset=self._last_stable_offset_of(completed),
        )

    def forget_replicated(self, high_watermark: int) -> None:
        """Drop the completed transactions whose markers are below the new high watermark or log start offset."""
        transactions = self._transactions
        if transactions is None or not transactions.unreplicated:
            return
        transactions.summarize()
        if transactions.first_marker_offset < high_watermark:
            self._unstable().unreplicated = {first: last for first, last in transactions.unreplicated.items() if last >= high_watermark}

    def forget_transactions_below(self, offset: int) -> None:
        """Drop the open transactions whose records are all below `offset`. A standby misses the markers that its primary has deleted."""
        transactions = self._transactions
        if transactions is None:
            return
        for first_offset, producer_id in list(transactions.ongoing.items()):
            entry = self.entries[producer_id]
            if first_offset < offset and entry.last_data_offset() < offset:
                entry.transaction_first_offset = -1
                del self._unstable().ongoing[first_offset]

    def take_back(self, before: Mapping[int, ProducerEntry | None], written_end_offset: int) -> None:
        """Roll back everything that was staged at or after `written_end_offset`.

        `before` has the previous entries of the producers that cannot roll themselves back, and None for new producers.
        """
        for producer_id, entry in before.items():
            if entry is None:
                self.entries.pop(producer_id, None)
            else:
                self.entries[producer_id] = entry
        for entry in self.entries.values():
            entry.take_back_from(written_end_offset)
        ongoing = self._unstable().ongoing
        for first_offset in [first_offset for first_offset in ongoing if first_offset >= written_end_offset]:
            del ongoing[first_offset]

    def replay_data(self, header: BatchHeader) -> None:
        """Apply a batch that another leader or an earlier run accepted, without validating it."""
        producer_id = int(header.producer_id)
        entry = self.entries.get(producer_id)
        if entry is None:
            entry = self.entries[producer_id] = ProducerEntry(producer_id, header.producer_epoch)
        entry.add_batch(header.producer_epoch, header.last_sequence(), header.last_offset(), header.last_offset_delta, header.max_timestamp)
        # Only compaction empties a batch, after its transaction has ended. The next leader may no longer have that marker.
        if header.is_transactional() and header.record_count > 0 and entry.transaction_first_offset < 0:
            entry.transaction_first_offset = header.base_offset
            self.begin_transaction(producer_id, int(header.base_offset))

    def remove_expired(self, now_ms: int) -> None:
        """Remove producers that have been idle for `producer.id.expiration.ms`, unless they have an open transaction."""
        for producer_id in [entry.producer_id for entry in self.entries.values() if self._is_expired(entry, now_ms)]:
            del self.entries[producer_id]

    def take_snapshot(self, *, sync: bool) -> str | None:
        """Write a snapshot at `end_offset` and return its path, or None if nothing has been appended since the last one.

        Raises:
            OSError: no snapshot was written; a later call retries.
        """
        if self.end_offset <= self._last_snapshot_offset:
            return None
        path = self._path(self.end_offset)
        try:
            self._filesystem.write_bytes(path, encode_snapshot(self.entries.values()), sync=sync)
        except OSError:
            # The next start would treat a partial file as a snapshot until it reads it.
            with suppress(OSError):
                self._filesystem.unlink(path)
            if self.end_offset in self._snapshots:
                self._snapshots.remove(self.end_offset)
            raise
        if self.end_offset not in self._snapshots:
            insort(self._snapshots, self.end_offset)
        self._last_snapshot_offset = self.end_offset
        return path

    def renew_snapshot(self) -> None:
        """Like `take_snapshot`, but for reloading a log: an identical existing file is not rewritten."""
        if self.has_snapshot_at(self.end_offset):
            with suppress(FileNotFoundError):
                if self._filesystem.read_bytes(self._path(self.end_offset)) == encode_snapshot(self.entries.values()):
                    self._last_snapshot_offset = max(self._last_snapshot_offset, self.end_offset)
                    return
        # Without this snapshot, recovery after a crash replays from an older one.
        with room_can_wait():
            self.take_snapshot(sync=False)

    def remove_snapshots_beyond(self, log_end_offset: int) -> None:
        """Remove the snapshots after the log end offset."""
        for offset in [offset for offset in self._snapshots if offset > log_end_offset]:
            self._remove(offset)

    def return_to(self, first_offset: int, upper_bound: int, now_ms: int) -> None:
        """Restore the latest valid snapshot between `first_offset`, where the segments start, and `upper_bound`, and set `end_offset` to
        it.

        A corrupt snapshot is removed, and an older one is used instead. Snapshots below `first_offset` are also removed, but the one at
        `first_offset` is kept, because only it has the producers of the segments that retention deleted. Kafka drops that snapshot, and so
        accepts a duplicate as a new batch after a restart. Snapshots after `upper_bound` are kept.
        """
        for offset in [offset for offset in self._snapshots if offset < first_offset]:
            self._remove(offset)
        self._clear()
        while newest := self._newest_snapshot(upper_bound):
            try:
                loaded = decode_snapshot(self._filesystem.read_bytes(self._path(newest)))
            except CorruptSnapshot:
                self._remove(newest)
                continue
            self.resume(loaded, newest, now_ms)
            return
        self.end_offset = self._last_snapshot_offset = first_offset

    def resume(self, producers: Iterable[ProducerEntry], offset: int, now_ms: int) -> None:
        """Load the producers of the snapshot at `offset`. The current state must be empty."""
        for entry in producers:
            if not self._is_expired(entry, now_ms):
                self.entries[int(entry.producer_id)] = entry
        self._adopt_ongoing()
        if self.entries:
            self.earlier_batches = EarlierBatches(offset)
        self.end_offset = self._last_snapshot_offset = offset

    def _newest_snapshot(self, upper_bound: int) -> int:
        """The offset of the latest snapshot at or below `upper_bound`, or 0 if there is none. No snapshot is taken at offset 0."""
        index = bisect_right(self._snapshots, upper_bound)
        return self._snapshots[index - 1] if index else 0

    def start_empty_at(self, offset: int) -> None:
        """Reset the state for a log that was emptied and restarts at `offset`."""
        self._clear()
        for snapshot in list(self._snapshots):
            self._remove(snapshot)
        self._last_snapshot_offset = 0
        self.end_offset = offset

    def start_with(self, producers: Iterable[ProducerEntry], offset: int) -> None:
        """Reset the state for a log that was emptied and restarts at `offset`, with the producers of earlier records stored elsewhere."""
        self.start_empty_at(offset)
        for entry in producers:
            self.entries[int(entry.producer_id)] = entry
        self._adopt_ongoing()

    def log_start_moved(self, log_start_offset: int) -> None:
        self.forget_replicated(log_start_offset)
        self.end_offset = max(self.end_offset, log_start_offset)
        # If no snapshot is left, the next one is due even without further appends, because the log no longer has the producers.
        self._last_snapshot_offset = self._snapshots[-1] if self._snapshots else 0

    def remove_stray_snapshots(self, segment_base_offsets: Iterable[int]) -> None:
        """Keep only the snapshots at segment base offsets and the latest one. A crash can leave others."""
        bases = set(segment_base_offsets)
        newest_base = max(bases, default=-1)
        strays = [offset for offset in self._snapshots if offset not in bases]
        for offset in strays[:-1]:
            self._remove(offset)
        if strays and strays[-1] < newest_base:
            self._remove(strays[-1])

    def mark_snapshot_deleted(self, offset: int) -> str | None:
        """Rename the snapshot of a deleted segment, and return its new path for delayed deletion."""
        if offset not in self._snapshots:
            return None
        self._snapshots.remove(offset)
        path = self._path(offset)
        try:
            self._filesystem.rename(path, path + DELETED_SUFFIX)
        except FileNotFoundError:
            return None
        return path + DELETED_SUFFIX

    def has_snapshot_at(self, offset: int) -> bool:
        index = bisect_left(self._snapshots, offset)
        return index < len(self._snapshots) and self._snapshots[index] == offset

    def moved_to(self, directory: str) -> None:
        """Update the path after the log's directory was renamed."""
        self._directory = directory

    def _adopt_ongoing(self) -> None:
        opened = [(int(entry.transaction_first_offset), int(entry.producer_id)) for entry in self.entries.values()]
        for first_offset, producer_id in sorted(transaction for transaction in opened if transaction[0] >= 0):
            self.begin_transaction(producer_id, first_offset)

    def _is_expired(self, entry: ProducerEntry, now_ms: int) -> bool:
        return entry.transaction_first_offset < 0 and now_ms - entry.last_timestamp >= self.expiration_ms

    def _clear(self) -> None:
        # Keep the same dictionary, because the log's tail holds a reference to it.
        self.entries.clear()
        self._transactions = self.earlier_batches = None

    def _remove(self, offset: int) -> None:
        self._snapshots.remove(offset)
        self._filesystem.unlink(self._path(offset))

    def _path(self, offset: int) -> str:
        return f"{self._directory}/{offset_name(offset)}{PRODUCER_SNAPSHOT_SUFFIX}"
