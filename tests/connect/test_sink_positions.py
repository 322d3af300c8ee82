"""A sink resumes exactly after its group's offsets have expired, and stops if its next records were deleted."""

from contextlib import contextmanager

import pytest

from odradek.base.identifiers import TopicPartition
from odradek.client.blocking import Admin, Consumer, Producer
from odradek.testing import Kafka
from tests.connect.worker_server import WorkerServer
from tests.support.polling import eventually, wait_until
from tests.support.shared_broker import NO_RETENTION

STRINGS = {"key.converter": "StringConverter", "value.converter": "StringConverter"}


@pytest.fixture(scope="module")
def worker(broker):
    with WorkerServer(broker.bootstrap) as running:
        yield running


class FileSink:
    """A connector with a topic of its name. `delete_group` has the effect of an expiry."""

    def __init__(self, kafka, worker, path):
        self.worker, self.name, self._bootstrap, self._path = worker, path.name[-40:], kafka.bootstrap, path / "lines"
        self.topic = kafka.create_topic(self.name)
        self.partition, self.group = TopicPartition(self.name, 0), f"connect-{self.name}"

    @contextmanager
    def admin(self):
        with Admin(self._bootstrap) as admin:
            yield admin

    def config(self):
        return {"connector.class": "FileStreamSink", "topics": self.name, "file": str(self._path)} | STRINGS

    def configure(self, settings=None):
        config = self.config() | (settings or {})
        assert self.worker(f"PUT /connectors/{self.name}/config", config)[0] in (200, 201)

    def send(self, letters):
        for letter in letters:
            self.topic.send(letter)

    def committed(self):
        with self.admin() as admin:
            offset = admin.committed_offsets([self.group]).single().get(self.partition)
        return offset and offset.offset

    def written_at(self, offset):
        eventually(self.committed, offset)
        return "".join(self._path.read_text().split())

    def stop(self):
        self.worker(f"PUT /connectors/{self.name}/stop")
        self.worker.wait_for(self.name, "STOPPED")
        self.await_empty_group()

    def await_empty_group(self):
        with self.admin() as admin:
            wait_until(lambda: not admin.describe_groups([self.group]).single().members)

    def resume(self):
        self.worker(f"PUT /connectors/{self.name}/resume")

    def delete_group(self):
        with self.admin() as admin:
            admin.delete_groups([self.group]).single()

    def delete_records_below(self, offset):
        with self.admin() as admin:
            admin.delete_records({self.partition: offset}).all()


@pytest.fixture
def sink(broker, worker, tmp_path):
    made = FileSink(broker, worker, tmp_path)
    yield made
    worker(f"DELETE /connectors/{made.name}")


@pytest.fixture
def stopped(sink):
    """It has written `ab`, and `cd` has arrived since."""
    sink.send("ab")
    sink.configure()
    assert sink.written_at(2) == "ab"
    sink.stop()
    sink.send("cd")
    return sink


def test_sink_resumes_exactly_after_its_worker_was_off_for_longer_than_the_offsets_retention(tmp_path):
    with Kafka(NO_RETENTION | {"offsets.retention.minutes": "10080", "group.initial.rebalance.delay.ms": "0"}) as kafka:
        with WorkerServer(kafka.bootstrap) as worker:
            sink = FileSink(kafka, worker, tmp_path)
            sink.send("ab")
            sink.configure()
            assert sink.written_at(2) == "ab"
        sink.await_empty_group()
        kafka.advance(days=10)
        eventually(sink.committed, None)
        sink.send("c")
        with WorkerServer(kafka.bootstrap):
            assert sink.written_at(3) == "abc"


def test_offsets_without_a_copy_get_one_at_the_first_start(sink):
    """An earlier release has committed them."""
    sink.send("ab")
    with sink.admin() as admin:
        admin.commit_offsets(sink.group, {sink.partition: 2})
    sink.configure()
    with sink.admin() as admin:
        wait_until(lambda: admin.committed_offsets([sink.group]).single()[sink.partition].leader_epoch is not None)
    sink.stop()
    sink.delete_group()
    sink.send("c")
    sink.resume()
    assert sink.written_at(3) == "c"


def test_offsets_of_a_sink_without_tasks_get_a_copy(sink, broker):
    """An earlier release has committed them, and has stopped the sink."""
    sink.send("ab")
    with sink.admin() as admin:
        admin.commit_offsets(sink.group, {sink.partition: 2})
    assert sink.worker("POST /connectors", {"name": sink.name, "config": sink.config(), "initial_state": "STOPPED"})[0] == 201
    with Consumer(broker.bootstrap, {"group.id": "observer", "auto.offset.reset": "earliest"}) as offset_store:
        offset_store.subscribe("connect-offsets")
        wait_until(lambda: any(sink.name.encode() in record.key for record in offset_store.get_many(timeout_s=0.2)))
    sink.delete_group()
    sink.send("c")
    sink.resume()
    assert sink.written_at(3) == "c"


def test_reset_also_deletes_the_copy(stopped):
    assert stopped.worker(f"DELETE /connectors/{stopped.name}/offsets")[0] == 200
    stopped.resume()
    assert stopped.written_at(4) == "ababcd"


def test_offsets_that_the_user_has_chosen_survive_an_expiry(stopped):
    offsets = [{"partition": {"kafka_topic": stopped.name, "kafka_partition": 0}, "offset": {"kafka_offset": 3}}]
    assert stopped.worker(f"PATCH /connectors/{stopped.name}/offsets", {"offsets": offsets})[0] == 200
    stopped.delete_group()
    stopped.resume()
    assert stopped.written_at(4) == "abd"


def test_new_connector_starts_from_scratch_after_its_name_and_its_group_were_deleted(sink):
    sink.send("ab")
    sink.configure()
    sink.written_at(2)
    sink.worker(f"DELETE /connectors/{sink.name}")
    sink.await_empty_group()
    sink.delete_group()
    sink.configure()
    assert sink.written_at(2) == "abab"


def test_copy_does_not_apply_to_a_recreated_topic(stopped, broker):
    with stopped.admin() as admin:
        admin.delete_topics([stopped.name]).single()
    eventually(stopped.committed, None)
    stopped.topic = broker.create_topic(stopped.name)
    stopped.send("xyz")
    stopped.resume()
    assert stopped.written_at(3) == "abxyz"


@pytest.mark.parametrize(("has_expired", "log_start"), [(False, 3), (True, 3), (False, 4)])
def test_sink_fails_at_deleted_records_until_its_user_skips_them(stopped, has_expired, log_start):
    stopped.delete_records_below(log_start)
    if has_expired:
        stopped.delete_group()
    stopped.resume()
    stopped.worker.wait_for(stopped.name, "RUNNING", "FAILED")
    (task,) = stopped.worker(f"GET /connectors/{stopped.name}/status")[1]["tasks"]
    assert f"(offsets lost: {log_start - 2})" in task["trace"]
    assert stopped.committed() in (None, 2)

    stopped.send("e")
    stopped.configure({"skip.deleted.records": "true"})
    assert stopped.written_at(5) == "ab" + "abcde"[log_start:]


def test_deleted_transaction_marker_is_not_a_loss(sink, broker):
    sink.configure({"consumer.override.isolation.level": "read_uncommitted"})
    with Producer(broker.bootstrap, {"transactional.id": sink.name}) as producer, producer.transaction():
        producer.send(sink.name, b"a")
        producer.flush()
        assert sink.written_at(1) == "a"
    sink.written_at(2)
    sink.stop()
    sink.delete_records_below(2)
    sink.send("b")
    sink.resume()
    assert sink.written_at(3) == "ab"
