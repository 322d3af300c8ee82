"""Formats with schemas, through a real registry and Confluent's serializers."""

import json
import re
import subprocess
import sys
from decimal import Decimal

import httpx
import pytest
from confluent_kafka.schema_registry import SchemaRegistryClient, header_schema_id_serializer
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.serialization import SerializationContext

from odradek.sql import SqlError, connect
from tests.support.sql_server import sql_server

USER = {
    "type": "record",
    "name": "User",
    "namespace": "example",
    "fields": [
        {"name": "userId", "type": "string"},
        {"name": "age", "type": "int"},
        {"name": "level", "type": {"type": "enum", "name": "Level", "symbols": ["LOW", "HIGH"]}},
        {"name": "balance", "type": ["null", {"type": "bytes", "logicalType": "decimal", "precision": 6, "scale": 2}], "default": None},
    ],
}


@pytest.fixture(scope="module")
def registry(broker):
    command = [sys.executable, "-m", "odradek", "registry", "-b", broker.bootstrap, "--port", "0"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
        try:
            yield re.search(r"http://\S+", process.stdout.readline())[0]
        finally:
            process.kill()


@pytest.fixture
def sql(broker, registry, service, tmp_path):
    with sql_server(broker.bootstrap, tmp_path, {**service, "ksql.schema.registry.url": registry}) as server, connect(server.url) as sql:
        yield sql


def subjects(registry, prefix):
    return sorted(name for name in httpx.get(f"{registry}/subjects", trust_env=False).json() if prefix in name)


def test_columns_are_inferred_and_inserts_use_the_schema_of_the_subject(broker, registry, sql):
    topic, client = broker.create_topic(), SchemaRegistryClient({"url": registry})
    context = SerializationContext(topic.name, "value")
    topic.send(AvroSerializer(client, json.dumps(USER))({"userId": "ada", "age": 36, "level": "HIGH", "balance": Decimal("1.50")}, context))
    sql.execute(f"CREATE STREAM users WITH (KAFKA_TOPIC='{topic}', VALUE_FORMAT='AVRO')")
    sql.execute("INSERT INTO users (userid, age, level, balance) VALUES ('bob', 7, 'LOW', 2)")
    for values in ("'eve', NULL, 'LOW'", "'eve', 1, 'MIDDLE'"):
        with pytest.raises(SqlError, match="Could not serialize value"):
            sql.execute(f"INSERT INTO users (userid, age, level) VALUES ({values})")
    assert sql.execute("SELECT * FROM users").fetchall() == [("ada", 36, "HIGH", Decimal("1.50")), ("bob", 7, "LOW", Decimal("2.00"))]
    inserted = AvroDeserializer(client)(topic.records()[1].value, context)
    assert inserted == {"userId": "bob", "age": 7, "level": "LOW", "balance": Decimal("2.00")}
    assert client.get_versions(f"{topic}-value") == [1]
    assert "AVRO" in sql.execute(f"PRINT '{topic}' FROM BEGINNING LIMIT 1").fetchall()[1][0]
    assert sql.execute(f'SELECT SUM(age) FROM "{topic}"').fetchall() == [(43,)]


@pytest.mark.parametrize("name", ["AVRO", "PROTOBUF", "JSON_SR"])
def test_a_join_and_an_aggregate_with_registered_keys_are_dropped_with_their_subjects(registry, service, sql, name):
    prefix = service["ksql.service.id"]
    sql.execute(f"""
        CREATE TABLE users (id INT PRIMARY KEY, city STRING) WITH (KAFKA_TOPIC='{prefix}users', FORMAT='{name}', PARTITIONS=2);
        CREATE STREAM visits (n INT KEY, who INT) WITH (KAFKA_TOPIC='{prefix}visits', FORMAT='{name}', PARTITIONS=2);
        INSERT INTO users (ROWTIME, id, city) VALUES (1, 1, 'rome'), (1, 2, 'oslo');
        CREATE TABLE cities AS SELECT city, COUNT(*) AS n FROM visits JOIN users ON who = id GROUP BY city;
    """)
    # Both sides are repartitioned, so the table must have caught up before the visits arrive.
    sql.execute("SET 'ksql.query.pull.catch.up.ms' = '60000'")
    assert sql.execute("SELECT * FROM cities").fetchall() == []
    sql.execute("INSERT INTO visits (ROWTIME, n, who) VALUES (5, 1, 1), (6, 2, 2), (7, 3, 1), (8, 4, 9)")
    assert sorted(sql.execute("SELECT * FROM cities")) == [("oslo", 1), ("rome", 2)]
    assert sql.execute("SELECT n FROM cities WHERE city = 'rome'").fetchall() == [(2,)]
    pushed = sql.execute("SELECT n, city FROM visits JOIN users ON who = id EMIT CHANGES LIMIT 3")
    assert sorted(pushed) == [(1, "rome"), (2, "oslo"), (3, "rome")]
    assert subjects(registry, "push") == []
    sql.execute("DROP TABLE cities DELETE TOPIC; DROP STREAM visits DELETE TOPIC; DROP TABLE users")
    assert subjects(registry, prefix) == [f"{prefix}users-key", f"{prefix}users-value"]


def test_every_kind_of_query_reads_a_schema_id_from_a_header(broker, registry, service, sql):
    topic, copy, client = broker.create_topic(), f"{service['ksql.service.id']}ages", SchemaRegistryClient({"url": registry})
    context = SerializationContext(topic.name, "value", [])
    serializer = AvroSerializer(client, json.dumps(USER), conf={"schema.id.serializer": header_schema_id_serializer})
    topic.send(serializer({"userId": "ada", "age": 36, "level": "HIGH", "balance": Decimal("1.50")}, context), headers=context.headers)
    sql.execute(f"CREATE STREAM users WITH (KAFKA_TOPIC='{topic}', VALUE_FORMAT='AVRO')")
    sql.execute(f"CREATE STREAM ages WITH (KAFKA_TOPIC='{copy}') AS SELECT age FROM users")
    for source in ("users", f'"{topic}"', "ages EMIT CHANGES LIMIT 1"):
        assert sql.execute(f"SELECT age FROM {source}").fetchall() == [(36,)]
    assert '"age":36' in sql.execute(f"PRINT '{topic}' FROM BEGINNING LIMIT 1").fetchall()[2][0]
    client.delete_subject(f"{topic}-value")
    assert sql.execute(f'SELECT * FROM "{topic}"').fetchall() == [("ada", 36, "HIGH", Decimal("1.50"))]


def test_an_undeclared_topic_with_a_primitive_schema_has_one_column(sql):
    sql.execute("CREATE STREAM s (v STRING) WITH (KAFKA_TOPIC='primitive', PARTITIONS=1, VALUE_FORMAT='AVRO', WRAP_SINGLE_VALUE=false)")
    sql.execute("INSERT INTO s VALUES ('a'); DROP STREAM s")

    assert list(sql.execute("SELECT * FROM `primitive`").dicts()) == [{"ROWVAL": "a"}]
