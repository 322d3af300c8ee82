"""A declaration reads the keys that other engines and our own views write, or reports that it cannot."""

import json
import socket
from datetime import date
from unittest import mock

import pytest
from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroSerializer
from confluent_kafka.serialization import SerializationContext

from odradek.client.blocking import Producer
from odradek.schema.parsed_schema import SchemaType
from odradek.sql import SqlError, connect
from odradek.sql.language.formats.key_ambiguity import KeyAmbiguity
from tests.sql.serving.sessions import test_engine_schemas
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


@pytest.mark.parametrize("option", ["FORMAT", "VALUE_FORMAT"])
def test_a_text_key_with_another_name_has_the_whole_json_key(broker, sql, option):
    topic = f"whole_{option}"
    produce(broker, topic, b'{"shop":"berlin"}', b'{"shop":"oslo"}')
    created = sql.execute(f"CREATE TABLE whole (k text PRIMARY KEY, total int) WITH (KAFKA_TOPIC = '{topic}', {option} = 'JSON')")
    assert "k has each whole key as its text" in " ".join(created.warnings)
    assert rows(sql, "SELECT k FROM whole") == [('{"shop":"berlin"}',), ('{"shop":"oslo"}',)]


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


def declare(broker, sql, name, keys, options="VALUE_FORMAT = 'JSON'", kind="TABLE"):
    produce(broker, name)
    sql.execute(f"CREATE {kind} {name} ({keys}, total int) WITH (KAFKA_TOPIC = '{name}', {options})")


def assert_reported(sql, name, reason, condition):
    sql.execute(f"CREATE MATERIALIZED VIEW {name}_view AS SELECT count(*) AS n FROM {name}")
    for query in (f"SELECT * FROM {name}", f"SELECT total FROM {name} WHERE {condition}"):
        with pytest.raises(SqlError, match=reason):
            rows(sql, query)
    with pytest.raises(SqlError, match="skipped"):
        rows(sql, f"REFRESH MATERIALIZED VIEW {name}_view; SELECT * FROM {name}_view")


def avro(registry, topic, part, row, **aliases):
    fields = [
        {"name": name, "type": "string", "default": ""} if isinstance(value, str) else {"name": name, "type": "long"}
        for name, value in row.items()
    ]
    fields = [field | {"aliases": aliases.get(field["name"], [])} for field in fields]
    schema = json.dumps({"type": "record", "name": part, "fields": fields})
    return AvroSerializer(SchemaRegistryClient({"url": registry}), schema)(row, SerializationContext(topic, part))


def test_a_json_record_of_eight_bytes_is_not_a_number(broker, sql):
    for name, column, kind in (
        ("eight0", "id bigint PRIMARY KEY", "TABLE"),
        ("eight1", "id double precision PRIMARY KEY", "TABLE"),
        ("eight2", "id bigint KEY", "STREAM"),
    ):
        declare(broker, sql, name, column, kind=kind)
        produce(broker, name, b'{"id":1}')
        assert_reported(sql, name, "KEY_FORMAT = 'JSON'", "id = 1")
    declare(broker, sql, "stated", "id bigint PRIMARY KEY", "KEY_FORMAT = 'KAFKA', VALUE_FORMAT = 'JSON'")
    produce(broker, "stated", b'{"id":1}')
    assert rows(sql, "SELECT id FROM stated") == [(int.from_bytes(b'{"id":1}'),)]


