"""A member's partitions take turns when one of them alone can fill each ShareFetch response."""

import pytest

from odradek.broker.share.acknowledgements import ACCEPT
from odradek.protocol.messages import share_acknowledge, share_fetch
from odradek.protocol.messages.produce import PartitionProduceData, ProduceRequest, ProduceResponse, TopicProduceData
from odradek.records.builder import encode_batch
from odradek.records.record import Record
from tests.broker.share_state.share_wire import ShareWire

PARTITIONS = range(4)
ROUNDS = 3


@pytest.mark.parametrize("acknowledges_separately", [False, True])
def test_every_partition_with_a_backlog_gets_its_turn(make, acknowledges_separately):
    queue = make()
    queue.kafka.create_topic("wide", partitions=len(PARTITIONS))
    wire = ShareWire(queue.kafka.bootstrap, "workers", "wide")
    wire.join("second", len(PARTITIONS))
    client = queue.connect()

    def fetch(epoch, partitions=()):
        topic = share_fetch.FetchTopic(wire.topic_id, [share_fetch.FetchPartition(it) for it in partitions])
        request = share_fetch.ShareFetchRequest("workers", "second", epoch, 200, 1, 1 << 20, 1, 1, share_acquire_mode=1, topics=[topic])
        response = client.request(request, share_fetch.ShareFetchResponse, 2)
        return [(it.partition_index, got.first_offset) for t in response.responses for it in t.partitions for got in it.acquired_records]

    def accept(epoch, index, offset):
        partition = share_acknowledge.AcknowledgePartition(index, [share_acknowledge.AcknowledgementBatch(offset, offset, [ACCEPT])])
        topics = [share_acknowledge.AcknowledgeTopic(wire.topic_id, [partition])]
        request = share_acknowledge.ShareAcknowledgeRequest("workers", "second", epoch, topics=topics)
        assert client.request(request, share_acknowledge.ShareAcknowledgeResponse, 2).error_code == 0

    assert fetch(0, PARTITIONS) == []
    batch = encode_batch([Record(0, 1, None, b"job")] * 50)
    backlog = TopicProduceData("wide", partition_data=[PartitionProduceData(it, batch) for it in PARTITIONS])
    client.request(ProduceRequest(None, -1, 5_000, [backlog]), ProduceResponse, 9)

    served, epoch = [], 1
    for _ in range(ROUNDS * len(PARTITIONS)):
        ((index, offset),) = fetch(epoch)
        served.append(index)
        epoch += 1
        if acknowledges_separately:
            accept(epoch, index, offset)
            epoch += 1

    assert set(served) == set(PARTITIONS)
