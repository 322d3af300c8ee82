"""Copies and their followers against a dictionary, without a broker."""

import random
from contextlib import closing
from decimal import Decimal
from types import SimpleNamespace

import pytest

from odradek.sql.engines.columnar import column_copy
from odradek.sql.engines.columnar.column_copy import ColumnCopy, UnstorableValue
from odradek.sql.engines.columnar.space import CopySpace, NoSpace
from odradek.sql.language.types.sql_types import BIGINT, STRING, DecimalType
from odradek.streams.backends.sqlite import SqliteDatabase
from odradek.streams.query import store_follower
from odradek.streams.query.store_follower import StoreFollower, StorePartition
from odradek.streams.stores.indexed import IndexingBackend
from tests.sampling import random_seed


def entries(batches):
    return [(row["2"], (row["0"], row["1"])) for batch in batches for row in batch.to_pylist()]


def filled(space, count):
    copy = ColumnCopy([BIGINT, STRING], space)
    copy.write({key.to_bytes(4): (key, "x" * 80) for key in range(count)})
    copy.batches()
    return copy


def test_copy_equals_a_dictionary_and_its_readers_keep_their_rows(monkeypatch, tmp_path):
    monkeypatch.setattr(column_copy, "CHUNK_ROWS", 8)
    monkeypatch.setattr(column_copy, "PENDING_BYTES_MAX", 3_000)
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path))
    rng, space = random.Random(random_seed()), CopySpace(400)
    copy, model, readers = ColumnCopy([BIGINT, STRING], space), {}, []
    keys = [b"", *(rng.randbytes(rng.randrange(1, 3)) for _ in range(150))]
    for step in range(80):
        deleted_share = rng.choice((0, 0.3, 1))
        changed = rng.sample(keys, rng.choice((1, 10, len(keys))))
        changes = {key: None if rng.random() < deleted_share else (step, rng.choice(("é", "", None))) for key in changed}
        copy.write(changes)
        model = {key: row for key, row in sorted((model | changes).items()) if row}
        start, end = sorted(rng.sample(keys, 2))
        assert copy.get(start, (0, 1)) == model.get(start)
        found = entries(rows.batch[rows.start : rows.end] for rows in copy.between(start, end))
        assert found == [(key, row) for key, row in model.items() if start <= key < end]
        if step % 5 == 0:
            readers.append((copy.batches(), list(model.items())))
    assert all(entries(batches) == expected for batches, expected in readers)
    assert space.used["memory"] <= 400 < space.used["disk"]
    assert not list(tmp_path.iterdir())
    del copy, readers
    assert space.used == {"memory": 0, "disk": 0}


def test_deleted_row_leaves_no_bytes_in_a_copy():
    copy = filled(CopySpace(), 10)
    for row in ((1, "zelda@example.com"), None):
        copy.write({b"zelda": row})
        buffers = [buffer for batch in copy.batches() for column in batch.columns for buffer in column.buffers() if buffer]
        assert any(b"zelda" in buffer.to_pybytes() for buffer in buffers) == (row is not None)


@pytest.mark.parametrize(("sql_type", "value"), [(STRING, "\ud800"), (BIGINT, 2**63), (DecimalType(4, 2), Decimal("1.5"))], ids=ascii)
def test_copy_rejects_a_value_that_it_would_change(sql_type, value):
    copy = ColumnCopy([sql_type], CopySpace(), is_verbatim=True)
    copy.write({b"k": (value,)})
    with pytest.raises(UnstorableValue):
        copy.batches()


def test_space_drops_only_unused_copies():
    clock = SimpleNamespace(now_s=0)
    space = CopySpace(0, 15_000, lambda: clock.now_s)
    space.copy("OLD", lambda: filled(space, 100), lambda _: True, 1_000)
    with pytest.raises(NoSpace):
        filled(space, 100)
    clock.now_s = 100
    for name, count in (("NEW", 100), ("DROPPED", 1)):
        space.copy(name, lambda count=count: filled(space, count), lambda _: True, 1_000)
    space.sweep({"OLD", "NEW"})
    assert [name in space for name in ("OLD", "NEW", "DROPPED")] == [False, True, False]
    clock.now_s = 1_101
    space.sweep({"NEW"})
    assert space.used["disk"] == 0


def test_copy_that_does_not_fit_frees_its_space_immediately(monkeypatch):
    monkeypatch.setattr(column_copy, "CHUNK_ROWS", 10)
    space = CopySpace(12_000, 0)
    copy = filled(space, 100)
    with pytest.raises(NoSpace):
        copy.write({key.to_bytes(4): (key, "x" * 80) for key in range(100, 200)})
    assert space.used["memory"] < 4_000


class Store:
    name = "rows"

    def __init__(self, backend):
        self.indexes = IndexingBackend(backend, None)
        self.synced = lambda: backend


@pytest.mark.parametrize("has_snapshots", [False, True])
def test_follower_ends_at_one_state_while_the_store_changes_between_its_steps(monkeypatch, tmp_path, has_snapshots):
    monkeypatch.setattr(store_follower, "PAGE_ENTRIES", 4)
    rng, states = random.Random(random_seed()), {"latest": {}, "committed": {}}

    def advance():
        changes = {bytes([rng.randrange(1, 60)]): rng.choice((None, b"a", b"b")) for _ in range(rng.choice((0, 1, 20)))}
        store.indexes.write(changes.items())
        states["latest"] = {key: value for key, value in (states["latest"] | changes).items() if value}
        if rng.random() < 0.15:
            database.commit(b"")
            states["committed"] = states["latest"]

    with closing(SqliteDatabase(tmp_path, ["rows"], is_shared=has_snapshots)) as database:
        store = Store(database.backend("rows"))
        for read in range(200):
            if read % 4 == 0:
                follower, copy = StoreFollower([StorePartition(store, database.snapshots)]), {}
            for changes in follower.steps():
                copy |= changes
                expected = states["committed" if has_snapshots else "latest"]
                advance()
            assert {key: value for key, value in copy.items() if value} == expected
        monkeypatch.setattr(store_follower, "CHANGED_KEYS_MAX", 1)
        follower = StoreFollower([StorePartition(store, database.snapshots)])
        store.indexes.write([(b"x", b"a"), (b"y", b"a")])
        assert follower.has_overflowed
