"""ShareFetch and ShareAcknowledge on a whole node: the dead letter queue, backoff, ACLs, quotas, limits, restarts and metrics."""

import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from types import SimpleNamespace
from urllib.request import urlopen

import pytest

from odradek.base.error_codes import ErrorCode
from odradek.base.errors import RequestRefused
from odradek.base.identifiers import Uuid
from odradek.broker.cluster_view.leader_hints import LeaderEndpoint
from odradek.broker.metrics.address import MetricsAddress
from odradek.broker.quorum.broker_peers import BrokerPeers
from odradek.broker.share.acknowledgements import ACCEPT, REJECT, RELEASE
from odradek.broker.share.exchange import UNKNOWN_PARTITIONS_MAX
from odradek.broker.share.parts import COUNTED_GROUPS_MAX, ShareCounts
from odradek.broker.share.response import PartitionOutcome, share_fetch_pieces
from odradek.broker.share_state.persister import StatePersister
from odradek.config.broker.security_settings import STANDARD_AUTHORIZER
from odradek.config.resource_type import ResourceType
from odradek.net.output import FileRange
from odradek.protocol.messages import alter_configs, share_fetch
from odradek.protocol.messages.create_acls import AclCreation, CreateAclsRequest
from odradek.protocol.messages.create_topics import CreatableTopic, CreateTopicsRequest
from odradek.protocol.messages.delete_records import DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic
from odradek.protocol.messages.fetch import FetchPartition, FetchRequest, FetchResponse, FetchTopic
from odradek.protocol.messages.incremental_alter_configs import AlterableConfig, AlterConfigsResource, IncrementalAlterConfigsRequest
from odradek.protocol.messages.produce import PartitionProduceData, ProduceRequest, ProduceResponse, TopicProduceData
from odradek.records.batch import decode_records, iterate_batches
from odradek.records.builder import encode_batch
from odradek.records.record import Record
from odradek.security.acl import AclOperation, ResourceKind
from odradek.storage.tiered.reading.read_only_file import BytesInMemory
from tests.broker.access.test_quotas_in_force import limit
from tests.broker.share_state.share_wire import ShareWire, send
from tests.support.node_in_process import NodeInProcess
from tests.support.polling import wait_until
from tests.support.reference_kafka import missing_reason, run_tool
from tests.support.wire_client import WireClient

SETTINGS = {"offsets.topic.num.partitions": 1, "share.coordinator.state.topic.num.partitions": 1, "group.share.assignment.interval.ms": 0}
OPEN_ACLS = {"authorizer.class.name": STANDARD_AUTHORIZER, "allow.everyone.if.no.acl.found": "true"}
DLQ, COPY, ACCEPTS = (f"errors.deadletterqueue.{name}" for name in ("topic.name", "copy.record.enable", "group.enable"))


class Queue:
    """A node with the topic `jobs` and the group `workers`."""

    def __init__(self, stack, kafka, group_settings):
        self.stack, self.kafka = stack, kafka
        assert self.configure(group_settings) == 0
        self.wire = ShareWire(self.kafka.bootstrap, "workers", "jobs")
        self.wire.join("first", 1)

    def configure(self, settings, kind=ResourceType.GROUP, name="workers"):
        configs = [AlterableConfig(key, 0, str(value)) for key, value in settings.items()]
        return (
            send(self.kafka.bootstrap, IncrementalAlterConfigsRequest([AlterConfigsResource(kind, name, configs)])).responses[0].error_code
        )

    def connect(self):
        host, _, port = self.kafka.bootstrap.rpartition(":")
        client = WireClient(host, int(port), timeout_s=60)
        self.stack.callback(client.close)
        return client

    def produce(self, *values, timestamp=None):
        timestamp = timestamp or time.time_ns() // 1_000_000
        batch = encode_batch([Record(0, timestamp, b"key", value) for value in values])
        request = ProduceRequest(None, -1, 5_000, [TopicProduceData("jobs", partition_data=[PartitionProduceData(0, batch)])])
        assert self.connect().request(request, ProduceResponse, 9).responses[0].partition_responses[0].error_code == 0

    def records_of(self, topic):
        request = FetchRequest(topics=[FetchTopic(topic=topic, partitions=[FetchPartition(partition=0, partition_max_bytes=1 << 20)])])
        data = bytes(self.connect().request(request, FetchResponse, 12).responses[0].partitions[0].records or b"")
        return [record for position, _ in iterate_batches(data) for record in decode_records(data, position)]

    def deny(self, operation, kind, name):
        denial = AclCreation(kind, name, 3, "User:ANONYMOUS", "*", operation, 2)
        assert send(self.kafka.bootstrap, CreateAclsRequest([denial])).results[0].error_code == 0


