"""A snapshot and its stream have the same rows and columns, or the task reports why not."""

import random
from collections import Counter

import pytest

from odradek.connect import ConnectError, try_sink
from odradek.connect.cdc.mysql.statements import written_tables
from odradek.connect.cdc.postgres import shared_keys
from odradek.connect.connectors.jdbc.debezium_sink import DebeziumJdbcSink
from odradek.connect.data.losses import counting_losses
from tests.connect.cdc.test_cdc_recovery import only_mariadb, only_postgres, polled
from tests.connect.cdc.test_cdc_recovery import server as server
from tests.connect.cdc.test_cdc_recovery import servers as servers
from tests.connect.cdc.test_cdc_recovery import shop as shop
from tests.connect.cdc.test_cdc_streaming import ids, start, through
from tests.connect.connectors.test_round_trip import converted
from tests.sampling import random_seed

pytestmark = pytest.mark.timeout(240)

LARGE = "(SELECT string_agg(md5(n::text), '') FROM generate_series(1, 500) n)"


@only_postgres
@pytest.mark.parametrize("existing", [False, True])
def test_a_filtered_publication_includes_future_partitions(shop, existing):
    shop.sql("CREATE TABLE t (id INT PRIMARY KEY) PARTITION BY LIST (id)", "CREATE TABLE t1 PARTITION OF t FOR VALUES IN (1)")
    shop.sql("INSERT INTO t VALUES (1)", *[f"CREATE PUBLICATION {shop.name} FOR TABLE t1"] * existing)
    shop.configure(publication_name=shop.name, publication_autocreate_mode="filtered", table_include_list=f"{shop.name}.t.*")
    shop.read(1)
    shop.sql("CREATE TABLE t2 PARTITION OF t FOR VALUES IN (2)", "INSERT INTO t VALUES (2)")
    assert ids(shop.read(1)) == [2]


@only_postgres
@pytest.mark.parametrize(
    ("members", "expected"),
    [
        ("t1 (id, a) WHERE (id % 2 = 1), t2 (id, a) WHERE (id % 2 = 0)", [1, 12, 3, 14]),
        ("t (id, a) WHERE (id % 2 = 1) WITH (publish_via_partition_root)", [1, 11, 3, 13]),
    ],
)
def test_a_snapshot_applies_the_filters_of_the_publication(shop, members, expected):
    shop.sql(
        "CREATE TABLE t (id INT PRIMARY KEY, a INT DEFAULT 7, secret INT DEFAULT 8) PARTITION BY RANGE (id)",
        "CREATE TABLE t1 PARTITION OF t FOR VALUES FROM (0) TO (10)",
        "CREATE TABLE t2 PARTITION OF t DEFAULT",
        f"CREATE PUBLICATION {shop.name} FOR TABLE {members}",
        "INSERT INTO t VALUES (1), (2), (11), (12)",
    )
    shop.configure(publication_name=shop.name, record_format="debezium")
    records = shop.read(2)
    shop.sql("INSERT INTO t VALUES (3), (4), (13), (14)")
    assert [one.value["after"] for one in records + shop.read(2)] == [{"id": number, "a": 7} for number in expected]


def partitions_in(caplog, message):
    return [name.partition(".")[2] for one in caplog.records if message in one.message for name in one.tables.split(", ")]


@only_postgres
@pytest.mark.parametrize("is_running", [True, False])
def test_rows_that_move_with_a_partition_are_reported(shop, caplog, is_running):
    shop.sql("CREATE TABLE t (id INT PRIMARY KEY) PARTITION BY LIST (id)", "CREATE TABLE t0 PARTITION OF t FOR VALUES IN (0)")
    shop.sql("INSERT INTO t VALUES (0)")
    shop.configure(status_update_interval_ms="10")
    shop.read(1)
    changes = (
        "BEGIN",
        "CREATE TABLE created PARTITION OF t FOR VALUES IN (1)",
        "INSERT INTO t VALUES (1)",
        "CREATE TABLE empty (LIKE t)",
        "ALTER TABLE t ATTACH PARTITION empty FOR VALUES IN (2)",
        "CREATE TABLE filled (LIKE t)",
        "INSERT INTO filled VALUES (3)",
        "ALTER TABLE t ATTACH PARTITION filled FOR VALUES IN (3)",
        "COMMIT",
    )
    shop.sql(*(() if is_running else changes))
    with shop.running() as poll:
        shop.sql(*(changes if is_running else ()))
        polled(poll, lambda _: "were attached" in caplog.text)
        shop.sql("ALTER TABLE t DETACH PARTITION t0")
        polled(poll, lambda _: "were removed" in caplog.text)
    assert (partitions_in(caplog, "were attached"), partitions_in(caplog, "were removed")) == (["filled"], ["t0"])


