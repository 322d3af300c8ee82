"""A share group without settings, as any vendor's client sees it: it starts at the first job, backs off, and keeps its failed jobs."""

import json

from odradek.base.error_codes import ErrorCode
from odradek.broker.share.acknowledgements import ACCEPT, REJECT, RELEASE
from odradek.broker.share.dead_letter_producer import DeadLetterFailure, DeadLetterProducer
from odradek.broker.share.parts import ShareParts
from odradek.client.blocking import Admin, Producer, ShareConsumer
from odradek.protocol.messages.delete_records import DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic
from odradek.protocol.messages.fetch import FetchPartition, FetchRequest, FetchResponse, FetchTopic
from odradek.security.acl import AclOperation, ResourceKind
from tests.broker.share.test_share_fetch import COPY, DLQ, OPEN_ACLS, Member
from tests.broker.share_state.share_wire import send
from tests.support.polling import wait_until
from tests.support.shell_line import run_line

AUTOMATIC = "__dlq.workers.jobs"


def dead_letters(queue, count):
    return wait_until(lambda: queue.records_of(AUTOMATIC), accept=lambda records: len(records) == count)


def delete_before(queue, offset):
    send(queue.kafka.bootstrap, DeleteRecordsRequest([DeleteRecordsTopic("jobs", [DeleteRecordsPartition(0, offset)])], 5_000))


def queue_problems(queue):
    verdict = json.loads(run_line(f"odradek status --timeout 60s -o json -b {queue.kafka.bootstrap}").out)
    return [f"{problem['title']}. {problem['detail']}" for problem in verdict["parts"]["queues"]["problems"]]


def topic_names(queue):
    with Admin(queue.kafka.bootstrap) as admin:
        return set(admin.describe_topics(None).topics)


def test_failed_jobs_back_off_and_reach_a_dlq_that_keeps_them(make):
    queue = make(node_settings={"auto.create.topics.enable": "false", "log.retention.bytes": 1, "log.cleanup.policy": "compact"})
    large = bytes(5 << 20)
    with Producer(queue.kafka.bootstrap, {"compression.type": "gzip", "max.request.size": 8 << 20}) as producer:
        producer.send("jobs", large, key="a", headers=[("trace", b"7")]).result()
        producer.send("jobs", b"poison", key="b").result()
    a = Member(queue)
    assert a.fetch() == [(0, 1, 1)]
    a.poll((0, 0, REJECT), wait_ms=0)
    dead_letters(queue, 1)
    for count in range(2, 6):
        assert a.poll((1, 1, RELEASE), wait_ms=0) == []
        queue.kafka.advance(seconds=2 ** (count - 2))
        assert a.fetch() == [(1, 1, count)]
    a.poll((1, 1, RELEASE), wait_ms=0)

    rejected = queue.records_of(AUTOMATIC)[0]
    assert (rejected.key, rejected.value == large, rejected.headers[0]) == (b"a", True, ("trace", b"7"))
    wait_until(lambda: queue_problems(queue) == [f"The DLQ {AUTOMATIC} has 2 open jobs. Fix the cause, and then retry or discard them."])
    listed = run_line(f"odradek dlq list -o json -b {queue.kafka.bootstrap}")
    assert [(row["owner"], row["open"], row["expires"]) for row in map(json.loads, listed.out.splitlines())] == [
        ("share-group:workers", 2, False)
    ]
    for record_id, problem_count in (("0:1", 1), ("0:0", 0)):
        assert run_line(f"odradek dlq discard {AUTOMATIC} {record_id} --yes -b {queue.kafka.bootstrap}").code == 0
        assert ["has 1 open job." in problem for problem in queue_problems(queue)] == [True] * problem_count


