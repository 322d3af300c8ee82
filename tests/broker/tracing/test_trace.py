"""Tracing on in-process nodes, through the client code that the command and the console share."""

import asyncio
import json
import subprocess
import sys
from contextlib import asynccontextmanager
from pathlib import Path
from types import SimpleNamespace

import pytest

from odradek.base.error_codes import ErrorCode
from odradek.base.identifiers import ZERO_UUID
from odradek.broker.fetch.plan import PartitionFetch, PartitionResult
from odradek.broker.fetch.response import ResponseWriter
from odradek.broker.handlers import describe_configs
from odradek.broker.tracing import tracer
from odradek.broker.tracing.fetch_trace import _located, _without_records
from odradek.broker.tracing.session import NS_PER_S, SAMPLES_KEPT, Budget, Session
from odradek.client import Admin, BrokerError, NewTopic, Producer, TopicPartition, UnsupportedByBroker
from odradek.client.admin.core.quota_calls import entity
from odradek.net.output import FileRange
from odradek.protocol.messages.fetch import FetchRequest
from odradek.protocol.tracing import REPLICAS_RESOURCE, REQUESTS_RESOURCE, SAMPLES_PER_SECOND
from odradek.security.acl import Acl, AclOperation, Permission, ResourceKind
from odradek.testing import Kafka, KafkaCluster
from odradek.toolkit.tracing.calls import TopicBrokers
from odradek.toolkit.tracing.replicas import ReplicaWatch
from odradek.toolkit.tracing.requests import RequestTrace, sender_of

WAIT_S = 60


@pytest.fixture(scope="module")
def kafka():
    with Kafka() as one:
        yield one


@pytest.fixture
def tracers(monkeypatch):
    """The tracers that have been polled."""
    found, poll = set(), tracer.Tracer.poll
    monkeypatch.setattr(tracer.Tracer, "poll", lambda self, *arguments: found.add(self) or poll(self, *arguments))
    return found


@asynccontextmanager
async def admin_of(cluster):
    async with asyncio.timeout(WAIT_S), Admin(cluster.bootstrap) as admin:
        yield admin


async def collect(trace, samples, **wanted):
    """Poll until a sample has these values, and return it."""
    while not (found := [one for one in samples if wanted.items() <= one.items()]):
        await asyncio.sleep(0.05)
        samples += await trace.poll()
    return found[0]


def steps_of(sample):
    assert sample["total_us"] == sum(step["us"] for step in sample["steps"])
    return {step["name"]: step for step in sample["steps"]}


def test_produce_and_fetch_have_their_steps_and_no_record_contents(kafka):
    topic, other = kafka.create_topic(), kafka.create_topic()

    async def run():
        async with admin_of(kafka) as admin:
            topic.send("before the trace")
            size = (await admin.replica_sizes(1, [TopicPartition(topic.name, 0)], timeout_s=WAIT_S)).popitem()[1]
            trace, samples = RequestTrace(admin, topic.name), []
            assert await trace.poll() == []
            other.send("untraced")
            topic.send("secret value" * 1_000, key="secret key")
            produce = await collect(trace, samples, kind="produce")
            topic.records()
            return size, produce, await collect(trace, samples, kind="fetch"), samples

    size, produce, fetch, samples = asyncio.run(run())
    assert list(steps_of(produce)) == ["socket read", "validate", "append", "write", "response"]
    appended = produce["partitions"][0]
    assert (appended["offset"], appended["segment"], appended["position"]) == (1, 0, size)
    assert list(steps_of(fetch)) == ["socket read", "index lookup", "send"]
    read = fetch["partitions"][0]
    assert (read["offset"], read["position"], read["bytes"]) == (0, 0, size + appended["bytes"])
    assert [one["kind"] for one in samples].count("produce") == 1
    assert "secret" not in json.dumps(samples)


