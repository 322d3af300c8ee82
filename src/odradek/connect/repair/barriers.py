"""Receives the requests of `odradek.client.history.source_barrier`, and responds to them."""

from __future__ import annotations

import asyncio
import logging
from typing import Final, final

from odradek.changes.catalog import barrier_topic
from odradek.client.errors import ClientError
from odradek.client.history.source_barrier import REQUEST_KEY, RESPONSE_KEY
from odradek.connect.repair.job import Parts
from odradek.connect.repair.state import OWN_TOPIC, partition_of
from odradek.connect.repair.topics import TopicInfo
from odradek.security.acl import AclOperation

log = logging.getLogger("odradek.connect")

RETRY_S: Final = 1.0


@final
class Barriers:
    """`newest` is the offset of the last request. One response covers all requests up to an offset."""

    def __init__(self, parts: Parts) -> None:
        self._parts = parts
        self._topic = barrier_topic(parts.capture.settings.topic_prefix)
        self.newest = self._covered = -1
        self._listener: asyncio.Task[None] | None = None

    @property
    def is_waiting(self) -> bool:
        return self.newest != self._covered

    async def start(self) -> None:
        """Raises AccessDenied and ClientError."""
        topic = await self._parts.topics.create(self._topic, is_compacted=True, partitions=1)
        await self._parts.host.authorize(AclOperation.READ, self._topic)
        self._listener = asyncio.create_task(self._listen(topic))

    async def close(self) -> None:
        if self._listener is not None:
            self._listener.cancel()
            await asyncio.wait([self._listener])

    async def _listen(self, topic: TopicInfo) -> None:
        reported = ""
        while True:
            try:
                await self._read_requests(topic)
            except ClientError as error:
                if str(error) != reported:
                    reported = str(error)
                    log.warning("a source cannot receive read-your-writes requests", extra={"topic": self._topic, "reason": reported})
            await asyncio.sleep(RETRY_S)

    async def _read_requests(self, topic: TopicInfo) -> None:
        partition = topic.partitions[0]
        end = (await self._parts.topics.ends(topic))[partition]
        # Any earlier record may be a request that has no response yet.
        self._on_request(end - 1)
        async with self._parts.topics.reader({partition: end}) as consumer:
            while True:
                for record in await consumer.get_many():
                    if record.key == REQUEST_KEY:
                        self._on_request(record.offset)

    def _on_request(self, offset: int) -> None:
        self.newest = offset
        self._parts.capture.control.is_woken = True

    async def respond(self, offset: int) -> None:
        """Call it in a turn, once everything that precedes this request is stored."""
        if offset != self._covered:
            response = (RESPONSE_KEY, str(offset).encode(), 0, None, ())
            await self._parts.output.send_serialized(self._topic, [response], partition_of(OWN_TOPIC, self._topic), {"is_used": True})
            self._covered = offset
