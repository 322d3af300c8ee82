"""A new CDC connector publishes no value that its table lacks, and compacts no history unasked."""

from decimal import Decimal

import pytest

from odradek.changes.rows import TableName
from odradek.connect.cdc.common.envelope import UnconvertibleValue
from odradek.connect.cdc.common.settings import CdcSettings
from odradek.connect.cdc.postgres.source import PostgresChanges
from odradek.connect.cdc.repair.requirements import record_format
from odradek.connect.connectors.jdbc.debezium_sink import DebeziumJdbcSink
from odradek.connect.converters.choice import converter_for
from odradek.connect.copying.table_events import table_shape
from odradek.connect.core.upgrades import with_former_defaults
from odradek.connect.plugin.catalog import Catalog
from odradek.connect.plugin.harness import try_sink
from odradek.connect.plugin.settings import settings_from
from tests.connect.cdc import test_cdc_recovery
from tests.connect.cdc.catalog import followed
from tests.connect.cdc.catalog.followed import Followed
from tests.connect.cdc.catalog.test_table_catalog import registry as registry
from tests.connect.cdc.catalog.test_table_catalog import shop as shop
from tests.connect.cdc.catalog.test_table_catalog import worker as worker
from tests.connect.cdc.cdc_reads import LEGACY_LOG
from tests.connect.cdc.test_cdc_recovery import Shop, both, only_mariadb, only_postgres
from tests.connect.cdc.test_cdc_recovery import server as server
from tests.connect.cdc.test_cdc_recovery import servers as servers
from tests.support.database_server import DatabaseServer, missing_reason
from tests.support.odradek_node import free_port
from tests.support.polling import wait_until

pytestmark = [pytest.mark.timeout(240)]


@pytest.fixture
def plain(server, monkeypatch):
    """A connector without a worker, which has today's defaults but for its repairs."""
    # Its database must not get the name of a followed one.
    monkeypatch.setattr(test_cdc_recovery, "numbers", followed.numbers)
    shop = Shop(server)
    shop.config = {name: text for name, text in shop.config.items() if name not in LEGACY_LOG} | {"topic.repair": "false"}
    yield shop
    shop.connection.close()


@both
def test_a_connector_with_a_short_class_name_writes_debeziums_format(plain):
    plain.sql("CREATE TABLE t (id int PRIMARY KEY)", "INSERT INTO t VALUES (1)")
    plain.configure(connector_class="postgres-changes" if plain.is_postgres else "mysql-changes")
    assert "sequence" in plain.read(1)[0].value["source"]


@both
def test_a_former_connector_without_an_offset_keeps_the_format_of_its_class_name(plain):
    plain.sql("CREATE TABLE t (id int PRIMARY KEY)", "INSERT INTO t VALUES (1)")
    plain.configure(connector_class="postgres-changes" if plain.is_postgres else "mysql-changes")
    plain.config = dict(with_former_defaults(Catalog.installed().find(plain.config["connector.class"]), plain.config, 1))
    assert "sequence" not in plain.read(1)[0].value["source"]


ZONES = {
    "transforms": "zone",
    "transforms.zone.type": "io.debezium.transforms.TimezoneConverter",
    "transforms.zone.converted.timezone": "UTC",
}