def test_trace_survives_a_new_quota_and_covers_transactions_and_unacknowledged_requests():
    async def run(kafka):
        async with admin_of(kafka) as admin:
            trace, samples = RequestTrace(admin, "orders"), []
            await trace.poll()
            (await admin.quotas.alter({entity(user="alice"): {"producer_byte_rate": 1_000_000}})).all()
            async with Producer(kafka.bootstrap, settings={"client.id": "quick", "acks": "0", "enable.idempotence": "false"}) as producer:
                await producer.send("orders", b"one")
            assert list(steps_of(await collect(trace, samples, client_id="quick"))) == ["socket read", "validate", "append", "write"]
            async with (
                Producer(kafka.bootstrap, settings={"client.id": "atomic", "transactional.id": "t"}) as producer,
                producer.transaction(),
            ):
                producer.send("orders", b"two")
            assert (await collect(trace, samples, client_id="atomic", error=None))["partitions"][0]["offset"] == 1

    with Kafka() as kafka:
        kafka.create_topic("orders")
        asyncio.run(run(kafka))


@pytest.mark.parametrize("version", range(FetchRequest.VERSION_MIN, FetchRequest.VERSION_MAX + 1))
def test_fetch_response_is_decoded_without_its_records(version):
    sizes = [126, 0, 127, 16_382, 16_383, 3_000_000]
    results = [PartitionResult(PartitionFetch("orders", ZERO_UUID, index, 0, 1), None, 0) for index in range(len(sizes))]
    for result, size in zip(results, sizes, strict=True):
        result.size, result.records = size, FileRange(None, 0, size) if size else None
    response = _without_records(ResponseWriter(version).write(1, 0, 0, results, []), version)
    assert [(one.partition_index, bool(one.records)) for one in response.responses[0].partitions] == list(enumerate(map(bool, sizes)))


def test_record_bytes_in_a_rewritten_segment_are_not_reported_as_an_offset():
    log = SimpleNamespace(log_end_offset=100, segments=SimpleNamespace(floor=lambda offset: SimpleNamespace(base_offset=0)))
    partitions = SimpleNamespace(get=lambda topic, index: SimpleNamespace(log=log))
    rewritten = SimpleNamespace(pread=lambda size, position: b"password")
    assert _located(FileRange(rewritten, 70, 80), "orders", 0, partitions) == {}


def test_trace_is_limited_to_a_few_topics_and_detaches_when_its_client_leaves(tracers, monkeypatch):
    monkeypatch.setattr(tracer, "TOPICS_MAX", 1)

    async def poll(cluster, topic):
        async with admin_of(cluster) as admin:
            await RequestTrace(admin, topic.name).poll()

    with Kafka() as kafka:
        first, second = kafka.create_topic(), kafka.create_topic()
        asyncio.run(poll(kafka, first))
        points = next(iter(tracers))._points
        assert points.produce.append_hook is not None
        with pytest.raises(BrokerError, match="already tracing"):
            asyncio.run(poll(kafka, second))
        kafka.advance(seconds=tracer.LEASE_S + 1)
        assert kafka.wait_until(lambda: points._wrap is None)
        assert (points.produce.append_hook, points.turn.is_timing_reads) == (None, False)
        first.send("still works")
        asyncio.run(poll(kafka, second))


def test_sampling_and_the_buffer_are_bounded():
    budget = Budget(SAMPLES_PER_SECOND)
    assert sum(budget.take(NS_PER_S * 100 + ms * 1_000_000) for ms in range(10_000)) == 11 * SAMPLES_PER_SECOND - 1
    session = Session("orders", b"", 7)
    _, cursor = session.read("")
    for number in range(1_000):
        session.add({"number": number})
    samples, cursor = session.read(cursor)
    assert [json.loads(one)["number"] for one in samples] == list(range(1_000 - SAMPLES_KEPT, 1_000))
    assert [session.read(one)[0] for one in (cursor, "6:0", "7:x", "7:5000")] == [[]] * 4


