"""The indexes of followed tables find what a scan finds, whatever has happened to the table."""

import logging
import random
from collections import Counter
from dataclasses import replace
from decimal import Decimal

import pytest

from odradek.sql.engines.columnar import block_files, block_rows, block_search, blocks, index_upkeep
from odradek.sql.engines.columnar.block_files import BlockFile
from odradek.sql.language.collations.glibc import bundled_keys
from odradek.sql.language.collations.known import remember
from odradek.sql.language.types import sql_types as t
from odradek.sql.language.types.schema import Column
from odradek.sql.serving.reads.rows.row_runs import NotSmall
from tests.sampling import random_seed
from tests.sql.engines.columnar import index_queries
from tests.sql.engines.columnar.avro_events import named
from tests.sql.engines.columnar.indexed_tables import IndexedTable
from tests.sql.engines.columnar.test_table_writer import DECIMAL, NUMERIC, TIMES
from tests.sql.language.collations import descriptions

TEXTS = ["", "a", "A", "a ", "ab", "aB", "b", "B", "é", "Z", "a\0", "😀"]
QUOTED = [f"'{text}'" for text in TEXTS if "\0" not in text]
AMOUNTS = list(map(Decimal, ["0.00", "-1.28", "-999.99", "0.01", "2.56", "9999.99"]))
# The last three are the same double.
NUMBERS = [(0, -7), (1, 15), (2, 150), (0, 10**20), (0, 10**20 + 1), (0, 10**20 - 1)]
# The Avro type, the SQL type, the values, and the constants of queries.
COLUMNS = {
    "id": ("int", t.INTEGER, [], [-1, 0, 7, 30, 99, 150, 2**40]),
    "big": ("long", t.BIGINT, [-(2**63), -1, 0, 255, 256, 2**63 - 1], [-1, 0, 255, 256, 2**63 - 1, 0.5]),
    "flag": ("boolean", t.BOOLEAN, [True, False], ["true", "false"]),
    "weight": ("double", t.DOUBLE, [-0.0, 0.0, -2.5, 1e300, float("nan"), float("-inf")], [0, -2.5, "'NaN'", "1e300"]),
    "amount": (DECIMAL, t.DecimalType(6, 2), AMOUNTS, [*AMOUNTS, 2.555]),
    "number": (
        NUMERIC,
        t.NUMERIC,
        [{"scale": scale, "value": digits.to_bytes(10, signed=True)} for scale, digits in NUMBERS],
        [-7, 1.5, f"{10**20}.0"],
    ),
    "day": (named("int", "time.Date"), t.DATE, [-1, 0, 20_000], ["'1969-12-31'", "'2024-10-04'"]),
    "zoned": (named("string", "time.ZonedTimestamp"), t.TIMESTAMP_TZ, TIMES, [f"'{time}'" for time in TIMES]),
    "data": ("bytes", t.BYTES, [b"", b"\0", b"\0\0", b"\0\xff", b"\xff"], ["''", r"'\x00'", r"'\xff'"]),
    "plain": ("string", t.STRING, TEXTS, QUOTED),
    "english": ("string", t.STRING, TEXTS, QUOTED),
    "folded": ("string", t.STRING, TEXTS, QUOTED),
    "mysql": ("string", t.STRING, TEXTS, QUOTED),
    "tier": ("string", t.STRING, ["low", "mid", "high"], ["'low'", "'mid'", "'high'"]),
}
INDEXES = [*COLUMNS, "flag big", "english amount", "number plain", "tier weight folded", "data day mysql", "amount zoned"]
LITERALS = {name: literals for name, (*_, literals) in COLUMNS.items()}
ORDERS = {"id": ("int", t.INTEGER), "customer": ("int", t.INTEGER), "note": ("string", t.STRING)}


@pytest.fixture
def small_blocks(monkeypatch):
    monkeypatch.setattr(blocks, "BLOCK_ROWS", 32)
    monkeypatch.setattr(block_files, "INDEX_FILE_BYTES_MIN", 600)
    monkeypatch.setattr(block_files, "_sync", lambda _: None)
    monkeypatch.setattr(block_rows, "_SAMPLE_KEYS_MAX", 8)
    monkeypatch.setattr(block_search, "_SKIPPED_ROWS_MAX", 1)
    monkeypatch.setattr(index_upkeep, "ADOPTED_ROWS_MAX", 100)