def test_an_ambiguous_number_is_read_only_on_request(broker, registry, sql):
    json_value, avro_value = b'{"total":1}', avro(registry, "doubt3", "value", {"total": 1})
    for name, column, kind, value_format, make_key in (
        ("doubt0", "id int PRIMARY KEY", "TABLE", "JSON", lambda: b"2026"),
        ("doubt1", "id bigint PRIMARY KEY", "TABLE", "JSON", lambda: b"12345678"),
        ("doubt2", "id int KEY", "STREAM", "JSON", lambda: b"2026"),
        ("doubt3", "id bigint PRIMARY KEY", "TABLE", "AVRO", lambda: avro(registry, "doubt3", "key", {"id": 10_000})),
    ):
        declare(broker, sql, name, column, f"VALUE_FORMAT = '{value_format}'", kind)
        key = make_key()
        produce(broker, name, key, value=json_value if value_format == "JSON" else avro_value)
        sql.execute(f"CREATE MATERIALIZED VIEW {name}_view AS SELECT count(*) AS n FROM {name}")
        allow_incomplete(sql, False)
        for query in (
            f"SELECT id FROM {name}",
            f"SELECT id FROM {name}",
            f"REFRESH MATERIALIZED VIEW {name}_view; SELECT * FROM {name}_view",
        ):
            with pytest.raises(SqlError, match=r"would be wrong.*binary number.*KEY_FORMAT"):
                rows(sql, query)
        allow_incomplete(sql)
        for _ in range(2):
            result = sql.execute(f"SELECT id FROM {name}")
            assert list(result) == [(int.from_bytes(key),)]
            assert f"KEY_FORMAT = '{value_format}'" in " ".join(result.warnings)
        result = sql.execute(f"REFRESH MATERIALIZED VIEW {name}_view; SELECT * FROM {name}_view")
        assert list(result) == [(1,)]
        assert "read as binary numbers" in " ".join(result.warnings)


@pytest.mark.parametrize("earlier_keys", [(), ((1 << 40).to_bytes(8),)])
def test_an_avro_key_is_noticed_with_json_values(broker, registry, sql, earlier_keys):
    allow_incomplete(sql)
    for kind, column in (("TABLE", "id bigint PRIMARY KEY"), ("STREAM", "id bigint KEY")):
        name = f"mixed_{kind.lower()}{len(earlier_keys)}"
        produce(broker, name, *earlier_keys)
        declare(broker, sql, name, column, kind=kind)
        sql.execute(f"CREATE MATERIALIZED VIEW {name}_view AS SELECT count(*) AS n FROM {name}")
        queries = f"SELECT id FROM {name}", f"REFRESH MATERIALIZED VIEW {name}_view; SELECT * FROM {name}_view"
        for query in queries:
            assert "read as binary numbers" not in warnings_of(sql, query)
        produce(broker, name, avro(registry, name, "key", {"id": 20_000}))
        assert "KEY_FORMAT = 'AVRO'" in warnings_of(sql, queries[0])
        for query in queries:
            assert "read as binary numbers" in warnings_of(sql, query)


def allow_incomplete(sql, is_allowed=True):
    sql.execute(f"SET 'ksql.query.allow.incomplete' = '{str(is_allowed).lower()}'")


def warnings_of(sql, query):
    result = sql.execute(query)
    list(result)
    return " ".join(result.warnings)


def test_an_empty_topic_follows_its_key_subject(broker, registry, sql):
    key = avro(registry, "announced", "key", {"id": 20_000})
    declare(broker, sql, "announced", "id bigint PRIMARY KEY")
    produce(broker, "announced", key)
    assert rows(sql, "SELECT * FROM announced") == [(20_000, 1)]