def test_invalid_requests_are_rejected(kafka):
    topic = kafka.create_topic()

    async def run():
        async with admin_of(kafka) as admin:
            with pytest.raises(BrokerError, match="does not exist"):
                await RequestTrace(admin, "missing").poll()
            with pytest.raises(BrokerError, match="no partition 3"):
                await ReplicaWatch(admin, topic.name, [3]).poll()
            for argument in ("partitions=x", "other", "partitions=" + ",".join("0" * 101)):
                with pytest.raises(BrokerError, match="must list"):
                    await TopicBrokers(admin, topic.name).request(REPLICAS_RESOURCE, {1: argument})

    asyncio.run(run())


def test_client_id_cannot_control_the_terminal():
    assert sender_of({"client_id": "a\x1b[2J\n"}) == "a\\x1b[2J\\n"


def test_broker_without_tracing_gives_a_message_and_the_standard_offsets(kafka, monkeypatch):
    # The broker then rejects the resource name as Apache Kafka does.
    monkeypatch.setattr(describe_configs, "TRACE_RESOURCES", ())
    topic = kafka.create_topic()
    topic.send("one")

    async def run():
        async with admin_of(kafka) as admin:
            with pytest.raises(UnsupportedByBroker, match="Apache Kafka"):
                await RequestTrace(admin, topic.name).poll()
            watch = ReplicaWatch(admin, topic.name)
            [state], _ = await watch.poll()
            assert watch.is_limited
            assert (state.role, state.leader_epoch, state.high_watermark, state.log_end_offset) == ("leader", 0, 1, 1)

    asyncio.run(run())


def odradek(cluster, *words):
    return subprocess.run(
        [sys.executable, "-m", "odradek", *words, "-b", cluster.bootstrap], capture_output=True, text=True, timeout=WAIT_S, check=False
    )


