"""The first records of an Iceberg table do not fix wrong types, and a value of another kind changes only its own field."""

import json

import pyarrow as pa
import pytest

from odradek.iceberg.topic_writer import TopicKeeping
from odradek.tables import json_values
from odradek.tables.data_files import read_rows
from odradek.tables.layout import Form, Layout
from odradek.tables.log_position import LogPosition
from tests.tables.test_iceberg_table import opened
from tests.tables.test_layout import arranged, valued


def encoded(*values):
    return valued(*(one if one is None or isinstance(one, bytes) else json.dumps(one).encode() for one in values))


def committed(folder, *values, registered=None, form=Form.AUTO, topic="orders", keeps_misfits=False):
    """Commit each value after a restart, and return the table and its rows."""
    for value in values:
        table = opened(folder)
        positions = table.positions()
        offset = positions[0].next_offset if positions else 0
        rows = encoded(value)
        rows = rows.set_column(1, rows.schema.field(1), [[offset]])
        keeping = TopicKeeping(topic, None, None, table, None, registered, form)
        keeping.keeps_misfits = keeps_misfits
        keeping._append([rows], positions, {0: LogPosition(offset + 1)})
    return table.table, table.table.scan().to_arrow().sort_by("offset")


def test_field_gets_its_type_from_its_first_value(tmp_path, caplog):
    full = {"id": 2, "before": {"id": 1}, "tags": [7], "address": {"zip": 5}}
    table, rows = committed(tmp_path, None, {"id": None}, {"id": 1, "before": None, "tags": [], "address": {"zip": None}}, full)
    assert rows["value"].to_pylist() == [None, None, dict.fromkeys(full) | {"id": 1}, full]
    assert [one is not None for one in rows["value_bytes"].to_pylist()] == [False, True, True, False]
    assert (table.properties["odradek.misfits"], caplog.messages) == ("0", [])


def test_text_among_numbers_turns_only_its_own_field_into_text(tmp_path, caplog):
    odd = {"id": 2, "lines": [{"sku": "b", "price": "n/a"}, {"sku": "c", "price": 3.5}]}
    table, _ = committed(tmp_path, {"id": 1, "lines": [{"sku": "a", "price": 10}]}, {"id": 3}, odd)
    # pyiceberg's scan turns a null list of structs into an empty one.
    rows = pa.concat_tables(read_rows(table, task) for task in table.scan().plan_files()).sort_by("offset")
    assert rows["value"].to_pylist() == [
        {"id": 1, "lines": [{"sku": "a", "price": "10"}]},
        {"id": 3, "lines": None},
        {"id": 2, "lines": [{"sku": "b", "price": "n/a"}, {"sku": "c", "price": "3.5"}]},
    ]
    assert (table.properties["odradek.misfits"], caplog.messages) == ("0", [])


def test_value_that_is_not_json_is_kept_counted_and_logged(tmp_path, caplog):
    table, rows = committed(tmp_path, {"id": 1}, b"{", b"{", keeps_misfits=True)
    assert (rows["value"].to_pylist(), rows["value_bytes"].to_pylist()) == ([{"id": 1}, None, None], [None, b"{", b"{"])
    assert (table.properties["odradek.misfits"], table.current_snapshot().summary["odradek.misfits"]) == ("2", "1")
    assert [one.fields for one in caplog.records if one.levelname == "WARNING"] == ["'value' (1)"] * 2


def test_new_field_gets_a_column_after_many_misfits():
    layout = Layout.chosen(keys=Form.AUTO, values=Form.AUTO, sample=[encoded({"a": {"b": 1}})])
    rows = layout.arranged(encoded(*[{"a": 1}] * 10_001, {"a": {"b": 1, "c": 2}}), may_grow=True)
    assert rows["value"][-1].as_py() == {"a": {"b": 1, "c": 2}}


def test_null_fields_without_a_column_are_parsed_in_bulk(monkeypatch):
    records = encoded({"before": None, "after": {"note": None, "id": 1}})
    monkeypatch.delattr(json_values, "_parsed_one_by_one")
    rows = Layout.chosen(keys=Form.AUTO, values=Form.AUTO, sample=[records], may_grow=True).arranged(records)
    assert rows.select(["value", "value_bytes"]).to_pylist() == [{"value": {"after": {"id": 1}}, "value_bytes": None}]


@pytest.mark.parametrize(("form", "size"), [(Form.SHORT, 2), (Form.INT, 4), (Form.LONG, 8)])
def test_java_numbers_become_a_number_column(form, size):
    rows = arranged(valued((4711).to_bytes(size), None, b"abc", (-2).to_bytes(size, signed=True)), values=form)
    assert (rows["value"].to_pylist(), rows["value_bytes"].to_pylist()) == ([4711, None, None, -2], [None, None, b"abc", None])


def test_small_java_numbers_do_not_make_a_text_column():
    assert arranged(valued((7).to_bytes(8)))["value"].to_pylist() == [(7).to_bytes(8)]
