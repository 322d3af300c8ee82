"""Transactions as scenarios: who may begin, write and end, in the old protocol and in the new one, and what crashes and clocks do to it."""

from __future__ import annotations

import pytest

from odradek.base.error_codes import ErrorCode
from odradek.coordinator.transaction.transaction import EPOCH_MAX
from odradek.protocol.internal_records.transaction import TransactionLogValue
from tests.coordinator.transaction.transaction_scenario import ID, TransactionScenario

HERE, THERE = ("orders", 0), ("bills", 3)


def test_producer_begins_writes_and_commits() -> None:
    scenario = TransactionScenario()
    producer = scenario.begin()
    assert producer == (1001, 0)
    assert scenario.add(producer, HERE) is ErrorCode.NONE
    assert scenario.add(producer, THERE) is ErrorCode.NONE

    assert scenario.end(producer) == (ErrorCode.NONE, (-1, -1))
    assert scenario.state == "PrepareCommit"
    assert scenario.add(producer, HERE) is ErrorCode.CONCURRENT_TRANSACTIONS
    scenario.write_markers()

    assert scenario.state == "CompleteCommit"
    assert scenario.markers == {HERE: [(producer, True)], THERE: [(producer, True)]}
    statuses = [record.value.transaction_status for record in scenario.records if isinstance(record.value, TransactionLogValue)]
    assert statuses == [0, 1, 1, 2, 4]


def test_partition_that_is_in_the_transaction_already_writes_nothing() -> None:
    scenario = TransactionScenario()
    producer = scenario.begin()
    scenario.add(producer, HERE)
    before = len(scenario.records)

    assert scenario.add(producer, HERE) is ErrorCode.NONE
    assert len(scenario.records) == before


def test_second_producer_of_a_name_fences_the_first_and_aborts_what_it_had_open() -> None:
    for version in (0, 1, 2):
        scenario = TransactionScenario(version=version)
        first = scenario.begin()
        scenario.add(first, HERE)

        code, _ = scenario.init()
        assert code is ErrorCode.CONCURRENT_TRANSACTIONS
        assert scenario.state == "PrepareAbort"
        scenario.write_markers()
        ((marker_producer, is_commit),) = scenario.markers[HERE]
        assert (marker_producer, is_commit) == ((first[0], first[1] + 1), False)
        second = scenario.begin()

        assert second[0] == first[0]
        assert second[1] > first[1] + 1
        assert scenario.add(first, HERE) is ErrorCode.PRODUCER_FENCED
        assert scenario.end(first)[0] is ErrorCode.PRODUCER_FENCED
        assert scenario.add(second, HERE) is ErrorCode.NONE


def test_names_and_producers_that_nobody_knows_are_refused() -> None:
    scenario = TransactionScenario()
    assert scenario.add((5, 0), HERE) is ErrorCode.INVALID_PRODUCER_ID_MAPPING
    assert scenario.end((5, 0))[0] is ErrorCode.INVALID_PRODUCER_ID_MAPPING
    producer = scenario.begin()

    assert scenario.add((producer[0] + 1, 0), HERE) is ErrorCode.INVALID_PRODUCER_ID_MAPPING
    assert scenario.verify(ID, producer, HERE) is ErrorCode.TRANSACTION_ABORTABLE
    scenario.add(producer, HERE)
    assert scenario.verify(ID, producer, HERE) is ErrorCode.NONE
    assert scenario.verify(ID, (producer[0], 7), HERE) is ErrorCode.PRODUCER_FENCED
    assert scenario.verify("", producer, HERE) is ErrorCode.INVALID_REQUEST


def test_verification_rejects_only_on_committed_state() -> None:
    scenario = TransactionScenario()
    producer = scenario.begin()
    stale, end = (producer[0], 7), len(scenario.records)
    verify = scenario.shard.verify_partition

    assert verify(ID, producer, HERE, end - 1) is verify(ID, stale, HERE, end - 1) is ErrorCode.CONCURRENT_TRANSACTIONS
    assert verify(ID, producer, HERE, end) is ErrorCode.TRANSACTION_ABORTABLE
    assert verify(ID, stale, HERE, end) is ErrorCode.PRODUCER_FENCED
    scenario.add(producer, HERE)
    assert verify(ID, producer, HERE, end) is ErrorCode.NONE


