"""Batches that are compressed anew before they are appended: nobody else waits for that, and the promises to producers hold."""

from __future__ import annotations

from collections.abc import Callable

import pytest

from odradek.base.error_codes import ErrorCode
from odradek.broker.produce.conversions import QUICK_OPENED_MAX, QUICK_ZSTD_LEVEL_MAX
from odradek.config.topic.log_configuration import LogConfiguration
from odradek.protocol.messages.produce import (
    PartitionProduceData,
    ProduceRequest,
    TopicProduceData,
)
from odradek.records.builder import encode_batch
from odradek.records.compression import Codec
from odradek.records.header import HEADER_SIZE, restamp_timestamps
from odradek.records.record import Record
from tests.broker.produce.bench import CONVERTED, OTHER_NODE, PLAIN, VERSION, Bench, batch, outcomes, responses, run, send
from tests.broker.produce.test_produce_path import request_frame
from tests.broker.small_node import NODE_ID, partition_record


def test_producer_to_another_partition_gets_its_response_while_a_batch_is_converted() -> None:
    async def scenario(bench: Bench) -> None:
        slow, quick = bench.connect(), bench.connect()
        send(slow, [(CONVERTED, batch(b"a"))])
        send(quick, [(PLAIN, batch(b"b"))])
        bench.turn.end()
        assert (outcomes(slow), outcomes(quick)) == ([], [(0, 0)])

        await bench.convert()
        assert outcomes(slow) == [(0, 0)]
        assert (bench.values(CONVERTED), bench.values(PLAIN)) == ([b"a"], [b"b"])

    run(scenario)


def test_small_batches_are_converted_in_their_turn_until_it_has_taken_long_enough() -> None:
    async def scenario(bench: Bench) -> None:
        connections = [bench.connect() for _ in range(3)]
        for number, connection in enumerate(connections):
            send(connection, [(CONVERTED, batch(b"%d" % number))])
        bench.turn.end()
        assert [outcomes(connection) for connection in connections] == [[(0, 0)], [(0, 1)], []]
        await bench.convert()
        assert outcomes(connections[2]) == [(0, 2)]

        bench.node.clock.advance(1)
        send(connections[0], [(CONVERTED, batch(b"3"))])
        bench.turn.end()
        assert outcomes(connections[0]) == [(0, 0), (0, 3)]
        assert bench.values(CONVERTED) == [b"0", b"1", b"2", b"3"]

    run(scenario, quick_max=2)


@pytest.mark.parametrize(
    ("configuration", "value"),
    [
        (LogConfiguration(compression_type="zstd"), bytes(QUICK_OPENED_MAX)),
        (LogConfiguration(compression_type="zstd", compression_zstd_level=QUICK_ZSTD_LEVEL_MAX + 1), b"a"),
        (LogConfiguration(compression_type="lz4", compression_lz4_level=1), b"a"),
        (LogConfiguration(compression_type="gzip"), b"a"),
    ],
    ids=["much comes out of it", "high level of zstd", "thorough lz4", "gzip"],
)
def test_batch_that_takes_long_is_converted_in_a_thread(configuration: LogConfiguration, value: bytes) -> None:
    async def scenario(bench: Bench) -> None:
        bench.node.partition(CONVERTED).configure(configuration)
        connection = bench.connect()
        send(connection, [(CONVERTED, batch(value, codec=Codec.SNAPPY))])
        bench.turn.end()
        assert (outcomes(connection), len(bench.pool.works)) == ([], 1)
        await bench.convert()
        assert outcomes(connection) == [(0, 0)]

    run(scenario, quick_max=1)


def test_batches_of_one_producer_keep_their_order_whether_they_are_converted_or_not() -> None:
    async def scenario(bench: Bench) -> None:
        connection = bench.connect()
        codecs = (Codec.LZ4, Codec.ZSTD, Codec.NONE, Codec.ZSTD, Codec.GZIP)
        for sequence, codec in enumerate(codecs):
            send(connection, [(CONVERTED, batch(b"%d" % sequence, codec=codec, sequence=sequence))])
        while len(outcomes(connection)) < len(codecs):
            await bench.convert()
            connection.process()
        # The repetition of a batch that was converted is known by its sequence.
        send(connection, [(CONVERTED, batch(b"4", codec=Codec.GZIP, sequence=4))])
        await bench.convert()

        assert outcomes(connection) == [(0, 0), (0, 1), (0, 2), (0, 3), (0, 4), (0, 4)]
        assert bench.values(CONVERTED) == [b"0", b"1", b"2", b"3", b"4"]

    run(scenario)


def test_nothing_of_a_request_is_appended_before_all_of_it_is_converted() -> None:
    async def scenario(bench: Bench) -> None:
        connection = bench.connect()
        send(connection, [(PLAIN, batch(b"a")), (CONVERTED, batch(b"b"))])
        bench.turn.end()
        assert bench.values(PLAIN) == []
        await bench.convert()
        assert outcomes(connection) == [(0, 0), (0, 0)]
        assert (bench.values(PLAIN), bench.values(CONVERTED)) == ([b"a"], [b"b"])

    run(scenario)