def source_types():
    english = descriptions.locale("zz_ZZ.utf8", bundled_keys().key)
    return {
        "english": f"text collate {english.name}#{remember(english)}",
        "folded": "citext collate C.utf8",
        "mysql": "mysql text collate utf8mb4_general_ci",
        "tier": 'enum("low","mid","high")',
    }


@pytest.mark.usefixtures("small_blocks")
@pytest.mark.parametrize(("key", "partition_count"), [(("id",), 1), (("english", "id"), 2)])
def test_indexed_reads_equal_scans_after_any_history(tmp_path, caplog, key, partition_count):
    rng, counts, rows = random.Random(random_seed()), Counter(), {}
    table = IndexedTable(tmp_path, {name: column[:2] for name, column in COLUMNS.items()}, INDEXES, key, source_types(), partition_count)
    queried = [*rng.sample(INDEXES[1:], 7), " ".join(key)]

    def write(count):
        changes = []
        for number in rng.choices(range(150), k=count):
            row = {name: rng.choice([*values, None]) for name, (*_, values, _) in COLUMNS.items()}
            if number in rows and rng.random() < 0.5:
                row = rows[number] | dict(rng.sample(sorted(row.items()), 1))
            rows[number] = row | {"id": number} | {name: TEXTS[number % len(TEXTS)] for name in key[:-1]}
            changes.append((rows[number], rng.choice("uuuuud")))
        table.write(changes, rng.randrange(partition_count))

    write(300)
    earlier = table.writer.snapshot
    for step in range(20):
        for _ in range(12):
            text = index_queries.query(rng, queried, LITERALS)
            planned, snapshot = table.plan(text), rng.choice((earlier, *[table.writer.snapshot] * 5))
            if planned.plan.rows is None:
                continue
            try:
                # The table has more rows, so it needs its indexes.
                found = table.read(planned, 90, snapshot)
            except NotSmall:
                counts["scans"] += 1
                continue
            assert repr(found) == repr(table.scanned(planned, snapshot)), text
            counts["reads with rows"] += bool(found)
        earlier = table.writer.snapshot
        table.build()
        write(rng.choice((1, 1, 3, 20, 100)))
        if step % 10 == 4:
            table.checkpoint()
        elif step % 10 == 9:
            table.restart()
            earlier = table.writer.snapshot
    assert counts["reads with rows"] > 50, counts
    assert len(table.built) >= 6
    assert not caplog.records


@pytest.fixture
def orders(tmp_path, small_blocks):
    table = IndexedTable(tmp_path, ORDERS, ["customer", "note"])
    table.write([({"id": number, "customer": number % 100, "note": f"n{number % 2}"}, "c") for number in range(200)])
    return table


def by_customer(table, customer=7):
    """Return None if the read needs a scan."""
    try:
        return [number for (number,) in table.read(table.plan(f"SELECT id FROM t WHERE customer = {customer} ORDER BY id"), 20)]
    except NotSmall:
        return None


def index_files(table):
    return list(table.path.glob("*.index"))


def test_index_is_built_when_needed_and_catches_up_with_later_commits(orders):
    orders.settle()
    assert orders.built == []
    assert (by_customer(orders), by_customer(orders), len(orders.builds)) == (None, None, 1)
    orders.build()
    orders.write([({"id": 7, "customer": 8, "note": ""}, "u"), ({"id": 500, "customer": 7, "note": ""}, "c")])
    assert (by_customer(orders), orders.built, orders.writer.has_index_changes) == ([107, 500], ["customer"], False)


def test_builder_catches_up_if_the_difference_is_too_large_for_the_writer(orders):
    by_customer(orders)
    orders.build()
    orders.write([({"id": number, "customer": number, "note": ""}, "u") for number in range(200)])
    assert orders.built == []
    orders.settle()
    assert by_customer(orders) == [7]


def test_update_of_other_columns_leaves_the_index_as_it_is(orders):
    by_customer(orders)
    orders.settle()
    before = orders.writer.snapshot.indexes
    orders.write([({"id": number, "customer": number, "note": "new"}, "u") for number in (90, 3, 50)])
    assert orders.writer.snapshot.indexes == before != {}


def test_index_survives_a_restart_and_a_new_column_but_not_a_new_type(orders):
    by_customer(orders)
    orders.settle()
    orders.restart()
    key, customer, note = orders.source.schema.columns
    orders.migrate([key, customer, Column("ADDED", t.INTEGER)])
    assert (by_customer(orders), orders.builds) == ([7, 107], [])
    orders.migrate([key, replace(customer, type=t.BIGINT), note])
    assert orders.built == []