def create_partitions(shop, count):
    shop.sql("CREATE TABLE t (id INT PRIMARY KEY, note TEXT) PARTITION BY LIST (id)")
    shop.sql(*(f"CREATE TABLE t{number} PARTITION OF t FOR VALUES IN ({number})" for number in range(count)), "INSERT INTO t VALUES (0)")


def changed(shop, *statements):
    """Runs the statements while the task is stopped, and then the task until it has a new offset."""
    shop.sql(*statements, "UPDATE t SET id = 0 WHERE id = 0")
    assert ids(shop.read(1)) == [0]


@only_postgres
@pytest.mark.parametrize("record_format", ["legacy", "debezium"])
def test_partitions_that_are_removed_during_a_stop_are_reported_once(shop, caplog, record_format):
    create_partitions(shop, 5)
    shop.configure(record_format=record_format, table_include_list=rf"{shop.name}\.t\d?")
    shop.read(1)
    [[dropped]] = shop.sql("SELECT 't2'::regclass::oid::bigint")
    shop.configure(table_include_list=rf"{shop.name}\.t[012]")
    changed(shop, "ALTER TABLE t DETACH PARTITION t1", "DROP TABLE t2", "ALTER TABLE t3 RENAME TO other", "VACUUM FULL t")
    changed(shop)
    assert partitions_in(caplog, "were removed") == ["t1", f"t (partition with OID {dropped})"]


@only_postgres
def test_a_running_task_stores_new_partitions_in_its_offsets(shop, caplog):
    create_partitions(shop, 1)
    shop.configure(status_update_interval_ms="10")
    shop.read(1)
    with shop.running() as poll:
        poll()
        shop.sql("CREATE TABLE t1 PARTITION OF t FOR VALUES IN (1)")
        polled(poll, lambda _: any(offset.get("partitions", "").count("=") == 2 for _, offset in shop.source.idle_offsets()))
        shop.offsets = shop.source.idle_offsets()
    changed(shop, "ALTER TABLE t DETACH PARTITION t1")
    assert partitions_in(caplog, "were removed") == ["t1"]


@only_postgres
def test_an_offset_without_the_catalog_stays_valid(shop, caplog, monkeypatch):
    monkeypatch.setattr("odradek.connect.cdc.postgres.source.CATALOG_FIELD_BYTES_MAX", 5)
    create_partitions(shop, 2)
    shop.read(1)
    assert {one.field for one in caplog.records if "too many tables" in one.message} == {"partitions", "toast_tables"}
    monkeypatch.undo()
    caplog.clear()
    changed(shop, "DROP TABLE t1")
    assert caplog.text == ""


@only_postgres
@pytest.mark.parametrize("is_running", [True, False])
def test_a_table_that_was_unlogged_is_reported_once(shop, caplog, is_running):
    start(shop, "id INT PRIMARY KEY, note TEXT", "0, 'a'")
    shop.configure(status_update_interval_ms="10")
    unlogged = ("BEGIN", "ALTER TABLE t SET UNLOGGED", "INSERT INTO t VALUES (1)", "ALTER TABLE t SET LOGGED", "COMMIT", "VACUUM FULL t")
    if is_running:
        with shop.running() as poll:
            shop.sql(*unlogged)
            polled(poll, lambda _: "were rewritten" in caplog.text)
            shop.sql("INSERT INTO t VALUES (2)")
            last = polled(poll, bool)[-1]
            shop.offsets = [(last.source_partition, last.source_offset)]
    else:
        changed(shop, *unlogged)
    changed(shop)
    assert partitions_in(caplog, "were rewritten") == ["t"]


