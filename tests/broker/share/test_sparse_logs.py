"""Share groups on logs that the cleaner has compacted, that are in remote storage, or that end before the group's state."""

import random

import pytest

from odradek.client import AcknowledgeType, NewTopic
from odradek.client.blocking import Admin, Producer, ShareConsumer
from odradek.protocol.messages.list_offsets import ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic
from odradek.testing import Kafka
from tests.broker.share import sparse_logs
from tests.broker.share_state.share_wire import ACKNOWLEDGED, AVAILABLE, ShareWire, send
from tests.broker.tiering.test_node_with_store import STORE, TIERED
from tests.client.share.queue_scenarios import BROKER_SETTINGS
from tests.sampling import random_seed
from tests.support.polling import wait_until

EARLIEST_LOCAL = -4
ACCEPT, RELEASE, REJECT = AcknowledgeType


@pytest.fixture(scope="module")
def kafka():
    node = Kafka(BROKER_SETTINGS | sparse_logs.BROKER_SETTINGS | TIERED)
    node.nodes[1].disk.make_directories(STORE)
    with node:
        yield node


@pytest.fixture(scope="module")
def compacted(kafka):
    sparse_logs.fill(kafka.bootstrap, "compacted", NewTopic(partition_count=1, settings=sparse_logs.COMPACTED))
    return sparse_logs.compacted_records(kafka.bootstrap, "compacted")


@pytest.fixture(scope="module")
def tiered(kafka):
    settings = sparse_logs.SMALL_SEGMENTS | {"remote.storage.enable": "true", "local.retention.bytes": "1"}
    sparse_logs.fill(kafka.bootstrap, "tiered", NewTopic(partition_count=1, settings=settings))
    records = sparse_logs.committed_records(kafka.bootstrap, "tiered")
    request = ListOffsetsRequest(replica_id=-1, topics=[ListOffsetsTopic("tiered", [ListOffsetsPartition(0, timestamp=EARLIEST_LOCAL)])])
    wait_until(lambda: send(kafka.bootstrap, request).topics[0].partitions[0].offset >= max(records) - 1)
    return records


def lag(kafka, group):
    with Admin(kafka.bootstrap) as admin:
        return [start.lag for start in admin.share_groups.starts([group]).single().values()]


@pytest.mark.parametrize("mode", ["record_limit", "batch_optimized"])
@pytest.mark.parametrize("topic", ["compacted", "tiered"])
def test_each_committed_record_is_accepted_or_dead_lettered_once(kafka, request, topic, mode):
    """Each new consumer makes the leader load the state again, with gaps and in the middle of a batch."""
    records, group, seed = request.getfixturevalue(topic), f"{topic}-{mode}", random_seed()
    print("seed", seed)
    rng, dlq, finished = random.Random(seed), f"dlq.{group}", {}
    kafka.create_topic(dlq, settings={"errors.deadletterqueue.group.enable": "true"})
    configs = {"errors.deadletterqueue.topic.name": dlq, "errors.deadletterqueue.copy.record.enable": "true"}
    sparse_logs.configure_group(kafka.bootstrap, group, configs | {"share.delivery.count.limit": "10"})

    def work(consumer):
        for record in consumer.poll(rng.choice([1, 3, 7]), timeout_s=0.2):
            assert record.offset not in finished
            assert (record.key, record.value) == (records[record.offset].key, records[record.offset].value)
            outcome = rng.choice([ACCEPT, RELEASE, REJECT] if record.delivery_count < 4 else [ACCEPT, REJECT])
            consumer.acknowledge(record, outcome)
            if outcome != RELEASE:
                finished[record.offset] = outcome
        consumer.commit()
        return len(finished)

    for count in (2, 7, 15, len(records)):
        with ShareConsumer(kafka.bootstrap, {"group.id": group, "share.acquire.mode": mode, "fetch.max.wait.ms": 10}) as consumer:
            consumer.subscribe(topic)
            wait_until(lambda: any(work(consumer) >= count for _ in range(20)))  # noqa: B023
            if count == len(records):
                wait_until(lambda: work(consumer) and lag(kafka, group) == [0])

    letters = sparse_logs.committed_records(kafka.bootstrap, dlq).values()
    rejected = [(offset, records[offset].key) for offset in sorted(finished) if finished[offset] == REJECT]
    assert sorted((int(dict(it.headers)["__dlq.errors.offset"]), it.key) for it in letters) == rejected


def test_state_beyond_the_log_end_is_reported_and_the_group_continues_after_it(kafka, caplog):
    """No leader epoch shows a truncation, as after an offset reset."""
    kafka.create_topic("truncated")
    wire = ShareWire(kafka.bootstrap, "truncated", "truncated")
    assert wire.alter({0: 0}) == {0: 0}
    assert wire.write(1, (1, 3, AVAILABLE, 1), (4, 5, ACKNOWLEDGED, 1), complete=2) == 0
    with Producer(kafka.bootstrap) as producer, ShareConsumer(kafka.bootstrap, {"group.id": "truncated"}) as consumer:
        producer.send_many("truncated", ["kept"] * 2)
        producer.flush()
        consumer.subscribe("truncated")
        assert [it.offset for it in consumer.poll(timeout_s=60)] == [1]
        producer.send_many("truncated", ["new"] * 5)
        offsets = []
        wait_until(lambda: offsets.extend(it.offset for it in consumer.poll(timeout_s=1)) or 6 in offsets)

    assert offsets == [2, 3, 6]
    (warning,) = [it for it in caplog.records if "beyond the log end" in it.getMessage()]
    assert (warning.group, warning.log_end_offset, warning.state_end_offset) == ("truncated", 2, 6)
