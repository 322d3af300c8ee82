"""What `odradek sql definition` prints and rejects. The recipes in examples/ run its output in the engines."""

import ast
import json

import pytest

from odradek.changes.catalog import CatalogColumn, CatalogTable, TableStatus
from odradek.changes.record_layout import Encoding, LayoutColumn, RecordLayout
from odradek.changes.rows import RowType
from odradek.cli.main import main
from odradek.cli.problems import CommandFailed
from odradek.cli.sql.definition.access import cluster_access, placeholders
from odradek.cli.sql.definition.avro_meanings import field_meanings
from odradek.cli.sql.definition.columns import without_columns
from odradek.cli.sql.definition.flink import flink_definition
from odradek.cli.sql.definition.spark import spark_definition
from odradek.sql import SqlError
from odradek.sql.serving.sessions.record_layouts import table_layout
from tests.sql.runtime.databases.test_source_statements import platform as platform
from tests.sql.runtime.databases.test_source_statements import shop as shop

pytestmark = pytest.mark.timeout(300)

PLAIN = cluster_access("kafka:9092", "http://registry:8081", {}, {})


def decimal(precision, scale):
    return {"type": "bytes", "logicalType": "decimal", "precision": precision, "scale": scale}


def event_schema(**types):
    row = {"type": "record", "name": "Value", "fields": [{"name": name, "type": kind} for name, kind in types.items()]}
    fields = {"before": ["null", row], "after": ["null", "Value"], "op": "string"}
    return json.dumps({"type": "record", "name": "Envelope", "fields": [{"name": name, "type": kind} for name, kind in fields.items()]})


def described(prefix="shop", name="orders", **changes):
    columns = CatalogColumn("id", "id", "integer"), CatalogColumn("amount", "amount", "numeric(12,2)")
    fields = {"status": TableStatus.READY, "columns": columns, "value_schema": event_schema(id="int", amount=decimal(64, 2))} | changes
    return CatalogTable("public", name, f"{prefix}.public.{name.replace(' ', '_')}", key=("id",), **fields)


def json_layout(*columns):
    return RecordLayout("sales", "SALES", "", False, columns)


def constants(module):
    assignments = (node for node in ast.parse(module).body if isinstance(node, ast.Assign))
    return {node.targets[0].id: ast.literal_eval(node.value) for node in assignments}


@pytest.fixture
def definition(platform, capsys, monkeypatch, tmp_path):
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))

    def run(*words):
        addresses = ["-b", platform.bootstrap, "--server", platform.servers[0].url, "--registry", platform.registry.url]
        code = main(["sql", "definition", *words, *addresses])
        return code, *capsys.readouterr()

    return run


def test_the_command_prints_a_table_and_a_view(shop, definition):
    shop.create(described(shop.name, "Order Lines", status=TableStatus.SNAPSHOTTING))
    code, flink, warning = definition(f'{shop.name}."Order Lines"', "--for", "flink")
    assert (code, "is not complete yet" in warning) == (0, True)
    assert "reads a renamed column as NULL" in warning
    assert "CREATE TEMPORARY VIEW `Order Lines`" in flink
    assert "'properties.isolation.level' = 'read_committed'" in flink

    shop.run("CREATE STREAM @_sales (day DATE, cents INT) WITH (KAFKA_TOPIC = '@_sales', FORMAT = 'JSON', PARTITIONS = 1)")
    shop.run("CREATE MATERIALIZED VIEW @_daily WITH (ENCODING = 'KSQLDB') AS SELECT day, sum(cents) AS total FROM @_sales GROUP BY day")
    assert constants(definition(f"{shop.name}_daily", "--for", "spark")[1])["COLUMNS"] == {
        "day": ("DAY", "days", "DATE", False),
        "total": ("TOTAL", "plain", "BIGINT", False),
    }
    assert list(shop.run("DESCRIBE RECORDS OF @_daily")) == [("day", "DAY", "date", "days", None), ("total", "TOTAL", "int", "plain", None)]

    shop.run("CREATE MATERIALIZED VIEW @_framed WITH (FORMAT = 'JSON_SR') AS SELECT count(*) AS n FROM @_sales")
    for relation, message in {
        f"{shop.name}_framed": "cannot read the format JSON_SR",
        f"{shop.name}_sales": "neither a table of CREATE SOURCE nor a materialized view",
        f"{shop.name}.absent": "No followed table or materialized view",
        f"{shop.name}_daily; DROP STREAM {shop.name}_sales": "is not the name of a relation",
    }.items():
        code, printed, error = definition(relation, "--for", "flink")
        assert (bool(code), printed, message in error) == (True, "", True), error


