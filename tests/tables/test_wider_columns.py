"""An Iceberg table widens a column instead of rounding a number or writing null."""

import json
import random
from decimal import Decimal

import pyarrow as pa
import pytest
from pyiceberg.transforms import IdentityTransform

from odradek.base.errors import OdradekError
from odradek.iceberg.topic_writer import TopicKeeping
from odradek.tables import column_rewrite
from odradek.tables.catalog import catalog_properties
from odradek.tables.iceberg_table import IcebergTable, OffsetsMoved
from odradek.tables.log_position import LogPosition
from odradek.tables.rounded_numbers import has_rounded_numbers
from tests.sampling import random_seed
from tests.support.json_numbers import KINDS, exact, numbers
from tests.tables.test_iceberg_table import opened
from tests.tables.test_late_types import committed, encoded


def amounts(rows):
    return [value["amount"] for value in rows["value"].to_pylist()]


def with_amount(text):
    return b'{"id": 1, "amount": %s, "note": "x"}' % text.encode()


def test_integer_column_becomes_a_double_and_then_a_decimal(tmp_path, caplog):
    table, rows = committed(tmp_path, *map(with_amount, ["10", "4.5"]))
    assert (amounts(rows), rows["value"].type.field("amount").type) == ([10.0, 4.5], pa.float64())

    table, rows = committed(tmp_path, with_amount("1.234567890123456789"))

    assert amounts(rows) == [10, Decimal("4.5"), Decimal("1.234567890123456789")]
    assert [field.name for field in rows["value"].type] == ["id", "amount", "note"]
    assert (rows["value_bytes"].null_count, table.properties["odradek.misfits"], caplog.messages) == (3, "0", [])
    assert amounts(table.scan(snapshot_id=table.snapshots()[0].snapshot_id).to_arrow()) == [10]


def test_generated_numbers_keep_their_values(tmp_path):
    rng = random.Random(random_seed())
    for run in range(6):
        texts = [text for kind in rng.sample(sorted(KINDS), 3) for text in numbers(rng, kind, 1)]
        values = [b'{"lines": [{"price": %s}], "amount": %s}' % (text.encode(), text.encode()) for text in texts]

        _, rows = committed(tmp_path / str(run), *values)

        prices = [value["lines"][0]["price"] for value in rows["value"].to_pylist()]
        assert list(map(exact, amounts(rows))) == list(map(exact, prices)) == list(map(Decimal, texts)), texts


def test_field_can_widen_and_gain_a_member_in_one_commit(tmp_path):
    _, rows = committed(tmp_path, {"a": {"b": 1}}, {"a": {"b": 1.5, "c": 2}})
    assert rows["value"].to_pylist() == [{"a": {"b": 1.0, "c": None}}, {"a": {"b": 1.5, "c": 2}}]


@pytest.mark.parametrize(
    "texts",
    [
        ["1e-300", "1.234567890123456789"],
        ["1.5", "1e-400"],
        ["1.5", "1e400"],
        ["7", "1" * 39],
        ["7", "0.5", "1.234567890123456789", "0." + "1" * 39],
        ["7", "true"],
        ["true", "7"],
        ['{"net": 1.5, "tags": ["é"]}', "7"],
        ["[1, 2]", '{"net": 1}'],
    ],
)
def test_values_that_no_other_type_holds_together_become_text(tmp_path, caplog, texts):
    table, rows = committed(tmp_path, with_amount("null"), *map(with_amount, texts))

    assert (amounts(rows), table.properties["odradek.misfits"], caplog.messages) == ([None, *texts], "0", [])


def test_partitioned_table_widens_and_keeps_the_partitions_of_its_files(tmp_path):
    table, _ = committed(tmp_path, with_amount("1"))
    table.update_spec().add_field("offset", IdentityTransform(), "by_offset").commit()

    table, rows = committed(tmp_path, *map(with_amount, ["2", "3", "4.5"]))

    assert amounts(rows) == [1, 2, 3, 4.5]
    files = [task.file for task in table.scan().plan_files()]
    assert sorted((file.spec_id, *(file.partition[index] for index in range(len(file.partition)))) for file in files) == [
        (0,),
        (1, 1),
        (1, 2),
        (1, 3),
    ]
    assert amounts(table.scan(row_filter="offset = 2").to_arrow()) == [3]


