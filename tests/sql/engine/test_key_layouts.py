"""A declaration reads the keys that other engines and our own views write, or reports that it cannot."""

import json
from datetime import date

import pytest
from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroSerializer
from confluent_kafka.serialization import SerializationContext

from odradek.client.blocking import Producer
from odradek.sql import SqlError, connect
from tests.sql.engine import test_engine_schemas
from tests.support.sql_server import sql_server

registry = test_engine_schemas.registry
CREATED = set()


@pytest.fixture
def settings(registry, service):
    return {**service, "ksql.schema.registry.url": registry}


@pytest.fixture
def sql(broker, settings, tmp_path):
    with sql_server(broker.bootstrap, tmp_path, settings) as server, connect(server.url, dialect="standard") as sql:
        yield sql


def produce(broker, topic, *keys, value=b'{"total":1}'):
    if topic not in CREATED:
        broker.create_topic(topic, partitions=3)
        CREATED.add(topic)
    with Producer(broker.bootstrap) as producer:
        for key in keys:
            producer.send(topic, value, key=key)


def rows(sql, query):
    return sorted(sql.execute(query), key=repr)


def test_json_keys_of_other_engines(broker, sql):
    cases = [
        ("shop text PRIMARY KEY", "FORMAT", b'{"shop":"berlin"}', "shop = 'berlin'"),
        ("shop text PRIMARY KEY", "VALUE_FORMAT", b'{"SHOP":"berlin"}', "shop = 'berlin'"),
        ("shop text PRIMARY KEY", "VALUE_FORMAT", b'"berlin"', "shop = 'berlin'"),
        ("shop text PRIMARY KEY", "VALUE_FORMAT", b"berlin", "shop = 'berlin'"),
        ("id int PRIMARY KEY", "VALUE_FORMAT", b"1234", "id = 1234"),
        ("id bigint PRIMARY KEY", "FORMAT", b'{"id":7}', "id = 7"),
        ("a int, due date, PRIMARY KEY (a, due)", "VALUE_FORMAT", b'{"a":1,"due":"2026-03-04"}', "a = 1 AND due = '2026-03-04'"),
        ("due date PRIMARY KEY", "FORMAT", b'{"due":20516}', "due = '2026-03-04'"),
    ]
    for number, (columns, option, key, condition) in enumerate(cases):
        produce(broker, f"json{number}", key)
        sql.execute(f"CREATE TABLE t{number} ({columns}, total int) WITH (KAFKA_TOPIC = 'json{number}', {option} = 'JSON')")
        assert rows(sql, f"SELECT total FROM t{number} WHERE {condition}") == [(1,)], key
    sql.execute("INSERT INTO t0 VALUES ('oslo', 2)")
    sql.execute("CREATE STREAM raw (k text KEY, total int) WITH (KAFKA_TOPIC = 'json0', KEY_FORMAT = 'KAFKA', VALUE_FORMAT = 'JSON')")
    assert rows(sql, "SELECT k FROM raw") == [('{"shop":"berlin"}',), ('{"shop":"oslo"}',)]


def test_avro_keys_need_no_key_format(broker, registry, sql):
    def serialized(part, name, kind, value):
        schema = json.dumps({"type": "record", "name": part, "fields": [{"name": name, "type": kind}]})
        return AvroSerializer(SchemaRegistryClient({"url": registry}), schema)({name: value}, SerializationContext("avro", part))

    produce(broker, "avro", serialized("key", "shop", "string", "berlin"), value=serialized("value", "total", "int", 1))
    sql.execute("CREATE TABLE t (shop text PRIMARY KEY, total int) WITH (KAFKA_TOPIC = 'avro', VALUE_FORMAT = 'AVRO')")
    sql.execute("INSERT INTO t VALUES ('berlin', 2)")
    assert rows(sql, "SELECT * FROM t WHERE shop = 'berlin'") == [("berlin", 2)]


def test_keys_of_our_own_views(sql):
    sql.execute("CREATE STREAM sales (due date, cents int) WITH (KAFKA_TOPIC = 'sales', VALUE_FORMAT = 'JSON', PARTITIONS = 1)")
    sql.execute("INSERT INTO sales VALUES ('2026-03-04', 5)")
    for number, (encoding, name) in enumerate([("KSQLDB", "JSON"), ("STANDARD", "JSON"), ("STANDARD", "AVRO")]):
        options = f"KAFKA_TOPIC = 'view{number}', FORMAT = '{name}'"
        query = "SELECT due, sum(cents) AS total FROM sales GROUP BY due"
        sql.execute(f"CREATE MATERIALIZED VIEW v{number} WITH ({options}, ENCODING = '{encoding}') AS {query}")
        sql.execute(f"REFRESH MATERIALIZED VIEW v{number}")
        sql.execute(f"CREATE TABLE t{number} (due date PRIMARY KEY, total bigint) WITH ({options})")
        assert rows(sql, f"SELECT * FROM t{number}") == [(date(2026, 3, 4), 5)]


