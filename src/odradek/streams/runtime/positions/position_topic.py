"""Gives a worker's input positions the lifetime of its state. `saved_positions` describes the topic and makes the decisions.

A worker calls `check_start` before it joins its group, `open` before its first commit, `offsets_of_task` whenever a task starts, and
`records` at each commit. If the group has lost a task's offsets, the worker commits the saved ones as a member, so that all other code
finds them in the group.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Collection, Iterator, Sequence
from contextlib import aclosing, contextmanager
from typing import Final, final

from odradek.base.error_codes import ErrorCode
from odradek.base.identifiers import ZERO_UUID, Uuid
from odradek.client import AdminClient, BrokerError, CommitFailed, NewTopic, OffsetAndMetadata, OperationTimedOut, TopicPartition
from odradek.client.admin.any_type import describe_groups
from odradek.streams.assignment.partitions import SubtopologyTopics
from odradek.streams.errors import PositionLost
from odradek.streams.records import OutputRecord
from odradek.streams.runtime.clients import Clients
from odradek.streams.runtime.group.membership import Membership
from odradek.streams.runtime.positions.offset_metadata import changelog_end_name, decode_offset_metadata
from odradek.streams.runtime.positions.position_reader import TIMEOUT_S, PositionReader, committed_records, stable_end, topic_ids
from odradek.streams.runtime.positions.saved_positions import SavedPositions, position_outdated
from odradek.streams.runtime.positions.start_check import ApplicationInputs, Offsets
from odradek.streams.settings import REPLICATION_FACTOR

log = logging.getLogger("odradek.streams")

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
        self._group_id = clients.settings.application_id
        self._reader = PositionReader(admin, self._group_id)
        self._inputs = ApplicationInputs(admin, self._group_id, parts, reports_recreated=clients.environment.reports_lost_input)
        self._input_ids: dict[str, str] = {}
        # The topic ids at the start of each partition's task. A later task can find a recreated topic while an earlier one still runs.
        self._task_topic_ids: dict[TopicPartition, str] = {}
        # The group's offsets that `check_start` has accepted. Each is removed when its task starts.
        self._checked: dict[TopicPartition, OffsetAndMetadata | None] = {}
        self._needs_start_record = self._is_first_start = False
        self._valid_from = 0

    # Before the worker joins its group

    async def check_start(self) -> None:
        """This changes nothing."""
        newest = self._reader.saved.emptied()
        with self._disabling_if_denied():
            await self._reader.look_up()
            newest = await self._reader.newest()
        self._needs_start_record = newest.last is None or newest.is_copy
        found = (await self._admin.committed_offsets([self._group_id])).all()[self._group_id]
        self._is_first_start = not found
        committed = {
            partition: OffsetAndMetadata(offset.offset, offset.metadata or "", offset.leader_epoch)
            for partition, offset in found.items()
            if self._inputs.has(partition.topic)
        }
        # Another worker saves its start record before it writes state, so the state has to be looked up first.
        layout = await self._inputs.layout(looks_for_state=self.has_state and self._is_first_start)
        try:
            if self.has_state:
                is_needed = newest.is_copy or any(partition not in committed for partition in layout.inputs)
                saved = await self._saved_at_start() if is_needed else self._reader.saved.emptied()
                await self._inputs.check_start(layout, committed, saved)
        except PositionLost:
            # Running members have passed this check, and their state can be ahead of their first commit.
            if not any(group.has_members for group in (await describe_groups(self._admin, [self._group_id])).done.values()):
                raise
        else:
            self._input_ids |= layout.input_ids
            self._checked = {partition: committed.get(partition) for partition in layout.inputs}

    async def _saved_at_start(self) -> SavedPositions:
        """The saved positions, unless a user has deleted their state and their group."""
        if not self.is_usable or not await self._reader.look_up():
            return self._reader.saved.emptied()
        saved = await self._reader.catch_up(waits_for_transactions=False)
        if self._is_first_start and saved.latest and saved.has_outlived_state((await topic_ids(self._admin, None)).values()):
            self._needs_start_record, self._valid_from = True, saved.next_offset
            return saved.emptied()
        return saved

    async def open(self) -> None:
        """Create the topic, and find out whether the application may write to it."""
        with self._disabling_if_denied():
            if self.is_usable and not self._reader.saved.log_id:
                await self._create()
            if self.is_usable and self._needs_start_record:
                key, value = self._reader.saved.start_record(is_first_start=self._is_first_start, valid_from=self._valid_from)
                async with self._clients.plain_producer() as producer:
                    await producer.send(self._reader.partition.topic, value, key=key, partition=0)
                await self._reader.newest()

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

    @contextmanager
    def _disabling_if_denied(self) -> Iterator[None]:
        try:
            yield
        except BrokerError as error:
            if error.code not in _DENIED:
                raise
            self._disable(error)

    def _disable(self, error: Exception) -> None:
        self.is_usable = False
        details = {"topic": self._reader.partition.topic, "reason": str(error)}
        log.warning(
            "the input positions cannot be saved, so they expire with the group's offsets",
            extra={**details, "help": "grant Create, Read and Write on the topic, and restart the application"},
        )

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
        # Another member can have committed since `check_start`, so only the offsets after the assignment count.
        committed = await membership.committed_offsets(sorted(partitions))
        missing = [partition for partition in partitions if partition not in committed]
        saved = self._reader.saved.emptied()
        if self.is_usable and missing:
            if rewound:
                self._reader.forget()
            saved = await self._reader.catch_up(waits_for_transactions=True)
        if self._take_checked(partitions, committed) and saved.latest.keys().isdisjoint(missing):
            self._task_topic_ids |= self.input_ids(partitions)
            return committed
        ids = await self._look_up_ids({partition.topic for partition in partitions})
        self._task_topic_ids |= self.input_ids(partitions)
        recovered = saved.offsets(missing, ids)
        if self.has_state:
            recreated = saved.recreated([partition for partition in missing if partition not in rewound], ids)
            await self._inputs.check_exist(committed | recovered, recreated)
        if recovered:
            await self._check_not_outdated(committed | recovered, changelogs)
            try:
                await membership.commit(recovered, self.topic_ids_of(recovered))
            except CommitFailed as error:
                raise OperationTimedOut(f"the saved positions were not committed: {error}") from error
            log.info("the group's offsets are gone; continuing at their saved copy", extra={"partitions": " ".join(map(str, recovered))})
        return committed | recovered

    def _take_checked(self, partitions: Collection[TopicPartition], committed: Offsets) -> bool:
        """Whether `check_start` has accepted these offsets. The running task notices input that was deleted since."""
        checked = {partition: self._checked.pop(partition) for partition in partitions if partition in self._checked}
        return checked == {partition: committed.get(partition) for partition in partitions}

    async def _look_up_ids(self, names: set[str]) -> dict[str, str]:
        ids = await topic_ids(self._admin, names)
        if unknown := names - ids.keys():
            raise OperationTimedOut(f"the topic {min(unknown)} does not exist")
        self._input_ids |= ids
        return ids

    def input_ids(self, partitions: Collection[TopicPartition]) -> dict[TopicPartition, str]:
        """The ids of the topics to which the offsets of a starting task belong."""
        return {partition: self._input_ids.get(partition.topic, "") for partition in partitions}

    def topic_ids_of(self, partitions: Collection[TopicPartition]) -> dict[str, Uuid]:
        """The ids to commit with. If one task has an outdated id, its topic gets that id, so that the commit fails."""
        found: dict[str, str] = {}
        for partition in partitions:
            topic_id = self._task_topic_ids.get(partition, "")
            if topic_id and (partition.topic not in found or topic_id != self._input_ids[partition.topic]):
                found[partition.topic] = topic_id
        topic_ids = {name: Uuid(bytes.fromhex(topic_id)) for name, topic_id in found.items()}
        return {name: topic_id for name, topic_id in topic_ids.items() if topic_id != ZERO_UUID}

    def stops_at_gap(self, topic: str) -> bool:
        """Whether a running task has to stop if retention overtakes it in this topic."""
        return self.has_state and not self._clients.environment.reports_lost_input and topic not in self._inputs.repartition_topics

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