@pytest.mark.parametrize("timeout_ms", [0, -1, 900_001])
def test_timeout_has_bounds(timeout_ms: int) -> None:
    assert TransactionScenario().init(timeout_ms=timeout_ms)[0] is ErrorCode.INVALID_TRANSACTION_TIMEOUT


def test_two_phase_commit_has_to_be_switched_on_and_then_knows_no_timeout() -> None:
    assert TransactionScenario().init(is_two_phase=True)[0] is ErrorCode.TRANSACTIONAL_ID_AUTHORIZATION_FAILED
    scenario = TransactionScenario(is_two_phase_commit_enabled=True)
    code, producer = scenario.init(is_two_phase=True)
    assert code is ErrorCode.NONE
    scenario.add(producer, HERE)
    scenario.advance(2 * 24 * 60 * 60 * 1000)

    assert scenario.state == "Ongoing"


# Epochs of a producer that comes back and says who it was


def test_producer_that_says_its_epoch_gets_the_next_one_and_the_same_response_when_it_asks_twice() -> None:
    scenario = TransactionScenario()
    producer = scenario.begin()

    assert scenario.init(known=producer) == (ErrorCode.NONE, (producer[0], 1))
    assert scenario.init(known=producer) == (ErrorCode.NONE, (producer[0], 1))
    assert scenario.init(known=(producer[0], 1)) == (ErrorCode.NONE, (producer[0], 2))
    assert scenario.init(known=producer)[0] is ErrorCode.PRODUCER_FENCED
    assert scenario.init(known=(producer[0] + 5, 0))[0] is ErrorCode.PRODUCER_FENCED


def test_epochs_that_are_used_up_bring_another_producer_id() -> None:
    scenario = TransactionScenario()
    producer = scenario.begin_worn_out()

    _, rotated = scenario.init(known=producer)

    assert rotated[0] != producer[0]
    assert rotated[1] == 0
    # The producer that never heard of it asks again, with what it had.
    assert scenario.init(known=producer) == (ErrorCode.NONE, rotated)


def test_producer_that_was_given_another_id_waits_until_its_last_transaction_has_its_markers() -> None:
    """It uses the id from its next request on, while the coordinator still needs the old one for the markers."""
    scenario = TransactionScenario()
    producer = scenario.begin_worn_out()
    scenario.add(producer, HERE, client_version=2)
    code, following = scenario.end(producer, client_version=2)
    assert code is ErrorCode.NONE
    assert following[0] != producer[0]
    assert following[1] == 0

    assert scenario.add(following, THERE, client_version=2) is ErrorCode.CONCURRENT_TRANSACTIONS
    assert scenario.end(following, client_version=2)[0] is ErrorCode.CONCURRENT_TRANSACTIONS
    assert scenario.init(known=following)[0] is ErrorCode.CONCURRENT_TRANSACTIONS
    scenario.write_markers()

    assert scenario.add(following, THERE, client_version=2) is ErrorCode.NONE


# EndTxn, old protocol


def test_old_protocol_decides_a_repeated_end_by_the_state() -> None:
    scenario = TransactionScenario()
    producer = scenario.begin()
    assert scenario.end(producer)[0] is ErrorCode.INVALID_TXN_STATE
    scenario.add(producer, HERE)
    scenario.end(producer)
    assert scenario.end(producer)[0] is ErrorCode.CONCURRENT_TRANSACTIONS
    assert scenario.end(producer, is_commit=False)[0] is ErrorCode.CONCURRENT_TRANSACTIONS
    scenario.write_markers()

    assert scenario.end(producer) == (ErrorCode.NONE, (-1, -1))
    assert scenario.end(producer, is_commit=False)[0] is ErrorCode.INVALID_TXN_STATE
    assert scenario.transaction.epoch == producer[1]


# EndTxn, new protocol