def test_streaming_joins_find_wrapped_keys_in_every_partition(broker, sql):
    shops = [f"s{number}" for number in range(8)]
    produce(broker, "shops", *(b'{"shop":"%s"}' % shop.encode() for shop in shops))
    sql.execute("CREATE TABLE shops (shop text PRIMARY KEY, total int) WITH (KAFKA_TOPIC = 'shops', FORMAT = 'JSON')")
    sql.execute("CREATE TABLE tills (id text PRIMARY KEY, owner text) WITH (KAFKA_TOPIC = 'tills', FORMAT = 'JSON', PARTITIONS = 3)")
    sql.execute("INSERT INTO tills VALUES " + ", ".join(f"('{shop}', '{shop}')" for shop in shops))
    sql.execute("SET 'ksql.dialect' = 'ksqldb'; SET 'auto.offset.reset' = 'earliest'")
    for column in ("id", "owner"):
        joined = sql.execute(f"SELECT id, total FROM tills JOIN shops ON tills.{column} = shops.shop EMIT CHANGES LIMIT 8")
        assert sorted(joined) == [(shop, 1) for shop in shops]


def test_keys_that_cannot_be_read_are_reported(broker, sql):
    produce(broker, "pairs", b'{"shop":"berlin","till":1}')
    with pytest.raises(SqlError, match=r"have the fields \(shop, till\), but the key columns are \(shop\)"):
        sql.execute("CREATE TABLE pairs (shop text PRIMARY KEY, total int) WITH (KAFKA_TOPIC = 'pairs', FORMAT = 'JSON')")
    late = [("TABLE", "FORMAT", b'{"shop":"a"}'), ("TABLE", "VALUE_FORMAT", b"\0\0\0\0\1\2a"), ("STREAM", "VALUE_FORMAT", b'{"shop":"a"}')]
    for number, (kind, option, key) in enumerate(late):
        produce(broker, f"late{number}")
        columns = f"shop text {'KEY' if kind == 'STREAM' else 'PRIMARY KEY'}, total int"
        sql.execute(f"CREATE {kind} late{number} ({columns}) WITH (KAFKA_TOPIC = 'late{number}', {option} = 'JSON')")
        produce(broker, f"late{number}", key)
        with pytest.raises(SqlError, match="create it again"):
            rows(sql, f"SELECT * FROM late{number}")
    for columns, reason in (("a int, PRIMARY KEY (b)", "does not declare"), ("a int PRIMARY KEY, b int, PRIMARY KEY (b)", "only one")):
        with pytest.raises(SqlError, match=reason):
            sql.execute(f"CREATE TABLE bad ({columns}) WITH (KAFKA_TOPIC = 'pairs', FORMAT = 'JSON')")


def test_declarations_keep_their_keys_through_a_replacement_and_a_restart(broker, settings, tmp_path):
    statement = "CREATE OR REPLACE TABLE {} (shop text PRIMARY KEY, total int) WITH (KAFKA_TOPIC = 'kept', FORMAT = 'JSON'{});"
    produce(broker, "kept")
    with sql_server(broker.bootstrap, tmp_path, settings) as server, connect(server.url, dialect="standard") as sql:
        sql.execute(statement.format("stated", ", WRAP_SINGLE_KEY = TRUE"))
        produce(broker, "kept", b'{"shop":"berlin"}')
        for _ in range(2):
            sql.execute(statement.format("found", ""))
        with connect(server.url) as ksqldb:
            assert "WRAP_SINGLE_KEY = TRUE" in " ".join(ksqldb.execute(statement.format("whole", "")).warnings)
        sql.execute(statement.format("whole", ""))
    with sql_server(broker.bootstrap, tmp_path, settings) as server, connect(server.url, dialect="standard") as sql:
        keys = [rows(sql, f"SELECT shop FROM {name}") for name in ("stated", "found", "whole")]
        assert keys == [[("berlin",)], [("berlin",)], [('{"shop":"berlin"}',)]]
