"""Records failovers in the target. A failover of the whole flow fences it, until `resume` removes the record.

`fence` writes the record and then takes the flow's transactional id, and a mirror takes that id and then reads the record. So every mirror
either loses its id or sees the record, and none commits a copy after `fence` has returned.
"""

from __future__ import annotations

import json
from collections.abc import Mapping
from typing import Final, NamedTuple, final

from odradek.base.error_codes import ErrorCode
from odradek.base.errors import CorruptRecords
from odradek.base.identifiers import TopicPartition
from odradek.client.admin.admin_client import AdminClient
from odradek.client.errors import BrokerError
from odradek.client.producer.producer import Producer
from odradek.mirror.core.flow import Flow
from odradek.mirror.topic_keeping import ready_internal
from odradek.mirror.topic_tail import TopicTail
from odradek.records.record import Record

_FLOW_KEY: Final = b"flow"
_GROUP_PREFIX: Final = b"group:"


class MovedGroup(NamedTuple):
    """The source offsets from which a group was moved, by partition of the target."""

    source_offsets: Mapping[TopicPartition, int]
    # Whether it was moved while the flow was fenced.
    is_final: bool


@final
class FailoverLog:
    """Call `catch_up` before reading the attributes. The methods raise ClientError."""

    def __init__(self, flow: Flow, target: AdminClient) -> None:
        # When the flow was fenced, or None if it is not.
        self.fenced_ms: int | None = None
        self.fence_count = 0
        self.groups: dict[str, MovedGroup] = {}
        self._flow = flow
        self._target = target
        self._is_denied = False
        self._tail = TopicTail(target, flow.failovers_topic, self._replay, self._clear)

    async def read(self) -> None:
        await self._tail.catch_up()

    async def catch_up(self, *, retries_denial: bool = True) -> None:
        """`read` for a user who may be denied. Such a user cannot have recorded a failover, because `fence` reads it first."""
        if self._is_denied and not retries_denial:
            return
        try:
            await self._tail.catch_up()
        except BrokerError as error:
            if error.code != ErrorCode.TOPIC_AUTHORIZATION_FAILED:
                raise
            self._is_denied = True
        else:
            self._is_denied = False

    async def fence(self) -> None:
        """Also aborts the transaction of a mirror that was killed, which would hold back the consumers of the target."""
        await self.read()
        if self.fenced_ms is None:
            await self._write({_FLOW_KEY: b"{}"})
        async with Producer(settings=self._flow.target.producer({"transactional.id": self._flow.transactional_id})):
            pass

    async def resume(self) -> None:
        await self._write({_FLOW_KEY: None})

    async def record_groups(self, source_offsets: Mapping[str, Mapping[TopicPartition, int]]) -> None:
        await self._write(
            {
                _GROUP_PREFIX + group.encode(): json.dumps([[*partition, offset] for partition, offset in offsets.items()]).encode()
                for group, offsets in source_offsets.items()
            }
        )

    async def _write(self, values: Mapping[bytes, bytes | None]) -> None:
        topic = self._flow.failovers_topic
        if not self._tail.exists:
            await ready_internal(self._target, [topic])
        settings = self._flow.target.producer({"client.id": "odradek-mirror"})
        settings.pop("transactional.id", None)
        async with Producer(settings=settings) as producer:
            for delivery in [producer.send(topic, value, key=key, partition=0) for key, value in values.items()]:
                await delivery
        await self._tail.catch_up()

    def _replay(self, record: Record) -> None:
        key = record.key or b""
        if key == _FLOW_KEY:
            self.fenced_ms = None if record.value is None else record.timestamp
            self.fence_count += record.value is not None
            self.groups = {group: moved._replace(is_final=False) for group, moved in self.groups.items()}
        elif key.startswith(_GROUP_PREFIX) and record.value is not None:
            try:
                offsets = {TopicPartition(topic, index): offset for topic, index, offset in json.loads(record.value)}
            except (ValueError, TypeError) as error:
                raise CorruptRecords(f"a record of {self._flow.failovers_topic} is damaged: {error}") from error
            self.groups[key.removeprefix(_GROUP_PREFIX).decode()] = MovedGroup(offsets, is_final=self.fenced_ms is not None)

    def _clear(self) -> None:
        self.fenced_ms = None
        self.groups = {}
