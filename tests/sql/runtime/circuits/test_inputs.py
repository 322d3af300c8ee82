"""The inputs of a view show a followed table as a dict would have it, and keep the indexes that the view uses."""

import random
from collections import Counter
from dataclasses import replace
from itertools import pairwise

import pytest

from odradek.sql.engines.columnar import block_files, blocks, differences, key_lookups
from odradek.sql.engines.views.sources import declared
from odradek.sql.language.types import sql_types as t
from odradek.sql.runtime.circuits.inputs import InputMismatch, SharedChanges, ViewInput
from tests.sampling import random_seed
from tests.sql.engines.columnar.indexed_tables import IndexedTable

COLUMNS = {"shop": ("int", t.INTEGER), "id": ("int", t.INTEGER), "customer": ("int", t.INTEGER), "note": ("string", t.STRING)}
NAMES = ["SHOP", "ID", "CUSTOMER", "NOTE"]


@pytest.fixture(autouse=True)
def small_blocks(monkeypatch):
    monkeypatch.setattr(blocks, "BLOCK_ROWS", 32)
    monkeypatch.setattr(block_files, "INDEX_FILE_BYTES_MIN", 600)
    monkeypatch.setattr(block_files, "_sync", lambda _: None)
    monkeypatch.setattr(key_lookups, "_SCANNED_KEYS_MIN", 150)
    monkeypatch.setattr(key_lookups, "PAGE_ROWS", 70)
    monkeypatch.setattr(differences, "_FEW_STAMPS_MAX", 40)


def orders(path, count=0, partition_count=1):
    table = IndexedTable(path, COLUMNS, [], key=("shop", "id"), partition_count=partition_count)
    if count:
        table.write([(event((1, number, number % 10, "a")), "c") for number in range(count)])
    table.writer.commit()
    return table


def event(row):
    return dict(zip(COLUMNS, row, strict=True))


def new_input(table):
    return ViewInput(declared(table.source), NAMES)


@pytest.mark.parametrize("partition_count", [1, 3])
def test_changes_and_lookups_equal_those_of_a_dict(tmp_path, partition_count):
    rng, table, rows = random.Random(random_seed()), orders(tmp_path, 0, partition_count), {}
    reader, earlier = new_input(table), [(table.writer.snapshot, Counter())]

    def random_row():
        return rng.randrange(3), rng.randrange(100), rng.choice([None, *range(60)]), rng.choice([None, "", "a"])

    for _ in range(60):
        written = {row[:2]: row for row in [random_row() for _ in range(rng.choice([1, 1, 2, 10, 80]))]}
        deleted = {key for key in written if rng.random() < 0.3}
        changed_count = sum((key in rows) + (key not in deleted) for key in written)
        rows = {key: row for key, row in (rows | written).items() if key not in deleted}
        table.write([(event(row), "d" if key in deleted else "u") for key, row in written.items()], rng.randrange(partition_count))
        rng.choice([table.writer.commit] * 3 + [table.settle, table.checkpoint])()
        snapshot = table.writer.snapshot
        assert reader.change(earlier[-1][0], snapshot, SharedChanges()).changed_count == changed_count
        before, counts = rng.choice(earlier[-4:])
        counts = Counter(counts)
        for row, weight in reader.change(before, snapshot, SharedChanges()).changes(NAMES):
            counts[row] += weight
        assert counts == Counter(rows.values())
        earlier.append((snapshot, counts))
        positions = rng.choice([[0], [1], [1, 0], [2], [3, 2], [0, 1, 3]])
        keys = {tuple(row[position] for position in positions) for row in [random_row() for _ in range(rng.choice([1, 5, 400]))]}
        found = reader.relation(snapshot).find(tuple(NAMES[position] for position in positions), keys, NAMES)
        assert Counter(found) == Counter(row for row in rows.values() if tuple(row[position] for position in positions) in keys)


def test_views_share_an_index_until_the_last_one_closes(tmp_path):
    table = orders(tmp_path, 100)
    readers = [new_input(table), new_input(table)]
    for reader in readers:
        assert len(reader.relation(table.writer.snapshot).find(("CUSTOMER",), [(3,)], ["ID"])) == 10
    assert len(table.builds) == 1
    for reader in readers:
        table.settle()
        assert reader.relation(table.writer.snapshot).is_indexed(("CUSTOMER",))
        reader.close()
    table.settle()
    assert table.built == []


def test_leased_index_outlasts_a_restart_for_a_while(tmp_path):
    table = orders(tmp_path, 100)
    reader = new_input(table)
    reader.relation(table.writer.snapshot).find(("CUSTOMER",), [(3,)], ["ID"])
    table.settle()
    table.restart()
    table.settle()
    assert table.built == ["customer"]
    table.now_s += 4_000
    table.settle()
    assert table.built == []


def test_lookup_scans_and_rebuilds_when_its_index_is_damaged(tmp_path):
    table = orders(tmp_path, 300)
    reader = new_input(table)

    def found():
        return sorted(reader.relation(table.writer.snapshot).find(("CUSTOMER",), [(3,)], ["ID"]))

    found()
    table.settle()
    for path in tmp_path.glob("*.index"):
        path.write_bytes(b"damaged")
    for built in ([], ["customer"], ["customer"]):
        assert found() == [(number,) for number in range(3, 300, 10)]
        table.settle()
        assert table.built == built


def test_lookup_stops_soon_after_its_limit(tmp_path):
    table = orders(tmp_path, 500)
    reader = new_input(table)
    for by, key in [("SHOP", 1), ("NOTE", "a"), ("NOTE", "a")]:
        assert 100 < len(reader.relation(table.writer.snapshot).find((by,), [(key,)], ["ID"], rows_max=100)) <= 170
        table.settle()


def test_estimates_are_close_to_the_average_rows_per_key(tmp_path):
    table = orders(tmp_path, 500)
    relation = new_input(table).relation(table.writer.snapshot)
    estimates = [relation.rows_per_key(by) for by in [("SHOP", "ID"), ("ID",), ("CUSTOMER",), ("SHOP",), ()]]
    assert estimates == pytest.approx([1, 1, 50, 500, 500])


def test_input_rejects_a_column_of_another_type(tmp_path):
    table = orders(tmp_path, 3)
    planned = declared(table.source)
    table.migrate([replace(column, type=t.DOUBLE) if column.name == "CUSTOMER" else column for column in table.source.schema.columns])
    with pytest.raises(InputMismatch, match="CUSTOMER of T has changed from INTEGER to DOUBLE"):
        ViewInput(planned, NAMES).relation(table.writer.snapshot)


def test_input_reads_a_widened_integer_until_a_value_does_not_fit(tmp_path):
    table = IndexedTable(tmp_path, {"id": ("long", t.BIGINT)}, [])
    planned = declared(table.source)
    reader = ViewInput(replace(planned, columns=[replace(planned.columns[0], type=t.INTEGER)]), ["ID"])
    snapshots = [table.writer.snapshot]
    for key in (2**31 - 1, 2**31):
        table.write([({"id": key}, "c")])
        snapshots.append(table.writer.commit())
    fitting, unfit = (reader.change(before, after, SharedChanges()) for before, after in pairwise(snapshots))
    reads = (
        lambda change: change.changes(["ID"]),
        lambda change: list(change.after.batches(["ID"])),
        lambda change: change.after.find(("ID",), [(2**31 - 1,), (2**31,)], ["ID"]),
    )
    for read in reads:
        assert len(read(fitting)) == 1
        with pytest.raises(InputMismatch, match="from INTEGER to BIGINT"):
            read(unfit)
