"""Both persistent backends behave like the in-memory one, and keep exactly the state of their last commit."""

import random
import shutil
from contextlib import suppress

import pytest

from odradek.streams.backends.database import CorruptDatabase
from odradek.streams.backends.sorted_runs.database import RunsDatabase
from odradek.streams.backends.sqlite import FILE_NAME, SqliteDatabase
from odradek.streams.backends.write_buffers.database import BufferedDatabase
from odradek.streams.errors import StoreError
from odradek.streams.stores.backend import MemoryBackend
from tests.streams.backends.tiny_runs import use_tiny_runs

# One name is a prefix of another, and two differ only in case.
STORES = ("a", "ab", "A")
KEYS = [b"", *(bytes([first]) + rest for first in (0, 1, 98, 255) for rest in (b"", b"\0", b"b", b"\xff"))]


@pytest.fixture(params=["sqlite", "runs", "buffers", "rocksdb"])
def open_database(request, monkeypatch):
    if request.param == "sqlite":
        return SqliteDatabase
    if request.param == "runs":
        use_tiny_runs(monkeypatch)
        return RunsDatabase
    if request.param == "buffers":
        return BufferedDatabase
    pytest.importorskip("rocksdict")
    from odradek.streams.backends.rocksdb import RocksDatabase

    return RocksDatabase


def contents(backends):
    return {name: backend.scan(b"", None, 1_000) for name, backend in backends.items()}


def in_memory(saved):
    backends = {name: MemoryBackend() for name in STORES}
    for name, entries in saved.items():
        backends[name].write(entries)
    return backends


def snapshot(directory, target):
    """RocksDB compacts in the background, so a copy counts only if no file has changed meanwhile."""

    def sizes(root):
        return {path.relative_to(root): path.stat().st_size for path in root.rglob("*") if path.is_file()}

    for _ in range(100):
        shutil.rmtree(target, ignore_errors=True)
        with suppress(FileNotFoundError, shutil.Error):
            if sizes(directory) == sizes(shutil.copytree(directory, target)) == sizes(directory):
                return target
    raise AssertionError("the files keep changing")


def random_operation(rng):
    value = rng.choice([None, b"", rng.randbytes(3), rng.randbytes(3)])
    bounds = sorted(rng.sample(KEYS, 2 * rng.randrange(8)))
    return rng.choice(
        [
            ("get", rng.choice(KEYS)),
            ("get_many", rng.sample(KEYS, rng.randrange(len(KEYS)))),
            ("scan_many", list(zip(bounds[::2], bounds[1::2], strict=True)), rng.randint(1, 9)),
            ("scan_each", list(zip(bounds[::2], bounds[1::2], strict=True)), rng.randint(1, 4)),
            ("put", rng.choice(KEYS), value),
            ("write", [(rng.choice(KEYS), rng.choice([None, rng.randbytes(2), rng.randbytes(2)])) for _ in range(rng.randrange(12))]),
            ("scan", rng.choice(KEYS), rng.choice([None, *KEYS]), rng.randint(1, 9), rng.random() < 0.5),
            ("scan", b"", None, 99, rng.random() < 0.5),
            ("delete_range", rng.choice(KEYS), rng.choice(KEYS)),
        ]
    )


@pytest.mark.parametrize("seed", range(3))
def test_random_operations_with_rollbacks_and_crashes(open_database, tmp_path, seed):
    rng, directory = random.Random(seed), tmp_path / "0"
    directory.mkdir()
    database, model, saved, checkpoint = open_database(directory, STORES), in_memory({}), {}, None
    for step in range(1, 1_500):
        name, (method, *arguments) = rng.choice(STORES), random_operation(rng)
        assert getattr(database.backend(name), method)(*arguments) == getattr(model[name], method)(*arguments), (step, method, arguments)
        if (chance := rng.random()) < 0.03:
            saved, checkpoint = contents(model), str(step).encode()
            database.commit(checkpoint)
            assert database.uncommitted_bytes == 0
        elif chance < 0.04:
            database.rollback()
            model = in_memory(saved)
        elif chance < 0.043:
            # A copy of the open files is what a killed process leaves.
            directory = snapshot(directory, tmp_path / str(step))
            database.close()
            database, model = open_database(directory, STORES), in_memory(saved)
        assert database.checkpoint() == checkpoint
    assert contents({name: database.backend(name) for name in STORES}) == contents(model)
    database.close()


def test_uncommitted_state_that_has_spilled_to_disk_does_not_survive_a_crash(tmp_path):
    (directory := tmp_path / "running").mkdir()
    database = SqliteDatabase(directory, ["a"])
    database.backend("a").put(b"kept", b"1")
    database.commit(b"first")
    database.backend("a").write((b"%06d" % number, bytes(1_000)) for number in range(10_000))
    assert sum(path.stat().st_size for path in directory.iterdir()) > 5_000_000

    reopened = SqliteDatabase(shutil.copytree(directory, tmp_path / "crashed"), ["a"])
    assert (reopened.checkpoint(), reopened.backend("a").scan(b"", None, 5)) == (b"first", [(b"kept", b"1")])
    reopened.close()
    database.close()


def test_a_damaged_file_is_reported_as_corrupt(tmp_path):
    (tmp_path / FILE_NAME).write_bytes(b"not a database" * 100)
    with pytest.raises(CorruptDatabase):
        SqliteDatabase(tmp_path, ["a"])


def test_nothing_is_written_after_the_disk_was_full(tmp_path):
    database = SqliteDatabase(tmp_path, ["a"])
    backend = database.backend("a")
    database.query("PRAGMA max_page_count=8")
    with pytest.raises(StoreError, match="full"):
        backend.put(b"large", bytes(100_000))
    with pytest.raises(StoreError):
        backend.put(b"small", b"")
    reopened = SqliteDatabase(tmp_path, ["a"])
    assert reopened.backend("a").get(b"small") is None
    reopened.close()