class Member:
    def __init__(self, queue, name="a"):
        self.queue, self.name, self.client, self.epoch = queue, name, queue.connect(), 0

    def request(self, *acknowledgements, wait_ms=200, partitions=(0,)):
        batches = [share_fetch.AcknowledgementBatch(first, last, [kind]) for first, last, kind in acknowledgements]
        topic = share_fetch.FetchTopic(self.queue.wire.topic_id, [share_fetch.FetchPartition(it, batches) for it in partitions])
        request = share_fetch.ShareFetchRequest("workers", self.name, self.epoch, wait_ms, 1, 1 << 20, 500, 500, topics=[topic])
        self.epoch += 1
        return self.client.request(request, share_fetch.ShareFetchResponse, 2)

    def poll(self, *acknowledgements, wait_ms=200):
        response = self.request(*acknowledgements, wait_ms=wait_ms)
        partitions = [it for topic in response.responses for it in topic.partitions]
        assert not response.error_code
        assert not any(it.error_code or it.acknowledge_error_code for it in partitions)
        return [(it.first_offset, it.last_offset, it.delivery_count) for partition in partitions for it in partition.acquired_records]

    def fetch(self, *acknowledgements):
        return self.poll(*acknowledgements, wait_ms=20_000)


def test_rejected_and_exhausted_records_reach_the_dead_letter_topic(make):
    queue = make({DLQ: "dlq.jobs", COPY: True, "share.delivery.count.limit": 2, "share.redelivery.backoff.ms": 0})
    queue.kafka.create_topic("dlq.jobs", settings={ACCEPTS: "true", "max.message.bytes": 1_000})
    queue.produce(b"good", b"bad", b"x" * 2_000, b"poison")
    a = Member(queue)
    a.fetch()

    assert a.fetch((0, 0, ACCEPT), (1, 2, REJECT), (3, 3, RELEASE)) == [(3, 3, 2)]
    # Advancing the clock during a DLQ write would time it out, and its retry would write duplicates.
    wait_until(lambda: queue.wire.offsets()[0][1] == 1, "a lag of one record")
    queue.kafka.advance(seconds=31)

    bad, large, poison = wait_until(lambda: len(records := queue.records_of("dlq.jobs")) == 3 and records)
    assert (bad.key, bad.value, poison.value, large.value) == (b"key", b"bad", b"poison", None)
    assert {key.removeprefix("__dlq.errors."): value for key, value in bad.headers} == {
        "topic": b"jobs",
        "partition": b"0",
        "offset": b"1",
        "group": b"workers",
        "delivery.count": b"1",
        "message": b"Offset rejected by client.",
    }
    assert dict(poison.headers)["__dlq.errors.message"] == b"Offset delivery count exceeded the threshold."
    assert b"max.message.bytes" in dict(large.headers)["__dlq.errors.not.copied"]


