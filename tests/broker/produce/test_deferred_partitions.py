"""Produce requests for a partition whose log the registry has deferred."""

import pytest

from odradek.base.error_codes import ErrorCode
from odradek.broker.replicas.registry import LOGS_PER_TURN_MAX
from odradek.protocol.messages.produce import PartitionProduceData, ProduceRequest, TopicProduceData
from tests.broker.produce.bench import OTHER_NODE, VERSION, batch, outcomes, run
from tests.broker.produce.test_produce_path import request_frame

LAST = 2 * LOGS_PER_TURN_MAX - 1


def create_wide_topic(bench, name="wide", **placement):
    bench.node.partitions.on_deferred = lambda: None
    topic_id = bench.node.create_topic(name, LAST + 1, **placement)
    assert bench.node.partitions.get(name, LAST) is None
    return topic_id


def produce(bench, connection, records, *, acks=1, version=VERSION, index=LAST, **topic):
    data = TopicProduceData(**(topic or {"name": "wide"}), partition_data=[PartitionProduceData(index, records)])
    frame = request_frame(ProduceRequest(None, acks=acks, timeout_ms=500, topic_data=[data]), version, b"client")
    connection.feed(len(frame).to_bytes(4, "big") + frame)
    bench.turn.end()


def test_pipelined_batch_of_an_idempotent_producer_does_not_overtake_the_first():
    async def scenario(bench):
        create_wide_topic(bench)
        connection = bench.connect()

        produce(bench, connection, batch(b"first", sequence=0))
        bench.node.partitions.create_deferred()
        produce(bench, connection, batch(b"second", sequence=1))
        produce(bench, connection, batch(b"first", sequence=0))

        assert outcomes(connection) == [(ErrorCode.NONE, 0), (ErrorCode.NONE, 1), (ErrorCode.NONE, 0)]

    run(scenario)


@pytest.mark.parametrize("version", [VERSION, 13], ids=["by name", "by id"])
def test_record_without_acknowledgement_is_not_dropped(version):
    async def scenario(bench):
        topic_id = create_wide_topic(bench)

        produce(bench, bench.connect(), batch(b"only"), acks=0, version=version, name="wide", topic_id=topic_id)

        assert bench.node.partition("wide", LAST).log.log_end_offset == 1

    run(scenario)


def test_no_log_is_created_for_a_partition_that_this_node_does_not_lead():
    async def scenario(bench):
        create_wide_topic(bench, leader=OTHER_NODE, replicas=(OTHER_NODE, bench.node.node_id))
        create_wide_topic(bench, "elsewhere", leader=OTHER_NODE, replicas=(OTHER_NODE,))
        logs_count = len(bench.node.logs)
        connection = bench.connect()

        for name, index in [("wide", LAST), ("elsewhere", LAST), ("wide", LAST + 1), ("unknown", 0)]:
            produce(bench, connection, batch(b"lost"), name=name, index=index)

        codes = [code for code, _ in outcomes(connection)]
        assert codes == [ErrorCode.NOT_LEADER_OR_FOLLOWER] * 2 + [ErrorCode.UNKNOWN_TOPIC_OR_PARTITION] * 2
        assert len(bench.node.logs) == logs_count

    run(scenario)
