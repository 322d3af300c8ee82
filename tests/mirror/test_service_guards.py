"""The mirror writes neither the state of a service that runs in the target, nor a record under another schema's id."""

import json

import httpx
import pytest

from odradek.testing import Kafka
from tests.mirror.identical import Link, logged, values, write
from tests.mirror.mirrored import SMALL

CENTS, PAGE = ({"type": "record", "name": "R", "fields": [{"name": name, "type": "int"}]} for name in ("cents", "page"))
COMMANDS = "_confluent-ksql-default__command_topic"


def register(kafka, topic, subject, schema_id, schema):
    key = {"keytype": "SCHEMA", "subject": subject, "version": 1, "magic": 1}
    value = {"subject": subject, "version": 1, "id": schema_id, "schema": json.dumps(schema), "deleted": False}
    kafka.topic(topic).send(json.dumps(value), key=json.dumps(key))


def framed(schema_id):
    return b"\0" + schema_id.to_bytes(4) + b"T"


@pytest.fixture
def schemas(link):
    topic = f"schemas-of-{link.topic}"
    link.settings |= {"schema.check.source.topic": topic, "schema.check.target.topic": topic}
    register(link.source, topic, f"{link.topic}-value", 1, CENTS)
    return topic


def test_record_waits_while_its_id_means_another_schema(link, schemas, caplog):
    register(link.target, schemas, "pages-value", 1, PAGE)
    write(link.source, link.topic, "plain", framed(1), "after")

    link.mirror(lambda metrics: metrics.blocked)
    assert values(link.target, link.topic) == ["plain"]
    assert [record.offset for record in logged(caplog, "would corrupt the target")] == [1]
    assert "another schema of pages-value" in link.status()[link.topic]["problems"][0]

    register(link.target, schemas, "pages-value", 2, PAGE)
    register(link.target, schemas, f"{link.topic}-value", 1, CENTS)
    assert len(link.copy(3)) == 3


def test_schema_check_can_be_disabled_for_readers_of_the_source_registry(link, schemas):
    register(link.target, schemas, "pages-value", 1, PAGE)
    write(link.source, link.topic, framed(1))
    link.settings["schema.check.enabled"] = "false"

    assert len(link.copy(1)) == 1


def test_schema_that_the_target_lacks_is_named(link, schemas, caplog):
    register(link.target, schemas, "pages-value", 2, PAGE)
    write(link.source, link.topic, framed(1), framed(1))

    assert len(link.copy(2)) == 2
    assert [record.schema_id for record in logged(caplog, "does not have the schema")] == [1]
    assert f"lacks schemas of {link.aliases[0]}: id 1 of {link.topic}-value" in link.command("failover --all --dry-run").err


def test_topic_of_a_stopped_registry_keeps_its_own_ids(link, schemas):
    register(link.target, schemas, "pages-value", 1, PAGE)
    link.settings["topics"] = schemas

    link.mirror(lambda metrics: metrics.blocked)
    assert len(values(link.target, schemas)) == 1


def test_state_is_copied_only_while_its_services_are_stopped(caplog):
    with Kafka(SMALL) as east, Kafka(SMALL) as west:
        link = Link(east, west, "east", "west", "orders", topics=".*")
        east.create_topic("_schemas", settings={"cleanup.policy": "compact"})
        register(east, "_schemas", "orders-value", 1, CENTS)
        for topic in ("connect-configs", "team-configs"):
            east.create_topic(topic, settings={"cleanup.policy": "compact"}).send('{"properties":{}}', key="connector-mailer")
        west.create_topic("team-configs", settings={"cleanup.policy": "compact"})
        west.create_topic(COMMANDS)
        write(east, COMMANDS, "command")
        write(east, "orders", "a")
        assert httpx.get(f"{west.registry_url}/subjects").json() == httpx.get(f"{west.connect_url}/connectors").json() == []

        link.mirror(lambda metrics: metrics.blocked and metrics.records["orders"])
        held = {record.topic for record in logged(caplog, "not fully mirrored") if "holds the state" in record.reason}
        assert held == {"_schemas", "connect-configs", COMMANDS}
        assert [record.topic for record in logged(caplog, "would corrupt the target")] == ["team-configs"]
        assert {topic for topic, row in link.status().items() if "holds the state" in "".join(row["problems"])} == {*held, "team-configs"}
        assert httpx.get(f"{west.registry_url}/subjects").json() == httpx.get(f"{west.connect_url}/connectors").json() == []

        west.stop_services()
        link.mirror(lambda metrics: all(metrics.records[topic] for topic in ("_schemas", "connect-configs", "team-configs")))
        assert values(west, COMMANDS) == []
