"""A large restoration is sorted before it reaches SQLite."""

import random
from contextlib import closing

import pytest

from odradek.streams.backends import external_sort
from odradek.streams.backends.sqlite import SqliteDatabase


@pytest.mark.parametrize("ending", ["commit", "read", "rollback"])
def test_a_load_keeps_the_latest_write_of_each_key(tmp_path, monkeypatch, ending):
    monkeypatch.setattr(external_sort, "RUN_BYTES", 50_000)
    rng = random.Random(1)
    writes = [(b"%d" % rng.randrange(2_000), rng.choice((None, b"")) if number % 90 == 0 else b"%d" % number) for number in range(5_100)]
    with closing(SqliteDatabase(tmp_path, ["store"])) as database:
        database.start_loading()
        for first in range(0, len(writes), 100):
            database.backend("store").write(writes[first : first + 100])
        assert database.is_commit_wasteful
        if ending == "commit":
            database.commit(b"")
        if ending != "read":
            database.rollback()
        expected = sorted(pair for pair in dict(writes).items() if pair[1] is not None and ending != "rollback")
        assert database.backend("store").scan(b"", None, 10_000) == expected
        assert not database.is_commit_wasteful
