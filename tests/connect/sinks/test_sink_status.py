"""What a sink's status reports about its input and its target, also after a restart."""

import json

import pytest

from odradek.client import blocking
from odradek.connect.core.configs import connector_record
from odradek.connect.core.worker_settings import CONFIG_TOPIC
from odradek.connect.tasks import missing_topics
from tests.connect.connectors.test_open_search import documents
from tests.connect.connectors.test_open_search import url as url
from tests.connect.scripted_http import ScriptedServer
from tests.connect.worker_server import WorkerServer
from tests.support.polling import eventually, wait_until

pytestmark = [pytest.mark.timeout(240)]


@pytest.fixture(scope="module")
def worker(broker):
    with WorkerServer(broker.bootstrap) as started:
        yield started


@pytest.fixture(scope="module")
def admin(broker):
    with blocking.Admin(broker.bootstrap) as started:
        yield started


@pytest.fixture
def webhook():
    with ScriptedServer() as server:
        yield server


class Sink:
    def __init__(self, worker, name, config, status=201):
        self._worker, self._path = worker, f"/connectors/{name}"
        self._name = name
        assert worker(f"PUT {self._path}/config", {"topics": name, **config})[0] == status

    def warnings(self):
        return "".join(task.get("trace", "") for task in self._worker(f"GET {self._path}/status")[1].get("tasks", ()))

    def await_warning(self, text):
        wait_until(self.warnings, text, accept=lambda warnings: text in warnings)

    def await_commit(self, offset):
        eventually(lambda: [entry["offset"]["kafka_offset"] for entry in self._worker(f"GET {self._path}/offsets")[1]["offsets"]], [offset])

    def stop(self):
        self._worker(f"PUT {self._path}/stop")
        self._worker.wait_for(self._name, "STOPPED")

    def resume(self):
        self._worker(f"PUT {self._path}/resume")
        self._worker.wait_for(self._name, "RUNNING", "RUNNING")

    def reset(self):
        wait_until(lambda: self._worker(f"DELETE {self._path}/offsets")[0] == 200)


def recreated(broker, admin, name):
    admin.delete_topics([name]).all()
    return broker.create_topic(name)


def test_a_sink_waits_for_its_topic_without_creating_it(broker, admin, worker, webhook, monkeypatch):
    monkeypatch.setattr(missing_topics, "GRACE_S", 0)
    sink = Sink(worker, "revenue", {"connector.class": "http-sink", "http.url": webhook.url})
    sink.await_warning("The topic revenue does not exist")
    broker.create_topic("revenue").send("{}")
    sink.await_commit(1)
    eventually(sink.warnings, "")


def test_a_skipped_delete_is_reported_until_the_offsets_are_reset(broker, worker, webhook):
    broker.create_topic("skipping").send(None, key="a")
    config = {"connector.class": "http-sink", "http.url": webhook.url, "behavior.on.null.values": "ignore"}
    sink = Sink(worker, "skipping", config)
    sink.await_warning("Set behavior.on.null.values=delete")
    sink.await_commit(1)
    sink.stop()
    worker("PUT /connectors/skipping/config", config | {"topics": "skipping", "behavior.on.null.values": "delete"})
    sink.resume()
    sink.await_warning("Deleted rows remain")
    sink.stop()
    sink.reset()
    sink.resume()
    sink.await_commit(1)
    assert (sink.warnings(), len(webhook.asked)) == ("", 1)


def test_a_sink_of_an_earlier_release_keeps_its_format_with_a_warning_until_its_user_chooses(broker, worker, webhook):
    day = {"field": "day", "type": "int32", "name": "io.debezium.time.Date"}
    row = json.dumps({"schema": {"type": "struct", "fields": [day]}, "payload": {"day": 20_517}})
    config = {"connector.class": "http-sink", "http.url": webhook.url}
    config |= {"value.converter": "org.apache.kafka.connect.json.JsonConverter", "value.converter.schemas.enable": "true"}

    def posted(topic):
        count = len(webhook.asked)
        topic.send(row)
        wait_until(lambda: len(webhook.asked) > count)
        return json.loads(webhook.asked[-1].body)["day"]

    former_topic = broker.create_topic("former")
    key, value = connector_record("former", config | {"name": "former", "topics": "former"})
    broker.topic(CONFIG_TOPIC).send(value, key=key)
    worker.wait_for("former", "RUNNING", "RUNNING")
    former = Sink(worker, "former", config, status=200)
    assert posted(former_topic) == 20_517
    former.await_warning("because an earlier release created this connector")
    former.await_commit(1)
    former.stop()
    worker("PATCH /connectors/former/config", {"decode.debezium.types": "true"})
    former.resume()
    assert (posted(former_topic), former.warnings()) == ("2026-03-05", "")

    current_topic = broker.create_topic("current")
    Sink(worker, "current", config)
    assert posted(current_topic) == "2026-03-05"


@pytest.mark.slow
@pytest.mark.parametrize("is_stopped", [False, True])
def test_an_index_follows_a_recreated_topic_and_warns_of_its_former_rows(broker, admin, worker, url, is_stopped):
    name = f"recreated-{is_stopped}".lower()
    topic = broker.create_topic(name)
    for key in "aab":
        topic.send('{"n": 1}', key=key)
    sink = Sink(worker, name, {"connector.class": "opensearch-sink", "connection.url": url, "read.timeout.ms": "60000"})
    sink.await_commit(3)
    if is_stopped:
        sink.stop()
    recreated(broker, admin, name).send('{"n": 2}', key="a")
    sink.resume()
    eventually(lambda: documents(url, name), {"a": {"n": 2}, "b": {"n": 1}})
    sink.await_warning("was recreated")
