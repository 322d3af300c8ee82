"""Who is in sync, as the leader of a partition sees it: nobody counts less than the controller may decide."""

from __future__ import annotations

from odradek.replication.in_sync import InSyncReplicas, Proposal

LEADER, NEAR, FAR = 1, 2, 3
LAG_MAX_MS = 10_000


def replicas(in_sync: tuple[int, ...] = (LEADER, NEAR, FAR), *, fenced: tuple[int, ...] = ()) -> InSyncReplicas:
    return InSyncReplicas(
        LEADER, (LEADER, NEAR, FAR), in_sync, lag_max_ms=LAG_MAX_MS, now_ms=0, is_eligible=lambda replica, epoch: replica not in fenced
    )


def propose(leader: InSyncReplicas, now_ms: int, *, high_watermark: int = 0, log_end_offset: int = 10) -> Proposal | None:
    return leader.propose(
        leader_epoch=4, partition_epoch=7, high_watermark=high_watermark, epoch_start_offset=0, log_end_offset=log_end_offset, now_ms=now_ms
    )


def test_follower_that_stays_behind_for_too_long_leaves() -> None:
    leader = replicas()
    for now_ms in (5_000, 11_000):
        leader.on_fetch(NEAR, 10, 52, log_end_offset=10, now_ms=now_ms)
        leader.on_fetch(FAR, 3, 53, log_end_offset=10, now_ms=now_ms)

    assert propose(leader, LAG_MAX_MS) is None
    assert propose(leader, LAG_MAX_MS + 1) == Proposal({LEADER: -1, NEAR: 52}, 4, 7)


def test_follower_does_not_fall_behind_while_its_leader_stands_still() -> None:
    leader = replicas()
    leader.on_fetch(NEAR, 10, 52, log_end_offset=10, now_ms=5_000)
    woken_ms = 3_600_000

    leader.on_standstill(woken_ms - 7_000, woken_ms)

    # Records came that nobody has fetched yet.
    assert propose(leader, woken_ms, log_end_offset=20) is None
    assert propose(leader, woken_ms + 3_001, log_end_offset=20) == Proposal({LEADER: -1, NEAR: 52}, 4, 7)


def test_follower_that_always_reaches_the_end_of_its_last_fetch_stays_though_records_keep_coming() -> None:
    leader = replicas()
    for step in range(1, 30):
        leader.on_fetch(NEAR, 10 * (step - 1), 52, log_end_offset=10 * step, now_ms=1_000 * step)
        leader.on_fetch(FAR, 10 * step, 53, log_end_offset=10 * step, now_ms=1_000 * step)

    assert propose(leader, 30_000, log_end_offset=300) is None


def test_fetch_of_an_earlier_run_of_the_broker_says_nothing_any_more() -> None:
    leader = replicas()
    leader.on_fetch(NEAR, 10, 52, log_end_offset=10, now_ms=1)
    leader.on_fetch(NEAR, 4, 60, log_end_offset=10, now_ms=2)

    leader.on_fetch(NEAR, 10, 52, log_end_offset=10, now_ms=3)

    assert leader.lowest_end_offset(10, 3) == -1
    assert [leader.is_awaited(replica, 3) for replica in (NEAR, FAR)] == [True, True]


def test_follower_joins_when_it_has_what_is_committed_and_its_broker_serves() -> None:
    for fenced, expected in (((), Proposal({LEADER: -1, NEAR: 52}, 4, 7)), ((NEAR,), None)):
        leader = replicas((LEADER,), fenced=fenced)
        leader.on_fetch(NEAR, 7, 52, log_end_offset=10, now_ms=1)

        assert propose(leader, 2, high_watermark=8) is None
        assert propose(leader, 2, high_watermark=7) == expected


def test_high_watermark_waits_for_whoever_may_have_joined() -> None:
    leader = replicas((LEADER,))
    leader.on_fetch(NEAR, 7, 52, log_end_offset=10, now_ms=1)
    assert leader.lowest_end_offset(11, 2) == 11

    proposal = propose(leader, 2, high_watermark=7)

    assert leader.lowest_end_offset(11, 2) == 7
    # No response: the change may have been made. Another proposal would forget the replica that can be elected.
    leader.repeat()
    leader.on_fetch(FAR, 10, 53, log_end_offset=10, now_ms=LAG_MAX_MS * 2)
    assert leader.lowest_end_offset(11, LAG_MAX_MS * 4) == 7
    assert propose(leader, LAG_MAX_MS * 4, high_watermark=7) is proposal
    assert propose(leader, LAG_MAX_MS * 4, high_watermark=7) is None

    leader.withdraw()
    assert leader.lowest_end_offset(11, LAG_MAX_MS * 4) == 11


def test_registration_settles_a_proposal() -> None:
    leader = replicas((LEADER,))
    leader.on_fetch(NEAR, 10, 52, log_end_offset=10, now_ms=1)
    assert propose(leader, 2) is not None

    leader.on_registration((LEADER, NEAR, FAR), (LEADER, NEAR))

    assert leader.in_sync == {LEADER, NEAR}
    assert propose(leader, 3) is None


def test_low_watermark_is_the_smallest_log_start_of_all_live_replicas() -> None:
    """DeleteRecords waits for it; a replica that is down learns of the deletion when it is back."""
    leader = replicas()
    assert leader.low_watermark(8, lambda _: True) < 0, "nobody has said yet where his log starts"

    assert leader.on_fetch(NEAR, 10, 52, log_end_offset=10, now_ms=1, log_start_offset=8)
    assert leader.on_fetch(FAR, 10, 53, log_end_offset=10, now_ms=1, log_start_offset=5)
    assert not leader.on_fetch(FAR, 10, 53, log_end_offset=10, now_ms=2, log_start_offset=5)

    assert leader.low_watermark(8, lambda _: True) == 5
    assert leader.low_watermark(8, lambda replica: replica != FAR) == 8


def test_follower_that_the_controller_removed_rejoins_only_after_a_new_fetch() -> None:
    leader = replicas((LEADER, NEAR))
    leader.on_fetch(NEAR, 10, 52, log_end_offset=10, now_ms=1)

    leader.on_registration((LEADER, NEAR, FAR), (LEADER,))

    assert leader.lowest_end_offset(11, 2) == 11
    assert propose(leader, 2, high_watermark=10) is None
    leader.on_fetch(NEAR, 10, 52, log_end_offset=10, now_ms=3)
    assert propose(leader, 4, high_watermark=10) == Proposal({LEADER: -1, NEAR: 52}, 4, 7)


def test_follower_that_the_controller_rejected_is_not_proposed_again_without_a_new_fetch() -> None:
    leader = replicas((LEADER,))
    leader.on_fetch(NEAR, 10, 52, log_end_offset=10, now_ms=1)
    assert propose(leader, 2) is not None

    leader.withdraw()

    assert propose(leader, 3) is None


def test_follower_does_not_join_on_an_old_fetch() -> None:
    leader = replicas((LEADER,))
    leader.on_fetch(NEAR, 10, 52, log_end_offset=10, now_ms=1)

    assert propose(leader, LAG_MAX_MS + 2) is None


def test_older_parked_fetch_does_not_move_the_log_start_back() -> None:
    leader = replicas()

    def fetch(end_offset: int, log_start_offset: int) -> bool:
        return leader.on_fetch(NEAR, end_offset, 1, log_end_offset=10, now_ms=0, log_start_offset=log_start_offset)

    assert [fetch(10, 8), fetch(10, 2), fetch(10, 8)] == [True, False, False]
    # The follower has reset its log to an earlier offset.
    assert [fetch(2, 2), fetch(10, 8)] == [False, True]