def test_new_protocol_gives_another_epoch_with_every_end() -> None:
    scenario = TransactionScenario()
    producer = scenario.begin()
    scenario.add(producer, HERE, client_version=2)

    code, bumped = scenario.end(producer, client_version=2)
    assert (code, bumped) == (ErrorCode.NONE, (producer[0], producer[1] + 1))
    scenario.write_markers()

    assert scenario.markers[HERE] == [(bumped, True)]
    assert scenario.add(producer, HERE, client_version=2) is ErrorCode.PRODUCER_FENCED
    assert scenario.add(bumped, HERE, client_version=2) is ErrorCode.NONE


@pytest.mark.parametrize(
    ("ended_by_commit", "is_repeated", "is_commit", "expected"),
    [
        (True, True, True, ErrorCode.NONE),
        (True, True, False, ErrorCode.INVALID_TXN_STATE),
        (True, False, True, ErrorCode.INVALID_TXN_STATE),
        (True, False, False, ErrorCode.NONE),
        (False, True, False, ErrorCode.NONE),
        # Only the coordinator can have aborted it: the transaction was late, or another producer has come.
        (False, True, True, ErrorCode.PRODUCER_FENCED),
        (False, False, True, ErrorCode.INVALID_TXN_STATE),
        (False, False, False, ErrorCode.NONE),
    ],
)
def test_end_after_an_end(*, ended_by_commit: bool, is_repeated: bool, is_commit: bool, expected: ErrorCode) -> None:
    scenario = TransactionScenario()
    producer = scenario.begin()
    scenario.add(producer, HERE, client_version=2)
    _, bumped = scenario.end(producer, is_commit=ended_by_commit, client_version=2)
    scenario.write_markers()
    before = scenario.transaction

    code, following = scenario.end(producer if is_repeated else bumped, is_commit=is_commit, client_version=2)

    assert code is expected
    if expected is ErrorCode.NONE and is_repeated:
        assert following == bumped
        assert scenario.transaction == before
    elif expected is ErrorCode.NONE:
        # An abort of nothing: another epoch, and no markers.
        assert following == (bumped[0], bumped[1] + 1)
        scenario.write_markers()
        assert scenario.state == "CompleteAbort"


def test_next_end_waits_while_markers_of_the_last_one_are_written() -> None:
    """franz-go aborts a transaction that it has written nothing to, at once after a commit; fenced then, it would give up."""
    scenario = TransactionScenario()
    producer = scenario.begin()
    assert scenario.end(producer, client_version=2)[0] is ErrorCode.INVALID_TXN_STATE
    scenario.add(producer, HERE, client_version=2)
    _, bumped = scenario.end(producer, client_version=2)

    for late in (producer, bumped):
        for is_commit in (True, False):
            assert scenario.end(late, is_commit=is_commit, client_version=2)[0] is ErrorCode.CONCURRENT_TRANSACTIONS
    scenario.write_markers()

    assert scenario.end(bumped, is_commit=False, client_version=2) == (ErrorCode.NONE, (bumped[0], bumped[1] + 1))


def test_end_with_the_last_epoch_brings_another_producer_id_and_can_be_repeated() -> None:
    scenario = TransactionScenario()
    producer = scenario.begin_worn_out()
    scenario.add(producer, HERE, client_version=2)

    code, rotated = scenario.end(producer, client_version=2)
    assert code is ErrorCode.NONE
    assert rotated[0] != producer[0]
    assert rotated[1] == 0
    scenario.write_markers()

    assert scenario.markers[HERE] == [((producer[0], EPOCH_MAX), True)]
    assert scenario.end(producer, client_version=2) == (ErrorCode.NONE, rotated)
    assert scenario.add(rotated, HERE, client_version=2) is ErrorCode.NONE


# Time


@pytest.mark.parametrize("version", [0, 2])
def test_transaction_that_takes_too_long_is_aborted_and_its_producer_fenced(version: int) -> None:
    scenario = TransactionScenario(version=version)
    producer = scenario.begin(timeout_ms=20_000)
    scenario.add(producer, HERE)
    scenario.advance(20_000)
    assert scenario.state == "Ongoing"
    scenario.advance(10_001)

    assert scenario.state == "PrepareAbort"
    scenario.write_markers()
    assert scenario.markers[HERE] == [((producer[0], producer[1] + 1), False)]
    assert scenario.add(producer, HERE) is ErrorCode.PRODUCER_FENCED


