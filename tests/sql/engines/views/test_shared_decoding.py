"""The views of one owner decode a change event once."""

import random
from unittest.mock import patch

from odradek.sql.engines.views import shared_decoding
from odradek.sql.engines.views.shared_decoding import DecodedRecords, Decoding
from odradek.sql.language.rows.change_rows import ChangeRows
from odradek.streams.testing.driver import TopicRecord
from tests.sql.engines.views.transactions.simulation import Simulation, capture


def record(offset, value=b"x"):
    return TopicRecord("t", 0, offset, 0, b"k", value, ())


def decoders(records, *owners):
    return [Decoding(records, owner).open("t", 0, "JSON", lambda record: [record.value]) for owner in owners]


def test_views_with_different_columns_decode_each_change_once():
    records, views = DecodedRecords(), []
    with patch.object(ChangeRows, "decode", autospec=True, side_effect=ChangeRows.decode) as decode:
        for column in ("id", "k", "x"):
            query = f"SELECT SUM({column}) AS total FROM accounts"
            results, (snapshot, *batches) = capture(query, [["UPDATE accounts SET x = x + 1, k = 7 WHERE id = 1"]])
            view = Simulation(query, random.Random(0))
            view.decoding.records = records
            view.write(snapshot)
            view.settle()
            views.append((view, results[-1]))
        decode.reset_mock()
        for view, expected in views:
            view.write(batches[0])
            view.settle()
            assert view.results[-1] == expected
    assert decode.call_count == 1


def test_a_record_is_kept_until_all_views_of_its_owner_have_it():
    records = DecodedRecords()
    first, second, third, foreign = decoders(records, "ann", "ann", "ann", "bob")
    decoded = first.decode(record(0))
    assert foreign.decode(record(0)) is not decoded
    assert second.decode(record(0)) is third.decode(record(0)) is decoded
    second.close()
    assert first.decode(record(1)) is third.decode(record(1))
    assert (records.waiting, records.size_bytes) == ({}, 0)


def test_another_record_at_the_same_offset_is_decoded():
    first, second = decoders(DecodedRecords(), None, None)
    assert [first.decode(record(0, b"old")), second.decode(record(0, b"new"))] == [[b"old"], [b"new"]]


def test_a_paused_view_holds_a_bounded_number_of_records():
    records, value = DecodedRecords(), bytes(shared_decoding.WAITING_BYTES_MAX // 4)
    running, _ = decoders(records, None, None)
    for offset in range(10):
        running.decode(record(offset, value))
        assert len(records.waiting) < 4
