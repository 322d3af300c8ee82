"""An Iceberg table stalls at a record that no column can hold, until the topic accepts the null."""

import pyarrow as pa
import pytest

from odradek.base.errors import OdradekError
from odradek.iceberg.topic_writer import TopicKeeping
from odradek.tables.log_position import LogPosition
from odradek.values.model import Type
from odradek.values.text import any_time_renderer
from tests.tables.test_iceberg_table import opened
from tests.tables.test_late_types import committed, encoded


@pytest.mark.parametrize(
    ("misfit", "problem", "stored"),
    [
        (b'{"id": 4', "the value of the record at partition 0, offset 3 does not have the format", None),
        (b'{"id": 4, "ID": 5}', r"offset 3 has fields that no column can hold: 'value\.ID'", {"id": 4}),
    ],
)
def test_table_stalls_at_a_misfit_and_continues_once_it_is_accepted(tmp_path, misfit, problem, stored):
    committed(tmp_path, {"id": 1})
    table, records = opened(tmp_path), encoded({"id": 2, "tags": []}, {"id": 3}, misfit, {"id": 5})
    records = records.set_column(1, records.schema.field(1), pa.array([1, 2, 3, 4]))
    keeping = TopicKeeping("orders", None, None, table, None)

    with pytest.raises(OdradekError, match=f"{problem}.* odradek topic alter orders --set odradek.iceberg.keep.misfits=true$"):
        keeping._append([records], table.positions(), {0: LogPosition(5)})
    assert table.positions()[0].next_offset == 1

    keeping.keeps_misfits = True
    keeping._append([records], table.positions(), {0: LogPosition(5)})

    rows = table.table.scan().to_arrow().sort_by("offset")
    assert rows["value"].to_pylist() == [{"id": 1}, {"id": 2}, {"id": 3}, stored, {"id": 5}]
    assert rows["value_bytes"][3].as_py() == misfit


def test_table_of_an_earlier_release_keeps_misfits(tmp_path):
    table, _ = committed(tmp_path, {"id": 1})
    table.transaction().remove_properties("odradek.checks-misfits").commit_transaction()
    assert committed(tmp_path, b"{")[1]["value_bytes"].to_pylist() == [None, b"{"]


@pytest.mark.parametrize(
    ("kind", "unit", "count", "text"),
    [
        ("date", "ms", -719_529, "-0001-12-31"),
        ("timestamp", "ms", 2**63 - 1, "+292278994-08-17T07:12:55.807000+00:00"),
        ("timestamp", "ns", -1, "1969-12-31T23:59:59.999999999+00:00"),
        ("time", "ms", 86_400_000, "24:00:00"),
        ("time", "us", -5_400_000_001, "-01:30:00.000001"),
    ],
)
def test_text_column_holds_any_time(kind, unit, count, text):
    assert any_time_renderer(Type(kind, unit=unit))(count) == text