def test_table_that_is_partitioned_by_the_field_stalls_instead_of_writing_null(tmp_path):
    table, _ = committed(tmp_path, with_amount("1"))
    table.update_spec().add_field("value.amount", IdentityTransform(), "by_amount").commit()

    with pytest.raises(OdradekError, match=r"wider type for value\.amount .* set odradek\.iceberg\.table"):
        committed(tmp_path, with_amount("4.5"))

    assert opened(tmp_path).positions()[0].next_offset == 1


def event(key, amount):
    value = b'{"op": "c", "before": null, "after": {"id": %d, "amount": %s}, "source": {"lsn": %d}}' % (key, amount.encode(), key)
    rows = encoded(value)
    return rows.set_column(rows.schema.get_field_index("key"), rows.schema.field("key"), [[b'{"id": %d}' % key]])


@pytest.mark.parametrize(("last", "expected"), [("4.5", [10, 4.5]), ('"NaN"', ["10", "NaN"])])
def test_keyed_table_of_change_events_widens(tmp_path, last, expected):
    table = IcebergTable(catalog_properties(str(tmp_path), "", {}), "kafka", "orders", "id", is_keyed=True)
    for offset, (key, amount) in enumerate([(1, "10"), (2, "20"), (2, last)]):
        rows = event(key, amount)
        rows = rows.set_column(1, rows.schema.field(1), [[offset]])
        TopicKeeping("orders", None, None, table, None)._append([rows], table.positions(), {0: LogPosition(offset + 1)})

    assert amounts(table.table.scan().to_arrow().sort_by("offset")) == expected
    assert (table.properties["odradek.misfits"], table.properties["odradek.warning.copy"]) == ("0", "")


def append(table, partition, value):
    positions = table.positions() if table.table is None else {}
    TopicKeeping("orders", None, None, table, None)._append([encoded(value)], positions, {partition: LogPosition(1)})


def test_rewrite_includes_the_rows_of_a_faster_writer(tmp_path, monkeypatch):
    committed(tmp_path, {"amount": 1})
    commit = column_rewrite.commit_snapshot

    def commit_after_another_writer(*arguments):
        monkeypatch.undo()
        append(opened(tmp_path), 1, {"amount": 2})
        return commit(*arguments)

    monkeypatch.setattr(column_rewrite, "commit_snapshot", commit_after_another_writer)
    _, rows = committed(tmp_path, {"amount": 4.5})

    assert sorted(amounts(rows)) == [1.0, 2.0, 4.5]


def test_writer_with_the_former_types_starts_its_round_again(tmp_path):
    committed(tmp_path, {"amount": 1})
    slow = opened(tmp_path)
    slow.positions()
    committed(tmp_path, {"amount": 4.5})

    with pytest.raises(OffsetsMoved):
        append(slow, 1, {"amount": 2})
    append(slow, 1, {"amount": 2})

    assert sorted(amounts(slow.table.scan().to_arrow())) == [1.0, 2.0, 4.5]


@pytest.mark.parametrize(
    ("text", "is_rounded"),
    [
        ("1.234567890123456789", True),
        ("-1.234567890123456789E+5", True),
        ("[0.10000000000000000001]", True),
        ("9007199254740993.5", True),
        ("12345678901234567891e2", True),
        ("0.12345678901234566", False),
        ("0.10000000000000001", False),
        ("1.50000000000000000000", False),
        ("1.2345678901234566e-7", False),
        ("12345678901234567891", False),
        (json.dumps("1.234567890123456789"), False),
        (json.dumps("a:1.2.3.4.5.6.7.8.9.10.11"), False),
    ],
)
def test_rounded_numbers_are_found_without_parsing(text, is_rounded):
    assert has_rounded_numbers(pa.array([None, b"{}", with_amount(text)], pa.binary())) is is_rounded
