"""What is found in a partition's remote segments, by leader epoch and offset (KIP-405)."""

from __future__ import annotations

from dataclasses import replace

from odradek.protocol.internal_records.storage import RemoteLogSegmentMetadataRecord
from odradek.storage.tiered.remote_log import RemoteLog
from odradek.storage.tiered.remote_segment import SegmentState, segment_of
from tests.storage.tiered.segments import LEADER, bring_to, remote_log, remote_segment


def test_segment_is_found_only_between_the_end_of_its_copy_and_the_begin_of_its_deletion() -> None:
    log, segment = RemoteLog(), remote_segment(1, 0, 99)
    found = {}

    for state in SegmentState:
        bring_to(log, segment, *([state] if state else []))
        found[state] = (log.segment_at(0, 50) is not None, len(log.segments()), len(log.segments(0)), log.size)

    assert found == {
        SegmentState.COPY_STARTED: (False, 1, 1, 0),
        SegmentState.COPY_FINISHED: (True, 1, 1, 100),
        SegmentState.DELETE_STARTED: (False, 1, 1, 0),
        SegmentState.DELETE_FINISHED: (False, 0, 0, 0),
    }
    assert log.highest_offset(0) == 99


def test_offset_is_found_in_the_epoch_that_wrote_it() -> None:
    log = remote_log(remote_segment(1, 0, 99, leader_epochs={0: 0, 2: 60}), remote_segment(2, 100, 199, leader_epochs={2: 100}))

    found = {(epoch, offset): log.segment_at(epoch, offset) for epoch in (0, 1, 2) for offset in (59, 60, 100, 200)}

    assert {place: segment.start_offset for place, segment in found.items() if segment is not None} == {
        (0, 59): 0,
        (2, 60): 0,
        (2, 100): 100,
    }
    assert (log.highest_offset(0), log.highest_offset(1), log.highest_offset(2)) == (59, None, 199)


def test_copy_of_a_new_leader_that_covers_older_ones_takes_their_place() -> None:
    """The older ones are kept, so that somebody deletes them."""
    log = remote_log(remote_segment(1, 10, 90), remote_segment(2, 5, 100))

    found = log.segment_at(0, 95)

    assert found is not None
    assert found.start_offset == 5
    assert [segment.start_offset for segment in log.segments(0)] == [5, 10]


def test_shorter_copy_at_the_same_offset_hides_nothing_of_the_longer_one() -> None:
    log = remote_log(remote_segment(1, 0, 200), remote_segment(2, 0, 100))

    found = log.segment_at(0, 150)

    assert found is not None
    assert found.end_offset == 200
    assert len(log.segments(0)) == 2


def test_records_that_cannot_follow_are_dropped() -> None:
    log, segment = remote_log(remote_segment(1, 0, 99)), remote_segment(1, 0, 99)
    unknown = remote_segment(2, 100, 199)

    assert not log.replay(segment.record())
    assert not log.replay(segment.update_record(SegmentState.DELETE_FINISHED, broker_id=LEADER, now_ms=0))
    assert not log.replay(unknown.update_record(SegmentState.COPY_FINISHED, broker_id=LEADER, now_ms=0))
    assert [found.state for found in log.segments()] == [SegmentState.COPY_FINISHED]


def test_topic_that_is_read_twice_says_the_same_twice() -> None:
    segment = remote_segment(1, 0, 99)
    log = remote_log(segment)

    log.replay(segment.record())
    log.replay(segment.update_record(SegmentState.COPY_FINISHED, broker_id=LEADER, now_ms=0))

    assert log.segments(0) == log.segments()
    assert len(log.segments()) == 1


def test_aborted_transactions_are_looked_for_in_the_next_segment_that_has_some() -> None:
    log = remote_log(
        remote_segment(1, 0, 99, is_transaction_index_empty=True),
        remote_segment(2, 100, 199, is_transaction_index_empty=True),
        remote_segment(3, 200, 299),
        remote_segment(4, 300, 399, is_transaction_index_empty=True),
    )

    found = [log.next_segment_with_aborted(0, offset) for offset in (0, 150, 250, 300)]

    assert [segment.start_offset if segment is not None else None for segment in found] == [200, 200, 200, None]


def test_start_and_size_are_those_of_what_can_be_read() -> None:
    log = remote_log(remote_segment(1, 0, 99, size=7), remote_segment(2, 100, 199, size=5), remote_segment(3, 200, 299, size=3))
    bring_to(log, remote_segment(1, 0, 99), SegmentState.DELETE_STARTED)
    bring_to(log, remote_segment(4, 300, 399, size=1))

    assert (log.start_offset, log.size) == (100, 8)
    assert (RemoteLog().start_offset, RemoteLog().size) == (None, 0)


def test_record_of_a_segment_gives_the_segment_back() -> None:
    segment = remote_segment(1, 10, 99, leader_epochs={3: 10, 5: 70}, max_timestamp_ms=1234, is_transaction_index_empty=True)
    encoded = bytearray()
    segment.record().encode(encoded, 0)

    decoded, _ = RemoteLogSegmentMetadataRecord.decode(bytes(encoded), 0, 0)

    assert segment_of(decoded) == segment


def test_custom_metadata_of_the_store_is_kept_until_the_end() -> None:
    segment = remote_segment(1, 0, 99)
    finished = segment.updated(segment.update_record(SegmentState.COPY_FINISHED, broker_id=LEADER, now_ms=5, custom_metadata=b"where"))

    leaving = finished.updated(finished.update_record(SegmentState.DELETE_STARTED, broker_id=LEADER, now_ms=6))

    assert (leaving.custom_metadata, leaving.event_timestamp_ms, leaving.state) == (b"where", 6, SegmentState.DELETE_STARTED)


def test_replay_compares_no_segment_with_the_earlier_ones() -> None:
    comparisons = []

    class CountedId(bytes):
        __hash__ = bytes.__hash__

        def __ne__(self, other: object) -> bool:
            return not self == other

        def __eq__(self, other: object) -> bool:
            comparisons.append(other)
            return super().__eq__(other)

    segments = [remote_segment(number, 100 * number, 100 * number + 99) for number in range(200)]
    log = remote_log(*(replace(segment, segment_id=CountedId(segment.segment_id)) for segment in segments))

    assert len(log.segments(0)) == len(segments)
    assert len(comparisons) <= 10 * len(segments)
