"""The read side of a partition's log: its offsets, and lookups by offset, timestamp and leader epoch.

`Log` adds everything that changes files. Invariants: log start <= high watermark <= log end, and last stable offset <= high watermark.
Readers see only what has been written, never what is staged.

mypyc compiles this module together with `log`, which subclasses it.
"""

from __future__ import annotations

from typing import Final

from odradek.base.errors import CorruptRecords
from odradek.base.identifiers import NO_LEADER_EPOCH, NO_OFFSET, NO_TIMESTAMP, TopicPartition
from odradek.config.topic.log_configuration import LogConfiguration
from odradek.storage.errors import KnownCorruption, NotInMemory, OffsetOutOfRange
from odradek.storage.files.page_cache import ColdPages
from odradek.storage.log import lookup as log_lookup
from odradek.storage.log.location import LogLocation
from odradek.storage.log.verified_offsets import Verification, VerifiedOffsets, verify_range
from odradek.storage.log.writer import LogWriter
from odradek.storage.recovery.loader import LoadedLog
from odradek.storage.segment.damage import Damage
from odradek.storage.segment.log_slice import LogSlice
from odradek.storage.segment.segment import TimestampAt
from odradek.storage.segment.transaction_index import AbortedTransaction

# The event loop verifies a read of at most this size, which takes less time than handing it to a thread.
INLINE_VERIFIED_BYTES_MAX: Final = 32 << 10


