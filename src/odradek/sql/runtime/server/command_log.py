"""The command topic: every server replays it, and one server at a time appends to it.

All writers share a transactional id. A writer first fences the previous one and then reads to the end, so it decides on the latest state.
If another writer starts meanwhile, the commit fails and the statement is planned again.

If the topic is restored or replaced, calls raise LogDiverged or wait, until the owner has dropped its state and called `reopen`.
"""

from __future__ import annotations

import asyncio
import json
import logging
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from typing import Final, final

from odradek.base.error_codes import ErrorCode
from odradek.base.errors import StartRefused
from odradek.client import BrokerError, ClientError, ConsumerRecord, Fenced, NewTopic, Producer, TopicPartition, TransactionAborted
from odradek.client.history.core.divergence import LogDiverged
from odradek.services.core.usage import KEEPS_EVERYTHING
from odradek.services.state_topics import StateTopics
from odradek.sql.errors import SqlError
from odradek.sql.runtime.server.cluster import Cluster
from odradek.sql.runtime.server.settings import COMMAND_MIN_ISR, SERVICE_ID

log = logging.getLogger("odradek.sql")

_CHECK_S: Final = 0.5
# A command takes milliseconds, and the probes have to respond during a long replay.
_COMMANDS_PER_TURN: Final = 8
_FENCING: Final = (ErrorCode.PRODUCER_FENCED, ErrorCode.INVALID_PRODUCER_EPOCH, ErrorCode.INVALID_TXN_STATE)


def is_fenced(error: Exception) -> bool:
    """Whether another writer has ended the transaction."""
    return isinstance(error, Fenced | TransactionAborted) or (isinstance(error, BrokerError) and error.code in _FENCING)


@final
class Append:
    """An open transaction. `number` is the offset that its record will have."""

    def __init__(self, producer: Producer, topic: str, number: int) -> None:
        self.number = number
        self.producer = producer
        self._topic = topic
        self._has_begun = False

    def begin(self) -> None:
        if not self._has_begun:
            self.producer.begin_transaction()
            self._has_begun = True

    async def send(self, command_id: str, value: bytes) -> None:
        """Once this returns, no other command can get the same number, even if this one is aborted."""
        self.begin()
        await self.producer.send(self._topic, value, key=json.dumps(command_id).encode(), partition=0)

    async def commit(self) -> None:
        self._has_begun = False
        await self.producer.commit_transaction()

    async def abort(self) -> None:
        if self._has_begun:
            await self.producer.abort_transaction()


