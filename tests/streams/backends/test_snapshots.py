from contextlib import closing

import pytest

from odradek.streams.backends.snapshots import IDLE_S_MAX, Snapshots, SnapshotUse
from odradek.streams.backends.sqlite import SqliteDatabase
from odradek.streams.errors import StoreError

FIRST, NEXT, LAST = SnapshotUse("a", False, True), SnapshotUse("a", True, True), SnapshotUse("a", True, False)


@pytest.fixture
def database(tmp_path):
    with closing(SqliteDatabase(tmp_path, ["rows"], is_shared=True)) as database:
        database.backend("rows").put(b"key", b"1")
        database.commit(b"")
        yield database


def read(snapshots, use):
    with snapshots.reading(use, "rows") as backend:
        return backend.get(b"key")


def test_snapshot_shows_one_commit_until_it_is_released(database):
    database.backend("rows").put(b"key", b"2")
    assert read(database.snapshots, FIRST) == b"1"
    database.commit(b"")
    assert [read(database.snapshots, use) for use in (NEXT, SnapshotUse(), LAST, FIRST)] == [b"1", b"2", b"1", b"2"]


def test_read_fails_when_its_snapshot_has_expired(database, tmp_path):
    times = [0.0]
    with closing(Snapshots(lambda: SqliteDatabase(tmp_path, (), is_shared=True), lambda: times[-1])) as snapshots:
        read(snapshots, FIRST)
        times.append(IDLE_S_MAX + 1)
        snapshots.expire()
        with pytest.raises(StoreError, match="snapshot is gone"):
            read(snapshots, NEXT)
