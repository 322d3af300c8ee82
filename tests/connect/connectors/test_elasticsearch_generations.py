"""The document IDs of `key.ignore` when a topic is recreated, with and without permission to use the index's mapping."""

import asyncio
import json
from unittest.mock import AsyncMock
from uuid import UUID

import pytest

from odradek.cli.main import main
from odradek.connect.connectors.elasticsearch.sink import ElasticsearchSink
from odradek.connect.core.upgrades import with_former_defaults
from odradek.connect.data.record import ConnectRecord
from odradek.connect.plugin.harness import SinkRun
from odradek.connect.plugin.settings import settings_from
from odradek.testing import Kafka
from tests.connect.scripted_http import Answer, ScriptedServer
from tests.connect.worker_server import WorkerServer

FIRST, SECOND = UUID(int=1).bytes, UUID(int=2).bytes


def written_ids(topic_ids, *, denied, revision=2):
    """Write offset 0 once for each topic id, each time with a new task."""
    mapping, ids = {}, []

    def cluster(asked):
        if asked.path.endswith("/_mapping"):
            if asked.method in denied:
                return Answer(403)
            mapping.update(json.loads(asked.body or "{}"))
            return Answer(200, {"t": {"mappings": mapping}})
        if asked.path.startswith("/_bulk"):
            ids.append(json.loads(asked.body.splitlines()[0])["index"]["_id"])
        return Answer(200, {"version": {"number": "9.0.0"}, "errors": False, "items": []})

    async def write(config, topic_id):
        methods = {"topic_id": lambda self, partition: topic_id, "recreation_count": AsyncMock(return_value=0)}
        context = type("Context", (SinkRun,), methods)(config)
        sink = ElasticsearchSink(settings_from(ElasticsearchSink.settings_class, config), context)
        await sink.open()
        try:
            await sink.write([ConnectRecord("t", {"n": 1}, None, partition=0, offset=0)])
        finally:
            await sink.close()

    with ScriptedServer(cluster) as server:
        config = with_former_defaults(ElasticsearchSink, {"connection.url": server.url, "key.ignore": "true"}, revision)
        for topic_id in topic_ids:
            asyncio.run(write(config, topic_id))
    return ids


@pytest.mark.parametrize("denied", [(), ("PUT",), ("GET",), ("GET", "PUT")], ids=str)
def test_a_recreated_topic_overwrites_no_document_and_a_redelivery_adds_none(denied):
    first, redelivered, recreated, recreated_redelivered = written_ids([FIRST, FIRST, SECOND, SECOND], denied=denied)
    assert first == redelivered != recreated == recreated_redelivered


def test_ids_are_those_of_the_java_connector_if_the_mapping_has_the_topic_id():
    assert written_ids([FIRST, SECOND], denied=()) == ["t+0+0", "t+0+0+1"]


def test_an_existing_connector_keeps_its_ids():
    assert written_ids([FIRST], denied=("PUT",), revision=1) == ["t+0+0"]


@pytest.mark.slow
@pytest.mark.parametrize("is_denied", [False, True])
@pytest.mark.parametrize("key_ignore", ["true", "false"])
def test_a_dlq_retry_writes_each_record_as_one_of_its_own_topic(is_denied, key_ignore):
    """Offset 0 of a topic and of its successor have both failed."""
    mapping, actions = {}, {}
    accepted = set()
    name = f"recreated-{is_denied}-{key_ignore}".lower()

    def cluster(asked):
        if asked.path.endswith("/_mapping"):
            if is_denied:
                return Answer(403)
            mapping.update(json.loads(asked.body or "{}"))
            return Answer(200, {name: {"mappings": mapping}})
        if asked.path.startswith("/_bulk"):
            action, document = map(json.loads, asked.body.splitlines())
            actions.setdefault(document["from"], []).append(action["index"])
            if document["from"] not in accepted:
                rejection = {"status": 400, "error": {"type": "mapper_parsing_exception", "reason": "no"}}
                return Answer(200, {"errors": True, "items": [{"index": rejection}]})
        return Answer(200, {"version": {"number": "9.0.0"}, "errors": False, "items": []})

    with Kafka() as kafka, ScriptedServer(cluster) as server, WorkerServer(kafka.bootstrap, {}) as worker:
        config = {
            "connector.class": "elasticsearch-sink",
            "connection.url": server.url,
            "topics": name,
            "key.ignore": key_ignore,
            "errors.tolerance": "all",
            "errors.deadletterqueue.topic.name": "dlq",
            "errors.deadletterqueue.context.headers.enable": "true",
        }
        dlq = kafka.create_topic("dlq")
        assert worker("PUT /connectors/search/config", config)[0] == 201
        for count, origin in enumerate(["former", "current"], start=1):
            worker("PUT /connectors/search/stop")
            worker.wait_for("search", "STOPPED")
            if origin == "current":
                assert main(["topic", "delete", name, "--yes", "-b", kafka.bootstrap]) == 0
            kafka.create_topic(name).send(json.dumps({"from": origin}).encode(), key=b"k")
            worker("PUT /connectors/search/resume")
            dlq.records(at_least=count)
        accepted.update(actions)
        mapping_before = dict(mapping)
        assert worker("POST /connectors/search/dlq/retry", {"ids": ["0:0", "0:1"]})[0] == 200
    (former, former_retry), (current, current_retry) = actions["former"], actions["current"]
    assert current_retry == current
    assert former_retry != current
    assert former_retry.get("version") == former.get("version")
    assert mapping == mapping_before
