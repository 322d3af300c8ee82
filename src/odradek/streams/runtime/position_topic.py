"""Gives a worker's input positions the lifetime of its state. `saved_positions` describes the topic and makes the decisions.

A worker calls `check_start` before it joins its group, `open` before its first commit, `offsets_of_task` whenever a task starts, and
`records` at each commit. If the group has lost a task's offsets, the worker commits the saved ones as a member, so that all other code
finds them in the group.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Collection, Mapping, Sequence
from contextlib import aclosing
from typing import Final, final

from odradek.base.error_codes import ErrorCode
from odradek.base.identifiers import EARLIEST_TIMESTAMP, LATEST_TIMESTAMP
from odradek.client import AdminClient, BrokerError, CommitFailed, NewTopic, OffsetAndMetadata, OperationTimedOut, TopicPartition
from odradek.client.admin.any_type import describe_groups
from odradek.client.history.core.offset_values import is_position_topic
from odradek.streams.assignment.partitions import SubtopologyTopics
from odradek.streams.errors import PositionLost
from odradek.streams.records import OutputRecord
from odradek.streams.runtime.clients import Clients
from odradek.streams.runtime.membership import Membership
from odradek.streams.runtime.offset_metadata import changelog_end_name, decode_offset_metadata
from odradek.streams.runtime.position_reader import TIMEOUT_S, PositionReader, committed_records, stable_end, topic_ids
from odradek.streams.runtime.saved_positions import (
    check_not_copied,
    check_not_deleted,
    check_not_recreated,
    position_outdated,
    position_unknown,
)
from odradek.streams.settings import REPLICATION_FACTOR

log = logging.getLogger("odradek.streams")

Offsets = Mapping[TopicPartition, OffsetAndMetadata]

_SETTINGS: Final = {
    "cleanup.policy": "compact",
    # The active segment is never compacted, and has to be read after the offsets have expired.
    "segment.bytes": str(8 << 20),
    # Otherwise the broker would reject every commit of a machine whose clock is an hour ahead.
    "message.timestamp.type": "LogAppendTime",
}
_RETRY_S: Final = 0.05
_DENIED: Final = frozenset({ErrorCode.TOPIC_AUTHORIZATION_FAILED, ErrorCode.CLUSTER_AUTHORIZATION_FAILED})


@final
class PositionTopic:
    """The methods raise PositionLost and ClientError."""

    def __init__(self, clients: Clients, admin: AdminClient, parts: Sequence[SubtopologyTopics], *, has_state: bool) -> None:
        # False if the application may not create, read or write the topic. Earlier releases did not need those permissions.
        self.is_usable = True
        # An application with state stops instead of skipping input that no longer exists.
        self.has_state = has_state
        self._clients = clients
        self._admin = admin
        self._parts = parts
        self._group_id = clients.settings.application_id
        self._reader = PositionReader(admin, self._group_id)
        self._repartition_topics = {topic for part in parts for topic in part.repartition_sources}
        self._input_ids: dict[str, str] = {}
        self._needs_start_record = self._is_first_start = False
        self._valid_from = 0

    # Before the worker joins its group

    async def check_start(self) -> None:
        """This changes nothing. If one task stopped the application later, the others would repeat their work at each attempt."""
        newest = self._reader.saved.emptied()
        try:
            await self._reader.look_up()
            newest = await self._reader.newest()
        except BrokerError as error:
            if error.code not in _DENIED:
                raise
            self._disable(error)
        self._needs_start_record = newest.last is None or newest.is_copy
        found = (await self._admin.committed_offsets([self._group_id])).all()[self._group_id]
        committed = {
            partition: OffsetAndMetadata(offset.offset, offset.metadata or "", offset.leader_epoch)
            for partition, offset in found.items()
            if self._is_input(partition.topic)
        }
        self._is_first_start = not found
        try:
            if self.has_state:
                await self._check_state(committed, is_copy=newest.is_copy)
        except PositionLost:
            # Running members have passed this check, and their state can be ahead of their first commit.
            if not any(group.has_members for group in (await describe_groups(self._admin, [self._group_id])).done.values()):
                raise

    def _is_input(self, topic: str) -> bool:
        if any(topic in part.source_topics or topic in part.repartition_sources for part in self._parts):
            return True
        return not is_position_topic(topic) and any(pattern.fullmatch(topic) for part in self._parts for pattern in part.source_patterns)

    async def _check_state(self, committed: Offsets, *, is_copy: bool) -> None:
        changelogs = {topic for part in self._parts for topic in part.changelogs}
        names = changelogs.union(self._repartition_topics, *(part.source_topics for part in self._parts))
        has_patterns = any(part.source_patterns for part in self._parts)
        topics = (await self._admin.describe_topics(None if has_patterns else sorted(names))).topics
        partitions = [TopicPartition(name, index) for name, topic in sorted(topics.items()) for index in topic.partitions]
        ids = {name: topic.topic_id.hex() for name, topic in topics.items()}
        inputs = [partition for partition in partitions if self._is_input(partition.topic)]
        missing = [partition for partition in inputs if partition not in committed]
        # Another worker saves its start record before it writes state, so the state has to be looked up first.
        logs = [partition for partition in partitions if partition.topic in changelogs and self._is_first_start]
        with_state = [partition for partition, end in (await self._offsets_at(logs, LATEST_TIMESTAMP)).items() if end > 0]
        saved = self._reader.saved.emptied()
        if self.is_usable and (missing or is_copy) and await self._reader.look_up():
            saved = await self._reader.catch_up(waits_for_transactions=False)
        if self._is_first_start and saved.latest and saved.has_outlived_state((await topic_ids(self._admin, None)).values()):
            self._needs_start_record, self._valid_from = True, saved.next_offset
            saved = saved.emptied()
        check_not_copied(self._group_id, saved, committed, await self._with_records(missing) if saved.is_copy else ())
        if with_state and not saved.latest and not saved.has_first_start:
            raise position_unknown(self._group_id, with_state[0].topic)
        offsets = {partition: committed[partition] for partition in inputs if partition in committed} | saved.offsets(missing, ids)
        await self._check_input(offsets, saved.recreated(missing, ids))

    async def _with_records(self, partitions: Collection[TopicPartition]) -> list[TopicPartition]:
        starts, ends = await self._offsets_at(partitions, EARLIEST_TIMESTAMP), await self._offsets_at(partitions, LATEST_TIMESTAMP)
        return [partition for partition in partitions if starts[partition] < ends[partition]]

    async def _offsets_at(self, partitions: Collection[TopicPartition], timestamp: int) -> Mapping[TopicPartition, int]:
        return (await self._admin.offsets_at(list(partitions), timestamp, timeout_s=TIMEOUT_S)).all() if partitions else {}

    async def _check_input(self, offsets: Offsets, recreated: Collection[TopicPartition]) -> None:
        if not self.has_state:
            return
        if not self._clients.environment.reports_recreated_input:
            check_not_recreated(self._group_id, [partition for partition in recreated if partition.topic not in self._repartition_topics])
        sources = [partition for partition in sorted(offsets) if partition.topic not in self._repartition_topics]
        check_not_deleted(self._group_id, offsets, await self._offsets_at(sources, EARLIEST_TIMESTAMP))

    async def open(self) -> None:
        """Create the topic, and find out whether the application may write to it."""
        try:
            if self.is_usable and not self._reader.saved.log_id:
                await self._create()
            if self.is_usable and self._needs_start_record:
                key, value = self._reader.saved.start_record(is_first_start=self._is_first_start, valid_from=self._valid_from)
                async with self._clients.plain_producer() as producer:
                    await producer.send(self._reader.partition.topic, value, key=key, partition=0)
                await self._reader.newest()
        except BrokerError as error:
            if error.code not in _DENIED:
                raise
            self._disable(error)

    async def _create(self) -> None:
        settings, name = self._clients.settings, self._reader.partition.topic
        topic = NewTopic(1, settings[REPLICATION_FACTOR], {**settings.topic_settings, **_SETTINGS})
        error = (await self._admin.create_topics({name: topic})).refused.get(name)
        if error is not None and not (isinstance(error, BrokerError) and error.code == ErrorCode.TOPIC_ALREADY_EXISTS):
            if error.retriable:
                raise error
            self._disable(error)
            return
        for _ in range(round(TIMEOUT_S / _RETRY_S)):
            if await self._reader.look_up():
                return
            await asyncio.sleep(_RETRY_S)
        raise OperationTimedOut(f"the topic {name} was not created in time")

    def _disable(self, error: Exception) -> None:
        self.is_usable = False
        details = {"topic": self._reader.partition.topic, "reason": str(error)}
        log.warning("the input positions cannot be saved, so they expire with the group's offsets", extra=details)

    def warnings(self) -> list[str]:
        text = f"the input positions expire with the group's offsets; allow Create, Read and Write on {self._reader.partition.topic}"
        return [] if self.is_usable else [text]

    # For the tasks

    async def offsets_of_task(
        self,
        membership: Membership,
        partitions: Collection[TopicPartition],
        changelogs: Collection[TopicPartition],
        rewound: Collection[TopicPartition],
    ) -> dict[TopicPartition, OffsetAndMetadata]:
        """The offsets at which a task continues. The worker was reading the `rewound` partitions when a log lost records."""
        committed = await membership.committed_offsets(sorted(partitions))
        names = {partition.topic for partition in partitions}
        ids = await topic_ids(self._admin, names)
        if unknown := names - ids.keys():
            raise OperationTimedOut(f"the topic {min(unknown)} does not exist")
        self._input_ids |= ids
        missing = [partition for partition in partitions if partition not in committed]
        saved = self._reader.saved.emptied()
        if self.is_usable and missing:
            if rewound:
                self._reader.forget()
            saved = await self._reader.catch_up(waits_for_transactions=True)
        recovered = saved.offsets(missing, ids)
        await self._check_input(
            committed | recovered, saved.recreated([partition for partition in missing if partition not in rewound], ids)
        )
        if recovered:
            await self._check_not_outdated(committed | recovered, changelogs)
            try:
                await membership.commit(recovered)
            except CommitFailed as error:
                raise OperationTimedOut(f"the saved positions were not committed: {error}") from error
            log.info("the group's offsets are gone; continuing at their saved copy", extra={"partitions": " ".join(map(str, recovered))})
        return committed | recovered

    async def _check_not_outdated(self, offsets: Offsets, changelogs: Collection[TopicPartition]) -> None:
        """With at_least_once, a crash also leaves newer state, and the task warns of both."""
        if not self._clients.settings.is_exactly_once:
            return
        recorded = [decode_offset_metadata(offset.metadata)[1] for offset in offsets.values()]
        ids = await topic_ids(self._admin, {changelog.topic for changelog in changelogs})
        for changelog in changelogs:
            name = changelog_end_name(ids.get(changelog.topic, ""))
            if ends := [values[name] for values in recorded if name in values]:
                end = await stable_end(self._admin, changelog, waits_for_transactions=True)
                async with aclosing(committed_records(self._admin, changelog, range(max(ends), end))) as records:
                    if await anext(records, None) is not None:
                        raise position_outdated(self._group_id, changelog)

    def saved_metadata(self, partition: TopicPartition) -> str:
        """The metadata of a position as far as the topic has been read, which it has if a task lacked an offset."""
        offsets = self._reader.saved.offsets([partition], self._input_ids)
        return offsets[partition].metadata if offsets else ""

    def records(self, offsets: Offsets) -> list[OutputRecord]:
        """What a commit of these offsets has to write, after its output and its changelog records."""
        if not self.is_usable:
            return []
        saved, now_ms = self._reader.saved, self._clients.environment.now_ms()
        pairs = (saved.position_record(partition, offset, self._input_ids[partition.topic]) for partition, offset in offsets.items())
        return [(saved.name, 0, key, value, now_ms, (), None) for key, value in pairs]