@pytest.mark.parametrize(
    ("context", "expected"),
    [
        ({"sasl.mechanism": "SCRAM-SHA-512", "ssl.truststore.password": "hunter2"}, ["KAFKA_CA_FILE", "KAFKA_PASSWORD", "KAFKA_USER"]),
        (
            {"sasl.mechanism": "OAUTHBEARER", "sasl.oauthbearer.token.endpoint.url": "https://me:hunter2@idp/token?secret=hunter2"},
            ["KAFKA_JAAS_CONFIG", "KAFKA_PASSWORD", "KAFKA_USER"],
        ),
        ({"security.protocol": "SSL", "ssl.keystore.key": "hunter2"}, ["KAFKA_KEY_FILE", "KAFKA_PASSWORD", "KAFKA_USER"]),
    ],
)
def test_a_secured_cluster_has_placeholders_instead_of_secrets(context, expected):
    context = {"security.protocol": "SASL_SSL", "sasl.jaas.config": 'Module required password="hunter2";'} | context
    access = cluster_access(
        "kafka:9092", "https://me:hunter2@one:8081,https://me:hunter2@two", context, {"basic.auth.user.info": "hunter2"}
    )
    layout = table_layout(described(), "postgresql")
    for text in (flink_definition(layout, access, "orders"), spark_definition(layout, access)):
        assert ("hunter2" in text, "https://one:8081,https://two" in text, placeholders(text)) == (False, True, expected)


def test_names_stay_text():
    name = 'a`b\'c"""\\ # SETTINGS; -- é'
    layout = json_layout(LayoutColumn(name, name), LayoutColumn("_KEY", "Record_Key"))
    settings = constants(spark_definition(layout, PLAIN))
    assert (list(settings["COLUMNS"]), settings["KEY"]) == ([name, "_KEY"], "_key_")
    flink, quoted = flink_definition(layout, PLAIN, name), name.replace("`", "``")
    assert (flink.count(f"`{quoted}`"), flink.count(name), "PRIMARY KEY (`record_key_`)" in flink) == (4, 0, True)


@pytest.mark.parametrize(
    ("engine", "column", "reason"),
    [
        ("flink", LayoutColumn("a\nb", "a\nb"), "line break"),
        ("flink", LayoutColumn("days", "DAYS", RowType("list", item=RowType("date")), Encoding.DAYS), "items of an array"),
        ("spark", LayoutColumn("ID", "ID"), "ignores case"),
        ("spark", LayoutColumn("huge", "HUGE", RowType("list", item=RowType("decimal", precision=39, scale=0))), "only 38 digits"),
    ],
)
def test_a_column_that_an_engine_cannot_read_is_named_and_can_be_omitted(engine, column, reason):
    def printed(*omitted):
        layout = without_columns(json_layout(LayoutColumn("id", "id"), column), omitted)
        return flink_definition(layout, PLAIN, "sales") if engine == "flink" else spark_definition(layout, PLAIN)

    with pytest.raises(CommandFailed) as raised:
        printed()
    assert (repr(column.name) in str(raised.value), reason in raised.value.why) == (True, True)
    assert printed(column.name)
    with pytest.raises(CommandFailed, match="has no column 'other'"):
        printed("other")


@pytest.mark.parametrize(
    ("changes", "problem"),
    [
        ({"unpublished": ("amount",)}, "PUBLISH_DEFAULTS"),
        ({"status": TableStatus.REPAIRING, "filling": ("amount",)}, "Retry"),
        ({"status": TableStatus.BLOCKED, "filling": ("amount",), "problem": "it has NaN"}, "it has NaN"),
    ],
)
def test_a_column_whose_values_the_topic_lacks_cannot_be_read(changes, problem):
    identifier, amount = table_layout(described(**changes), "postgresql").columns
    assert (identifier.problem, problem in amount.problem) == ("", True)


@pytest.mark.parametrize("changes", [{"status": TableStatus.BLOCKED}, {"status": TableStatus.DROPPED}, {"children": ("public.rush",)}])
def test_a_topic_that_differs_from_its_table_is_rejected(changes):
    with pytest.raises(SqlError, match=r"The topic shop\.public\.orders"):
        table_layout(described(**changes), "postgresql")


def test_spark_tells_a_wider_column_from_one_with_another_meaning():
    def meaning(kind):
        return field_meanings(event_schema(value=["null", kind]), True)

    def time(name):
        return {"type": "long", "connect.name": f"io.debezium.time.{name}"}

    assert (meaning("int"), meaning(decimal(12, 2))) == (meaning("long"), meaning(decimal(64, 2)))
    others = ["long", "string", "bytes", decimal(12, 2), decimal(12, 4), time("Timestamp"), time("MicroTimestamp")]
    assert len({meaning(kind)["value"] for kind in others}) == len(others)