@only_postgres
@pytest.mark.parametrize(
    ("settings", "missing"),
    [
        ({}, [None, None]),
        ({"value.converter": "JsonConverter", "value.converter.schemas.enable": "false", **ZONES}, [None, None]),
        ({"zero.substitutes": "true"}, [0, "new"]),
        *(
            ({"value.converter": name}, [None, None])
            for name in ("JsonConverter", "AvroConverter", "ProtobufConverter", "JsonSchemaConverter")
        ),
        ({"value.converter": "AvroConverter", "zero.substitutes": "true"}, [0, "new"]),
    ],
)
def test_a_delete_invents_no_value(shop, worker, registry, settings, missing):
    shop.sql("CREATE TABLE t (id int PRIMARY KEY, amount int NOT NULL, state text NOT NULL DEFAULT 'new')")
    shop.sql("INSERT INTO t VALUES (1, 25, 'paid')")
    topic, converter = f"{shop.name}.public.t", converter_for("value", settings, {"schema.registry.url": registry.url})

    def events():
        return [converter.read(topic, record.value, record.headers)[0] for record in shop.records(topic) if record.value]

    assert worker(f"PUT /connectors/{shop.name}/config", shop.plain_config() | settings)[0] == 201
    wait_until(events, "the snapshot")
    shop.sql("DELETE FROM t")
    wait_until(lambda: events()[-1]["op"] == "d", "the delete")
    worker(f"DELETE /connectors/{shop.name}")
    assert list(events()[-1]["before"].values()) == [1, *missing]


@only_postgres
def test_a_sources_copies_keep_not_null_and_its_schema_ignores_the_replica_identity(shop):
    shop.sql(
        "CREATE TABLE t (id int PRIMARY KEY, amount int NOT NULL, price numeric(5) NOT NULL, note text)", "INSERT INTO t VALUES (1, 2, 3)"
    )
    shop.start()
    table = shop.assert_equal("t")["t"]
    columns = table_shape(table, TableName("public", "t"), "postgresql").table.columns
    assert [column.name for column in columns if not column.is_nullable] == ["id", "amount"]
    shop.sql("DELETE FROM t", "ALTER TABLE t REPLICA IDENTITY FULL", "INSERT INTO t VALUES (2, 2, 3)")
    assert shop.assert_equal("t")["t"].value_schema == table.value_schema
    events = [shop._converter.read(table.topic, record.value, record.headers)[0] for record in shop.records(table.topic) if record.value]
    assert [event["before"] for event in events if event["op"] == "d"] == [{"id": 1, "amount": None, "price": None, "note": None}]


@only_postgres
def test_a_copy_keeps_the_months_of_an_interval(plain, server):
    columns = "(id int PRIMARY KEY, term interval, terms interval[])"
    plain.sql(f"CREATE TABLE t {columns}", f"CREATE TABLE copy {columns}", "INSERT INTO t VALUES (1, '1 mon', '{25:00:00}')")
    records = plain.read(1)
    plain.sql("INSERT INTO t VALUES (2, '-1 year 2 days -00:00:00.5', '{1 mon}')")
    records += plain.read(1)
    for offset, record in enumerate(records):
        record.partition, record.offset = 0, offset
    sink = {"connection.url": server.jdbc_url, "collection.name.format": f"{plain.name}.copy", "primary.key.mode": "record_key"}
    try_sink(DebeziumJdbcSink, sink | {"insert.mode": "upsert"}, records)
    query = "SELECT term::text, terms::text FROM {} ORDER BY id"
    assert plain.sql(query.format("copy")) == plain.sql(query.format("t"))


@only_postgres
def test_a_connector_whose_offset_has_microseconds_keeps_them(plain):
    plain.sql("CREATE TABLE t (id int PRIMARY KEY, term interval)", "INSERT INTO t VALUES (1, '1 s')")
    plain.configure(interval_handling_mode="numeric")
    plain.read(1)
    del plain.config["interval.handling.mode"]
    plain.sql("INSERT INTO t VALUES (2, '2 s')")
    assert plain.read(1)[0].value["after"]["term"] == 2_000_000


@only_mariadb
def test_a_zero_date_is_not_published_as_the_epoch(plain):
    plain.sql("SET sql_mode = ''", "CREATE TABLE t (id int PRIMARY KEY, day date NOT NULL)", "INSERT INTO t VALUES (1, '0000-00-00')")
    with pytest.raises(UnconvertibleValue, match=r"column\.text\.list"):
        plain.read(1)
    plain.configure(column_text_list=r".*\.day")
    assert plain.read(1)[0].value["after"]["day"] == "0000-00-00"