def test_dropped_index_frees_its_files(orders):
    by_customer(orders)
    orders.settle()
    orders.checkpoint()
    assert orders.budget.index_bytes == sum(path.stat().st_size for path in index_files(orders)) > 0
    orders.define(["note"])
    assert orders.writer.has_index_changes
    orders.checkpoint()
    assert (orders.built, index_files(orders), orders.budget.index_bytes) == ([], [], 0)


def test_damaged_index_is_built_again(orders, caplog):
    by_customer(orders)
    orders.settle()
    orders.restart()
    for path in index_files(orders):
        path.write_bytes(bytes(path.stat().st_size))
    assert by_customer(orders) is None
    assert "checksum" in caplog.records[0].reason
    orders.settle()
    by_customer(orders)
    orders.settle()
    assert by_customer(orders) == [7, 107]


def test_index_without_space_is_retried_later_and_never_fails_a_commit(orders, caplog):
    orders.budget.index_bytes_max = 1_000
    by_customer(orders)
    orders.settle()
    assert (by_customer(orders), orders.builds) == (None, [])
    assert [(record.levelno, "max.index.bytes" in record.reason) for record in caplog.records] == [(logging.WARNING, True)]
    orders.budget.index_bytes_max, orders.now_s = 1 << 20, 61
    by_customer(orders)
    orders.settle()
    assert by_customer(orders) == [7, 107]
    orders.budget.disk_bytes_max = orders.budget.disk_bytes
    orders.write([({"id": 7, "customer": 8, "note": ""}, "u")])
    assert (orders.built, orders.read(orders.plan("SELECT customer FROM t WHERE id = 7"))) == ([], [(8,)])


def test_value_without_a_sort_key_drops_the_index(tmp_path, caplog):
    table = IndexedTable(tmp_path, ORDERS, ["note"], source_types={"note": 'enum("b","a")'})
    table.write([({"id": number, "note": "ab"[number % 2]}, "c") for number in range(4)])
    first = table.plan("SELECT id FROM t ORDER BY note, id LIMIT 1")
    assert table.read(first) == [(1,)]
    table.settle()
    assert (table.built, table.read(first, 1)) == (["note"], [(1,)])
    table.write([({"id": 9, "note": "c"}, "c")])
    assert (table.built, table.writer.snapshot.row_count) == ([], 5)
    assert "enum" in caplog.records[0].reason


def test_run_tries_the_next_index_if_one_has_too_many_rows(orders):
    planned = orders.plan("SELECT id FROM t WHERE note = 'n1' AND customer > 97 ORDER BY 1")
    assert planned.plan.steps()[0] == "> read the table T by index note (NOTE), or else by index customer (CUSTOMER)"
    orders.read(planned)
    orders.settle()
    with pytest.raises(NotSmall):
        orders.read(planned, 20)
    orders.settle()
    assert orders.read(planned, 20) == [(99,), (199,)]


def test_pages_of_tied_rows_have_each_row_once(orders):
    orders.read(orders.plan("SELECT id FROM t ORDER BY note LIMIT 1"))
    orders.settle()
    for order in ("note", "note DESC"):
        pages = [orders.read(orders.plan(f"SELECT id FROM t ORDER BY {order} LIMIT 30 OFFSET {30 * page}"), 199) for page in range(6)]
        assert len({row for page in pages for row in page}) == 180


def test_small_reads_open_no_more_blocks_in_a_table_ten_times_as_large(tmp_path, small_blocks, monkeypatch):
    texts = [
        "SELECT * FROM t WHERE customer = 7",
        "SELECT * FROM t WHERE id > 50 ORDER BY id LIMIT 5",
        "SELECT * FROM t ORDER BY customer DESC, id LIMIT 3 OFFSET 2",
        "SELECT EXISTS (SELECT 1 FROM t WHERE customer > 3)",
    ]
    opened, open_file, counts = [], BlockFile.open, []
    monkeypatch.setattr(BlockFile, "open", lambda file: opened.append(file) or open_file(file))
    for size in (320, 3_200):
        table = IndexedTable(tmp_path / str(size), ORDERS, ["customer"])
        table.write([({"id": number, "customer": number % (size // 4), "note": ""}, "c") for number in range(size)])
        by_customer(table)
        table.settle()
        table.checkpoint()
        opened.clear()
        assert [len(table.read(table.plan(text), 20)) for text in texts] == [4, 5, 3, 1]
        counts.append(len(opened))
    assert counts[1] <= counts[0] + 2