@pytest.mark.parametrize("has_registry", [False, True])
def test_binary_keys_need_no_registry_or_else_a_working_one_or_a_key_format(broker, service, tmp_path, has_registry):
    name = f"offline{has_registry:d}"
    # The port is bound, but nothing listens on it.
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        settings = service | ({"ksql.schema.registry.url": f"http://127.0.0.1:{closed.getsockname()[1]}"} if has_registry else {})
        with sql_server(broker.bootstrap, tmp_path, settings) as server, connect(server.url, dialect="standard") as sql:
            declare(broker, sql, name, "id bigint PRIMARY KEY")
            produce(broker, name, *((number << 24).to_bytes(8) for number in range(100)))
            if has_registry:
                with pytest.raises(SqlError, match=r"registry is unreachable.* KEY_FORMAT = 'KAFKA'"):
                    rows(sql, f"SELECT id FROM {name}")
                (topic,) = (row["TOPIC"] for row in sql.execute("SHOW TABLES").dicts() if row["NAME"] == name.lower())
                properties = f"KAFKA_TOPIC = '{topic}', KEY_FORMAT = 'KAFKA', VALUE_FORMAT = 'JSON'"
                sql.execute(f"DROP TABLE {name}; CREATE TABLE {name} (id bigint PRIMARY KEY, total int) WITH ({properties})")
            assert len(rows(sql, f"SELECT id FROM {name}")) == 100
            assert "registry" not in warnings_of(sql, f"SELECT id FROM {name}")


def test_many_binary_keys_need_few_lookups():
    registry, clock = mock.Mock(), mock.Mock(return_value=1.0)
    registry.schema_types.return_value = {}
    explain = KeyAmbiguity(registry, "many", is_binary=False, now_s=clock).explain
    assert not any(explain((number << 24).to_bytes(8)) for number in range(10_000))
    assert len(registry.method_calls) <= 4
    registry.schema_types.return_value, clock.return_value = {7: SchemaType.PROTOBUF}, 2.0
    assert "PROTOBUF" in explain((7 << 24).to_bytes(8))


def test_an_inserted_number_that_is_also_json_is_never_skipped(broker, sql):
    number = int.from_bytes(b"2026")
    allow_incomplete(sql)
    for kind, key in (("TABLE", "PRIMARY KEY"), ("STREAM", "KEY")):
        name = f"inserted_{kind.lower()}"
        declare(broker, sql, name, f"id int {key}", kind=kind)
        sql.execute(f"INSERT INTO {name} VALUES ({number}, 1)")
        sql.execute(f"CREATE MATERIALIZED VIEW {name}_view AS SELECT id, sum(total) AS total FROM {name} GROUP BY id")
        assert rows(sql, f"REFRESH MATERIALIZED VIEW {name}_view; SELECT * FROM {name}_view") == [(number, 1)]
    for dialect in ("standard", "ksqldb"):
        sql.execute(f"SET 'ksql.dialect' = '{dialect}'; SET 'auto.offset.reset' = 'earliest'")
        for name in ("inserted_table", "inserted_stream"):
            result = sql.execute(f"SELECT id FROM {name} EMIT CHANGES LIMIT 1")
            assert list(result) == [(number,)]
            assert "read as binary numbers" in " ".join(result.warnings)
    sql.execute("CREATE STREAM inserted_copy AS SELECT * FROM inserted_stream")
    sql.execute("CREATE TABLE inserted_sums AS SELECT id, sum(total) AS total FROM inserted_stream GROUP BY id")
    for name in ("inserted_copy", "inserted_sums"):
        assert rows(sql, f"SELECT * FROM {name} EMIT CHANGES LIMIT 1") == [(number, 1)]


def test_a_stated_key_format_ends_the_warning(broker, sql):
    declare(broker, sql, "settled", "id int PRIMARY KEY")
    produce(broker, "settled", b"2026")
    options = "KAFKA_TOPIC = 'settled', KEY_FORMAT = 'KAFKA', VALUE_FORMAT = 'JSON'"
    sql.execute(f"CREATE OR REPLACE TABLE settled (id int PRIMARY KEY, total int) WITH ({options})")
    result = sql.execute("SELECT id FROM settled")
    assert list(result) == [(int.from_bytes(b"2026"),)]
    assert "KEY_FORMAT" not in " ".join(result.warnings)


