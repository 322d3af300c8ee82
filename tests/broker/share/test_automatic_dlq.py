"""A share group without settings, as any vendor's client sees it: it starts at the first job, backs off, and keeps its failed jobs."""

import json

from odradek.base.error_codes import ErrorCode
from odradek.base.share_dlq_names import share_dlq_name
from odradek.broker.share.acknowledgements import ACCEPT, REJECT, RELEASE
from odradek.broker.share.dead_letter_producer import DeadLetterFailure, DeadLetterProducer
from odradek.broker.share.parts import ShareParts
from odradek.client import AcknowledgeType, NewTopic
from odradek.client.blocking import Admin, Producer, ShareConsumer
from odradek.protocol.messages.delete_records import DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic
from odradek.protocol.messages.fetch import FetchPartition, FetchRequest, FetchResponse, FetchTopic
from odradek.security.acl import AclOperation, ResourceKind
from odradek.testing import KafkaCluster
from tests.broker.share.test_share_fetch import COPY, DLQ, OPEN_ACLS, Member
from tests.broker.share_state.share_wire import send
from tests.client.share.queue_scenarios import BROKER_SETTINGS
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


def test_new_group_gets_the_waiting_jobs_except_aborted_ones_and_a_typo_creates_no_topic(make, caplog):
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
    assert caplog.text.count("the topic jbos does not exist") == 1


def retry(queue, options="--all"):
    return run_line(f"odradek dlq retry {AUTOMATIC} {options} --yes -b {queue.kafka.bootstrap}")


def finish_all(queue, group_id, count):
    with ShareConsumer(queue.kafka.bootstrap, group_id=group_id) as consumer:
        consumer.subscribe("jobs")
        for _ in range(count):
            consumer.acknowledge(*consumer.poll(1, timeout_s=60))
        consumer.commit()


def test_retry_returns_jobs_to_their_group_alone_and_survives_a_restart(make):
    queue = make()
    queue.produce(*[b"%d" % number for number in range(6)])
    finish_all(queue, "others", 6)
    a = Member(queue)
    a.fetch()
    a.poll((0, 0, ACCEPT), (1, 2, REJECT), (3, 3, ACCEPT), (4, 4, REJECT), (5, 5, ACCEPT))
    dead_letters(queue, 3)
    queue.produce(b"6")
    assert a.fetch() == [(6, 6, 1)]
    a.poll((6, 6, ACCEPT))

    assert retry(queue, "0:2").out == "1 record retried\n"
    assert a.fetch() == [(4, 4, 1)]
    a.poll((4, 4, ACCEPT))
    assert retry(queue).out == "2 records retried\n"
    queue.kafka.stop()
    queue.kafka.start()

    b = Member(queue, "b")
    assert b.fetch() == [(1, 2, 1)]
    assert b.poll((1, 1, ACCEPT), (2, 2, REJECT)) == []
    assert dead_letters(queue, 4)[-1].value == b"2"
    assert len(queue.records_of("jobs")) == 7
    wait_until(lambda: queue.wire.offsets()[0][1] == 0)


def test_deleted_job_is_retried_from_its_copy_only_if_no_other_group_gets_it(make):
    queue = make()
    with Producer(queue.kafka.bootstrap) as producer:
        producer.send("jobs", b"deleted", headers=[("trace", b"7")]).result()
    queue.produce(b"kept")
    finish_all(queue, "others", 2)
    a = Member(queue)
    a.fetch()
    a.poll((0, 1, REJECT))
    dead_letters(queue, 2)
    delete_before(queue, 1)

    partial = retry(queue)
    assert (partial.out, "a second time: others" in partial.err, partial.code != 0) == ("1 record retried\n", True, True)
    assert a.fetch() == [(1, 1, 1)]
    a.poll((1, 1, ACCEPT))

    retry_topic = "__dlq-retry.workers.jobs"
    assert retry_topic in " ".join(partial.err.split())
    queue.kafka.create_topic(retry_topic)
    with ShareConsumer(queue.kafka.bootstrap, group_id="workers") as consumer:
        consumer.subscribe(["jobs", retry_topic])
        wait_until(lambda: retry(queue).code == 0)
        (job,) = consumer.poll(timeout_s=60)
    assert (job.topic, job.value, list(job.headers)) == (retry_topic, b"deleted", [("trace", b"7")])


def test_retry_does_not_take_another_record_at_the_same_offset_for_the_job(make):
    queue = make()
    queue.produce(b"failed")
    a = Member(queue)
    a.fetch()
    a.poll((0, 0, REJECT))
    dead_letters(queue, 1)
    assert run_line(f"odradek topic delete jobs --yes -b {queue.kafka.bootstrap}").code == 0
    queue.kafka.create_topic("jobs")
    queue.produce(b"another")
    finish_all(queue, "workers", 1)

    assert retry(queue).code == 0
    assert [record.value for record in queue.records_of("jobs")] == [b"another", b"failed"]


def test_cluster_has_a_dlq_for_each_topic_of_an_oddly_named_group():
    group_id, topics = "Zürich mail/v1.2", ("emails", "sms")
    with KafkaCluster(3, BROKER_SETTINGS) as cluster, Admin(cluster.bootstrap) as admin, Producer(cluster.bootstrap) as producer:
        admin.create_topics(dict.fromkeys(topics, NewTopic(partition_count=3, replication_factor=3))).all()
        jobs = {(topic, partition, offset) for topic in topics for partition in range(3) for offset in range(20)}
        for topic, partition, offset in sorted(jobs):
            producer.send(topic, str(offset), partition=partition)
        producer.flush()

        def finish(count, type_of):
            seen = []
            while len(seen) < count:
                for record in consumer.poll(timeout_s=60):
                    consumer.acknowledge(record, type_of(record.offset))
                    seen.append((record.topic, record.partition, record.offset))
            consumer.commit()
            wait_until(lambda: not any(start.lag for start in admin.share_groups.starts([group_id]).single().values()))
            return sorted(seen)

        with ShareConsumer(cluster.bootstrap, group_id=group_id) as consumer:
            consumer.subscribe(topics)
            assert finish(len(jobs), lambda offset: AcknowledgeType.REJECT if offset % 2 else AcknowledgeType.ACCEPT) == sorted(jobs)
            for topic in topics:
                name = share_dlq_name(group_id, topic)
                assert len(admin.describe_topics([name]).topics[name].partitions[0].replica_ids) == 3
                assert run_line(f"odradek dlq retry {name} --all --yes -b {cluster.bootstrap}").out == "30 records retried\n"
            assert finish(len(jobs) // 2, lambda _: AcknowledgeType.ACCEPT) == sorted(job for job in jobs if job[2] % 2)