@both
@pytest.mark.parametrize("is_former", [False, True])
def test_a_source_publishes_null_for_an_odd_value_of_a_required_column(shop, is_former):
    kind, odd, zero = ("numeric(5, 2)", "'NaN'", Decimal(0)) if shop.is_postgres else ("date", "'0000-00-00'", 0)
    shop.sql(*["SET sql_mode = ''"] * (not shop.is_postgres), f"CREATE TABLE t (id int PRIMARY KEY, v {kind} NOT NULL)")
    shop.sql(f"INSERT INTO t VALUES (1, {odd})")
    shop.start(zero_substitutes=str(is_former))
    shop.settled()
    shop.sql(f"INSERT INTO t VALUES (2, {odd})")
    topic = shop.settled()["t"].topic
    rows = [shop._converter.read(topic, record.value, record.headers)[0]["after"] for record in shop.records(topic)]
    assert {(row["id"], row["v"]) for row in rows} == {(number, zero if is_former else None) for number in (1, 2)}


def test_old_rows_are_right_with_an_unvalidated_not_null_constraint_and_a_new_virtual_column(broker, worker, registry):
    if reason := missing_reason("postgresql", is_latest=True):
        pytest.skip(reason)
    with DatabaseServer("postgresql", is_latest=True) as latest:
        shop = Followed(latest, broker.bootstrap, worker, registry.url)
        try:
            shop.sql("CREATE TABLE t (id int PRIMARY KEY, email text)", "INSERT INTO t VALUES (1, NULL), (2, 'b')")
            shop.sql("ALTER TABLE t ADD CONSTRAINT has_email NOT NULL email NOT VALID")
            assert any("SET EXPRESSION" in effect["problem"] for effect in shop.check()["effects"])
            shop.start()
            shop.assert_equal("t")
            shop.sql(
                "UPDATE t SET email = 'a' WHERE id = 1", "ALTER TABLE t VALIDATE CONSTRAINT has_email", "INSERT INTO t VALUES (3, 'c')"
            )
            shop.assert_equal("t")
            shop.sql("ALTER TABLE t ADD twice int GENERATED ALWAYS AS (id * 2) VIRTUAL")
            assert [column.name for column in shop.assert_equal("t")["t"].columns if not column.problem] == ["id", "email", "twice"]
        finally:
            worker(f"DELETE /connectors/{shop.name}?purge=true&force=true")
            shop.connection.close()


def test_repair_must_be_chosen_if_it_conflicts_with_a_setting_or_with_an_existing_history(broker, worker):
    config = {
        "connector.class": "postgres-changes", "database.hostname": "127.0.0.1", "database.port": str(free_port()), "database.user": "u",
        "database.dbname": "d", "topic.prefix": "audit",
    }  # fmt: skip

    def create(settings):
        status, body = worker("POST /connectors", {"name": "audit", "config": config | settings, "initial_state": "STOPPED"})
        worker("DELETE /connectors/audit")
        return "" if status == 201 else body["message"]

    assert create({}) == ""
    assert "topic.repair=false" in create({"snapshot.mode": "no_data"})
    broker.create_topic("audit.public.orders").send("an event", key="1")
    assert "compact the existing history of audit.public.orders" in create({})
    assert [create({"topic.repair": choice}) for choice in ("true", "false")] == ["", ""]


@pytest.mark.parametrize("revision", [0, 1])
def test_former_defaults_start_no_repair(revision):
    config = {"database.hostname": "h", "database.user": "u", "database.dbname": "d", "transforms.t.type": "TimescaleDb"}
    former = with_former_defaults(PostgresChanges, config, revision)
    settings = settings_from(PostgresChanges.settings_class, former)
    assert (settings.topic_repair, settings.zero_substitutes, former["transforms.t.database.sslmode"]) == (False, True, "prefer")
    assert settings.interval_handling_mode == "numeric"
    assert record_format(CdcSettings(), former, {}) == record_format(CdcSettings(), config, {})
