"""Quorums under faults: a sample of seeds, and the bugs that such runs have to find."""

from __future__ import annotations

from collections.abc import Callable, Sequence

import pytest

from odradek.base.errors import CorruptRecords
from odradek.raft import log_following, membership
from odradek.raft import outgoing_requests as asking
from odradek.raft.log_outline import LogOutline, OffsetAndEpoch
from odradek.raft.replica import Replica
from odradek.raft.roles.leader import Leader
from odradek.raft.roles.unattached import Unattached
from odradek.raft.voters import Voter, VoterSet
from tests.raft import virtual_quorum
from tests.raft.quorum_faults import run_with_faults
from tests.raft.virtual_quorum import Machine, Violation, VirtualQuorum

# A seed costs a tenth of a second: these are most of the seeds that `make test` runs.
SAMPLE_COUNT = 130
SEEDS_PER_TEST = 10
# The most hidden bug takes some fifty seeds.
SEEDS_MAX = 300
SLOW_FLUSH_MS = (0, 200, 1000)


@pytest.mark.parametrize("first", range(0, SAMPLE_COUNT, SEEDS_PER_TEST))
@pytest.mark.parametrize("changes_voters", [False, True], ids=["voters stay", "voters come and go"])
def test_quorum_keeps_its_promises_under_faults_and_recovers(first: int, *, changes_voters: bool) -> None:
    for seed in range(first, first + SEEDS_PER_TEST):
        quorum = run_with_faults(seed, changes_voters=changes_voters)

        assert b"last" in quorum.committed[-1].data


def test_same_seed_gives_the_same_run() -> None:
    first, second = (run_with_faults(4, trace=True, steps=20) for _ in range(2))

    assert first.lines
    assert first.lines == second.lines


Patch = Callable[[pytest.MonkeyPatch], None]


def votes_for_everybody(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(Unattached, "grants_vote", lambda self, candidate: True)


def votes_for_shorter_logs(patch: pytest.MonkeyPatch) -> None:
    patch.setattr("odradek.raft.elections._is_up_to_date", lambda replica, request: True)


def half_is_a_majority(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(VoterSet, "majority", property(lambda self: max(len(self.by_node_id) // 2, 1)))


def leader_commits_what_one_disk_holds(patch: pytest.MonkeyPatch) -> None:
    def advance(self: Leader, voters: VoterSet) -> bool:
        end_offset = max(self.progress_of(voter.key).end_offset for voter in voters.by_node_id.values())
        if end_offset <= max(self.epoch_start_offset, self.high_watermark or 0):
            return False
        self.high_watermark = end_offset
        return True

    patch.setattr(Leader, "advance_high_watermark", advance)


def follower_fetches_before_its_disk_has_everything(patch: pytest.MonkeyPatch) -> None:
    """Its disk is slow, so that a loss of power can find it at that."""
    patch.setattr(virtual_quorum, "FLUSH_MS", SLOW_FLUSH_MS)
    ask = asking._peers

    def peers(replica: Replica) -> Sequence[Voter | asking.Peer]:
        replica.flushed_offset = replica.log.end_offset
        return ask(replica)

    patch.setattr(asking, "_peers", peers)


def follower_keeps_a_tail_that_diverges(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(LogOutline, "diverges_at", lambda self, end: None)


def truncation_goes_one_record_too_far(patch: pytest.MonkeyPatch) -> None:
    truncate = log_following._truncate
    patch.setattr(log_following, "_truncate", lambda replica, end: truncate(replica, OffsetAndEpoch(max(end.offset - 1, 0), end.epoch)))


def vote_is_given_before_it_is_on_disk(patch: pytest.MonkeyPatch) -> None:
    """The election file is written in the background, and a crash forgets it."""
    persisted = VirtualQuorum._persisted

    def persist_late(self: VirtualQuorum, machine: Machine, state: object) -> None:
        before = machine.disk.election
        persisted(self, machine, state)  # type: ignore[arg-type]
        after, machine.disk.election = machine.disk.election, before
        self._later(machine, 1000, lambda: setattr(machine.disk, "election", after))

    patch.setattr(VirtualQuorum, "_persisted", persist_late)


def former_leader_goes_on_in_its_epoch(patch: pytest.MonkeyPatch) -> None:
    start = Replica.start

    def lead_again(self: Replica, now_ms: int) -> None:
        if self._persisted.leader_id == self.key.node_id and self._persisted.epoch == self.epoch:
            from odradek.raft.roles.ballots import Ballots

            self.lead(Ballots(self.voters, self.key.node_id), now_ms)
        else:
            start(self, now_ms)

    patch.setattr(Replica, "start", lead_again)


def installed_snapshot_is_taken_for_an_empty_log(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(LogOutline, "begin_after", lambda self, snapshot: None)


def leader_without_a_quorum_stays(patch: pytest.MonkeyPatch) -> None:
    """Nothing is lost by it, but its followers that were cut off wait for it for ever."""
    patch.setattr(Replica, "resign", lambda self, leader, now_ms: None)
    patch.setattr(Replica, "detach", lambda self, leader, now_ms: None)


def two_voters_change_at_once(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(membership, "obstacle_to_change", lambda replica, leader: None)


def removed_voter_does_not_stand_any_more(patch: pytest.MonkeyPatch) -> None:
    """Where it alone has the record that removes it, nobody else can win."""
    patch.setattr(Replica, "may_stand", Replica.is_voter)


def run_all(seeds: range, *, changes_voters: bool = False) -> None:
    for seed in seeds:
        run_with_faults(seed, changes_voters=changes_voters)


# Each with a seed that finds it; when runs have changed, one of the seeds behind it will.
BUGS: dict[Patch, int] = {
    votes_for_everybody: 59,
    votes_for_shorter_logs: 2,
    half_is_a_majority: 0,
    leader_commits_what_one_disk_holds: 0,
    follower_fetches_before_its_disk_has_everything: 0,
    follower_keeps_a_tail_that_diverges: 0,
    truncation_goes_one_record_too_far: 3,
    vote_is_given_before_it_is_on_disk: 133,
    former_leader_goes_on_in_its_epoch: 2,
    installed_snapshot_is_taken_for_an_empty_log: 5,
    leader_without_a_quorum_stays: 0,
}


BUGS_OF_MEMBERSHIP: dict[Patch, int] = {
    two_voters_change_at_once: 13,
    removed_voter_does_not_stand_any_more: 0,
}


@pytest.mark.parametrize(("bug", "first"), BUGS_OF_MEMBERSHIP.items(), ids=[bug.__name__ for bug in BUGS_OF_MEMBERSHIP])
def test_runs_with_changing_voters_find_a_planted_bug(bug: Patch, first: int, monkeypatch: pytest.MonkeyPatch) -> None:
    bug(monkeypatch)

    with pytest.raises((Violation, CorruptRecords, AssertionError)):
        run_all(range(first, first + SEEDS_MAX), changes_voters=True)


@pytest.mark.parametrize(("bug", "first"), BUGS.items(), ids=[bug.__name__ for bug in BUGS])
def test_runs_with_faults_find_a_planted_bug(bug: Patch, first: int, monkeypatch: pytest.MonkeyPatch) -> None:
    bug(monkeypatch)

    with pytest.raises((Violation, CorruptRecords, AssertionError)):
        run_all(range(first, first + SEEDS_MAX))