def test_failed_write_is_retried_after_the_last_consumer_has_left(make, monkeypatch):
    failures = []

    async def fail(*_):
        failures.append(1)
        raise DeadLetterFailure("the disk is full")

    queue = make()
    queue.produce(b"bad")
    a = Member(queue)
    a.fetch()
    with monkeypatch.context() as outage:
        outage.setattr(DeadLetterProducer, "send", fail)
        a.epoch = -1
        a.poll((0, 0, REJECT))
        wait_until(lambda: len(failures) > 1)
        assert queue.wire.offsets()[0][1] == 1

    assert dead_letters(queue, 1)[0].value == b"bad"


def test_dlq_follows_the_acls_of_its_source(make, monkeypatch, caplog):
    def fetch_error():
        request = FetchRequest(topics=[FetchTopic(topic=AUTOMATIC, partitions=[FetchPartition(partition=0)])])
        return queue.connect().request(request, FetchResponse, 12).responses[0].partitions[0].error_code

    queue = make(node_settings=OPEN_ACLS)
    queue.produce(b"secret")
    a = Member(queue)
    a.fetch()
    with monkeypatch.context() as mixed:
        mixed.setattr(ShareParts, "broker_without_dlq_support", lambda _: 7)
        a.poll((0, 0, REJECT))
        wait_until(lambda: any("broker 7 would not apply the ACLs" in getattr(it, "reason", "") for it in caplog.records))
        assert AUTOMATIC not in topic_names(queue)
    dead_letters(queue, 1)
    assert fetch_error() == ErrorCode.NONE

    queue.deny(AclOperation.READ, ResourceKind.TOPIC, "jobs")

    assert fetch_error() == ErrorCode.TOPIC_AUTHORIZATION_FAILED
    tested = run_line(f"odradek acl test --principal User:ANONYMOUS --read {AUTOMATIC} -o json -b {queue.kafka.bootstrap}")
    assert json.loads(tested.out)["entry"]["name"] == "jobs"


def test_empty_dlq_name_discards_as_kafka_does(make):
    queue = make()
    assert run_line(f"odradek config alter group workers --set {DLQ}= --yes -b {queue.kafka.bootstrap}").code == 0
    queue.produce(b"bad")
    a = Member(queue)
    a.fetch()
    a.poll((0, 0, REJECT))

    assert queue.wire.offsets()[0][1] == 0
    assert AUTOMATIC not in topic_names(queue)


def test_explicit_setting_turns_the_copies_off(make):
    queue = make({COPY: False})
    queue.produce(b"bad")
    a = Member(queue)
    a.fetch()
    a.poll((0, 0, REJECT))

    assert dead_letters(queue, 1)[0].value is None


def test_deleted_jobs_are_reported_before_and_after_the_group_skips_them(make):
    def has_gap():
        return ["The group skips 3 offsets." in problem for problem in queue_problems(queue)] == [True]

    queue = make()
    queue.produce(b"done")
    a = Member(queue)
    a.fetch()
    a.poll((0, 0, ACCEPT))
    delete_before(queue, 1)
    assert queue_problems(queue) == []
    queue.produce(b"1", b"2", b"3", b"4")
    delete_before(queue, 4)
    assert has_gap()

    assert a.fetch() == [(4, 4, 1)]
    a.poll((4, 4, ACCEPT))
    queue.kafka.stop()
    queue.kafka.start()

    wait_until(has_gap)
    assert json.loads(run_line(f"odradek group describe workers -o json -b {queue.kafka.bootstrap}").out)["skipped"] == 3


def test_new_group_gets_the_waiting_jobs_except_aborted_ones_and_a_typo_creates_no_topic(make):
    queue = make(node_settings={"transaction.state.log.num.partitions": 1})
    with Producer(queue.kafka.bootstrap, {"transactional.id": "payments"}) as producer:
        producer.begin_transaction()
        producer.send("jobs", b"aborted").result()
        producer.abort_transaction()
    queue.produce(b"waiting")

    with ShareConsumer(queue.kafka.bootstrap, group_id="new") as consumer:
        consumer.subscribe(["jobs", "jbos"])
        assert [record.value for record in consumer.poll(timeout_s=60)] == [b"waiting"]
    assert "jbos" not in topic_names(queue)