@only_postgres
def test_maintenance_is_not_reported_as_a_rewrite(shop, caplog):
    start(shop, "id INT PRIMARY KEY, note TEXT", f"0, {LARGE}")
    changed(shop, "VACUUM FULL t", "CLUSTER t USING t_pkey", "REINDEX TABLE CONCURRENTLY t", "ALTER TABLE t ADD n INT DEFAULT 1")
    shop.sql("TRUNCATE t", "INSERT INTO t VALUES (0)")
    assert (ids(shop.read(1)), partitions_in(caplog, "were rewritten")) == ([0], [])


@only_postgres
def test_row_security_stops_a_snapshot_unless_it_hides_nothing(shop):
    start(shop)
    role, shop.offsets = shop.name, ()
    shop.sql(f"CREATE ROLE {role} LOGIN REPLICATION", f"GRANT USAGE ON SCHEMA {shop.name} TO {role}", f"GRANT SELECT ON t TO {role}")
    shop.sql("ALTER TABLE t ENABLE ROW LEVEL SECURITY", "CREATE POLICY few ON t USING (id > 0)")
    shop.configure(database_user=role)
    with pytest.raises(ConnectError, match="BYPASSRLS"):
        shop.read(1)
    shop.sql(f"CREATE POLICY everything ON t TO {role} USING (true)")
    assert ids(shop.read(1)) == [0]


@only_postgres
@pytest.mark.parametrize("is_snapshot", [True, False])
@pytest.mark.parametrize(("generation", "columns"), [("GENERATED ALWAYS AS (n + 1) STORED", ""), ("DEFAULT 0", "(id, n)")])
def test_a_key_column_that_is_not_streamed_fails_the_task(shop, is_snapshot, generation, columns):
    shop.sql(f"CREATE TABLE t (id INT, n INT, login INT {generation}, PRIMARY KEY (id, login))")
    shop.sql(f"CREATE PUBLICATION {shop.name} FOR TABLE t {columns}")
    shop.configure(publication_name=shop.name, snapshot_mode="initial" if is_snapshot else "no_data")
    shop.read(0)
    shop.sql("INSERT INTO t VALUES (1, 2)")
    with pytest.raises(ConnectError, match="lack the key column login"):
        shop.read(1)
    shop.configure(message_key_columns=f"{shop.name}.t:id,n")
    assert shop.read(1)[0].key == {"id": 1, "n": 2}


@only_postgres
def test_an_unchanged_large_value_is_reported_or_read_again(shop, caplog):
    large = start(shop, "id INT PRIMARY KEY, body TEXT", f"0, {LARGE}").value["after"]["body"]
    losses = Counter()
    with counting_losses(lambda reason, count: losses.update({reason: count})):
        shop.sql("UPDATE t SET id = 1")
        shop.read(3)
        shop.configure(unavailable_value_mode="reselect")
        shop.sql("UPDATE t SET id = 2")
        assert shop.read(3)[-1].value["after"] == {"id": 2, "body": large}
    assert (losses, caplog.text.count("as a placeholder")) == ({"unavailable-value": 1}, 1)


@only_postgres
@pytest.mark.parametrize("bytes_max", [1_000, shared_keys.TRACKED_BYTES_MAX])
def test_rows_that_exchange_deferrable_keys_all_remain(shop, monkeypatch, bytes_max):
    monkeypatch.setattr(shared_keys, "TRACKED_BYTES_MAX", bytes_max)
    print("seed", seed := random_seed())
    rng = random.Random(seed)
    records = [start(shop, "id INT PRIMARY KEY DEFERRABLE INITIALLY DEFERRED, n INT", "0, 0")]
    shop.sql("ALTER TABLE t REPLICA IDENTITY FULL", "INSERT INTO t SELECT n, n FROM generate_series(1, 5) n")
    # The row 0 never moves, but the others visit its key.
    moves = [(rng.randint(1, 5), rng.randrange(6)) for _ in range(15)] + list(enumerate(rng.sample(range(1, 6), 5), 1))
    shop.sql("BEGIN", *(f"UPDATE t SET id = {key} WHERE n = {row}" for row, key in moves), "COMMIT")
    shop.sql("UPDATE t SET id = 3 - id WHERE id IN (1, 2)", "INSERT INTO t VALUES (99, 99)")
    while 99 not in ids(records):
        records += shop.read(1, keep=rng.randint(10, 30))
    latest = {one.key["id"]: one.value and one.value["after"] for one in records}
    assert sorted([*row.values()] for row in latest.values() if row) == shop.sql("SELECT * FROM t ORDER BY id")