@final
class CommandLog:
    """`on_record` receives each committed record in order, and must not raise. `load_summary` returns the offset at which they start."""

    def __init__(self, cluster: Cluster, on_record: Callable[[ConsumerRecord], None], load_summary: Callable[[], Awaitable[int]]) -> None:
        self.topic = f"{cluster.settings.topic_prefix}_command_topic"
        # Keeps the writers of one engine from fencing each other.
        self.lock = asyncio.Lock()
        self._partition = TopicPartition(self.topic, 0)
        self._cluster = cluster
        self._on_record = on_record
        self._load_summary = load_summary
        self._reader: StateTopics | None = None
        self._failure: ClientError | None = None
        self._opening = asyncio.Lock()
        self._stack = AsyncExitStack()
        self._is_open = asyncio.Event()
        self._is_current = asyncio.Event()
        self._is_current.set()

    @property
    def is_outdated(self) -> bool:
        """Whether the replayed commands belong to a history that the topic no longer has."""
        return not self._is_current.is_set()

    @property
    def is_open(self) -> bool:
        return self._reader is not None and not self.is_outdated

    def positions(self) -> dict[TopicPartition, int | None]:
        return {} if self._reader is None or self.is_outdated else self._reader.positions()

    async def diverged(self) -> LogDiverged:
        """Wait until the topic turns out to be restored or replaced."""
        await self._is_open.wait()
        assert self._reader is not None
        divergence = await self._reader.diverged()
        self._is_current.clear()
        return divergence

    async def reopen(self, reset: Callable[[], None]) -> None:
        """Call `reset` while no record is being replayed, and replay the topic from its start."""
        self._is_current.clear()
        await self.close()
        self._reader = self._failure = None
        reset()
        await self.open(create=True)
        self._is_current.set()

    async def wait_until_current(self) -> None:
        await self._is_current.wait()

    async def open(self, *, create: bool) -> None:
        """Replay the topic and keep following it. Without `create`, do nothing while it is missing. Raises StartRefused."""
        if self._reader is not None:
            return
        async with self._opening:
            if self._reader is not None:
                return
            count = len(await self._cluster.partitions([self.topic]))
            if not count and not create:
                return
            await (self._check(count) if count else self._create())
            start_offset = await self._load_summary() if count else 0
            consumer = self._cluster.new_consumer(extra={"isolation.level": "read_committed"})
            reader = StateTopics(
                self._cluster.new_producer(),
                consumer,
                [self._partition],
                self._on_record,
                on_unreadable=self._note,
                start_offsets={self._partition: start_offset} if start_offset else None,
                records_per_turn=_COMMANDS_PER_TURN,
            )
            await self._stack.enter_async_context(reader)
            try:
                await self._replay(reader)
            finally:
                self._reader = reader
                self._is_open.set()

    async def close(self) -> None:
        await self._stack.aclose()

    async def _create(self) -> None:
        settings = self._cluster.settings
        replicas = await self._cluster.internal_replicas()
        given = KEEPS_EVERYTHING | {"unclean.leader.election.enable": "false"}
        if settings[COMMAND_MIN_ISR] > 0:
            given["min.insync.replicas"] = str(settings[COMMAND_MIN_ISR])
        await self._cluster.create_topic(self.topic, NewTopic(1, replicas, given))

    async def _check(self, count: int) -> None:
        if count != 1:
            raise StartRefused(f"the command topic {self.topic} has {count} partitions, but its commands need exactly one to stay in order")
        found = await self._cluster.retention_settings(self.topic, list(KEEPS_EVERYTHING))
        for name, value in found.items():
            if value != KEEPS_EVERYTHING[name]:
                raise StartRefused(
                    f"the command topic {self.topic} has {name}={value}, so its commands would be deleted; fix it with "
                    f"`odradek topic alter {self.topic} --set {name}={KEEPS_EVERYTHING[name]}`"
                )

    def _note(self, error: ClientError) -> None:
        self._failure = error
        log.warning(
            "the command topic cannot be read; retrying",
            extra={
                "topic": self.topic,
                "reason": str(error),
                "help": "check that the cluster is available, and that the server may read the topic",
            },
        )

    async def _replay(self, reader: StateTopics) -> None:
        """A long history may take any time, but an error that retries cannot fix ends the wait."""
        replay = asyncio.ensure_future(self._read_to_end(reader))
        try:
            while not (await asyncio.wait([replay], timeout=_CHECK_S))[0]:
                if self._failure is not None and not self._failure.retriable:
                    raise self._failure
            replay.result()
        finally:
            replay.cancel()

    async def catch_up(self) -> None:
        """Apply the commands that are committed by now, if the topic exists."""
        await self.wait_until_current()
        await self.open(create=False)
        if (reader := self._reader) is not None:
            await self._read_to_end(reader)

    async def _read_to_end(self, reader: StateTopics) -> int:
        # On the reader's own connection, this request would wait for its long poll.
        ends = await self._cluster.poll_stable_offsets([self._partition])
        await reader.reached(ends)
        return ends[self._partition]

    async def reached(self, offset: int) -> None:
        """Wait until the records before `offset` are applied."""
        await self.wait_until_current()
        if self._reader is not None:
            await self._reader.reached({self._partition: offset})

    async def wait_for_command(self, number: int) -> None:
        """Wait for a command that a client has seen. After a restore, the topic may end before it."""
        if (self.positions().get(self._partition) or 0) <= number:
            try:
                await self.catch_up()
            except LogDiverged:
                await self.wait_until_current()

    @asynccontextmanager
    async def appending(self, settings: dict[str, object] | None = None) -> AsyncIterator[Append]:
        """Become the only writer, and catch up. Leaving the block without a commit aborts the record."""
        await self.wait_until_current()
        await self.open(create=True)
        reader = self._reader
        assert reader is not None
        writing = {"transactional.id": self._cluster.settings[SERVICE_ID], "acks": "all", "enable.idempotence": True}
        async with self._cluster.new_producer(writing | (settings or {})) as producer:
            await reader.reached({})
            append = Append(producer, self.topic, await self._read_to_end(reader))
            try:
                yield append
            except SqlError:
                # Closing the producer would log the record of a rejected statement as lost.
                with suppress(ClientError):
                    await append.abort()
                raise