def test_records_wait_across_a_restart_until_the_topic_accepts_them(make, caplog):
    queue = make({DLQ: "audit"})
    queue.kafka.create_topic("audit", settings={ACCEPTS: "true"})
    queue.kafka.create_topic("dlq.jobs")
    queue.produce(b"bad")
    a = Member(queue)
    a.fetch()
    a.poll((0, 0, REJECT))

    def is_reported(text):
        queue.kafka.advance(seconds=1)
        return any(text in getattr(it, "reason", "") for it in caplog.records)

    wait_until(lambda: is_reported("does not start with dlq."))
    queue.configure({DLQ: "dlq.jobs"})
    wait_until(lambda: is_reported("does not accept dead letters"))
    queue.kafka.stop()
    queue.kafka.start()
    assert queue.records_of("audit") == queue.records_of("dlq.jobs") == []
    queue.configure({ACCEPTS: "true"}, ResourceType.TOPIC, "dlq.jobs")

    assert Member(queue).poll() == []
    (record,) = wait_until(lambda: queue.records_of("dlq.jobs"))
    assert (record.value, dict(record.headers)["__dlq.errors.offset"]) == (None, b"0")


def test_dead_letter_topic_is_created_if_that_is_enabled(make):
    queue = make({DLQ: "dlq.jobs"}, {"errors.deadletterqueue.auto.create.topics.enable": "true"})
    queue.produce(b"bad")
    a = Member(queue)
    a.fetch()
    a.poll((0, 0, REJECT))

    wait_until(lambda: queue.records_of("dlq.jobs"))


def test_fetch_gets_an_error_that_java_retries_while_the_state_cannot_be_loaded(make, monkeypatch):
    async def unavailable(*_):
        raise RequestRefused(ErrorCode.COORDINATOR_NOT_AVAILABLE)

    queue = make()
    queue.produce(b"job")
    a = Member(queue)
    with monkeypatch.context() as outage:
        outage.setattr(StatePersister, "read", unavailable)
        errors = wait_until(lambda: [it.error_code for topic in a.request().responses for it in topic.partitions if it.error_code])

    assert errors == [ErrorCode.NOT_LEADER_OR_FOLLOWER]
    assert a.fetch() == [(0, 0, 1)]


def test_metrics_name_a_limited_number_of_groups():
    counts = ShareCounts()
    for number in range(COUNTED_GROUPS_MAX + 2):
        counts.count_skipped(f"group-{number}", 1)

    assert (len(counts.skipped), counts.skipped[""]) == (COUNTED_GROUPS_MAX + 1, 2)
    assert [counts.label_of(group_id) for group_id in ("group-0", "new")] == ["group-0", ""]


def test_dead_letters_do_not_use_the_default_quota(make):
    queue = make({DLQ: "dlq.jobs", COPY: "true"}, {"errors.deadletterqueue.auto.create.topics.enable": "true"})
    queue.produce(bytes(500_000), bytes(500_000))
    limit(queue.connect(), "producer_byte_rate", 1_000.0, kind="user")
    a = Member(queue)
    a.fetch()
    for offset in range(2):
        a.poll((offset, offset, REJECT))
        wait_until(lambda offset=offset: len(queue.records_of("dlq.jobs")) > offset)

    data = TopicProduceData("jobs", partition_data=[PartitionProduceData(0, encode_batch([Record(0, 1_000, None, b"small")]))])
    assert queue.connect().request(ProduceRequest(None, -1, 5_000, [data]), ProduceResponse, 9).throttle_time_ms == 0


def test_dead_letter_is_not_duplicated_when_its_write_times_out(make, monkeypatch):
    request, writes = BrokerPeers.request, []

    async def lose_first_response(self, broker_id, api, *arguments):
        response = await request(self, broker_id, api, *arguments)
        if api is ProduceRequest:
            writes.append(response)
            if len(writes) == 1:
                raise TimeoutError
        return response

    monkeypatch.setattr(BrokerPeers, "request", lose_first_response)
    queue = make({DLQ: "dlq.jobs", COPY: "true"}, {"errors.deadletterqueue.auto.create.topics.enable": "true"})
    queue.produce(b"first", b"second")
    a = Member(queue)
    a.fetch()
    a.poll((0, 0, REJECT))
    wait_until(lambda: writes)
    a.poll((1, 1, REJECT))

    wait_until(lambda: b"second" in [record.value for record in queue.records_of("dlq.jobs")])
    assert [record.value for record in queue.records_of("dlq.jobs")] == [b"first", b"second"]