def define_lookalike(shop, name):
    """A base type that stores its text, and so prints what the extension's type of that name would."""
    shop.sql(
        f"CREATE TYPE {name}",
        f"CREATE FUNCTION {name}_in(cstring) RETURNS {name} LANGUAGE internal IMMUTABLE STRICT AS 'textin'",
        f"CREATE FUNCTION {name}_out({name}) RETURNS cstring LANGUAGE internal IMMUTABLE STRICT AS 'textout'",
        f"CREATE TYPE {name} (INPUT = {name}_in, OUTPUT = {name}_out, LIKE = text, DELIMITER = '{':' if 'geo' in name else ','}')",
    )


POINT = "0101000020e6100000000000000000f03f0000000000000040"
SPATIAL = {"wkb": bytes.fromhex(POINT), "srid": 4326}
EXTENSION_VALUES = {
    "vector": ("[1.5,-2.25]", [1.5, -2.25]),
    "halfvec": ("[0.5]", [0.5]),
    "sparsevec": ("{1:1.5,3:2.5}/5", {"dimensions": 5, "vector": {1: 1.5, 3: 2.5}}),
    "geometry": (POINT, SPATIAL | {"extensions": None}),
    "geography": (POINT, SPATIAL),
    "geography[]": (f"{{{POINT}:NULL}}", [SPATIAL, None]),
}


@only_postgres
def test_extension_types_follow_debezium_in_new_connectors_only(shop, server):
    """It uses pgvector and PostGIS if the server has them."""
    if len(shop.sql("SELECT 1 FROM pg_available_extensions WHERE name IN ('vector', 'postgis')")) == 2:
        shop.sql("CREATE EXTENSION vector", "CREATE EXTENSION postgis")
    else:
        for name in list(EXTENSION_VALUES)[:-1]:
            define_lookalike(shop, name)
    columns = "id INT PRIMARY KEY, " + ", ".join(f"c{index} {kind} NOT NULL" for index, kind in enumerate(EXTENSION_VALUES))
    texts, values = zip(*EXTENSION_VALUES.values(), strict=True)
    records = [start(shop, columns, ", ".join(["0", *map(repr, texts)]))]
    shop.sql(f"CREATE TABLE copied ({columns})", "UPDATE t SET id = 1")
    records += shop.read(3)
    assert [tuple(one.value["after"].values())[1:] for one in (records[0], records[-1])] == [values, values]

    config = {"connection.url": server.jdbc_url, "collection.name.format": f"{shop.name}.copied"}
    for converter in ("Avro", {}, {"value.converter": "JsonConverter"}):
        received = converted(records[-1:], converter) if converter == "Avro" else through(records[-1:], converter)
        assert try_sink(DebeziumJdbcSink, config, list(received)).reported == []
        assert shop.sql("DELETE FROM copied r RETURNING r::text") == shop.sql("SELECT t::text FROM t")

    ((partition, released),) = shop.offsets
    del released["extension_types"]
    shop.sql("UPDATE t SET id = id")
    assert shop.read(1)[0].value["after"]["c0"] == texts[0]
    shop.offsets = shop.connector.replace_offset(partition, released, None)
    assert shop.read(1)[0].value["after"]["c0"] == texts[0]


