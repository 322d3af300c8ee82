"""Receives the barrier requests of `odradek.changes.channels`, and confirms them in the catalog."""

from __future__ import annotations

import asyncio
import logging
from typing import Final, NamedTuple, final

from odradek.changes.channels import REQUEST_KEY, RESPONSE_KEY, TOKEN_BYTES_MAX, barrier_topic
from odradek.client.errors import ClientError
from odradek.connect.cdc.repair.job import Parts
from odradek.connect.cdc.repair.progress import Progress
from odradek.connect.cdc.repair.state import OWN_TOPIC
from odradek.connect.cdc.repair.topics import TopicInfo
from odradek.connect.core.offset_entries import partition_of
from odradek.security.acl import AclOperation

log = logging.getLogger("odradek.connect")

RETRY_S: Final = 1.0
# Each SQL server has one request at a time, and repeats a request that was dropped.
TOKENS_MAX: Final = 256
# A new task reads this many earlier records, which may be requests without a response.
_REREAD_RECORDS: Final = 16


class Requests(NamedTuple):
    """`offset` is that of the last request without a token, as `await_barrier` sends them. Its response covers the earlier ones."""

    tokens: tuple[str, ...]
    offset: int


@final
class Barriers:
    def __init__(self, parts: Parts, progress: Progress) -> None:
        self._parts, self._progress = parts, progress
        self._topic = barrier_topic(parts.capture.settings.topic_prefix)
        self._tokens: set[str] = set()
        self._newest = self._covered = -1
        self._listener: asyncio.Task[None] | None = None

    @property
    def is_waiting(self) -> bool:
        return bool(self._tokens) or self._newest != self._covered

    @property
    def requests(self) -> Requests:
        """Any thread may read it."""
        return Requests(tuple(sorted(self._tokens)), self._newest)

    def on_polled(self) -> None:
        self._parts.capture.control.is_woken = False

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
                    log.warning(
                        "a source cannot receive read-your-writes requests",
                        extra={
                            "topic": self._topic,
                            "reason": reported,
                            "help": "reads with ksql.query.read.your.writes fail until the source can read this topic; it keeps retrying",
                        },
                    )
            await asyncio.sleep(RETRY_S)

    async def _read_requests(self, topic: TopicInfo) -> None:
        partition = topic.partitions[0]
        end = (await self._parts.topics.ends(topic))[partition]
        # Any earlier record may be a request that has no response yet.
        self._on_request(end - 1, None)
        async with self._parts.topics.reader({partition: max(0, end - _REREAD_RECORDS)}) as consumer:
            while True:
                for record in await consumer.get_many():
                    if record.key == REQUEST_KEY:
                        self._on_request(record.offset, record.value)

    def _on_request(self, offset: int, token: bytes | None) -> None:
        if not token:
            self._newest = offset
        elif len(token) <= TOKEN_BYTES_MAX and len(self._tokens) < TOKENS_MAX:
            self._tokens.add(token.decode(errors="replace"))
        self._parts.capture.control.is_woken = True
        self._parts.capture.control.interrupt()

    async def respond(self, requests: Requests) -> None:
        """Call it in a turn, once Kafka has every record that precedes these requests."""
        if requests.tokens:
            self._tokens.difference_update(requests.tokens)
            await self._progress.confirm(requests.tokens)
        if requests.offset != self._covered:
            response = (RESPONSE_KEY, str(requests.offset).encode(), 0, None, ())
            await self._parts.output.send_serialized(self._topic, [response], partition_of(OWN_TOPIC, self._topic), {"is_used": True})
            self._covered = requests.offset
        self._parts.capture.control.is_woken = self.is_waiting