@pytest.mark.parametrize(("kind", "name"), [(ResourceKind.TOPIC, "jobs"), (ResourceKind.GROUP, "workers"), (ResourceKind.TOPIC, "other")])
def test_waiting_fetch_acquires_nothing_after_its_permission_is_revoked(make, kind, name):
    queue = make(node_settings=OPEN_ACLS)
    everything = AclCreation(kind, name, 3, "User:ANONYMOUS", "*", AclOperation.ALL, 3)
    assert send(queue.kafka.bootstrap, CreateAclsRequest([everything])).results[0].error_code == 0
    queue.produce(b"first")
    a = Member(queue)
    a.fetch()
    # The broker applies a request's acknowledgements in the step in which its fetch starts to wait.
    with ThreadPoolExecutor(1) as pool:
        waiting = pool.submit(a.request, (0, 0, ACCEPT), wait_ms=30_000)
        wait_until(lambda: queue.wire.offsets()[0][1] == 0, "no lag")
        queue.deny(AclOperation.READ, kind, name)
        queue.produce(b"secret")
        responses = [waiting.result(), a.request()]

    partitions = [partition for response in responses for topic in response.responses for partition in topic.partitions]
    acquired = [it.first_offset for partition in partitions for it in partition.acquired_records]
    assert acquired == ([1] if name == "other" else [])


def test_setting_a_dead_letter_topic_requires_write_on_it(make):
    queue = make({DLQ: "dlq.secret"}, OPEN_ACLS)
    queue.deny(AclOperation.WRITE, ResourceKind.TOPIC, "dlq.secret")
    legacy = alter_configs.AlterConfigsResource(ResourceType.GROUP, "other", [alter_configs.AlterableConfig(DLQ, "dlq.secret")])

    codes = {queue.configure({DLQ: text}, name="other") for text in ("dlq.secret", " dlq.secret ")}
    codes |= {
        queue.configure({COPY: True}),
        send(queue.kafka.bootstrap, alter_configs.AlterConfigsRequest([legacy])).responses[0].error_code,
    }

    assert codes == {ErrorCode.TOPIC_AUTHORIZATION_FAILED}
    assert queue.configure({DLQ: "__consumer_offsets"}) == ErrorCode.INVALID_CONFIG
    assert queue.configure({DLQ: "dlq.open"}) == 0


def test_only_a_user_who_may_grant_permissions_has_records_copied(make):
    """Otherwise the owner of a group's configs and of a dead letter topic could read the failed records of any topic."""
    queue = make({DLQ: "dlq.jobs", COPY: True}, OPEN_ACLS)
    assert queue.configure({DLQ: "dlq.mine"}, name="other") == 0
    queue.deny(AclOperation.READ, ResourceKind.TOPIC, "jobs")
    everything = AclCreation(ResourceKind.CLUSTER, "kafka-cluster", 3, "User:ANONYMOUS", "*", AclOperation.ALL, 3)
    assert send(queue.kafka.bootstrap, CreateAclsRequest([everything])).results[0].error_code == 0
    queue.deny(AclOperation.ALTER, ResourceKind.CLUSTER, "kafka-cluster")
    configs = [alter_configs.AlterableConfig(DLQ, "dlq.mine"), alter_configs.AlterableConfig(COPY, "true")]
    legacy = alter_configs.AlterConfigsRequest([alter_configs.AlterConfigsResource(ResourceType.GROUP, "new", configs)])

    codes = {
        queue.configure({DLQ: "dlq.mine"}),
        queue.configure({COPY: " TRUE "}, name="other"),
        queue.configure({COPY: True}, name="without-a-topic"),
        send(queue.kafka.bootstrap, legacy).responses[0].error_code,
    }

    assert codes == {ErrorCode.CLUSTER_AUTHORIZATION_FAILED}
    assert queue.configure({"share.delivery.count.limit": 3}) == queue.configure({DLQ: "dlq.mine", COPY: False}) == 0


