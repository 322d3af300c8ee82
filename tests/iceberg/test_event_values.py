"""The dates, decimals and timestamps of change events are stored as their values."""

from datetime import UTC, date, datetime

import pytest

from odradek.iceberg import event_columns
from odradek.iceberg.registered_values import RegisteredValues
from odradek.iceberg.topic_writer import TopicKeeping
from odradek.serde.avro_serde import AvroSerde
from odradek.serde.registry_client import RegistryClient
from odradek.tables.copy_audit import EXACT_PROPERTY
from odradek.tables.layout import Form
from odradek.testing import Kafka
from tests.iceberg.test_keyed_tables import Writer, event
from tests.registry.registry_server import RegistryServer
from tests.tables.test_iceberg_table import opened

ZONED = {"type": "string", "connect.name": "io.debezium.time.ZonedTimestamp"}
LOCAL = {"type": "long", "connect.name": "io.debezium.time.MicroTimestamp"}
DATE = {"type": "int", "connect.name": "io.debezium.time.Date"}
NUMERIC = {
    "type": "record",
    "name": "VariableScaleDecimal",
    "connect.name": "io.debezium.data.VariableScaleDecimal",
    "fields": [{"name": "scale", "type": "int"}, {"name": "value", "type": "bytes"}],
}
TEXT, INSTANT = "2026-03-05T03:04:05.120000Z", datetime(2026, 3, 5, 3, 4, 5, 120_000, UTC)


@pytest.fixture(scope="module")
def registry():
    with Kafka() as kafka, RegistryServer(kafka.bootstrap) as server, RegistryClient(server.url) as client:
        yield client


def change(registry, key, **columns):
    """Each column is a pair of its Avro type and its value."""

    def record(name, **fields):
        return {"type": "record", "name": name, "fields": [{"name": field, "type": ["null", kind]} for field, kind in fields.items()]}

    row = record("Value", id="int", **{name: kind for name, (kind, _) in columns.items()})
    envelope = record("Envelope", before=row, after="Value", source=record("Source", table="string"), op="string")
    after = {"id": key, **{name: value for name, (_, value) in columns.items()}}
    subject = "-".join(kind["connect.name"] for kind, _ in columns.values())
    return key, AvroSerde(registry, envelope).serialize(subject, event("c", after))


def keyed_writer(folder, registry):
    return Writer(folder, RegisteredValues(registry, unwraps_events=True), Form.SCHEMA)


def test_timestamptz_is_a_timestamp_until_infinity_widens_it_to_text(tmp_path, registry):
    writer = keyed_writer(tmp_path, registry)
    writer.commit(change(registry, 1, at=(ZONED, TEXT)))
    writer.commit(change(registry, 2, at=(ZONED, "2026-03-05T05:04:05.12+02:00")))
    assert [row["at"] for row in writer.values()] == [INSTANT, INSTANT]
    writer.commit(change(registry, 3, at=(ZONED, "infinity")))
    assert [row["at"] for row in writer.values()] == [INSTANT.isoformat(), INSTANT.isoformat(), "infinity"]
    assert (writer.reports[-1]["misfits"], writer.keeping.may_differ) == (0, False)


def test_appended_events_keep_times_that_are_out_of_range(tmp_path, registry):
    writer = Writer(tmp_path / "unused")
    writer.table = opened(tmp_path)
    writer.keeping = TopicKeeping("orders", None, None, writer.table, None, RegisteredValues(registry), Form.SCHEMA)
    writer.commit(change(registry, 1, day=(DATE, 20517), at=(ZONED, TEXT)), timestamp=1)
    writer.commit(change(registry, 2, day=(DATE, 2_932_897), at=(ZONED, "-infinity")), timestamp=2)
    rows = [value["after"] for value in writer.table.table.scan().to_arrow().sort_by("timestamp")["value"].to_pylist()]
    assert [(row["day"], row["at"]) for row in rows] == [("2026-03-05", INSTANT.isoformat()), ("+10000-01-01", "-infinity")]


def test_event_with_a_former_type_keeps_its_value_until_its_row_is_replaced(tmp_path, registry):
    writer = keyed_writer(tmp_path, registry)
    writer.commit(change(registry, 1, at=(LOCAL, 0)))
    writer.commit(change(registry, 2, at=(LOCAL, 1)), change(registry, 1, at=(ZONED, TEXT)), timestamp=2)
    assert [(row["at"], row["at__before_0"]) for row in writer.values()] == [(INSTANT, None), (None, "1970-01-01T00:00:00.000001")]
    assert "The column at was retyped" in writer.table.properties["odradek.warning.copy"]

    writer.commit(change(registry, 2, at=(ZONED, TEXT)), timestamp=3)

    assert (writer.values(), writer.keeping.may_differ) == ([{"id": 1, "at": INSTANT}, {"id": 2, "at": INSTANT}], False)


