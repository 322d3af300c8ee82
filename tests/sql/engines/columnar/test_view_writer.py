"""A view's snapshots, their differences and their lookups equal those of a dict, whatever was written, merged or saved."""

import random
from collections import Counter
from contextlib import suppress
from decimal import Decimal
from hashlib import blake2b

import pyarrow as pa
import pytest

from odradek.sql.engines.adhoc.sources import ColumnBatch
from odradek.sql.engines.columnar import block_files, blocks, differences, key_lookups, view_results, view_writer
from odradek.sql.engines.columnar.differences import difference
from odradek.sql.engines.columnar.space import NoSpace
from odradek.sql.engines.columnar.view_results import ResultMismatch
from odradek.sql.engines.duck.decimal_columns import in_storage
from odradek.sql.engines.duck.storage import storage_of
from odradek.sql.engines.views.encoding import normalized, pack
from odradek.sql.errors import SqlError
from odradek.sql.language.types import sql_types as t
from odradek.sql.runtime.circuits.inputs import SharedChanges
from tests.sampling import random_seed
from tests.sql.engines.columnar.stored_views import StoredView

CENTS = t.DecimalType(6, 2)
WIDE = t.DecimalType(64, 2)
PAIR = t.StructType((t.Field("A", t.DOUBLE), t.Field("B", CENTS)))
# The type, the values that Arrow stores exactly, and others.
COLUMNS = {
    "BIG": (t.BIGINT, [-(2**63), 0, 7, 2**63 - 1], [2**63 + 5]),
    "FLAG": (t.BOOLEAN, [True, False], []),
    "WEIGHT": (t.DOUBLE, [0.0, -0.0, 2.5, float("nan"), float("-inf")], []),
    "TEXT": (t.STRING, ["", "a", "a\0", "é😀"], ["\ud800"]),
    "DATA": (t.BYTES, [b"", b"\0", b"\xff"], []),
    "AMOUNT": (CENTS, [Decimal("0.00"), Decimal("-1.50")], [Decimal("-1.5"), Decimal("-0.00"), Decimal("123456789.00")]),
    "TOTAL": (WIDE, [Decimal("0.00"), Decimal("-3.10"), Decimal(f"{10**50}.01")], [Decimal(3)]),
    "NUMBER": (t.NUMERIC, [Decimal("1.5"), Decimal("1.50"), Decimal(10**20), Decimal(10**20 + 1)], [Decimal("1E+3")]),
    "AT": (t.TIMESTAMP_TZ, [-1, 1_700_000_000_000_000], []),
    "LIST": (t.ArrayType(t.DOUBLE), [[], [0.0], [-0.0], [None, float("nan")]], []),
    "MAP": (t.MapType(t.STRING, t.BIGINT), [{}, {"a": 1, "b": None}, {"b": None, "a": 1}], [{"a": 2**70}]),
    "PAIR": (PAIR, [{"A": None, "B": Decimal("1.00")}, {"A": -0.0, "B": None}], [{"A": 1.0, "B": Decimal(1)}]),
}
LOOKED_UP = ["ID", "BIG", "FLAG", "WEIGHT", "TEXT", "DATA", "AMOUNT", "TOTAL", "NUMBER", "AT"]
SIMPLE = {"ID": t.INTEGER, "NOTE": t.STRING}


@pytest.fixture
def small_blocks(monkeypatch):
    for module in (blocks, view_results, view_writer):
        monkeypatch.setattr(module, "BLOCK_ROWS", 32)
    monkeypatch.setattr(view_results, "_PENDING_ROWS_MAX", 40)
    monkeypatch.setattr(view_results, "_PENDING_BYTES_MAX", 5_000)
    monkeypatch.setattr(view_writer, "FILE_BYTES_MIN", 3_000)
    monkeypatch.setattr(differences, "PAGE_ROWS", 13)
    monkeypatch.setattr(differences, "_FEW_STAMPS_MAX", 40)
    monkeypatch.setattr(key_lookups, "_SCANNED_KEYS_MIN", 30)
    monkeypatch.setattr(block_files, "INDEX_FILE_BYTES_MIN", 600)
    monkeypatch.setattr(block_files, "_sync", lambda _: None)


