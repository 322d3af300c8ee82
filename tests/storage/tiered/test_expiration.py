"""Which remote segments go, why, and where the log begins then (KIP-405)."""

from __future__ import annotations

from odradek.base.identifiers import NodeId
from odradek.storage.files.checkpoint_file import EpochStart
from odradek.storage.tiered.expiration import ABANDONED_COPY_MS, Expiration, Expiry, LogState, expire
from odradek.storage.tiered.remote_log import RemoteLog
from odradek.storage.tiered.remote_segment import SegmentState
from tests.storage.tiered.segments import LEADER, bring_to, remote_log, remote_segment

NOW_MS = 1_000_000
EPOCHS = (EpochStart(0, 0),)


def log_state(
    *,
    epochs: tuple[EpochStart, ...] = EPOCHS,
    log_start_offset: int = 0,
    local_log_start_offset: int = 0,
    only_local_bytes: int = 0,
    retention_ms: int = -1,
    retention_bytes: int = -1,
    node_id: NodeId = LEADER,
) -> LogState:
    return LogState(
        node_id=node_id,
        epochs=epochs,
        log_start_offset=log_start_offset,
        local_log_start_offset=local_log_start_offset,
        log_end_offset=1_000,
        only_local_bytes=only_local_bytes,
        retention_ms=retention_ms,
        retention_bytes=retention_bytes,
    )


def found(expiration: Expiration) -> tuple[int | None, list[tuple[int, Expiry]]]:
    return expiration.log_start_offset, [(segment.start_offset, reason) for segment, reason in expiration.segments]


def test_segments_older_than_retention_go_up_to_the_first_that_is_not() -> None:
    remote = remote_log(
        remote_segment(1, 0, 99, max_timestamp_ms=NOW_MS - 900),
        remote_segment(2, 100, 199, max_timestamp_ms=NOW_MS - 101),
        remote_segment(3, 200, 299, max_timestamp_ms=NOW_MS - 100),
        remote_segment(4, 300, 399, max_timestamp_ms=NOW_MS - 900),
    )

    assert found(expire(remote, log_state(retention_ms=100), NOW_MS)) == (200, [(0, Expiry.TIME), (100, Expiry.TIME)])


def test_segments_go_while_the_log_keeps_retention_bytes_without_them() -> None:
    """What is only on the local disk counts, too."""
    remote = remote_log(*(remote_segment(number, number * 100, number * 100 + 99, size=10) for number in range(4)))

    assert found(expire(remote, log_state(only_local_bytes=5, retention_bytes=24), NOW_MS)) == (200, [(0, Expiry.SIZE), (100, Expiry.SIZE)])
    assert found(expire(remote, log_state(only_local_bytes=5, retention_bytes=45), NOW_MS)) == (None, [])


def test_nothing_goes_without_a_limit() -> None:
    assert found(expire(remote_log(remote_segment(1, 0, 99)), log_state(), NOW_MS)) == (None, [])


def test_segments_below_the_log_start_go() -> None:
    remote = remote_log(remote_segment(1, 0, 99), remote_segment(2, 100, 199))

    assert found(expire(remote, log_state(log_start_offset=150, epochs=(EpochStart(0, 150),)), NOW_MS)) == (None, [(0, Expiry.LOG_START)])


def test_segments_of_unknown_epochs_stay_until_the_log_start_passes_them() -> None:
    """The leader epoch checkpoint may have been lost."""
    remote = remote_log(remote_segment(1, 0, 99, leader_epochs={1: 0}), remote_segment(2, 0, 99, leader_epochs={4: 0}))

    assert found(expire(remote, log_state(epochs=(EpochStart(4, 0),)), NOW_MS)) == (None, [])
    passed = log_state(epochs=(EpochStart(4, 100),), log_start_offset=100)
    assert found(expire(remote, passed, NOW_MS)) == (None, [(0, Expiry.LOG_START)] * 2)


def test_empty_segment_does_not_stop_size_retention() -> None:
    """Compaction can leave empty segments."""
    remote = remote_log(*(remote_segment(number, number * 100, number * 100 + 99, size=size) for number, size in enumerate([0, 10, 10])))

    assert found(expire(remote, log_state(retention_bytes=10), NOW_MS)) == (200, [(0, Expiry.SIZE), (100, Expiry.SIZE)])
    assert found(expire(remote, log_state(retention_bytes=20), NOW_MS)) == (None, [])


def test_copy_that_was_cut_off_goes_once_this_node_has_repeated_it() -> None:
    """Another leader may still be at it; after hours it is not."""
    remote = RemoteLog()
    bring_to(remote, remote_segment(1, 0, 99))
    bring_to(remote, remote_segment(2, 0, 99), SegmentState.COPY_FINISHED)
    other = log_state(node_id=NodeId(2))

    assert found(expire(remote, log_state(), NOW_MS)) == (None, [(0, Expiry.NOT_FINISHED)])
    assert found(expire(remote, log_state(), NOW_MS, {remote.segments()[0].segment_id})) == (None, [])
    assert found(expire(remote, other, NOW_MS)) == (None, [])
    assert found(expire(remote, other, ABANDONED_COPY_MS + 1)) == (None, [(0, Expiry.NOT_FINISHED)])


def test_deletion_that_was_cut_off_is_taken_up_again() -> None:
    remote = remote_log(remote_segment(1, 0, 99))
    bring_to(remote, remote_segment(1, 0, 99), SegmentState.DELETE_STARTED)

    assert found(expire(remote, log_state(), NOW_MS)) == (None, [(0, Expiry.NOT_DELETED)])


def test_segment_whose_records_another_has_goes() -> None:
    """A new leader has copied in other pieces."""
    remote = remote_log(remote_segment(1, 10, 90), remote_segment(2, 5, 100))

    assert found(expire(remote, log_state(), NOW_MS)) == (None, [(10, Expiry.COVERED)])


def test_segment_stays_where_the_one_that_covers_it_is_not_the_logs() -> None:
    """A leader that was lost had copied more of its epoch than the log has."""
    remote = remote_log(remote_segment(1, 10, 49), remote_segment(2, 5, 100))
    epochs = (EpochStart(0, 0), EpochStart(1, 50))

    assert found(expire(remote, log_state(epochs=epochs), NOW_MS)) == (None, [])


def test_segment_of_another_lineage_is_no_reason_to_move_the_log_start() -> None:
    remote = remote_log(remote_segment(1, 0, 99, leader_epochs={2: 0}, max_timestamp_ms=0))

    assert found(expire(remote, log_state(epochs=(EpochStart(1, 0), EpochStart(3, 50)), retention_ms=1), NOW_MS)) == (None, [])