def test_command_prints_requests_and_replicas(kafka):
    topic = kafka.create_topic()
    guide = (Path(__file__).parents[3] / "docs" / "tracing.md").read_text(encoding="utf-8")
    example = guide.partition("\n$ ")[2].splitlines()[0].replace("orders", topic.name)
    words = [sys.executable, "-m", *example.split(), "-n", "1", "--duration", "60s", "-b", kafka.bootstrap]
    with subprocess.Popen(words, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as process:
        assert process.stderr.readline() == f"{topic.name}: tracing broker 1\n"
        topic.send("one")
        output, _ = process.communicate(timeout=WAIT_S)
    assert "produce on broker 1" in output
    assert "partition 0, offset 0, 00000000000000000000.log at position 0" in output
    replica = json.loads(odradek(kafka, "trace", topic.name, "--replicas", "-n", "1", "-o", "json").stdout)
    assert (replica["role"], replica["high_watermark"], replica["log_end_offset"]) == ("leader", 1, 1)


def test_trace_needs_permissions_on_the_cluster_and_the_topic():
    settings = {
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "allow.everyone.if.no.acl.found": "true",
    }

    def acl(kind, name, operation, permission):
        return Acl(resource=kind, name=name, principal="User:ANONYMOUS", operation=operation, permission=permission)

    async def denial(request):
        while True:
            try:
                await request()
            except BrokerError as error:
                return error.code
            await asyncio.sleep(0.05)

    async def run(kafka):
        async with admin_of(kafka) as admin:
            trace, samples = RequestTrace(admin, "open"), []
            await trace.poll()
            kafka.topic("open").send("one")
            await collect(trace, samples, kind="produce", principal="User:ANONYMOUS")

            await admin.acls.create([acl(ResourceKind.TOPIC, "hidden", AclOperation.DESCRIBE, Permission.DENY)])
            hidden = TopicBrokers(admin, "hidden")
            assert await denial(lambda: hidden.request(REQUESTS_RESOURCE, {1: "cursor="})) == ErrorCode.TOPIC_AUTHORIZATION_FAILED

            everything = acl(ResourceKind.CLUSTER, "kafka-cluster", AclOperation.ALL, Permission.ALLOW)
            await admin.acls.create(
                [everything, acl(ResourceKind.CLUSTER, "kafka-cluster", AclOperation.DESCRIBE_CONFIGS, Permission.DENY)]
            )
            assert await denial(trace.poll) == ErrorCode.CLUSTER_AUTHORIZATION_FAILED
            assert await denial(ReplicaWatch(admin, "open").poll) == ErrorCode.CLUSTER_AUTHORIZATION_FAILED

    with Kafka(settings) as kafka:
        kafka.create_topic("open")
        kafka.create_topic("hidden")
        asyncio.run(run(kafka))


def test_follower_wait_then_leader_change_and_truncation():
    async def watch_until(watch, events, text):
        while not any(text in event for event in events):
            await asyncio.sleep(0.1)
            events += (await watch.poll())[1]

    async def run(cluster):
        async with admin_of(cluster) as admin:
            trace, samples, watch, events = RequestTrace(admin, "orders"), [], ReplicaWatch(admin, "orders"), []
            # A full disk stalls the follower. It would also stall the active controller.
            leader, follower = cluster.nodes.keys() - {(await admin.describe_quorum()).leader_id}
            (await admin.create_topics({"orders": NewTopic(assignments=[[leader, follower]])})).all()
            await asyncio.to_thread(cluster.topic("orders").send, "first")
            await trace.poll()

            async with Producer(cluster.bootstrap, settings={"client.id": "waiting", "enable.idempotence": "false"}) as producer:
                cluster.nodes[follower].disk.is_full = True
                sent = producer.send("orders", b"second")
                while [one.log_end_offset for one in (await watch.poll())[0]] != [2, 1]:
                    await asyncio.sleep(0.05)
                await asyncio.sleep(0.2)
                cluster.nodes[follower].disk.is_full = False
                await sent
            produce = await collect(trace, samples, client_id="waiting")
            wait = steps_of(produce)["purgatory"]
            assert wait["us"] > 200_000
            assert wait["detail"].startswith(f"follower {follower} after")
            assert produce["followers"][0]["us"] > 200_000
            await collect(trace, samples, kind="replica-fetch", replica_id=follower, broker_id=leader)

            # The follower misses a record and then becomes the leader.
            cluster.nodes[follower].disk.is_full = True
            async with Producer(cluster.bootstrap, settings={"acks": "1", "enable.idempotence": "false"}) as producer:
                await producer.send("orders", b"lost")
            partition = TopicPartition("orders", 0)
            (await admin.reassign_replicas({partition: [follower, leader]})).all()
            await admin.elect_preferred_leaders([partition])
            while {one.broker_id: one.role for one in (await ReplicaWatch(admin, "orders").poll())[0]}[leader] == "leader":
                await asyncio.sleep(0.05)
            cluster.nodes[follower].disk.is_full = False
            await watch_until(watch, events, f"broker {follower} was elected leader in epoch")
            await watch_until(watch, events, f"broker {leader} truncated its log from offset 3 to 2")
            await trace.poll()
            await asyncio.to_thread(cluster.topic("orders").send, "third")
            moved = await collect(trace, samples, kind="produce", broker_id=follower, error=None)
            assert moved["partitions"][0]["offset"] == 2

    with KafkaCluster(3, {"min.insync.replicas": 1}) as cluster:
        asyncio.run(run(cluster))


def test_follower_that_was_waiting_before_the_trace_started_is_traced():
    async def run(cluster, topic):
        async with admin_of(cluster) as admin:
            trace = RequestTrace(admin, topic.name)
            samples = await trace.poll()
            topic.send("traced")
            return await collect(trace, samples, kind="replica-fetch")

    with KafkaCluster(2, settings={"replica.fetch.wait.max.ms": "20000"}) as cluster:
        topic = cluster.create_topic()
        topic.send("before the trace")
        assert asyncio.run(run(cluster, topic))["partitions"][0]["offset"] == 1
