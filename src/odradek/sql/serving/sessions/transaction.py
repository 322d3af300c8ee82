"""A client's transaction: the records and definitions that wait for its commit, and the checks of its reads.

Records wait in a temporary file, so an idle client never holds a Kafka transaction open, which would block every `read_committed` consumer.
"""

from __future__ import annotations

import asyncio
import tempfile
import uuid
from collections.abc import AsyncIterator, Iterator, Sequence
from contextlib import asynccontextmanager, suppress
from itertools import chain
from typing import Final, NamedTuple, final

import msgspec

from odradek.base.identifiers import LATEST_TIMESTAMP
from odradek.client import BufferFull, ClientError, Delivery, Producer, TopicPartition
from odradek.security.acl import AclOperation
from odradek.sql.engines.streaming.insert_values import InsertRecord
from odradek.sql.errors import LimitExceeded, NeedsOtherStatement, SqlError
from odradek.sql.runtime.running.persistent import PersistentQueries
from odradek.sql.runtime.server.cluster import as_sql_errors
from odradek.sql.runtime.server.errors import NotRepeatable
from odradek.sql.runtime.server.permissions import Permissions, check_login
from odradek.sql.runtime.server.services import Services
from odradek.sql.runtime.server.truncations import Truncations
from odradek.sql.runtime.server.writer import Writer
from odradek.sql.serving.sessions.definitions import Definitions

STAGED_BYTES_MAX: Final = 1 << 30
_MEMORY_BYTES: Final = 1 << 20
# If the server dies during a commit, consumers wait for the transaction's timeout. It therefore grows with the size.
_TIMEOUT_MS_MIN: Final = 60_000
_BYTES_PER_TIMEOUT_MS: Final = 2_000
_PENDING_MAX: Final = 5_000
_VISIBLE_S_MAX: Final = 5
_POLL_S: Final = 0.005


class UncommittedRows(SqlError):
    """A statement depends on rows that wait for the commit."""


class Savepoint(NamedTuple):
    size_bytes: int
    records: int
    topic_ids: dict[str, str | None]
    truncated: frozenset[str]
    definitions: int


async def send_record(producer: Producer, record: InsertRecord) -> Delivery:
    while True:
        with suppress(BufferFull):
            return producer.send(record.topic, record.value, key=record.key, timestamp_ms=record.timestamp)
        await producer.wait_for_buffer_space()