@pytest.mark.parametrize(
    ("sql", "is_written"),
    [
        ("REPLACE INTO `percona`.`checksums` (db, t) SELECT 'd', 't' FROM `d`.`t` /*checksum*/", False),
        ("UPDATE percona.checksums SET crc = (SELECT 1 FROM t) WHERE tbl = 't'", False),
        ("DELETE FROM sums WHERE n IN (SELECT n FROM t)", False),
        ("WITH x AS (SELECT replace(a, 1, 2) FROM t) UPDATE sums SET n = 1", False),
        ("INSERT INTO other.t VALUES (1)", False),
        ("ANALYZE TABLE t", False),
        ("UPDATE sums JOIN t USING (id) SET sums.n = IF(t.a = 1, 2, 3), d.sums.m = 'x, t.a = 1' WHERE t.a = 2", False),
        ("UPDATE t, sums AS s SET s.n = t.a", False),
        ("DELETE s.* FROM sums s LEFT JOIN t ON t.id = s.id WHERE t.id IS NULL", False),
        ("DELETE QUICK FROM sums USING t, sums", False),
        ("UPDATE sums JOIN t USING (id) SET sums.n = 1, a = 2", True),
        ("UPDATE sums s, d.t AS `x y` SET s.n = (1, 2) = (3, 4), `x y`.a := 2", True),
        ("UPDATE t sums, sums t SET sums.a = 1", True),
        ("UPDATE t PARTITION (p0) a, sums SET a.n = 1", True),
        ("UPDATE sums, t SET sums.n = '\\', t.a = ''", True),
        ("DELETE sums, d.t.* FROM sums JOIN d.t USING (id)", True),
        ("DELETE FROM sums, a USING sums JOIN t a", True),
        ("DELETE HISTORY FROM t", True),
        ("INSERT /* x */ LOW_PRIORITY IGNORE `D` . `t`(a) VALUES (1)", True),
        ("INSERT /*!50000 IGNORE */ INTO t SET a = 1", True),
        ("UPDATE sums JOIN (u, t) ON x = ' set ' SET t.a = 1", True),
        ("DELETE a.* FROM (SELECT 1 WHERE 1) b, t a WHERE 1", True),
        ("WITH x AS (SELECT 1) DELETE FROM t", True),
        ("SET STATEMENT max_statement_time = 1 FOR UPDATE t SET a = 1", True),
    ],
)
def test_a_statement_that_reads_a_table_does_not_count_as_its_change(sql, is_written):
    assert (("d", "t") in written_tables(sql, "d")) is is_written


@only_mariadb
def test_maintenance_does_not_stop_capture(shop):
    start(shop)
    shop.sql("CREATE TABLE sums (n BIGINT)", "SET binlog_format = STATEMENT", "SET @crc = 1")
    shop.sql("REPLACE INTO sums SELECT BIT_XOR(CRC32(id)) + @crc FROM t", "ANALYZE TABLE t", "OPTIMIZE TABLE t", "FLUSH TABLES t")
    shop.sql("SET binlog_format = ROW", "INSERT INTO t VALUES (1)")
    assert ids(shop.read(1)) == [1]


@only_mariadb
@pytest.mark.parametrize(
    ("definition", "write"),
    [
        ("TRIGGER copy AFTER INSERT ON other FOR EACH ROW INSERT INTO t VALUES (NEW.id)", "INSERT INTO other VALUES ({})"),
        ("VIEW v AS SELECT * FROM t", "INSERT INTO v VALUES ({})"),
        ("FUNCTION f(n INT) RETURNS INT DETERMINISTIC BEGIN INSERT INTO t VALUES (n); RETURN n; END", "DO f({})"),
    ],
)
def test_an_indirect_change_in_statement_format_is_reported_once(shop, caplog, definition, write):
    start(shop)
    shop.sql("CREATE TABLE other (id INT)", f"CREATE {definition}", "SET binlog_format = STATEMENT", write.format(1), write.format(2))
    shop.sql("SET binlog_format = ROW", "INSERT INTO t VALUES (3)")
    assert (ids(shop.read(1)), caplog.text.count("a session writes in statement format")) == ([3], 1)


@only_mariadb
def test_what_the_binlog_would_omit_is_reported_at_startup(shop, caplog):
    start(shop, "id INT PRIMARY KEY, parent INT, FOREIGN KEY (parent) REFERENCES t (id) ON DELETE CASCADE", "0, NULL")
    assert [one.tables for one in caplog.records if "cascade" in one.message] == [f"{shop.name}.t"]
    shop.sql("SET GLOBAL log_bin_compress = ON")
    try:
        with pytest.raises(ConnectError, match="log_bin_compress=OFF"):
            shop.read(0)
    finally:
        shop.sql("SET GLOBAL log_bin_compress = OFF")