@pytest.mark.parametrize("is_reloaded", [False, True])
def test_transaction_times_out_after_the_clock_was_set_back(is_reloaded: bool) -> None:
    scenario = TransactionScenario()
    scenario.add(scenario.begin(timeout_ms=20_000), HERE)
    scenario.clock_step_ms = -3_600_000
    if is_reloaded:
        scenario.reload()

    scenario.advance(20_000)
    assert scenario.state == "Ongoing"
    scenario.advance(20_000)
    assert scenario.state == "PrepareAbort"


def test_transaction_that_takes_too_long_in_its_last_epoch_is_aborted_when_there_is_another_producer_id() -> None:
    scenario = TransactionScenario()
    producer = scenario.begin_worn_out(timeout_ms=20_000)
    scenario.add(producer, HERE, client_version=2)
    scenario.advance(30_001)
    assert scenario.needed == [ID]
    assert scenario.state == "Ongoing"
    scenario.give_producer_ids()
    scenario.write_markers()

    assert scenario.state == "CompleteAbort"
    assert scenario.transaction.producer_id != producer[0]


def test_names_that_nobody_uses_are_forgotten_and_those_in_use_are_not() -> None:
    scenario = TransactionScenario(id_expiration_ms=7_200_000)
    scenario.begin()
    scenario.advance(7_200_000)
    assert scenario.shard.get(ID) is None
    assert scenario.records[-1].value is None
    busy = TransactionScenario(id_expiration_ms=7_200_000, is_two_phase_commit_enabled=True)
    _, producer = busy.init(is_two_phase=True)
    busy.add(producer, HERE)
    busy.advance(14_400_000)

    assert busy.state == "Ongoing"


# Crashes


def test_next_coordinator_writes_the_markers_of_a_decision_that_was_written() -> None:
    scenario = TransactionScenario()
    producer = scenario.begin()
    scenario.add(producer, HERE, THERE)
    scenario.end(producer)
    scenario.reload()
    scenario.write_markers()

    assert scenario.state == "CompleteCommit"
    assert set(scenario.markers) == {HERE, THERE}


def test_markers_of_a_transaction_that_is_over_complete_nothing() -> None:
    scenario = TransactionScenario()
    producer = scenario.begin()
    scenario.add(producer, HERE)
    scenario.end(producer)
    (late,) = scenario.due
    scenario.write_markers()
    scenario.add(producer, HERE)
    scenario.end(producer, is_commit=False)
    scenario.due.insert(0, late)
    before = len(scenario.records)
    scenario.due = [late]
    scenario.write_markers()

    assert scenario.state == "PrepareAbort"
    assert len(scenario.records) - before <= 1


@pytest.mark.parametrize("version", [0, 2])
@pytest.mark.parametrize("is_worn_out", [False, True])
@pytest.mark.parametrize(("steps", "commits"), [(0, []), (1, [False]), (2, [True])], ids=["idle", "open", "prepared"])
def test_restore_fences_every_earlier_producer_and_no_later_one(version, is_worn_out, steps, commits):
    scenario = TransactionScenario(version=version)
    old = scenario.begin_worn_out() if is_worn_out else scenario.begin()
    if steps > 0:
        scenario.add(old, HERE)
    if steps > 1:
        scenario.end(old, client_version=version)
    scenario.restore(50_000_000)

    assert scenario.end(old, client_version=version)[0] is ErrorCode.PRODUCER_FENCED
    scenario.advance(0)
    scenario.give_producer_ids()
    scenario.write_markers()
    assert [is_commit for _, is_commit in scenario.markers.get(HERE, [])] == commits
    # The lost history may have reached any epoch, or another id.
    for lost in (old, (old[0], old[1] + 1), (old[0] + 1, 0)):
        codes = [scenario.add(lost, HERE), scenario.verify(ID, lost, HERE), scenario.end(lost)[0], scenario.init(known=lost)[0]]
        assert set(codes) == {ErrorCode.PRODUCER_FENCED}

    new = scenario.begin()
    scenario.add(new, THERE)
    scenario.reload()
    scenario.advance(0)
    assert scenario.end(new, client_version=version)[0] is ErrorCode.NONE
