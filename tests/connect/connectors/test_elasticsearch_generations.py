"""The document IDs of `key.ignore` when a topic is recreated, with and without permission to use the index's mapping."""

import asyncio
import json
from unittest.mock import AsyncMock
from uuid import UUID

import pytest

from odradek.connect.connectors.elasticsearch.sink import ElasticsearchSink
from odradek.connect.core.upgrades import with_former_defaults
from odradek.connect.data.record import ConnectRecord
from odradek.connect.plugin.harness import SinkRun
from odradek.connect.plugin.settings import settings_from
from tests.connect.scripted_http import Answer, ScriptedServer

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