class History:
    """`rows` has the result by a number that is its key, or that only tells its copies apart."""

    def __init__(self, path, rng, key, has_odd_values):
        names = list(dict.fromkeys([*(key or ()), "ID", *rng.sample(list(COLUMNS), 1 if key is None else 6)]))
        self.types = {name: COLUMNS[name][0] if name != "ID" else t.INTEGER for name in names}
        self.view = StoredView(path, self.types, None if key is None else len(key))
        self.rng, self.key, self.has_odd_values, self.rows = rng, key, has_odd_values, {}

    def value(self, name):
        if name == "ID":
            return self.rng.randrange(8 if self.key is None else 150)
        _, exact, odd = COLUMNS[name]
        return self.rng.choice([None, *exact, *(odd if self.has_odd_values else ())])

    def change(self, count):
        changes = []
        for _ in range(count):
            row = tuple(map(self.value, self.types))
            slot = self.rng.randrange(300) if self.key is None else pack(self.key_of(row))
            if slot in self.rows:
                changes.append((self.rows.pop(slot), -1))
            if self.rng.random() < 0.7:
                self.rows[slot] = row
                changes.append((row, 1))
        self.rng.shuffle(changes)
        return changes

    def key_of(self, row):
        return tuple(normalized(self.types[name], value) for name, value in zip(self.key, row, strict=False))

    def batches(self):
        rows = self.rng.sample(list(self.rows.values()), len(self.rows))
        for start in range(0, len(rows), 25):
            page = rows[start : start + 25]
            if self.has_odd_values or self.rng.random() < 0.3:
                yield [(row, 1) for row in page]
            else:
                columns = zip(self.types.values(), zip(*page, strict=True), strict=True)
                yield ColumnBatch(len(page), [storage_of(sql_type).array(values) for sql_type, values in columns])

    def expected(self):
        """The stored rows by their packed keys."""
        if self.key is not None:
            stored = [(self.key_of(row) or ("0",)) + row[len(self.key) :] for row in self.rows.values()]
        else:
            copies, stored = Counter(), []
            for row in self.rows.values():
                digest = blake2b(pack(row), digest_size=16).hexdigest()
                stored.append((f"{digest}-{copies[digest]}", *row))
                copies[digest] += 1
        return self.by_key(stored)

    def by_key(self, stored):
        return {pack(row[: len(self.key or "_")]): pack(row) for row in stored}


def scanned(relation, types):
    """Return None if a scan fails, as it must for a value that Arrow cannot store."""
    with suppress(SqlError):
        columns = [
            list(map(lambda sql_type, array: storage_of(sql_type).values(array), types.values(), arrays))
            for _, arrays in relation.batches(list(types))
        ]
        return [row for batch in columns for row in zip(*batch, strict=True)]


def identity(values):
    return tuple("NaN" if value != value else value for value in values)


def check_lookups(history, relation, rows):
    rng, names = history.rng, list(history.types)
    usable = [name for name in names if name in LOOKED_UP]
    by = tuple(rng.choice([usable[:1], usable[-1:], usable[:2][::-1], usable[-2:]]))
    keys = [tuple(normalized(history.types[name], history.value(name)) for name in by) for _ in range(rng.choice([1, 3, 200]))]
    wanted = {identity(key): key for key in keys}
    matching = [row for row in rows if identity(row[names.index(name)] for name in by) in wanted]
    assert Counter(map(pack, relation.find(by, wanted.values(), names))) == Counter(map(pack, matching)), by


@pytest.mark.slow
@pytest.mark.usefixtures("small_blocks")
@pytest.mark.parametrize("key", [("ID",), ("TEXT", "ID"), ("WEIGHT", "AMOUNT", "ID"), ("LIST", "ID"), (), None], ids=str)
def test_view_equals_a_dict_after_any_history(tmp_path, caplog, key):
    rng = random.Random(random_seed())
    has_odd_values = rng.random() < 0.5
    history = History(tmp_path, rng, key, has_odd_values)
    view, names = history.view, list(history.types)
    reader, earlier = view.new_input(), [(view.writer.snapshot, {}, Counter())]
    for now_ms in range(24):
        changes = history.change(rng.choice([0, 1, 1, 1, 3, 20, 80]))
        times = {pack(row[:-1]): row[-1] for row in view.rows("ROWTIME")}
        if rng.random() < 0.2:
            view.writer.replace(history.batches(), now_ms)
            assert all(row[-1] == times.get(pack(row[:-1]), now_ms) for row in view.rows("ROWTIME"))
            unchanged = view.writer.snapshot
            assert view.writer.replace(history.batches(), -1) is unchanged
        else:
            view.writer.apply(changes, now_ms)
        if rng.random() < 0.1:
            view.save(b"note")
            if rng.random() < 0.5:
                earlier = [entry for entry in earlier if not entry[0].blocks] or [(None, {}, Counter())]
                view.close()
                assert view.open() == b"note"
        if rng.random() < 0.3:
            view.settle()
        snapshot, expected = view.writer.snapshot, history.expected()
        assert history.by_key(view.rows()) == expected
        assert snapshot.row_count == len(expected)
        rows = [row for row, _ in difference(None, snapshot).changes(["ROWTIME", *view.names])]
        rows = [tuple(row[1 + view.names.index(name)] for name in names) for row in rows]
        all_rows = scanned(reader.relation(snapshot), history.types)
        assert has_odd_values if all_rows is None else Counter(map(pack, all_rows)) == Counter(map(pack, rows))
        check_lookups(history, reader.relation(snapshot), rows)
        before, topic, counts = rng.choice(earlier[-3:] + earlier[:1])
        topic, counts = dict(topic), Counter(counts)
        for old, new in [pair for page in difference(before, snapshot).pairs(view.names) for pair in page]:
            (packed_key,) = history.by_key([old or new])
            assert topic.pop(packed_key, None) == (old and pack(old)) != (new and pack(new))
            topic.update(history.by_key([new] if new else []))
        assert topic == expected
        if before is not None:
            for row, weight in reader.change(before, snapshot, SharedChanges()).changes(names):
                counts[pack(row)] += weight
            assert counts == Counter(map(pack, rows))
        earlier.append((snapshot, expected, Counter(map(pack, rows))))
    assert not caplog.records