def test_declarations_that_merge_no_rows_read_any_key(broker, sql):
    keys = b'{"a":1,"b":2,"c":3}', b'{"a":1,"b":2,"d":4}'
    produce(broker, "wide", keys[0])
    sql.execute("CREATE STREAM some_fields (a int KEY, b int KEY, total int) WITH (KAFKA_TOPIC = 'wide', FORMAT = 'JSON')")
    sql.execute("CREATE TABLE whole_keys (k bytea PRIMARY KEY, total int) WITH (KAFKA_TOPIC = 'wide', VALUE_FORMAT = 'JSON')")
    produce(broker, "wide", keys[1])
    assert rows(sql, "SELECT a, b FROM some_fields") == [(1, 2), (1, 2)]
    assert rows(sql, "SELECT k FROM whole_keys") == [(key,) for key in keys]


@pytest.mark.parametrize("format_name", ["JSON", "JSON_SR", "AVRO", "PROTOBUF", "DELIMITED"])
def test_inserted_keys_of_several_columns_pass_the_checks(broker, sql, format_name):
    name = f"own_{format_name.lower()}"
    declare(broker, sql, name, 'a int, "Mixed" text, PRIMARY KEY (a, "Mixed")', f"FORMAT = '{format_name}'")
    sql.execute(f"INSERT INTO {name} VALUES (0, 'x', 1), (2, 'y', 3)")
    assert rows(sql, f"SELECT * FROM {name}") == [(0, "x", 1), (2, "y", 3)]


def test_an_inserted_struct_key_can_have_a_null_field(broker, sql):
    declare(broker, sql, "own_struct", "k STRUCT<a int, b text> PRIMARY KEY", "FORMAT = 'JSON'")
    sql.execute("SET 'ksql.dialect' = 'ksqldb'; INSERT INTO own_struct VALUES (STRUCT(a := 1), 5)")
    assert rows(sql, "SELECT total FROM own_struct") == [(5,)]


def test_binary_numbers_need_no_warning(broker, registry, sql):
    produce(broker, "binary", (7).to_bytes(4))
    declare(broker, sql, "binary", "id int PRIMARY KEY")
    produce(broker, "binary", b"2026", b"{abc")
    declare(broker, sql, "large", "id bigint PRIMARY KEY", "VALUE_FORMAT = 'AVRO'")
    sql.execute("INSERT INTO large VALUES " + ", ".join(f"({number << 24}, 1)" for number in range(30)))
    for name, count in (("binary", 3), ("large", 30)):
        result = sql.execute(f"SELECT id FROM {name}")
        assert len(list(result)) == count
        assert "KEY_FORMAT" not in " ".join(result.warnings)


def test_json_keys_with_other_fields_are_reported(broker, sql):
    single, pair = ("shop text PRIMARY KEY", b'{"shop":"a"}'), ("shop text, till int, PRIMARY KEY (shop, till)", b'{"shop":"a","till":1}')
    cases = [
        (*single, b'{"shop":"a","region":"eu"}', "shop = 'a'"),
        (*single, b'{"store":"a"}', "shop = 'a'"),
        (*pair, b'{"shop":"a"}', "shop = 'a' AND till = 1"),
        ("k STRUCT<shop text> PRIMARY KEY", b'{"shop":"a"}', b'{"shop":"a","region":"eu"}', "total = 1"),
    ]
    for number, (columns, key, later_key, condition) in enumerate(cases):
        name = f"fields{number}"
        produce(broker, name, key)
        declare(broker, sql, name, columns)
        assert len(rows(sql, f"SELECT * FROM {name}")) == 1
        produce(broker, name, key, later_key, key)
        assert_reported(sql, name, "instead of", condition)
    produce(broker, "lacking", single[1])
    with pytest.raises(SqlError, match=r"have the fields \(shop\), but the key columns are \(shop, till\)"):
        declare(broker, sql, "lacking", pair[0])
    declare(broker, sql, "nulls", pair[0], "FORMAT = 'JSON'")
    produce(broker, "nulls", pair[1], b'{"TILL":null,"shop":"b"}')
    assert rows(sql, "SELECT shop, till FROM nulls") == [("a", 1), ("b", None)]