class ReadableLog:
    """The state of one log and the queries on it. The log owns `location` and the contents of `loaded` from now on."""

    __slots__ = (
        "_verified",
        "_writer",
        "damage",
        "highest_remote_offset",
        "is_retention_paused",
        "leader_epochs",
        "location",
        "point_stable_offset",
        "producers",
        "segments",
        "tail",
        "trusted_offset",
    )

    def __init__(self, location: LogLocation, configuration: LogConfiguration, loaded: LoadedLog) -> None:
        self.location = location
        self.segments = loaded.segments
        self.leader_epochs = loaded.leader_epochs
        self.producers = loaded.producers
        # The last offset in the remote store, or -1 while unknown. Tiered storage sets it, and local retention never passes it.
        self.highest_remote_offset = -1
        # On a standby: the last stable offset of the consistent point. A promotion can remove what follows. Otherwise None.
        self.point_stable_offset: int | None = None
        # In a read-only cluster, records do not expire by time or size.
        self.is_retention_paused = False
        # The corrupt ranges in offset order. `known_damage` omits those that have been deleted.
        self.damage: tuple[Damage, ...] = ()
        self._writer = LogWriter(location, configuration, loaded)
        # The compiled produce path stages and writes through the tail directly.
        self.tail = self._writer.tail
        self.tail.recovery_point = loaded.recovery_point
        # This process has written the batches from this offset on, and they have stayed in memory. The others need `verified`.
        self.trusted_offset = self.log_end_offset
        self._verified: VerifiedOffsets | None = None

    @property
    def topic_partition(self) -> TopicPartition:
        return self.location.topic_partition

    @property
    def directory(self) -> str:
        return self.location.directory

    @property
    def log_start_offset(self) -> int:
        return int(self.tail.log_start_offset)

    @property
    def local_log_start_offset(self) -> int:
        """The first offset on the local disk. Offsets from the log start up to this one are only in the remote store."""
        return max(self.log_start_offset, self.segments.first.base_offset)

    @property
    def log_end_offset(self) -> int:
        """The offset of the next visible record. Staged records do not count."""
        return int(self.tail.log_end_offset)

    @property
    def recovery_point(self) -> int:
        """Everything below this offset survives a power loss. Recovery scans from here."""
        return int(self.tail.recovery_point)

    @recovery_point.setter
    def recovery_point(self, offset: int) -> None:
        self.tail.recovery_point = offset

    @property
    def high_watermark(self) -> int:
        return int(self.tail.high_watermark)

    @high_watermark.setter
    def high_watermark(self, offset: int) -> None:
        """Set the high watermark from a checkpoint or from the leader. It is clamped to the log and may decrease."""
        # Only committed records leave the local disk, but a checkpoint can be older than their removal.
        self.tail.high_watermark = max(self.local_log_start_offset, min(offset, self.log_end_offset))

    def advance_high_watermark(self, offset: int) -> bool:
        """Advance the high watermark to `offset`, which must be in the log. Returns whether it moved."""
        if not self.tail.advance_high_watermark(offset):
            return False
        # This cannot wait until a reader requests the last stable offset, because a follower has no readers.
        self.producers.forget_replicated(offset)
        return True

    @property
    def last_stable_offset(self) -> int:
        """The first offset of the oldest open transaction, or the high watermark if that is lower."""
        high_watermark = self.high_watermark
        first_unstable = self.producers.first_unstable_offset(high_watermark)
        if first_unstable is None or first_unstable >= high_watermark:
            return high_watermark
        return max(first_unstable, self.log_start_offset)

    @property
    def final_offset(self) -> int:
        """The records below this offset, and the outcomes of their transactions, are final. Only they may be compacted or tiered."""
        limit = self.point_stable_offset
        return self.last_stable_offset if limit is None else min(self.last_stable_offset, limit)

    @property
    def size(self) -> int:
        """Bytes of batches that readers can see."""
        return self.segments.size()

    def size_by_segment(self) -> dict[str, int]:
        """The final size of each segment file, by file name. Bytes past that size may still be rolled back."""
        return {segment.log.path.rpartition("/")[2]: segment.size for segment in self.segments}

    def read(
        self, offset: int, bytes_max: int, *, upper_bound: int | None = None, at_least_one: bool = True, never_waits: bool = False
    ) -> LogSlice:
        """Read whole batches from the one containing `offset`, up to `bytes_max` bytes and below `upper_bound` (default: the log end).

        The first batch may start before `offset`; readers skip those records. With `at_least_one` it is returned whatever its size.

        Raises:
            OffsetOutOfRange: `offset` is below the log start or above the log end.
            MovedToRemote: `offset` is below the local log start; only the remote store has it.
            NotInMemory: `never_waits` is set, and the read would wait for the disk.
            StorageFailure: the disk could not be read, or the batch is known to be corrupt (`KnownCorruption`).
            CorruptRecords: a batch header is invalid.
        """
        log_end_offset = self.log_end_offset
        if offset < self.tail.log_start_offset or offset > log_end_offset:
            raise OffsetOutOfRange(offset, log_start_offset=self.log_start_offset, log_end_offset=log_end_offset)
        upper = log_end_offset if upper_bound is None else min(upper_bound, log_end_offset)
        if self.damage and offset < upper:
            upper = self._intact_end(offset, upper)
        try:
            return log_lookup.slice_from(
                self.segments, self.tail, offset, bytes_max, upper_bound=upper, at_least_one=at_least_one, never_waits=never_waits
            )
        except OSError as error:
            raise self._writer.side_file_failed(error) from error
        except CorruptRecords:
            self.suspect(offset)
            raise
        except NotInMemory:
            self.distrust(offset)
            raise

    def distrust(self, offset: int) -> None:
        """Note that the batches from `offset` to the end of their segment may now be loaded from the disk."""
        segment = self.segments.floor(offset) or self.segments.first
        end_offset = self.segments.end_offset_of(segment, self.log_end_offset)
        self.trusted_offset = max(self.trusted_offset, end_offset)
        if self._verified is not None:
            self._verified.forget(offset, end_offset)

    def verified(self, found: LogSlice, offset: int, never_waits: bool) -> LogSlice:
        """Return the part of a read from `offset` that precedes its first corrupt batch. Call this below `trusted_offset`.

        Raises:
            NotInMemory: `never_waits` is set, and a thread must verify the batches first.
            CorruptRecords: the first batch is corrupt.
            StorageFailure: the disk could not be read.
        """
        verified = self._verified = self._verified or VerifiedOffsets()
        # A corrupt base offset can put the end of the read anywhere.
        end_offset = min(found.next_offset, self.log_end_offset)
        if offset < end_offset and verified.covers(offset, end_offset):
            return found
        has_failed = offset <= verified.failed_offset < end_offset
        if never_waits and (found.is_cold() or (found.size > INLINE_VERIFIED_BYTES_MAX and not has_failed)):
            raise NotInMemory(ColdPages(found.file, found.position, found.size, Verification(verified, offset, end_offset)))
        try:
            intact = verify_range(found.file, found.position, found.size, offset, end_offset)
        except OSError as error:
            raise self._writer.side_file_failed(error) from error
        verified.add(offset, intact.next_offset)
        if intact.size == found.size:
            verified.failed_offset = -1
            return found
        self.suspect(intact.next_offset)
        if intact.size == 0:
            raise CorruptRecords(f"the batch at offset {offset} of {self.topic_partition} is corrupt")
        return LogSlice(found.file, found.position, intact.size, intact.next_offset)

    def _intact_end(self, offset: int, upper_bound: int) -> int:
        """Limit a read from `offset` to the batches before the next corrupt range."""
        for damage in self.known_damage():
            if offset >= damage.readable_offset:
                continue
            if offset >= damage.first_offset:
                last_offset = damage.readable_offset - 1
                raise KnownCorruption(f"offsets {damage.first_offset} to {last_offset} of {self.topic_partition} are corrupt")
            # A search for that offset would read the corrupt header.
            damage.segment.remember(damage.first_offset, damage.position)
            return min(upper_bound, damage.first_offset)
        return upper_bound

    def suspect(self, offset: int | None = None) -> None:
        """Request a background check of the batch with `offset`, or of the whole log."""
        self.location.disk.on_suspect(self.topic_partition, offset)

    def known_damage(self) -> tuple[Damage, ...]:
        """The corrupt ranges that are still part of the log."""
        self.damage = tuple([damage for damage in self.damage if self._contains(damage)])
        return self.damage

    def _contains(self, damage: Damage) -> bool:
        return damage.readable_offset > self.log_start_offset and self.segments.floor(damage.segment.base_offset) is damage.segment

    def note_damage(self, damage: Damage) -> None:
        ranges = [*self.damage, damage]
        self.damage = tuple(sorted(ranges, key=lambda known: known.first_offset))
        self.location.disk.on_damage(self.topic_partition)

    def forget_damage(self, damage: Damage) -> None:
        self.damage = tuple([known for known in self.damage if known != damage])

    def earliest(self) -> TimestampAt:
        """The log start, with its leader epoch."""
        start = self.log_start_offset
        first = self.leader_epochs.earliest
        return TimestampAt(NO_TIMESTAMP, start, first.epoch if first is not None and first.start_offset <= start else -1)

    def earliest_local(self) -> TimestampAt:
        """The local log start, with its leader epoch."""
        start = self.local_log_start_offset
        return TimestampAt(NO_TIMESTAMP, start, self.leader_epochs.epoch_for_offset(start))

    def latest_remote(self) -> TimestampAt:
        """The last offset that the remote store has, with its leader epoch; -1 for both where it has nothing."""
        offset = self.highest_remote_offset
        return TimestampAt(NO_TIMESTAMP, offset, self.leader_epochs.epoch_for_offset(offset))

    def earliest_pending_upload(self) -> TimestampAt:
        """The first offset that is not in the remote store yet, with its leader epoch.

        Both are -1 if part of the log is only in the store and the store's contents are not known yet (KIP-1023).
        """
        if self.highest_remote_offset < 0:
            has_all = self.local_log_start_offset == self.log_start_offset
            return self.earliest() if has_all else TimestampAt(NO_TIMESTAMP, NO_OFFSET, NO_LEADER_EPOCH)
        offset = max(self.highest_remote_offset + 1, self.log_start_offset)
        return TimestampAt(NO_TIMESTAMP, offset, self.leader_epochs.epoch_for_offset(offset))

    def offset_for_timestamp(self, timestamp: int) -> TimestampAt | None:
        """The first record that is not earlier than `timestamp`, None if all are.

        Raises:
            StorageFailure: the disk could not be read.
            OversizedRecord: the batch to search has a record that exceeds `max.decompressed.message.bytes`.
        """
        record_bytes_max = self._writer.configuration.max_decompressed_message_bytes
        try:
            return log_lookup.first_at_or_after(self.segments, timestamp, self.log_start_offset, record_bytes_max)
        except OSError as error:
            raise self._writer.side_file_failed(error) from error

    def offset_of_max_timestamp(self) -> TimestampAt | None:
        """The first record with the greatest timestamp, None in an empty log.

        Raises:
            StorageFailure: the disk could not be read.
            OversizedRecord: the batch to search has a record that exceeds `max.decompressed.message.bytes`.
        """
        try:
            return log_lookup.first_with_max_timestamp(self.segments, self._writer.configuration.max_decompressed_message_bytes)
        except OSError as error:
            raise self._writer.side_file_failed(error) from error

    def aborted_transactions(self, first_offset: int, upper_bound: int, *, never_waits: bool = False) -> list[AbortedTransaction]:
        """The aborted transactions with records from `first_offset` to before `upper_bound`.

        Raises:
            NotInMemory: `never_waits` is set, and the read would wait for the disk.
            StorageFailure: the disk could not be read.
        """
        try:
            return log_lookup.aborted_transactions(self.segments, first_offset, upper_bound, never_waits=never_waits)
        except OSError as error:
            raise self._writer.side_file_failed(error) from error