@final
class Transaction:
    """It can be used again after `commit` or `discard`. The methods raise SqlError."""

    def __init__(self, services: Services, queries: PersistentQueries, writer: Writer, permissions: Permissions) -> None:
        self.records = 0
        self.definitions = Definitions(services, writer, permissions)
        self._services, self._queries, self._permissions = services, queries, permissions
        self._cluster = services.cluster
        self._truncations = Truncations(services)
        self._transactional_id = f"{services.settings.topic_prefix}insert_{uuid.uuid4().hex}"
        self._file: tempfile.SpooledTemporaryFile[bytes] | None = None
        self._size_bytes = 0
        # A topic that the transaction creates has no id yet.
        self._topic_ids: dict[str, str | None] = {}
        self.truncated: frozenset[str] = frozenset()
        self._read_ends: dict[str, dict[TopicPartition, int]] = {}

    @property
    def is_empty(self) -> bool:
        """Whether it has no writes, no definitions and no reads that it has to check for changes."""
        return not (self._topic_ids or self._read_ends or self.definitions.is_pending)

    @property
    def has_snapshot(self) -> bool:
        """Whether it keeps a version of followed tables."""
        return bool(self._permissions.versions.pins)

    async def stage(self, records: Sequence[InsertRecord]) -> None:
        """Keep records of one topic for the commit."""
        if not records:
            return
        await self._note_topic(records[0].topic)
        data = msgspec.msgpack.encode(records)
        if self._size_bytes + len(data) > STAGED_BYTES_MAX:
            raise LimitExceeded(f"A transaction may write {STAGED_BYTES_MAX >> 30} GiB.", hint="Split it, or use `odradek produce`.")
        self._file = self._file or tempfile.SpooledTemporaryFile(_MEMORY_BYTES)  # noqa: SIM115
        try:
            self._file.seek(self._size_bytes)
            self._size_bytes += self._file.write(len(data).to_bytes(4) + data)
            self._file.flush()
        except OSError as error:
            raise SqlError(f"The rows cannot be stored until the commit: {error}.", hint="Free space in the server's TMPDIR.") from None
        self.records += len(records)

    async def truncate(self, topic: str) -> None:
        """Delete a topic's earlier records at the commit."""
        self.check_unwritten(topic)
        self._permissions.require(AclOperation.DELETE, topic)
        await self._note_topic(topic)
        self.truncated |= {topic}

    async def _changes_nothing(self) -> bool:
        """A topic that a query has read cannot be truncated, unless it gets the same records again, as an unchanged dbt seed does."""
        for topic in self.truncated:
            self._permissions.require(AclOperation.DELETE, topic)
            await self._services.commands.catch_up()
            readers = {query.id for query in self._services.state.catalog.queries.values() if topic in query.plan.topics}
            if self._permissions.draft is not None:
                readers &= self._permissions.draft.state.catalog.queries.keys()
            if readers:
                if len(self._topic_ids) == 1 and await asyncio.wait_for(self._has_staged_records(topic), self._cluster.timeout_s):
                    return True
                message = f"Cannot truncate {topic}: a materialized view or a persistent query would keep its rows."
                raise NeedsOtherStatement(message, hint="Drop the table with CASCADE instead. In dbt, add --full-refresh.")
        return False

    async def _has_staged_records(self, topic: str) -> bool:
        await self._permissions.read(topic)
        ends, staged = await self._ends(topic), chain.from_iterable(self._batches() if self.records else ())
        async with self._cluster.new_consumer(extra={"isolation.level": "read_committed"}) as consumer:
            await consumer.assign(ends)
            while any([await consumer.position(partition) < end for partition, end in ends.items()]):
                for record in await consumer.get_many(timeout_s=_POLL_S):
                    if next(staged, None) != InsertRecord(topic, record.key, record.value, None):
                        return False
        return next(staged, None) is None

    async def _note_topic(self, topic: str) -> None:
        if topic in self.definitions.deleted_topics:
            self._topic_ids[topic] = None
        elif topic not in self._topic_ids:
            with as_sql_errors():
                self._topic_ids[topic] = (await self._cluster.topic_ids([topic])).get(topic)

    def savepoint(self) -> Savepoint:
        return Savepoint(self._size_bytes, self.records, dict(self._topic_ids), self.truncated, self.definitions.savepoint())

    def roll_back_to(self, savepoint: Savepoint) -> None:
        self._size_bytes, self.records, self._topic_ids = savepoint.size_bytes, savepoint.records, dict(savepoint.topic_ids)
        self.truncated = savepoint.truncated
        self.definitions.roll_back_to(savepoint.definitions)

    def discard(self) -> None:
        if self._file is not None:
            with suppress(OSError):
                self._file.close()
        self._file = None
        self.roll_back_to(Savepoint(0, 0, {}, frozenset(), 0))

    def forget_reads(self) -> None:
        self._read_ends.clear()
        self._permissions.versions.release()

    async def commit(self) -> list[str]:
        """Write the records and the definitions, and return warnings. Nothing is dropped before the new rows are stored."""
        definitions = self.definitions
        try:
            if not definitions.is_pending:
                return await self._write_rows()
            await definitions.follow_catalog()
            if not definitions.deleted_topics.isdisjoint(self._topic_ids):
                # The rows belong in a topic that is deleted and created again.
                return await definitions.write() + await self._write_rows()
            has_old_topics = any(self._topic_ids.values())
            async with definitions.creating_topics():
                warnings = await self._write_rows()
                try:
                    return warnings + await definitions.write()
                except SqlError as error:
                    error.message += " The rows for existing tables were written." * has_old_topics
                    raise
        finally:
            self.discard()

    async def _write_rows(self) -> list[str]:
        """Write all records or none. An error states whether they may have been written."""
        if not self._topic_ids:
            return []
        outcome, unknown = "No rows were written.", "The rows may have been written, either all or none. Check before you retry."
        warnings = []
        try:
            with as_sql_errors():
                await self._check_topics()
                if await self._changes_nothing():
                    return []
                old_ends = {topic: await self._ends(topic) for topic in self.truncated}
                if self.records == 1 and not self.truncated:
                    delivery = await send_record(self._cluster.producer, next(self._batches())[0])
                    outcome = unknown
                    await asyncio.wait_for(delivery, self._cluster.timeout_s)
                elif self.records:
                    async with self._new_producer() as producer, producer.transaction():
                        ends = await self._send_all(producer)
                        for topic, offsets in old_ends.items():
                            await self._truncations.record(producer, topic, offsets, ends)
                        outcome = unknown
                    warnings = await self._await_visible(ends)
                outcome = "The new rows were written, but TRUNCATE may not have deleted the old ones."
                for topic, offsets in old_ends.items():
                    self._permissions.caller.audit("DELETE", "TOPIC", topic)
                    (await self._cluster.admin.delete_records(offsets)).all()
                    await self._truncations.forget(topic, offsets)
            return warnings
        except SqlError as error:
            error.message = f"{error.message.removesuffix('.')}. {outcome}"
            raise

    async def stage_copy(self, source: str, target: str, start: int) -> int:
        """Stage the records of a topic with one partition for another topic, from an offset. Return the next offset."""
        partition = TopicPartition(source, 0)
        end = (await self._ends(source))[partition]
        with as_sql_errors():
            async with self._cluster.new_consumer(extra={"isolation.level": "read_committed"}) as consumer:
                await consumer.assign([partition])
                consumer.seek(partition, start)
                while (position := await consumer.position(partition)) < end:
                    async with asyncio.timeout(self._cluster.timeout_s):
                        while await consumer.position(partition) == position:
                            records = await consumer.get_many(timeout_s=_POLL_S)
                            await self.stage([InsertRecord(target, record.key, record.value, record.timestamp_ms) for record in records])
        return position

    async def _check_topics(self) -> None:
        check_login(self._permissions.caller)
        current = await self._cluster.topic_ids(self._topic_ids)
        for topic, topic_id in self._topic_ids.items():
            self._permissions.require(AclOperation.WRITE, topic)
            if topic_id is not None and current.get(topic) != topic_id:
                raise SqlError(f"The topic {topic} was deleted or replaced during the transaction.")

    def _new_producer(self) -> Producer:
        timeout_ms = _TIMEOUT_MS_MIN + self._size_bytes // _BYTES_PER_TIMEOUT_MS
        return self._cluster.new_producer(
            {"transactional.id": self._transactional_id, "transaction.timeout.ms": timeout_ms, "acks": "all", "enable.idempotence": True}
        )

    def _batches(self) -> Iterator[list[InsertRecord]]:
        assert self._file is not None
        self._file.seek(0)
        while self._file.tell() < self._size_bytes:
            yield msgspec.msgpack.decode(self._file.read(int.from_bytes(self._file.read(4))), type=list[InsertRecord])

    async def _send_all(self, producer: Producer) -> dict[TopicPartition, int]:
        """Return the end offsets, once every record is acknowledged."""
        pending: list[Delivery] = []
        for batch in self._batches():
            pending += [await send_record(producer, record) for record in batch]
            if len(pending) >= _PENDING_MAX:
                while pending:
                    await pending.pop()
        while pending:
            await pending.pop()
        return await self._cluster.end_offsets(await self._cluster.partitions(self._topic_ids))

    async def _await_visible(self, ends: dict[TopicPartition, int]) -> list[str]:
        """Kafka acknowledges a commit before it has written the markers, so the client's next query could miss the rows."""
        try:
            async with asyncio.timeout(_VISIBLE_S_MAX), self._cluster.new_consumer(extra={"isolation.level": "read_committed"}) as consumer:
                while any(stable < ends[one] for one, stable in (await consumer.offsets_at(LATEST_TIMESTAMP, ends)).items()):
                    await asyncio.sleep(_POLL_S)
        except TimeoutError, ClientError:
            return ["The rows are committed, but queries may not see them until the other open transactions on their topic end."]
        return []

    def check_unwritten(self, topic: str) -> None:
        """Fail if a topic, or the view that it stores, lacks the staged records."""
        if not self._topic_ids:
            return
        names = [name for name, source in self._services.state.catalog.sources.items() if source.topic == topic]
        inputs = {topic, *(name for one in self._queries.upstream(names) for name in one.query.plan.topics)}
        if written := inputs & self._topic_ids.keys():
            message = f"This statement would miss the rows that its transaction has written to or truncated from {min(written)}."
            raise UncommittedRows(message, hint="Rows are written at COMMIT. Commit before this statement, or use autocommit.")

    @asynccontextmanager
    async def reading(self, *, is_repeatable: bool) -> AsyncIterator[None]:
        """Check the query that starts in the block. Only followed tables keep old versions, so any other read that could differ fails."""
        repeated: list[str] = []

        async def before_read(topic: str) -> None:
            self.check_unwritten(topic)
            if topic in self._read_ends:
                repeated.append(topic)
            elif is_repeatable:
                self._read_ends[topic] = await self._ends(topic)

        self._permissions.before_read = before_read
        self._permissions.versions.is_repeatable = is_repeatable
        try:
            yield
        finally:
            self._permissions.before_read = None
            self._permissions.versions.is_repeatable = False
        for topic in repeated:
            if await self._ends(topic) != self._read_ends[topic]:
                message = f"could not serialize access: {topic} has changed since this transaction first read it"
                raise NotRepeatable(message, hint="Read it once per transaction, or use READ COMMITTED.")

    async def _ends(self, topic: str) -> dict[TopicPartition, int]:
        with as_sql_errors():
            return await self._cluster.end_offsets(await self._cluster.partitions([topic]))