def test_retyped_column_widens_and_stays_wide(tmp_path, registry):
    writer = keyed_writer(tmp_path, registry)
    writer.commit(change(registry, 1, at=(ZONED, TEXT)))
    for timestamp, (key, days) in enumerate([(1, 0), (2, -719_163), (3, 1)], 2):
        writer.commit(change(registry, key, at=(DATE, days)), timestamp=timestamp)
    assert writer.values() == [{"id": 1, "at": "1970-01-01"}, {"id": 2, "at": "0000-12-31"}, {"id": 3, "at": "1970-01-02"}]


def test_json_event_with_a_former_type_keeps_its_value(tmp_path):
    def with_schema(key, kind, code):
        row = {"type": "struct", "optional": True, "fields": [{"field": "id", "type": "int32"}, {"field": "code", "type": kind}]}
        source = {"field": "source", "type": "struct", "fields": [{"field": "table", "type": "string"}]}
        fields = [row | {"field": "before"}, row | {"field": "after"}, source, {"field": "op", "type": "string"}]
        return {"id": key}, {"schema": {"type": "struct", "fields": fields}, "payload": event("c", {"id": key, "code": code})}

    writer = Writer(tmp_path)
    writer.commit(with_schema(1, "string", "6"))
    writer.commit(with_schema(2, "string", "007"), with_schema(1, "int32", 6), timestamp=2)
    assert [(row["code"], row["code__before_0"]) for row in writer.values()] == [(6, None), (None, "007")]


def test_text_column_of_an_earlier_release_stays_text(tmp_path, registry, monkeypatch):
    with monkeypatch.context() as earlier:
        earlier.setattr(event_columns, "_ZONED_TIMESTAMP", "unknown")
        event_columns.stored_row.cache_clear()
        keyed_writer(tmp_path, registry).commit(change(registry, 1, at=(ZONED, TEXT)))
    event_columns.stored_row.cache_clear()
    writer = keyed_writer(tmp_path, registry)
    writer.commit(change(registry, 2, at=(ZONED, TEXT)), change(registry, 3, at=(ZONED, "infinity")))
    assert [row["at"] for row in writer.values()] == [TEXT, TEXT, "infinity"]


def test_column_follows_a_change_from_timestamp_to_timestamptz(tmp_path, registry):
    writer = keyed_writer(tmp_path, registry)
    writer.commit(change(registry, 1, at=(LOCAL, 0)))
    writer.commit(change(registry, 1, at=(ZONED, TEXT)), timestamp=2)
    assert writer.values() == [{"id": 1, "at": INSTANT}]


@pytest.mark.parametrize(
    ("form", "is_new", "expected"),
    [
        (Form.SCHEMA, True, [date(2026, 3, 5), "19.99", INSTANT]),
        (Form.AUTO, True, ["2026-03-05", "19.99", TEXT]),
        (Form.SCHEMA, False, [20517, {"scale": 2, "value": b"\x07\xcf"}, TEXT]),
    ],
)
def test_appended_events_are_decoded_unless_the_table_is_older(tmp_path, registry, form, is_new, expected):
    writer = Writer(tmp_path / "unused")
    writer.table = opened(tmp_path)
    for key in range(2):
        writer.keeping = TopicKeeping("orders", None, None, writer.table, None, RegisteredValues(registry), form)
        if not is_new and key == 0:
            del writer.table.defaults[EXACT_PROPERTY]
        writer.commit(change(registry, key, day=(DATE, 20517), price=(NUMERIC, {"scale": 2, "value": b"\x07\xcf"}), at=(ZONED, TEXT)))
    rows = [value["after"] for value in writer.table.table.scan().to_arrow()["value"].to_pylist()]
    assert [[row["day"], row["price"], row["at"]] for row in rows] == [expected] * 2


def test_table_may_differ_while_its_source_warns(tmp_path):
    writer = Writer(tmp_path)
    writer.commit((1, {"id": 1}))
    writer.table.set_properties({"odradek.warning.source": "The source has failed"})
    assert writer.keeping.may_differ
    writer.table.set_properties({"odradek.warning.source": ""})
    assert not writer.keeping.may_differ


def test_table_that_missed_deletes_may_differ(tmp_path):
    writer = Writer(tmp_path)
    writer.commit((1, {"id": 1}))
    assert not writer.keeping.may_differ
    writer.table.set_properties({"odradek.warning.tombstones": "Deleted rows may remain"})
    assert writer.keeping.may_differ
