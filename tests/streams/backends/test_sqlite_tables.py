import sqlite3
from contextlib import closing

from odradek.streams.backends.sqlite import FILE_NAME, SqliteDatabase


def test_writes_replace_entries_in_a_table_without_conflict_clauses(tmp_path):
    with closing(sqlite3.connect(tmp_path / FILE_NAME)) as released:
        released.execute(f"CREATE TABLE store_{b'old'.hex()} (key BLOB PRIMARY KEY, value BLOB NOT NULL) WITHOUT ROWID")
    with closing(SqliteDatabase(tmp_path, ["old", "new"])) as database:
        for backend in map(database.backend, ("old", "new")):
            backend.put(b"a", b"1")
            backend.write([(b"a", b"2"), (b"b", b"2")])
            backend.put(b"b", b"")
            assert backend.scan(b"", None, 10) == [(b"a", b"2"), (b"b", b"")]