@pytest.mark.usefixtures("small_blocks")
def test_difference_counts_only_changed_rows_when_blocks_were_merged_or_saved(tmp_path):
    view = StoredView(tmp_path, SIMPLE, 1)
    view.writer.replace([[((number, "old"), 1) for number in range(500)]], 0)
    for number in range(0, 500, 5):
        before = view.writer.snapshot
        view.writer.apply([((number, "old"), -1), ((number, "new"), 1)], 1)
        if number % 100 == 0:
            view.save(b"")
        assert difference(before, view.writer.snapshot).count == 2


@pytest.mark.parametrize(
    ("key_width", "changes"),
    [(1, [((1, "b"), 1)]), (1, [((2, "a"), -1)]), (1, [((2, "a"), 1), ((2, "b"), 1)]), (1, [((2, "a"), 2)]), (None, [((1, "a"), -2)])],
)
def test_changes_that_do_not_fit_the_rows_are_rejected(tmp_path, key_width, changes):
    view = StoredView(tmp_path, SIMPLE, key_width)
    before = view.writer.replace([[((1, "a"), 1)]], 0)
    with pytest.raises(ResultMismatch):
        view.writer.apply(changes, 1)
    assert view.writer.snapshot is before


def test_view_with_two_rows_for_a_key_is_recomputed_until_it_has_one(tmp_path):
    view = StoredView(tmp_path, SIMPLE, 1)
    view.writer.replace([[((1, "a"), 1), ((1, "b"), 1)]], 0)
    with pytest.raises(ResultMismatch):
        view.writer.apply([((1, "b"), -1)], 1)
    view.writer.replace([[((1, "a"), 1)]], 1)
    view.writer.apply([((2, "c"), 1)], 2)
    assert sorted(view.rows()) == [(1, "a"), (2, "c")]


def test_rows_from_a_topic_keep_their_timestamps_when_the_result_has_them(tmp_path):
    view = StoredView(tmp_path, SIMPLE, 1)
    view.writer.write([((1,), ("a",), 5), ((2,), ("b",), 6), ((3,), ("c",), 7), ((3,), None, 8)])
    view.writer.replace([[((1, "a"), 1), ((2, "x"), 1)]], 9)
    assert sorted(view.rows("ROWTIME")) == [(1, "a", 5), (2, "x", 9)]


@pytest.mark.parametrize("damaged", ["*.arrows", "checkpoint"])
def test_view_starts_empty_when_its_checkpoint_is_damaged(tmp_path, damaged):
    view = StoredView(tmp_path, SIMPLE, 1)
    view.writer.apply([((1, "a"), 1)], 0)
    view.save(b"note")
    view.close()
    (path,) = tmp_path.glob(damaged)
    path.write_bytes(path.read_bytes()[:-1] + b"?")
    assert (view.open(), view.rows()) == (None, [])


def test_view_starts_empty_when_its_checkpoint_has_other_types(tmp_path):
    view = StoredView(tmp_path, SIMPLE, 1)
    view.writer.apply([((1, "a"), 1)], 0)
    view.save(b"note")
    view.close()
    assert StoredView(tmp_path, {"ID": t.INTEGER, "NOTE": t.BYTES}, 1).rows() == []


@pytest.mark.usefixtures("small_blocks")
def test_view_keeps_its_rows_when_a_write_has_no_space(tmp_path):
    view = StoredView(tmp_path, SIMPLE, 1)
    view.writer.apply([((1, "a"), 1)], 0)
    view.directory.budget.disk_bytes_max = 0
    with pytest.raises(NoSpace):
        view.writer.apply([((1, "a"), -1), ((1, "b" * 5_000), 1)], 1)
    assert view.rows() == [(1, "a")]


def test_narrow_decimals_become_the_text_of_a_wide_one():
    values = [None, *(Decimal(f"{digits}E-2") for digits in (0, 1, -1, 150, -150, 10**38 - 1, 1 - 10**38))]
    for sql_type in (WIDE, t.DecimalType(39, 2)):
        assert in_storage(sql_type, pa.array(values, pa.decimal128(38, 2))[1:]) == storage_of(sql_type).array(values[1:])
        assert in_storage(sql_type, pa.array(values[:5], pa.decimal128(5, 2))) == storage_of(sql_type).array(values[:5])
