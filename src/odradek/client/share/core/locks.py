"""The acquisition locks that one share session holds, and the acknowledgements that it has yet to send. Times are monotonic seconds.

A broker applies the acknowledgements of a partition atomically, so one expired lock fails all of them. After such a failure they are sent
again one at a time, and only the acknowledgement of the expired lock fails.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass
from enum import IntEnum
from itertools import chain, count
from typing import Final, NamedTuple, final

from odradek.base.error_codes import ErrorCode
from odradek.base.identifiers import TopicPartition, Uuid

# Acknowledgement types that only the client sends: for an offset without a record, and to extend a lock (KIP-1222).
GAP: Final = 0
RENEW: Final = 4
# Locks are renewed after this part of their duration, which leaves time for a slow request.
RENEWAL_RATIO: Final = 1 / 3
NEVER: Final = float("inf")


class AcknowledgeType(IntEnum):
    """ACCEPT: the record is processed. RELEASE: deliver it again. REJECT: it cannot be processed, so do not deliver it again."""

    ACCEPT = 1
    RELEASE = 2
    REJECT = 3


class SharePartition(NamedTuple):
    topic_id: Uuid
    name: TopicPartition


@final
@dataclass(slots=True, eq=False)
class Lock:
    """The lock on one delivery of one record. `is_lost` means that the broker has released it, or is about to.

    `is_seen` means that the application has received the record. Releasing an unseen record does not count as a delivery on Odradek.
    """

    owner: Locks
    partition: SharePartition
    offset: int
    expires_s: float
    renew_until_s: float
    is_seen: bool = False
    is_acknowledged: bool = False
    is_lost: bool = False


@final
@dataclass(slots=True, eq=False)
class Acknowledgement:
    """One acknowledgement type for a range of offsets. `lock` is None for offsets that the application never received."""

    number: int
    partition: SharePartition
    first_offset: int
    last_offset: int
    type: int
    lock: Lock | None
    is_sent_alone: bool = False

    @property
    def is_unseen(self) -> bool:
        return self.type == AcknowledgeType.RELEASE and self.lock is not None and not self.lock.is_seen


@final
class Locks:
    """`on_failure(partition, code)` reports an acknowledgement of the application that did not take effect."""

    def __init__(self, on_failure: Callable[[TopicPartition, int], None]) -> None:
        self._on_failure = on_failure
        self._held: dict[tuple[SharePartition, int], Lock] = {}
        self._numbers = count()
        self._renewals: list[Acknowledgement] = []
        self._in_flight: list[Acknowledgement] = []
        self.pending: list[Acknowledgement] = []
        self.renew_at_s = NEVER
        self.duration_s = 0.0

    def __iter__(self) -> Iterator[Lock]:
        return iter(list(self._held.values()))

    def acquire(self, partition: SharePartition, offset: int, now_s: float, renew_until_s: float) -> Lock:
        """Add a lock. It replaces the lock of an earlier delivery, whose acknowledgement must not apply to this one."""
        earlier = self._held.get((partition, offset))
        if earlier is not None:
            earlier.is_lost = True
        if not self._held:
            self.renew_at_s = now_s + self.duration_s * RENEWAL_RATIO
        lock = self._held[partition, offset] = Lock(self, partition, offset, now_s + self.duration_s, renew_until_s)
        return lock

    def acknowledge(self, lock: Lock, acknowledge_type: AcknowledgeType) -> None:
        lock.is_acknowledged = True
        self.pending.append(Acknowledgement(next(self._numbers), lock.partition, lock.offset, lock.offset, acknowledge_type, lock))

    def release_unseen(self) -> None:
        """Release the records that the application has not received."""
        for lock in self:
            if not lock.is_seen and not lock.is_acknowledged:
                self.acknowledge(lock, AcknowledgeType.RELEASE)

    def acknowledge_range(self, partition: SharePartition, offsets: range, acknowledge_type: int) -> None:
        self.pending.append(Acknowledgement(next(self._numbers), partition, offsets.start, offsets.stop - 1, acknowledge_type, None))

    def mark(self) -> int:
        """Return a mark for `is_resolved`."""
        return next(self._numbers)

    def is_resolved(self, mark: int) -> bool:
        """Whether every acknowledgement made before `mark` has succeeded or failed."""
        return not any(it.number < mark and it.type != RENEW for it in chain(self._in_flight, self.pending))

    # Requests

    def take_acknowledgements(self) -> list[Acknowledgement]:
        """Return the acknowledgements for the next request. Pass its results to `resolve`."""
        for it in self.pending:
            if it.lock is not None and it.lock.is_lost:
                self._fail(it, ErrorCode.INVALID_RECORD_STATE)
        self._in_flight, self.pending = _select([it for it in self.pending if it.lock is None or not it.lock.is_lost])
        return self._in_flight

    def take_renewals(self, now_s: float) -> list[Acknowledgement]:
        """Return the renewals that are due. They need their own request, because a group may have disabled renewal."""
        if now_s >= self.renew_at_s:
            self._renewals = []
            for lock in self:
                if now_s < lock.renew_until_s:
                    self._renewals.append(Acknowledgement(0, lock.partition, lock.offset, lock.offset, RENEW, lock))
                elif now_s >= lock.expires_s:
                    self._forget(lock)
            self.renew_at_s = now_s + self.duration_s * RENEWAL_RATIO if self._held else NEVER
        self._in_flight, self._renewals = _select([it for it in self._renewals if it.lock is not None and not it.lock.is_lost])
        return self._in_flight

    def resolve(self, code_of: Callable[[SharePartition], int], now_s: float) -> None:
        """Apply the error code of each partition to the request in flight."""
        sent, self._in_flight = self._in_flight, []
        for partition, acknowledgements in by_partition(sent).items():
            code = code_of(partition)
            for it in acknowledgements:
                if code == ErrorCode.INVALID_RECORD_STATE and len(acknowledgements) > 1:
                    it.is_sent_alone = True
                    (self._renewals if it.type == RENEW else self.pending).append(it)
                elif it.lock is None:
                    continue
                elif it.type != RENEW:
                    self._forget(it.lock)
                    if code != ErrorCode.NONE:
                        self._fail(it, code)
                elif code == ErrorCode.NONE:
                    it.lock.expires_s = now_s + self.duration_s
                elif code == ErrorCode.INVALID_RECORD_STATE:
                    # The lock has expired, or it is still valid but cannot be renewed. An acknowledgement will show which.
                    it.lock.renew_until_s = now_s

    def lose_all(self, code: int) -> None:
        """The session has ended, so the broker releases its records."""
        for lock in self:
            self._forget(lock)
        unresolved = self._in_flight + self.pending
        self._in_flight, self.pending, self._renewals, self.renew_at_s = [], [], [], NEVER
        for it in unresolved:
            self._fail(it, code)

    def _forget(self, lock: Lock) -> None:
        lock.is_lost = True
        if self._held.get((lock.partition, lock.offset)) is lock:
            del self._held[lock.partition, lock.offset]

    def _fail(self, acknowledgement: Acknowledgement, code: int) -> None:
        # A failed release has the same effect as a successful one: the record is delivered again.
        if acknowledgement.type in (AcknowledgeType.ACCEPT, AcknowledgeType.REJECT):
            self._on_failure(acknowledgement.partition.name, code)


def _select(waiting: Sequence[Acknowledgement]) -> tuple[list[Acknowledgement], list[Acknowledgement]]:
    """Split into those for the next request and the rest. An acknowledgement that is sent alone excludes the others of its partition."""
    alone = {it.partition: it for it in reversed(waiting) if it.is_sent_alone}
    return [it for it in waiting if alone.get(it.partition, it) is it], [it for it in waiting if alone.get(it.partition, it) is not it]


def by_partition(acknowledgements: Iterable[Acknowledgement]) -> dict[SharePartition, list[Acknowledgement]]:
    grouped: dict[SharePartition, list[Acknowledgement]] = {}
    for it in acknowledgements:
        grouped.setdefault(it.partition, []).append(it)
    return grouped


def as_batches(acknowledgements: Iterable[Acknowledgement]) -> list[tuple[int, int, list[int], bool]]:
    """Return the acknowledgement batches of one partition, in the ascending order that brokers require."""
    batches: list[tuple[int, int, list[int], bool]] = []
    for it in sorted(acknowledgements, key=lambda it: it.first_offset):
        extends = bool(batches) and batches[-1][1:] == (it.first_offset - 1, [it.type], it.is_unseen)
        batches.append((batches.pop()[0] if extends else it.first_offset, it.last_offset, [int(it.type)], it.is_unseen))
    return batches
