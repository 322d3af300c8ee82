"""The records that a partition acknowledged with `acks=all`, and the only reasons for which one of them may be missing.

    DeleteRecords      a request named a higher offset
    retention          the topic has had a `retention.ms` at some time, and the record is older than that
    compaction         the topic has been compacted at some time, and the record is a tombstone or its key was written again
    unclean election   the topic allows them, and one took place after the leader epoch in which the record was written

Nothing may return either: an aborted record, a deleted key, or a record below an acknowledged DeleteRecords offset. Only an unclean
election excuses that, or replicas whose committed contents differ.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Mapping
from dataclasses import dataclass, field

from tests.simulator.checkers.history import BrokenPromise

# A request that got no response may still be applied for this long.
IN_FLIGHT_MS_MAX = 5_000

KeyValue = tuple[bytes | None, bytes | None]


@dataclass(slots=True)
class Write:
    """One record. `leader_epoch` is a lower bound of the epoch in which it was appended; `offset` is None until it is acknowledged."""

    key: bytes
    value: bytes | None
    sent_ms: int
    leader_epoch: int
    offset: int | None = None
    is_aborted: bool = False


@dataclass(slots=True)
class Contents:
    """What a read_committed consumer gets from one replica: the records by offset, up to the last stable offset `end_offset`."""

    start_offset: int
    end_offset: int
    records: dict[int, KeyValue]

    def live_keys(self, from_offset: int) -> dict[bytes | None, int]:
        """The offset of each key's latest record, unless that is a tombstone."""
        latest = {key: offset for offset, (key, _) in sorted(self.records.items()) if offset >= from_offset}
        return {key: offset for key, offset in latest.items() if self.records[offset][1] is not None}


@dataclass(slots=True)
class TopicRules:
    """What the configs of a topic have allowed at any time so far. A config counts from the time it is requested."""

    allows_unclean: bool = False
    was_compacted: bool = False
    was_tiered: bool = False
    retention_ms_min: int | None = None

    def add(self, configs: Mapping[str, str]) -> None:
        """Take into account that the topic may have `configs` from now on."""
        self.was_compacted |= "compact" in configs.get("cleanup.policy", "")
        self.was_tiered |= configs.get("remote.storage.enable") == "true"
        retention_ms = int(configs.get("retention.ms", "-1"))
        if retention_ms >= 0:
            self.retention_ms_min = retention_ms if self.retention_ms_min is None else min(retention_ms, self.retention_ms_min)


@dataclass(slots=True)
class RecordLedger:
    """The writes to one partition."""

    topic: str
    index: int
    rules: TopicRules
    acknowledged: list[Write] = field(default_factory=list)
    _writes_by_key: defaultdict[bytes | None, list[Write]] = field(default_factory=lambda: defaultdict(list))
    # The offset and the time of each DeleteRecords request.
    _deletions: list[tuple[int, int]] = field(default_factory=list)
    _deleted_before: int = 0
    _last_unclean_epoch: int = -1

    def __str__(self) -> str:
        return f"{self.topic}-{self.index}"

    def send(self, write: Write) -> None:
        self._writes_by_key[write.key].append(write)

    def acknowledge(self, write: Write, offset: int) -> None:
        write.offset = offset
        self.acknowledged.append(write)

    def request_deletion(self, before_offset: int, now_ms: int) -> None:
        self._deletions.append((before_offset, now_ms))

    @property
    def deleted_before(self) -> int:
        return self._deleted_before

    def acknowledge_deletion(self, before_offset: int) -> None:
        self._deleted_before = max(self._deleted_before, before_offset)

    def note_unclean_election(self, leader_epoch: int) -> None:
        """An unclean election excuses nothing unless the topic allows it."""
        if self.rules.allows_unclean:
            self._last_unclean_epoch = max(self._last_unclean_epoch, leader_epoch)

    def check(self, holder: str, found: Mapping[int, KeyValue], now_ms: int, *, from_offset: int = 0) -> None:
        """Check the records by offset that `holder` has from `from_offset` on.

        Raises:
            BrokenPromise: an acknowledged record is missing without a reason, or a record was never sent.
        """
        for offset, (key, value) in found.items():
            if all(write.value != value for write in self._writes_by_key.get(key, ())):
                raise BrokenPromise("nothing foreign", f"{holder} has a record at offset {offset} of {self} that no producer sent")
        lost = [
            write.offset
            for write in self.acknowledged
            if write.offset is not None
            and not write.is_aborted
            and write.offset >= from_offset
            and found.get(write.offset) != (write.key, write.value)
            and not self._may_be_missing(write, write.offset, now_ms)
        ]
        if lost:
            raise BrokenPromise(
                "nothing lost",
                f"{holder} lacks {len(lost)} of {len(self.acknowledged)} acknowledged records of {self} ({min(lost)} to {max(lost)})",
            )

    def check_contents(self, by_holder: Mapping[str, Contents]) -> None:
        """Check the committed contents of all replicas, each alone and against each other.

        Raises:
            BrokenPromise: what a consumer reads depends on the replica, or something has returned.
        """
        if self._last_unclean_epoch >= 0:
            return
        for holder, contents in by_holder.items():
            self._check_nothing_returned(holder, contents)
        # Each replica applies retention on its own schedule, and a producer may write between two reads.
        start_offset = max(contents.start_offset for contents in by_holder.values())
        end_offset = min(contents.end_offset for contents in by_holder.values())
        rewritten = {key for contents in by_holder.values() for offset, (key, _) in contents.records.items() if offset >= end_offset}
        (first, expected), *others = ((holder, contents.live_keys(start_offset)) for holder, contents in by_holder.items())
        for holder, found in others:
            differing = sorted((offset, key) for key, offset in expected.items() ^ found.items() if key not in rewritten)
            if differing:
                raise BrokenPromise("equal replicas", f"only one of {first} and {holder} has these live records of {self}: {differing}")

    def _check_nothing_returned(self, holder: str, contents: Contents) -> None:
        if contents.start_offset < self._deleted_before:
            starts = f"{holder} starts {self} at {contents.start_offset}"
            raise BrokenPromise("deleted records stay deleted", f"{starts}, but it was deleted before {self._deleted_before}")
        for offset, (key, value) in contents.records.items():
            if all(write.is_aborted for write in self._writes_by_key[key] if write.value == value):
                raise BrokenPromise("no aborted reads", f"{holder} serves the aborted record at offset {offset} of {self}")
        for key, offset in contents.live_keys(contents.start_offset).items():
            for write in self._writes_by_key[key]:
                if write.offset is not None and not write.is_aborted and offset < write.offset < contents.end_offset:
                    serves = f"{holder} serves offset {offset} of {self} as the latest record of {key!r}"
                    raise BrokenPromise("deleted keys stay deleted", f"{serves}, but offset {write.offset} has replaced it")

    def _may_be_missing(self, write: Write, offset: int, now_ms: int) -> bool:
        rules = self.rules
        return (
            write.leader_epoch < self._last_unclean_epoch
            or any(offset < before and write.sent_ms <= at_ms for before, at_ms in self._deletions)
            or (rules.retention_ms_min is not None and now_ms - write.sent_ms >= rules.retention_ms_min)
            or (rules.was_compacted and (write.value is None or self._may_be_superseded(write, offset)))
        )

    def _may_be_superseded(self, write: Write, offset: int) -> bool:
        return any(
            other.sent_ms >= write.sent_ms - IN_FLIGHT_MS_MAX if other.offset is None else other.offset > offset
            for other in self._writes_by_key[write.key]
            if not other.is_aborted
        )
