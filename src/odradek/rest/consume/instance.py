"""A consumer instance of the v2 API.

A polled record stays pending until its response has been written to an open connection, and no commit of the positions passes a pending
record. Auto-commit covers a response only when the caller returns: with the next read, a change of partitions, or the instance's deletion.

A consumer takes part in a rebalance only while it polls, and the whole group waits for it. An instance whose caller has stopped reading
therefore polls in the background during a rebalance. It then commits only up to its last response, which the caller may not have processed.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Collection, Mapping
from contextlib import suppress
from functools import partial
from typing import Final, final

from odradek.base.error_codes import ErrorCode
from odradek.base.errors import OdradekError
from odradek.base.identifiers import TopicPartition
from odradek.client.connection.requester import Deadline
from odradek.client.consumer.core.fetched_part import ConsumerRecord
from odradek.client.consumer.core.offsets import OffsetAndMetadata
from odradek.client.errors import ClientError
from odradek.rest.callers import CLOSE_S, TOPIC_CACHE_S, Caller
from odradek.rest.consume.formats import V2Format
from odradek.rest.errors import ILLEGAL_STATE, NOT_AUTHORIZED, RestError
from odradek.rest.schemas import in_thread

log = logging.getLogger("odradek.rest")

READ_RECORDS_MAX: Final = 20_000
# A rebalance waits this long after a read for the caller's next one, so that a working caller can finish and commit its records.
REBALANCE_GRACE_S: Final = 10.0
REBALANCE_CHECK_S: Final = 0.5


@final
class ConsumerInstance:
    """Requests hold `lock`. A read collects records for `collect_s`, or until it has `bytes_min` if that is not negative."""

    def __init__(
        self, caller: Caller, settings: dict[str, str], format_: V2Format, *, auto_commits: bool, collect_s: float, bytes_min: int
    ):
        self.consumer, self.format, self.collect_s = caller.new_consumer(settings), format_, collect_s
        self.lock, self.used_s = asyncio.Lock(), caller.now_s()
        # None unless the instance has subscribed.
        self.topics: list[str] | None = None
        self._caller, self._auto_commits, self._bytes_min = caller, auto_commits, bytes_min
        self._matches: Callable[[str], object] | None = None
        self._matched_s = 0.0
        self._checked: tuple[set[str], float] = set(), 0.0
        self._pending: list[ConsumerRecord] = []
        self._auto_committed: dict[TopicPartition, OffsetAndMetadata] = {}
        # For the partitions of the last response: the offset up to which the caller is known to have processed them.
        self._confirmed: dict[TopicPartition, OffsetAndMetadata] = {}
        # When the last read ended. None until the first read of a subscription, which joins the group.
        self._read_s: float | None = None
        self._rebalancer: asyncio.Task[None] | None = None
        self._is_polling_in_background = False
        self._background_error: OdradekError | None = None

    async def close(self) -> None:
        self._auto_commits = False
        if self._rebalancer is not None:
            self._rebalancer.cancel()
            await asyncio.wait([self._rebalancer])
        await self.consumer.close(timeout_s=CLOSE_S)

    async def subscribe(self, topics: list[str], matches: Callable[[str], object] | None) -> None:
        if self.topics is None and self.consumer.assignment:
            raise RestError(ILLEGAL_STATE, "Illegal state: this consumer has assigned partitions; delete its subscription first")
        if matches is not None:
            existing = (await self._caller.admin.describe_topics(None)).topics
            topics = sorted(name for name, one in existing.items() if not one.is_internal and matches(name))
        if topics != self.topics:
            await self.consumer.subscribe(topics, on_revoked=self._release, on_lost=self._forget)
        self.topics, self._matches, self._matched_s = topics, matches, self._caller.now_s()
        if self._rebalancer is None:
            self._rebalancer = asyncio.create_task(self._rebalance_while_idle(), name="rebalance an idle consumer instance")

    async def _rebalance_while_idle(self) -> None:
        while True:
            await asyncio.sleep(REBALANCE_CHECK_S)
            if self._is_delaying_a_rebalance():
                async with self.lock:
                    await self._poll_in_background()

    def _is_delaying_a_rebalance(self) -> bool:
        if self._read_s is None or self.lock.locked() or self._caller.now_s() - self._read_s < REBALANCE_GRACE_S:
            return False
        # An evicted member delays no other, and must not take partitions again until its caller returns.
        return self.consumer._is_assignment_changing() and not self.consumer._group_identity.is_lost

    async def _poll_in_background(self) -> None:
        self._is_polling_in_background = True
        try:
            self.consumer.pause(self.consumer.assignment)
            # Newly assigned partitions are not paused yet.
            records = await self.consumer.get_many(timeout_s=0)
            self._pending += records
        except OdradekError as error:
            self._background_error = error
        finally:
            self._is_polling_in_background = False

    async def unsubscribe(self) -> None:
        await self.auto_commit()
        await self.consumer.unsubscribe()
        self.topics, self._matches, self._pending, self._auto_committed = None, None, [], {}
        self._confirmed, self._read_s, self._background_error = {}, None, None

    async def assign(self, partitions: Collection[TopicPartition]) -> None:
        if self.topics is not None:
            raise RestError(ILLEGAL_STATE, "Illegal state: this consumer has a subscription; delete it first")
        await self._release(self.consumer.assignment.difference(partitions))
        await self.consumer.assign(partitions)

    def check_assigned(self, partitions: Collection[TopicPartition]) -> None:
        if missing := set(partitions) - self.consumer.assignment:
            raise RestError(ILLEGAL_STATE, f"Illegal state: No current assignment for partition {min(missing)}")

    def seek(self, offsets: Mapping[TopicPartition, int]) -> None:
        self.check_assigned(offsets)
        self._forget(offsets)
        self._background_error = None
        for partition, offset in offsets.items():
            self.consumer.seek(partition, offset)

    async def _release(self, partitions: Collection[TopicPartition]) -> None:
        # A rebalance can outlast its read, and the caller has not confirmed that read's response.
        if self.lock.locked():
            await self.auto_commit()
        self._forget(partitions)

    def _forget(self, partitions: Collection[TopicPartition]) -> None:
        """Drop the pending records, and move the positions back to them in case a commit still follows."""
        gone = set(partitions)
        for partition, offset in self.delivered_offsets().items():
            if partition in gone:
                self.consumer.seek(partition, offset)
                self._auto_committed.pop(partition, None)
        self._pending = [one for one in self._pending if (one.topic, one.partition) not in gone]
        self._confirmed = {partition: offset for partition, offset in self._confirmed.items() if partition not in gone}

    def delivered_offsets(self) -> dict[TopicPartition, OffsetAndMetadata]:
        offsets = self.consumer.offsets_to_commit()
        for one in self._pending:
            if (partition := TopicPartition(one.topic, one.partition)) in offsets and one.offset < offsets[partition].offset:
                offsets[partition] = OffsetAndMetadata(one.offset)
        return offsets

    async def commit(self, offsets: Mapping[TopicPartition, OffsetAndMetadata]) -> None:
        await self.consumer.commit(offsets)
        self._confirmed |= {partition: offset for partition, offset in offsets.items() if partition in self._confirmed}

    async def auto_commit(self) -> None:
        offsets = self.delivered_offsets()
        if self._is_polling_in_background:
            offsets = {partition: self._confirmed.get(partition, offset) for partition, offset in offsets.items()}
        else:
            self._confirmed = {}
        changed = {one: offset for one, offset in offsets.items() if self._auto_committed.get(one) != offset}
        if self._auto_commits and changed:
            try:
                await self.consumer.commit(changed)
                self._auto_committed |= changed
            except ClientError as error:
                log.warning("auto-commit failed", extra={"group": self.consumer.membership.group_id, "reason": str(error)})

    async def read(self, wait_s: float, bytes_max: int) -> list[tuple[ConsumerRecord, bytes]]:
        """Return the next records with their JSON, up to one that cannot be decoded. They stay pending until `mark_delivered`."""
        if self.topics is None and not self.consumer.assignment:
            raise RestError(ILLEGAL_STATE, "Illegal state: this consumer has neither a subscription nor assigned partitions")
        try:
            return await self._read(wait_s, bytes_max)
        finally:
            self._read_s = None if self.topics is None else self._caller.now_s()

    async def _read(self, wait_s: float, bytes_max: int) -> list[tuple[ConsumerRecord, bytes]]:
        await self.auto_commit()
        if self._background_error is not None:
            error, self._background_error = self._background_error, None
            raise error
        if self._matches is not None and self._caller.now_s() - self._matched_s > TOPIC_CACHE_S:
            await self.subscribe([], self._matches)
        await self._check_authorized(wait_s)
        await self._collect(wait_s, bytes_max if self._bytes_min < 0 else min(max(self._bytes_min, 1), bytes_max))
        return await in_thread(partial(self._render, self._pending[:READ_RECORDS_MAX], bytes_max))

    async def _check_authorized(self, wait_s: float) -> None:
        """The consumer waits for a topic that its user may not describe, which would look like an empty one."""
        names, now_s = {one.topic for one in self.consumer.assignment} if self.topics is None else set(self.topics), self._caller.now_s()
        if names <= self._checked[0] and now_s - self._checked[1] < TOPIC_CACHE_S:
            return
        with suppress(ClientError):
            found = await self._caller.admin.requester.cluster(sorted(names), Deadline.after(min(wait_s, TOPIC_CACHE_S)), may_create=False)
            if denied := [name for name, one in found.topics.items() if one.error_code == ErrorCode.TOPIC_AUTHORIZATION_FAILED]:
                raise RestError(NOT_AUTHORIZED, f"{self._caller.principal} needs Read on the topic {min(denied)}")
        self._checked = names, now_s

    def mark_delivered(self, records: Collection[ConsumerRecord]) -> None:
        for record in records:
            if (record.topic, record.partition) not in self._confirmed:
                self._confirmed[TopicPartition(record.topic, record.partition)] = OffsetAndMetadata(record.offset)
        delivered = set(map(id, records))
        self._pending = [one for one in self._pending if id(one) not in delivered]

    async def _collect(self, wait_s: float, bytes_wanted: int) -> None:
        clock = asyncio.get_running_loop().time
        started_s, size = clock(), sum(map(_size, self._pending))

        def is_full() -> bool:
            return size >= bytes_wanted or len(self._pending) >= READ_RECORDS_MAX

        def left_s() -> float:
            return 0 if is_full() else max(started_s + min(wait_s, self.collect_s if self._pending else wait_s) - clock(), 0)

        # Every read polls, even if it needs no records, so that the member takes part in rebalances.
        (self.consumer.pause if is_full() else self.consumer.resume)(self.consumer.assignment)
        while True:
            records = await self.consumer.get_many(timeout_s=left_s())
            self._pending += records
            size += sum(map(_size, records))
            if not records or not left_s():
                return

    def _render(self, records: list[ConsumerRecord], bytes_left: int) -> list[tuple[ConsumerRecord, bytes]]:
        rendered: list[tuple[ConsumerRecord, bytes]] = []
        try:
            for record in records:
                bytes_left -= _size(record)
                if rendered and bytes_left < 0:
                    break
                rendered.append((record, self.format.render(record)))
        except OdradekError:
            if not rendered:
                raise
        return rendered


def _size(record: ConsumerRecord) -> int:
    size = len(record.key or b"") + len(record.value or b"")
    return size + sum(len(name) + len(value or b"") for name, value in record.headers) if record.headers else size