def test_avro_keys_with_other_fields_are_reported(broker, registry, sql):
    cases = [
        ("(shop text PRIMARY KEY, total int)", {"shop": "a"}, {"shop": "a", "region": "eu"}),
        ("(shop text PRIMARY KEY, total int)", {"shop": "a"}, {"store": "a"}),
        ("(shop text, till text, total int, PRIMARY KEY (shop, till))", {"shop": "a", "till": "b"}, {"shop": "a"}),
        ("", {"shop": "a"}, {"shop": "a", "region": "eu"}),
    ]
    for number, (columns, key, later_key) in enumerate(cases):
        name = f"evolved{number}"
        value = avro(registry, name, "value", {"total": 1})
        produce(broker, name, avro(registry, name, "key", key), value=value)
        sql.execute(f"CREATE TABLE {name} {columns} WITH (KAFKA_TOPIC = '{name}', FORMAT = 'AVRO')")
        assert len(rows(sql, f"SELECT * FROM {name}")) == 1
        produce(broker, name, avro(registry, name, "key", later_key), value=value)
        assert_reported(sql, name, "instead of", "total = 1")


def test_an_avro_key_can_rename_its_field_with_an_alias(broker, registry, sql):
    produce(broker, "aliased", avro(registry, "aliased", "key", {"shop": "a"}))
    declare(broker, sql, "aliased", "shop text PRIMARY KEY")
    produce(broker, "aliased", avro(registry, "aliased", "key", {"store": "b"}, store=["shop"]))
    assert rows(sql, "SELECT shop FROM aliased") == [("a",), ("b",)]


def test_an_avro_record_is_not_a_bare_text(broker, registry, sql):
    declare(broker, sql, "bare", "shop text PRIMARY KEY", "KEY_FORMAT = 'AVRO', VALUE_FORMAT = 'JSON'")
    produce(broker, "bare", avro(registry, "elsewhere", "key", {"shop": "a"}))
    assert_reported(sql, "bare", "bare value", "shop = 'a'")


def test_the_advice_for_a_key_with_a_schema_and_a_payload_works(broker, sql):
    schema = {"type": "struct", "fields": [{"field": "shop", "type": "string"}]}
    key = json.dumps({"schema": schema, "payload": {"shop": "berlin"}}).encode()
    declare(broker, sql, "connect", "shop text PRIMARY KEY")
    produce(broker, "connect", key, value=b'{"before":null,"after":{"shop":"berlin","total":1},"source":{},"op":"c"}')
    statement = "CREATE TABLE events (shop text PRIMARY KEY, total int) WITH (KAFKA_TOPIC = 'connect', VALUE_FORMAT = 'JSON'{})"
    for failing in ("SELECT * FROM connect", statement.format("")):
        with pytest.raises(SqlError, match="ENVELOPE = 'DEBEZIUM'"):
            rows(sql, failing)
    sql.execute(statement.format(", ENVELOPE = 'DEBEZIUM'"))
    assert rows(sql, "SELECT * FROM events") == [("berlin", 1)]


def test_the_ksqldb_dialect_checks_no_keys(broker, settings, tmp_path):
    produce(broker, "unchecked", b'{"id":1}')
    with sql_server(broker.bootstrap, tmp_path, settings) as server, connect(server.url) as sql:
        options = "WITH (KAFKA_TOPIC = 'unchecked', VALUE_FORMAT = 'JSON'"
        sql.execute(f"CREATE TABLE numbers (id BIGINT PRIMARY KEY, total INT) {options});")
        sql.execute(f"CREATE TABLE pairs (id INT PRIMARY KEY, b INT PRIMARY KEY, total INT) {options}, KEY_FORMAT = 'JSON');")
        assert rows(sql, "SELECT id FROM numbers;") == [(int.from_bytes(b'{"id":1}'),)]
        assert rows(sql, "SELECT id, b FROM pairs;") == [(1, None)]