def test_backoff_lasts_although_the_only_member_reconnects(make):
    queue = make({"share.redelivery.backoff.ms": 50_000})
    queue.produce(b"job")
    a = Member(queue)
    a.fetch()
    assert a.poll((0, 0, RELEASE)) == []
    a.epoch = -1
    a.poll()

    b = Member(queue, "b")
    assert b.poll() == []
    queue.kafka.advance(seconds=51)
    assert b.fetch() == [(0, 0, 2)]


def test_group_that_starts_at_the_end_keeps_that_offset_across_a_restart(make):
    queue = make({"share.auto.offset.reset": "latest"})
    queue.produce(b"old")
    assert Member(queue).poll() == []
    wait_until(lambda: queue.wire.read() == (1, []))
    queue.produce(b"new")
    queue.kafka.stop()
    queue.kafka.start()

    assert Member(queue).fetch() == [(1, 1, 1)]


def test_group_starts_by_duration_and_follows_the_log_start(make):
    queue = make({"share.auto.offset.reset": "by_duration:PT1H"})
    queue.produce(b"old", timestamp=1)
    queue.produce(b"a", b"b", b"c")
    a = Member(queue)
    assert a.fetch() == [(1, 3, 1)]

    send(queue.kafka.bootstrap, DeleteRecordsRequest([DeleteRecordsTopic("jobs", [DeleteRecordsPartition(0, 3)])], 5_000))

    assert a.fetch((1, 3, RELEASE)) == [(3, 3, 2)]


def test_reading_and_acknowledging_need_read_on_the_topic_and_the_group(make):
    queue = make(node_settings=OPEN_ACLS)
    queue.produce(b"job")
    a = Member(queue)
    a.fetch()

    queue.deny(AclOperation.READ, ResourceKind.TOPIC, "jobs")
    (partition,) = a.request((0, 0, ACCEPT)).responses[0].partitions
    assert partition.error_code == partition.acknowledge_error_code == ErrorCode.TOPIC_AUTHORIZATION_FAILED
    queue.deny(AclOperation.READ, ResourceKind.GROUP, "workers")
    assert a.request().error_code == ErrorCode.GROUP_AUTHORIZATION_FAILED


def test_fetch_quota_limits_and_throttles_but_keeps_the_records(make):
    queue = make(node_settings={"quota.window.num": 2})
    for _ in range(2):
        queue.produce(bytes(5_000))
    limit(queue.connect(), "consumer_byte_rate", 1_000)

    response = Member(queue).request(wait_ms=20_000)

    assert response.throttle_time_ms > 0
    assert [(it.first_offset, it.last_offset) for it in response.responses[0].partitions[0].acquired_records] == [(0, 0)]


def test_sessions_and_their_unknown_partitions_are_limited(make):
    queue = make(node_settings={"group.share.max.share.sessions": 1, "group.share.max.size": 1})
    a = Member(queue)
    assert len(a.request(partitions=range(1, 501)).responses[0].partitions) == 500
    assert len(a.request(partitions=()).responses[0].partitions) == UNKNOWN_PARTITIONS_MAX

    assert Member(queue, "b").request().error_code == ErrorCode.SHARE_SESSION_LIMIT_REACHED
    a.client.close()
    wait_until(lambda: Member(queue, "b").request().error_code == 0)


