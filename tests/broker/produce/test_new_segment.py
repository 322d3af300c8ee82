"""A batch that begins a segment behind a write that a busy disk holds up: its request waits, and nobody else."""

from __future__ import annotations

import pytest

from odradek.base.error_codes import ErrorCode
from odradek.base.identifiers import Uuid
from odradek.broker.produce.queued_response import DISK_WAIT_MS
from odradek.broker.replicas.large_writes import LARGE_WRITE_BYTES
from odradek.config.topic.log_configuration import LogConfiguration
from odradek.records.compression import Codec
from tests.broker.produce.bench import OTHER_NODE, PLAIN, Bench, batch, outcomes, run, send
from tests.broker.small_node import NODE_ID, partition_record

TOPIC = "large"
LARGE = batch(b"x" * LARGE_WRITE_BYTES, codec=Codec.NONE)
SMALL = batch(b"small", codec=Codec.NONE)


def with_segments_of_one_large_batch(bench: Bench) -> Uuid:
    bench.node.log_configuration_by_topic[TOPIC] = LogConfiguration(segment_bytes=len(LARGE) * 3 // 2)
    return bench.node.create_topic(TOPIC, replicas=(NODE_ID,))


@pytest.mark.parametrize("is_same_turn", [False, True])
def test_loop_serves_others_while_a_request_waits_for_the_end_of_a_segment(is_same_turn: bool) -> None:
    async def scenario(bench: Bench) -> None:
        with_segments_of_one_large_batch(bench)
        log = bench.node.partition(TOPIC).log
        first, second, other = bench.connect(), bench.connect(), bench.connect()
        send(first, [(TOPIC, LARGE)])
        if not is_same_turn:
            bench.turn.end()
        send(second, [(TOPIC, LARGE)])
        send(other, [(PLAIN, SMALL)])
        bench.turn.end()
        assert (log.log_end_offset, log.segments.base_offsets) == (0, [0])
        assert (outcomes(first), outcomes(second), outcomes(other)) == ([], [], [(0, 0)])

        await bench.write()
        assert (outcomes(first), outcomes(second)) == ([(0, 0)], [])
        await bench.write()
        assert (outcomes(second), log.segments.base_offsets) == ([(0, 1)], [0, 1])

    run(scenario)


def test_later_batch_of_the_connection_does_not_take_the_room_that_is_left() -> None:
    async def scenario(bench: Bench) -> None:
        with_segments_of_one_large_batch(bench)
        producer = bench.connect()
        for records in (LARGE, LARGE, SMALL):
            send(producer, [(TOPIC, records)])
        bench.turn.end()

        await bench.write()
        producer.process_further()
        await bench.write()

        assert outcomes(producer) == [(0, 0), (0, 1), (0, 2)]

    run(scenario)


def test_loop_does_not_take_the_write_over_however_long_it_takes() -> None:
    async def scenario(bench: Bench) -> None:
        with_segments_of_one_large_batch(bench)
        first, second = bench.connect(), bench.connect()
        send(first, [(TOPIC, LARGE)])
        send(second, [(TOPIC, LARGE)])
        bench.turn.end()

        bench.node.advance(DISK_WAIT_MS)
        bench.turn.end()
        assert bench.node.partition(TOPIC).log.log_end_offset == 0

        await bench.write()
        await bench.write()
        assert outcomes(second) == [(0, 1)]

    run(scenario)


def test_request_is_refused_when_another_node_leads_before_the_segment_has_ended() -> None:
    async def scenario(bench: Bench) -> None:
        topic_id = with_segments_of_one_large_batch(bench)
        first, second = bench.connect(), bench.connect()
        send(first, [(TOPIC, LARGE)])
        send(second, [(TOPIC, LARGE)])
        bench.turn.end()

        bench.node.replay(partition_record(topic_id, leader=OTHER_NODE, replicas=(NODE_ID, OTHER_NODE), leader_epoch=1))
        bench.turn.end()

        assert outcomes(second) == [(ErrorCode.NOT_LEADER_OR_FOLLOWER, -1)]
        assert bench.node.partition(TOPIC).log.staged_end_offset == 1

    run(scenario)


def test_request_is_forgotten_when_its_connection_ends_before_the_segment() -> None:
    async def scenario(bench: Bench) -> None:
        with_segments_of_one_large_batch(bench)
        first, second = bench.connect(), bench.connect()
        send(first, [(TOPIC, LARGE)])
        send(second, [(TOPIC, LARGE)])
        bench.turn.end()

        second.closed()
        await bench.write()

        assert bench.node.partition(TOPIC).log.staged_end_offset == 1

    run(scenario)