def test_batch_is_refused_when_another_node_leads_by_the_time_it_is_converted() -> None:
    async def scenario(bench: Bench) -> None:
        connection = bench.connect()
        send(connection, [(CONVERTED, batch(b"a"))])
        bench.node.replay(partition_record(bench.topic_id, leader=OTHER_NODE, replicas=(NODE_ID, OTHER_NODE), leader_epoch=1))
        await bench.convert()
        assert outcomes(connection) == [(ErrorCode.NOT_LEADER_OR_FOLLOWER, -1)]
        assert bench.values(CONVERTED) == []

    run(scenario)


def test_request_is_forgotten_when_its_connection_ends_before_it_is_converted() -> None:
    """As when the node stops: nobody was told that the records are there."""

    async def scenario(bench: Bench) -> None:
        connection = bench.connect()
        send(connection, [(CONVERTED, batch(b"a"))])
        connection.closed()
        await bench.convert()
        assert bench.values(CONVERTED) == []

    run(scenario)


def test_unacknowledged_batch_is_appended_when_it_is_converted() -> None:
    async def scenario(bench: Bench) -> None:
        connection = bench.connect()
        send(connection, [(CONVERTED, batch(b"a"))], acks=0)
        await bench.convert()
        assert outcomes(connection) == []
        assert connection.close_reason is None
        assert bench.values(CONVERTED) == [b"a"]

    run(scenario)


@pytest.mark.parametrize(
    ("sent", "code", "log_start_offset"),
    [
        (lambda: damaged(batch(bytes(200))), ErrorCode.UNKNOWN_SERVER_ERROR, 0),
        (lambda: batch(*[b"%d" % (number**9) for number in range(400)]), ErrorCode.MESSAGE_TOO_LARGE, -1),
        (lambda: encode_batch([Record(0, 1 << 45, None, b"late")], compression=Codec.LZ4), ErrorCode.INVALID_TIMESTAMP, 0),
    ],
    ids=["damaged", "too large", "late"],
)
def test_refusals_are_those_of_kafka(sent: Callable[[], bytes], code: ErrorCode, log_start_offset: int) -> None:
    """Apache Kafka 4.3.1 says the same of each."""

    async def scenario(bench: Bench) -> None:
        if code is ErrorCode.MESSAGE_TOO_LARGE:
            bench.node.partition(CONVERTED).configure(LogConfiguration(compression_type="uncompressed", max_message_bytes=5_000))
        connection = bench.connect()
        send(connection, [(CONVERTED, sent())])
        await bench.convert()
        (response,) = responses(connection)
        assert (response.error_code, response.base_offset, response.log_start_offset) == (code, -1, log_start_offset)
        assert bench.values(CONVERTED) == []

    run(scenario)


@pytest.mark.parametrize("topic", [PLAIN, CONVERTED])
@pytest.mark.parametrize("trusts_producers", [False, True])
def test_timestamp_that_was_valid_stays_valid_after_the_clock_is_set_back(topic: str, trusts_producers: bool) -> None:
    """An at-least-once aggregation would otherwise return to its last commit, and count its input twice."""
    hour_ms = 3_600_000

    async def scenario(bench: Bench) -> None:
        async def error_code(timestamp_ms: int) -> int:
            connection = bench.connect()
            send(connection, [(topic, encode_batch([Record(0, timestamp_ms, None, b"a")], compression=Codec.LZ4))])
            await bench.convert()
            return responses(connection)[0].error_code

        before_step_ms = bench.node.clock.now_ms()
        assert await error_code(before_step_ms) == ErrorCode.NONE
        bench.node.clock.set_wall_clock(before_step_ms - 3 * hour_ms)
        assert await error_code(before_step_ms + hour_ms) == ErrorCode.NONE
        assert await error_code(before_step_ms + hour_ms + 1) == ErrorCode.INVALID_TIMESTAMP

    run(scenario, trusts_producers=trusts_producers)


def damaged(good: bytes) -> bytes:
    """`good` with a body that is none, and the checksum that belongs to it."""
    buffer = bytearray(good)
    buffer[HEADER_SIZE:] = bytes(len(good) - HEADER_SIZE)
    restamp_timestamps(buffer, 0, len(buffer), 1_000, False)
    return bytes(buffer)


def test_topic_without_partitions_whose_name_is_none_keeps_nobody_from_a_response() -> None:
    """The response repeats the name; beside records that were appended it has to leave."""

    async def scenario(bench: Bench) -> None:
        connection = bench.connect()
        names = [("zz", []), (PLAIN, [PartitionProduceData(0, batch(b"a"))]), (CONVERTED, [PartitionProduceData(0, b"\xff" * 40)])]
        topics = [TopicProduceData(name=name, partition_data=partitions) for name, partitions in names]
        frame = request_frame(ProduceRequest(acks=-1, timeout_ms=500, topic_data=topics), VERSION, b"client").replace(b"zz", b"\xff\xfe")
        connection.feed(len(frame).to_bytes(4, "big") + frame)
        bench.turn.end()

        assert outcomes(connection) == [(0, 0), (ErrorCode.CORRUPT_MESSAGE, -1)]
        assert connection.close_reason is None
        assert bench.values(PLAIN) == [b"a"]

    run(scenario)
