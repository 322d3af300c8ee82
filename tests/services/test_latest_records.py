"""The temporary store of the latest record of each key."""

import sqlite3
from contextlib import closing

import pytest

from odradek.services.upstream.latest_records import LatestRecords


def test_compaction_keeps_the_highest_position_of_each_key_and_values_omit_deletes():
    with closing(LatestRecords()) as records:
        records.append([(b"c", 0, 7, 0, "", "new"), (b"b", 0, 2, 0, "", "gone"), (b"c", 0, 1, 0, "", "old"), (b"b", 0, 3, 0, "", None)])
        records.append([(b"a", 5, 9, 1, "tag", "only")])
        assert records.get(b"a") is None
        records.compact()
        assert (list(records.values(1)), records.get(b"a")) == ([["only"], ["new"]], (5, 9, 1, "tag", "only"))
        records.put(b"a", (6, 0, 1, "", "later"))
        records.remove(b"c")
        assert list(records.values(9)) == [["later"]]


def test_a_store_fails_at_its_size_limit():
    with closing(LatestRecords(bytes_max=100_000)) as records, pytest.raises(sqlite3.OperationalError, match="full"):
        records.put(b"key", (0, 0, 0, "", bytes(200_000)))
