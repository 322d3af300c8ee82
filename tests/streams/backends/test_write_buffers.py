"""The default database keeps recent writes in memory and in blocks, and still has exactly the state of its last commit."""

import json
import random
import shutil
import sqlite3
from contextlib import closing

import pytest

from odradek.streams.backends.database import CorruptDatabase
from odradek.streams.backends.sqlite import FILE_NAME, SqliteDatabase
from odradek.streams.backends.write_buffers import buffer
from odradek.streams.backends.write_buffers.database import BufferedDatabase, BufferMemory
from odradek.streams.errors import StoreError
from odradek.streams.stores.backend import MemoryBackend
from odradek.streams.stores.indexed import IndexingBackend
from tests.sampling import random_seed
from tests.streams.backends.tiny_runs import use_tiny_runs

PREFIXES = (b"a", b"b", b"c")


def table_of(database):
    return dict(SqliteDatabase.backend(database, "store").scan(b"", None, 1_000_000))


def stored_block_bytes(database):
    return database.query("SELECT coalesce(sum(length(data)), 0) FROM blocks")[0][0]


def numbered(numbers, value=b"value"):
    return [(b"%08d" % number, value) for number in numbers]


def random_operation(rng, prefix):
    def key():
        return (prefix or rng.choice(PREFIXES)) + bytes([rng.randrange(30)])

    def value():
        return rng.choice([None, b"", rng.randbytes(3), rng.randbytes(40)])

    start, end = sorted((key(), key()))
    if rng.random() < 0.02:
        return rng.choice([("scan", start, end, 9, False), ("scan_each", [(start, end)], 3), ("delete_range", start, end)])
    return rng.choice(
        [
            ("get", key()),
            ("get_many", list({key() for _ in range(9)})),
            ("put", key(), value()),
            ("write", [(key(), value()) for _ in range(rng.randrange(9))]),
        ]
    )


@pytest.mark.parametrize("memory_bytes", [3_000, 1 << 20])
def test_random_operations_on_parts_with_evictions_rollbacks_and_crashes(tmp_path, monkeypatch, memory_bytes):
    use_tiny_runs(monkeypatch)
    limits = {"ENTRIES_MAX": 16, "_SPARE_WRITES": 20, "_BLOCKS_MAX": 5, "DIRECT_COMMITS": 2}
    limits |= {"_UNSAVED_BYTES_MAX": 150, "_PAGE_ENTRIES": 6, "ENTRY_BYTES_MAX": 22, "_SAMPLE_BYTES": 300}
    for name, limit in limits.items():
        monkeypatch.setattr(buffer, name, limit)
    rng, memory = random.Random(random_seed()), BufferMemory(memory_bytes)
    directory, saved, model = tmp_path / "0", [], MemoryBackend()
    directory.mkdir()
    database = BufferedDatabase(directory, ["store"], memory)
    for step in range(1, 6_000):
        prefix = b"" if rng.random() < 0.02 else rng.choice(PREFIXES)
        method, *arguments = random_operation(rng, prefix)
        backend = database.backend("store").part(prefix)
        assert getattr(backend, method)(*arguments) == getattr(model, method)(*arguments), (step, method, arguments)
        chance = rng.random()
        if chance < 0.1:
            saved = model.scan(b"", None, 1_000)
            database.commit(b"")
        elif chance < 0.12:
            model = MemoryBackend()
            model.write(saved)
            if chance < 0.115:
                database.rollback()
            else:
                directory = shutil.copytree(directory, tmp_path / str(step))
                database.close()
                database = BufferedDatabase(directory, ["store"], memory)
        elif chance < 0.125:
            database.start_loading()
    assert database.backend("store").scan(b"", None, 1_000) == model.scan(b"", None, 1_000)
    database.close()


@pytest.fixture
def database(tmp_path):
    with closing(BufferedDatabase(tmp_path, ["store"], BufferMemory(1 << 20))) as database:
        yield database


def test_hot_keys_never_reach_the_table_and_their_blocks_stay_small(database):
    for commit in range(200):
        database.backend("store").write(numbered(range(1_000), b"%03d" % commit))
        database.commit(b"")
    assert table_of(database) == {}
    assert stored_block_bytes(database) < 4 * 1_000 * len(b"..00000000..000")


def test_a_scan_of_one_part_leaves_the_others_buffered(database):
    scanned, other = map(database.backend("store").part, (b"a", b"b"))
    for value in (b"1", b"2"):
        scanned.put(b"a", value)
        other.put(b"b", value)
        assert table_of(database) == ({} if value == b"1" else {b"a": value})
        assert scanned.scan(b"a", b"b", 9) == [(b"a", value)]


def test_only_a_scan_after_the_first_commit_stops_the_buffering(database):
    store = database.backend("store")
    for key, is_buffered in ((b"start", True), (b"later", False)):
        store.put(b"other", key)
        store.scan(b"", None, 1)
        database.commit(b"")
        store.put(key, b"value")
        assert (key not in table_of(database)) == is_buffered


def test_large_entries_go_to_the_table(tmp_path):
    with closing(BufferedDatabase(tmp_path, ["store"])) as database:
        for entry in numbered(range(300), bytes(10_000)):
            database.backend("store").put(*entry)
        assert (len(table_of(database)), database.backend("store").size_bytes) == (300, 0)


def test_a_store_with_an_index_writes_directly(database):
    indexed = IndexingBackend(database.backend("store"), lambda index: lambda key, value: value)
    while indexed.build(["by value"]):
        pass
    indexed.put(b"key", b"timestmp-value")
    assert b"key" in table_of(database)


def test_the_databases_of_a_process_share_one_limit_and_an_idle_one_starves_no_other(tmp_path):
    memory = BufferMemory(1_000_000)

    def buffered_after_writes(database):
        for start in range(0, 4_000, 100):
            database.backend("store").write(numbered(range(start, start + 100), bytes(400)))
        return database.backend("store").size_bytes

    for name in ("idle", "busy"):
        (tmp_path / name).mkdir()
    with closing(BufferedDatabase(tmp_path / "busy", ["store"], memory)) as busy:
        with closing(BufferedDatabase(tmp_path / "idle", ["store"], memory)) as idle:
            assert 700_000 < buffered_after_writes(idle) <= 1_000_000
            assert 350_000 < buffered_after_writes(busy) <= 500_000
        assert buffered_after_writes(busy) > 700_000


def test_a_reader_that_knows_no_blocks_finds_a_checkpoint_of_another_task(database):
    database.backend("store").put(b"key", b"value")
    database.commit(b"[]")
    assert database.checkpoint() == b"[]"
    assert json.loads(SqliteDatabase.checkpoint(database)) != []


def test_a_damaged_block_makes_the_database_corrupt(database, tmp_path):
    database.backend("store").put(b"key", b"value")
    database.commit(b"")
    database.close()
    with closing(sqlite3.connect(tmp_path / FILE_NAME)) as connection, connection:
        connection.execute("UPDATE blocks SET data = substr(data, 1, 5)")
    reopened = BufferedDatabase(tmp_path, ["store"])
    with pytest.raises(CorruptDatabase):
        reopened.backend("store")
    assert reopened.is_corrupt


def test_a_closed_database_takes_no_write(database):
    store = database.backend("store")
    database.close()
    with pytest.raises(StoreError):
        store.put(b"key", b"value")
