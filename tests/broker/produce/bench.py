"""Producers on connections without sockets, to a node whose threads work when the test says so."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine, Sequence
from concurrent.futures import Executor, Future
from typing import ParamSpec, TypeVar

from odradek.broker.produce.append_turn import AppendTurn
from odradek.broker.produce.conversions import Conversions
from odradek.broker.produce.inline_validation import InlineValidation
from odradek.broker.produce.path import ProducePath
from odradek.broker.produce.slow_path import ProduceSlowPath
from odradek.broker.replicas.large_writes import LargeWrites
from odradek.broker.transactions.transactional_produce import TransactionalProduce
from odradek.config.topic.log_configuration import LogConfiguration
from odradek.net.frame_connection import FrameConnection
from odradek.net.output import HeldResponse
from odradek.net.turn import Turn
from odradek.net.workers import Workers
from odradek.protocol.messages.produce import (
    PartitionProduceData,
    PartitionProduceResponse,
    ProduceRequest,
    ProduceResponse,
    TopicProduceData,
)
from odradek.records.batch import decode_records, iterate_batches
from odradek.records.builder import encode_batch
from odradek.records.compression import Codec
from odradek.records.record import Record
from odradek.records.validation import do_not_pause
from tests.broker.coordinators.lone_shard import coordinator_parts, transaction_coordinator
from tests.broker.produce.test_produce_path import request_frame
from tests.broker.small_node import NODE_ID, SmallNode
from tests.support.held_threads import HeldThreads

VERSION = 9
OTHER_NODE = 2
CONVERTED = "converted"
PLAIN = "plain"
PRODUCER_ID = 7

P = ParamSpec("P")
T = TypeVar("T")


class PatientPool(Executor):
    """Does its work when the test says so."""

    def __init__(self) -> None:
        self.works: list[Callable[[], None]] = []

    def submit(self, function: Callable[P, T], /, *arguments: P.args, **named: P.kwargs) -> Future[T]:
        future: Future[T] = Future()
        self.works.append(lambda: future.set_result(function(*arguments, **named)))
        return future


def conversions_in(executor, *, is_saturated=False, trusts_producers=False, task_us_min=500, **options):
    loop = asyncio.get_running_loop()
    pool = Workers(loop, loop, lambda: is_saturated, task_us_min, executor).add_pool("validation", 1)
    return Conversions(InlineValidation(pool, trusts_producers=trusts_producers), pool, do_not_pause, **options)


class Bench:
    """A node without sockets whose topic `CONVERTED` has a codec of its own. What leaves a connection is what is queued there.

    In a turn it converts `quick_max` small batches itself. Its disk is busy: large writes are left to `writers`.
    """

    def __init__(self, quick_max: int, open_schemas=None, **validation) -> None:
        loop = asyncio.get_running_loop()
        self.node = SmallNode()
        self.node.log_configuration_by_topic[CONVERTED] = LogConfiguration(compression_type="zstd", max_message_bytes=2_000)
        self.pool = PatientPool()
        self.turn = Turn(lambda callback: None)
        self.writers = HeldThreads()
        self.node.write_with(self.writers)
        large_writes = LargeWrites(loop, lambda: True, patience_s=0)
        appends = AppendTurn(self.turn, self.node.purgatory, self.node.clock, large_writes)
        parts = coordinator_parts(self.node, appends)
        transactional = TransactionalProduce(transaction_coordinator(parts), parts.partitions, parts.configuration, parts.clock)
        slow_path = ProduceSlowPath(parts.partitions, parts.metadata, self.node.endpoints)
        conversions = conversions_in(self.pool, quick_max=quick_max, **validation)
        self._produce = ProducePath(parts.partitions, appends, parts.clock, slow_path, transactional, conversions, open_schemas)
        self.topic_id = self.node.create_topic(CONVERTED, replicas=(NODE_ID,))
        self.node.create_topic(PLAIN)

    def connect(self) -> FrameConnection:
        return FrameConnection(
            lambda connection, data, start, end: self._take(connection, data, start, end),
            connection_id=1,
            listener_name="PLAINTEXT",
            client=("peer", 1),
            dialled=("us", 2),
            frame_size_max=1 << 20,
            on_output=lambda: None,
        )

    def _take(self, connection: FrameConnection, data: bytes, start: int, end: int) -> None:
        assert self._produce.handle(connection, data, start, end)

    async def convert(self) -> None:
        """Do what is in the pool now, and let the loop hear of it; the turn ends behind it."""
        works, self.pool.works = self.pool.works, []
        for work in works:
            work()
        await self._hear()

    async def write(self) -> None:
        """As `convert`, for the write that has waited longest."""
        self.writers.work()
        await self._hear()

    async def _hear(self) -> None:
        for _ in range(5):
            await asyncio.sleep(0)
        self.turn.end()

    def values(self, topic: str) -> list[bytes | None]:
        """What the log of the topic holds, in order; what `CONVERTED` holds is in its codec."""
        log = self.node.partition(topic).log
        data = log.read(0, 1 << 20).read() if log.log_end_offset else b""
        if topic == CONVERTED:
            assert {batch.header.codec() for batch in iterate_batches(data)} <= {Codec.ZSTD}
        return [record.value for batch in iterate_batches(data) for record in decode_records(data, batch.position)]


def run(scenario: Callable[[Bench], Coroutine[None, None, None]], quick_max: int = 0, **validation) -> None:
    async def whole() -> None:
        await scenario(Bench(quick_max, **validation))

    asyncio.run(whole())


def batch(*values: bytes, codec: Codec = Codec.LZ4, sequence: int = -1) -> bytes:
    is_idempotent = sequence >= 0
    return encode_batch(
        [Record(index, 1_000, None, value) for index, value in enumerate(values)],
        compression=codec,
        producer_id=PRODUCER_ID if is_idempotent else -1,
        producer_epoch=0 if is_idempotent else -1,
        base_sequence=sequence,
    )


def send(connection: FrameConnection, batches: Sequence[tuple[str, bytes]], acks: int = -1, transactional_id: str | None = None) -> None:
    data = [TopicProduceData(name=topic, partition_data=[PartitionProduceData(0, records)]) for topic, records in batches]
    frame = request_frame(ProduceRequest(transactional_id, acks=acks, timeout_ms=500, topic_data=data), VERSION, b"client")
    connection.feed(len(frame).to_bytes(4, "big") + frame)


def responses(connection: FrameConnection) -> list[PartitionProduceResponse]:
    """For each partition, in order, as far as the responses are there."""
    ready: list[bytes] = []
    for piece in connection.outgoing:
        if isinstance(piece, HeldResponse):
            if piece.pieces is None:
                break
            ready.extend(part for part in piece.pieces if isinstance(part, bytes))
        elif isinstance(piece, bytes):
            ready.append(piece)
    decoded = [ProduceResponse.decode(response, 9, VERSION)[0] for response in ready]
    return [partition for response in decoded for topic in response.responses for partition in topic.partition_responses]


def outcomes(connection: FrameConnection) -> list[tuple[int, int]]:
    """Error code and base offset."""
    return [(response.error_code, response.base_offset) for response in responses(connection)]
