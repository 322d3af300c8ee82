"""A node without a registry reports the tables in which it stores registry-encoded values as bytes."""

import pytest

from odradek.iceberg.topic_writer import TopicKeeping
from odradek.records.record import Header, Record
from odradek.tables.log_position import LogPosition
from tests.iceberg.test_keyed_tables import Writer
from tests.tables.test_iceberg_table import opened
from tests.tables.test_layout import raw

PROPERTY = "odradek.warning.undecoded"
LOGGED = "a table stores registry-encoded values as bytes"
AVRO = b"\0\0\0\0\x07\x02\xfe\x01\x08text"


@pytest.mark.parametrize("earlier", [None, b"\xff"], ids=["new table", "existing table"])
def test_keyed_table_keeps_the_bytes_and_warns_once(tmp_path, caplog, earlier):
    writer = Writer(tmp_path)
    if earlier:
        writer.commit((1, earlier))

    writer.commit((1, AVRO), (2, None))
    writer.commit((3, AVRO))

    assert writer.table.table.scan().to_arrow()["value"].to_pylist() == [AVRO, AVRO]
    assert caplog.messages == [LOGGED]
    restarted = Writer(tmp_path)
    assert "odradek.iceberg.registry" in restarted.table.properties[PROPERTY]
    assert (restarted.keeping.is_undecoded, restarted.keeping.may_differ) == (True, True)


def test_empty_property_accepts_the_bytes(tmp_path):
    writer = Writer(tmp_path)
    writer.commit((1, AVRO))

    writer.table.set_properties({PROPERTY: ""})
    writer.commit((2, AVRO))

    assert (writer.keeping.is_undecoded, writer.keeping.may_differ) == (False, False)


@pytest.mark.parametrize(
    "values", [[b"text"], [b'{"id": 1}'], [None], [(1_800_000_000_000).to_bytes(8, "big")], [bytes(12)], [AVRO, b"\xff", b"\xfe"]], ids=str
)
def test_other_values_cause_no_warning(tmp_path, caplog, values):
    writer = Writer(tmp_path)

    writer.commit(*enumerate(values))

    assert (PROPERTY in writer.table.properties, caplog.messages) == (False, [])


def test_table_without_keys_has_only_the_property_also_for_an_id_in_a_header(tmp_path, caplog):
    table = opened(tmp_path)
    keeping = TopicKeeping("orders", None, None, table, None)
    record = Record(timestamp=1, value=AVRO[5:], headers=(Header("__value_schema_id", b"\1" + b"g" * 16),))

    keeping._append([raw([record])], table.positions(), {0: LogPosition(1)})

    assert (bool(table.properties[PROPERTY]), caplog.messages) == (True, [LOGGED])
    assert (keeping.is_undecoded, keeping.may_differ) == (False, False)