def test_metrics_count_the_records_in_each_state():
    settings = SETTINGS | {f"{topic}.topic.replication.factor": 1 for topic in ("offsets", "share.coordinator.state")}
    with NodeInProcess({name: str(value) for name, value in settings.items()}, metrics=MetricsAddress("127.0.0.1", 0)) as node:
        address = node.report.client_addresses[0]
        send(address, CreateTopicsRequest([CreatableTopic("jobs", 1, 1)], 10_000))
        with ExitStack() as stack:
            queue = Queue(stack, SimpleNamespace(bootstrap=address), {"share.redelivery.backoff.ms": 50_000, DLQ: "dlq.missing"})
            queue.produce(*[b"job"] * 10)
            a = Member(queue)
            a.fetch()
            a.poll((0, 0, ACCEPT), (1, 2, RELEASE), (3, 5, REJECT), (6, 6, ACCEPT))
            with urlopen(node.report.metrics_address) as response:
                lines = response.read().decode().splitlines()

            def has_archived_the_waiting_records():
                return queue.wire.offsets()[0][1] == 5

            assert queue.configure({DLQ: ""}) == 0
            wait_until(has_archived_the_waiting_records, "the records are archived without their DLQ")

    labels = '{group="workers",topic="jobs",partition="0"}'
    assert set(lines) >= {
        "kafka_server_sharesessioncache_sharesessionscount 1",
        'kafka_server_sharegroupmetrics_recordacknowledgements_total{ackType="Accept"} 2',
        f"kafka_server_sharepartitionmetrics_inflightmessagecount{labels} 9",
        f"odradek_share_acquired_records{labels} 3",
        f"odradek_share_backoff_records{labels} 2",
        f"odradek_share_dlq_pending_records{labels} 3",
        f"odradek_share_lag_records{labels} 8",
    }
    assert any(
        line.startswith('kafka_server_sharegroupmetrics_deadletterqueuefailedproducerequests_total{group="workers"}') for line in lines
    )


def test_java_console_share_consumer_reads_and_acknowledges(make):
    if reason := missing_reason():
        pytest.skip(reason)
    queue = make(node_settings={"group.share.heartbeat.interval.ms": 500, "group.share.min.heartbeat.interval.ms": 500})
    queue.wire.heartbeat("first", -1)
    queue.produce(b"one", b"two")

    arguments = ["--bootstrap-server", queue.kafka.bootstrap, "--topic", "jobs", "--group", "workers", "--max-messages", "2"]
    outcome = run_tool("org.apache.kafka.tools.consumer.ConsoleShareConsumer", arguments)

    assert outcome.text.split() == ["one", "two"]
    assert queue.wire.read() == (0, [(0, 1, 2, 1)])


def test_response_encoder_agrees_with_the_generated_one():
    topic_id, served, moved = Uuid(bytes(range(16))), PartitionOutcome(), PartitionOutcome(6)
    served.records, served.acquired = FileRange(BytesInMemory(b"r" * 200), 0, 200), [(1, 2, 3), (5, 5, 1)]
    moved.acknowledge_error, moved.acknowledge_message, moved.leader_id, moved.leader_epoch = 121, "late", 2, 7

    pieces = share_fetch_pieces(9, 0, 30_000, {(topic_id, 0): served, (topic_id, 1): moved}, {2: LeaderEndpoint("h", 1, None)})

    acquired = [share_fetch.AcquiredRecords(*it) for it in served.acquired]
    partitions = [
        share_fetch.PartitionData(0, records=b"r" * 200, acquired_records=acquired),
        share_fetch.PartitionData(1, 6, None, 121, "late", share_fetch.LeaderIdAndEpoch(2, 7), b""),
    ]
    expected = bytearray(b"\0\0\0\x09\0")
    topics = [share_fetch.ShareFetchableTopicResponse(topic_id, partitions)]
    share_fetch.ShareFetchResponse(0, 0, None, 30_000, topics, [share_fetch.NodeEndpoint(2, "h", 1)]).encode(expected, 2)
    assert b"".join(it if isinstance(it, bytes) else b"r" * it.size for it in pieces) == len(expected).to_bytes(4, "big") + expected
