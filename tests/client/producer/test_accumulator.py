"""Batches leave when they may, and whatever gets lost on the way, each record is written once and in its order."""

from __future__ import annotations

import random
from dataclasses import replace

import pytest

from odradek.base.error_codes import ErrorCode
from odradek.base.identifiers import TopicPartition
from odradek.client.errors import BrokerError, ConnectionLost, OperationTimedOut
from odradek.client.producer.core.accumulator import Accumulator, Identity, Limits
from odradek.client.producer.core.pending_batch import RECORD_OVERHEAD_MAX, PendingBatch
from odradek.client.producer.delivery import Delivery
from odradek.records.batch import decode_records
from odradek.records.compression import Codec

PARTITION = TopicPartition("orders", 0)
OTHER = TopicPartition("orders", 1)
LIMITS = Limits(batch_size=200, linger_ms=5, delivery_timeout_ms=1000, request_size=1000, attempts=1 << 30, in_flight=5, is_idempotent=True)
LOST = ConnectionLost("the cable was pulled")


def accumulator(limits: Limits = LIMITS) -> Accumulator:
    made = Accumulator(limits)
    made.take_identity(Identity(7, 0))
    return made


def add(to: Accumulator, value: str, now_ms: int = 0, partition: TopicPartition = PARTITION) -> PendingBatch:
    return placed(to, value, now_ms, partition)[0]


def placed(to: Accumulator, value: str, now_ms: int, partition: TopicPartition = PARTITION) -> tuple[PendingBatch, int]:
    size = RECORD_OVERHEAD_MAX + len(value)
    return to.intake.append(to.intake.queue_of(partition), lambda: now_ms, now_ms, None, value.encode(), (), size)


def send(to: Accumulator, value: str, now_ms: int = 0) -> Delivery:
    delivery = Delivery(now_ms, lambda: None)
    delivery.place(*placed(to, value, now_ms))
    return delivery


def values(batch: PendingBatch) -> list[str]:
    return [(record.value or b"").decode() for record in decode_records(bytes(batch.encode(Codec.NONE, None)))]


def test_batch_leaves_when_it_has_lingered_is_full_is_hurried_or_is_followed() -> None:
    lingering, full, hurried = accumulator(), accumulator(), accumulator()

    add(lingering, "x")
    assert lingering.drain([PARTITION], 4) == []
    assert lingering.next_wake_ms(4) == 5
    assert len(lingering.drain([PARTITION], 5)) == 1

    for _ in range(4):
        add(full, "x" * 60)
    assert [values(batch) for batch in full.drain([PARTITION], 0)] == [["x" * 60]]

    add(hurried, "x")
    hurried.is_hurried = True
    assert len(hurried.drain([PARTITION], 0)) == 1
    assert not hurried.is_hurried


def test_request_has_one_batch_of_each_partition_within_its_size() -> None:
    one = accumulator(Limits(**{**{name: getattr(LIMITS, name) for name in Limits.__slots__}, "request_size": 250}))
    for partition in (PARTITION, OTHER):
        add(one, "x" * 80, partition=partition)

    assert [batch.partition for batch in one.drain([PARTITION, OTHER], 10)] == [PARTITION]
    assert [batch.partition for batch in one.drain([PARTITION, OTHER], 10)] == [OTHER]


def test_batch_that_is_given_up_after_it_may_have_arrived_stops_its_successors_until_there_is_a_new_epoch() -> None:
    one = accumulator()
    first, second = add(one, "1" * 150), add(one, "2" * 150, 500)
    one.drain([PARTITION], 10)
    one.again(first, 1000, 10, LOST)

    assert isinstance(first.error, OperationTimedOut)
    assert one.drain([PARTITION], 1001) == []
    one.take_identity(Identity(7, 1))
    assert one.drain([PARTITION], 1001) == [second]
    assert (second.producer_epoch, second.base_sequence) == (1, 0)


@pytest.mark.parametrize("was_sent", [True, False])
def test_transaction_fails_when_a_batch_is_too_late(was_sent: bool) -> None:
    """It would be committed without these records, and the offsets of whoever copied them with it."""
    one = accumulator()
    one.intake.is_transactional = True
    batch = add(one, "1")
    if was_sent:
        one.drain([PARTITION], 10)
        one.again(batch, 20, 10, LOST)
    one.expire(1000)

    assert isinstance(batch.error, OperationTimedOut)
    assert one.transaction_error is batch.error


def test_refusal_for_good_reaches_who_waits_and_leaves_no_gap() -> None:
    one = accumulator()
    first = add(one, "1" * 150)
    heard: list[bool] = []
    first.listeners.append(lambda: heard.append(first.is_done))
    one.drain([PARTITION], 10)
    one.refused(first, ErrorCode.MESSAGE_TOO_LARGE, "too large", 10, 10)
    second = add(one, "2", 10)

    assert isinstance(first.error, BrokerError)
    assert heard == [True]
    assert one.drain([PARTITION], 100) == [second]
    assert second.base_sequence == 0


def test_records_of_a_batch_that_is_too_large_leave_in_smaller_ones() -> None:
    limits = replace(LIMITS, in_flight=1, is_idempotent=False)
    one = Accumulator(limits)
    deliveries = [send(one, value) for value in ("a", "b", "too large", "c")]
    (batch,) = one.drain([PARTITION], 10)
    heard: list[bool] = []
    batch.listeners.append(lambda: heard.append(batch.is_done))

    one.refused(batch, ErrorCode.MESSAGE_TOO_LARGE, None, 10, 10)
    written: list[list[str]] = []
    while not one.is_empty:
        (part,) = one.drain([PARTITION], 10)
        if "too large" in values(part):
            one.refused(part, ErrorCode.MESSAGE_TOO_LARGE, "too large", 10, 10)
        else:
            one.written(part, 70 + 2 * len(written), -1)
            written.append(values(part))

    assert written == [["a", "b"], ["c"]]
    assert [None if one.error else one.result().offset for one in deliveries] == [70, 71, None, 72]
    assert [one.error.name for one in deliveries if isinstance(one.error, BrokerError)] == ["MESSAGE_TOO_LARGE"]
    assert (heard, one.bytes_held) == ([True], 0)


def test_without_idempotence_one_request_at_a_time_keeps_the_order() -> None:
    limits = Limits(batch_size=10, linger_ms=0, delivery_timeout_ms=1000, request_size=1000, attempts=9, in_flight=1, is_idempotent=False)
    one = Accumulator(limits)
    first, second = add(one, "1"), add(one, "2")

    assert one.drain([PARTITION], 0) == [first]
    assert one.drain([PARTITION], 0) == []
    one.again(first, 0, 0, LOST)
    assert one.drain([PARTITION], 0) == [first]
    one.written(first, 0, -1)
    assert one.drain([PARTITION], 0) == [second]


class Leader:
    """The rules of a leader for idempotent producers: the next sequence is appended, one of the last five is known already."""

    def __init__(self, records_max: int = 1000) -> None:
        self.records: list[str] = []
        self._records_max = records_max
        self._next = 0
        self._known: list[tuple[int, int]] = []
        self._epoch = 0

    def append(self, batch: PendingBatch) -> tuple[ErrorCode, int]:
        if batch.record_count > self._records_max:
            return ErrorCode.MESSAGE_TOO_LARGE, -1
        if batch.producer_epoch != self._epoch:
            if batch.base_sequence != 0:
                return ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER, -1
            self._epoch, self._next, self._known = batch.producer_epoch, 0, []
        for sequence, offset in self._known:
            if sequence == batch.base_sequence:
                return ErrorCode.NONE, offset
        if batch.base_sequence != self._next:
            return ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER, -1
        offset = len(self.records)
        self._known = [*self._known, (batch.base_sequence, offset)][-5:]
        self._next += batch.record_count
        self.records += values(batch)
        return ErrorCode.NONE, offset


@pytest.mark.parametrize("seed", range(60))
def test_every_record_is_written_once_and_in_order_whatever_gets_lost(seed: int) -> None:
    rng = random.Random(seed)
    # The others split most batches.
    one, leader, now_ms = accumulator(), Leader(rng.choice([1, 2, 1000])), 0
    on_their_way: list[PendingBatch] = []
    deliveries = [send(one, str(number)) for number in range(120)]

    while not one.is_empty:
        now_ms += 1
        on_their_way += one.drain([PARTITION], now_ms)
        if not on_their_way:
            continue
        # Requests of one connection arrive in their order; their responses get lost, or they do themselves with all behind them.
        batch = on_their_way.pop(0)
        fate = rng.random()
        if fate < 0.15:
            for lost in rng.sample([batch, *on_their_way], len(on_their_way) + 1):
                one.again(lost, now_ms, rng.randrange(3), LOST)
            on_their_way.clear()
            continue
        code, offset = leader.append(batch)
        if fate < 0.3:
            one.again(batch, now_ms, rng.randrange(3), LOST)
        elif fate < 0.35 and code == ErrorCode.NONE:
            one.refused(batch, ErrorCode.NOT_ENOUGH_REPLICAS_AFTER_APPEND, None, now_ms, 1)
        elif code == ErrorCode.NONE:
            one.written(batch, offset, -1)
        else:
            one.refused(batch, code, None, now_ms, 1)
        assert not one.needs_new_epoch, f"seed {seed}: a gap that was only a repetition"

    assert leader.records == [str(number) for number in range(120)], f"seed {seed}"
    assert [delivery.result().offset for delivery in deliveries] == list(range(120))
    assert one.bytes_held == 0


@pytest.mark.parametrize("seed", range(60))
def test_no_record_is_written_twice_when_others_before_it_were_given_up(seed: int) -> None:
    """What was given up may have arrived: nobody knows which number comes next, and with a new identity the rest would be written again."""
    rng = random.Random(seed)
    one, leader, now_ms = accumulator(replace(LIMITS, delivery_timeout_ms=60)), Leader(), 0
    batches: list[PendingBatch] = []
    on_their_way: list[PendingBatch] = []
    epoch = 0

    while not one.is_empty or len(batches) < 200:
        now_ms += 1
        if len(batches) < 200:
            batches.append(add(one, str(len(batches)), now_ms))
        one.expire(now_ms)
        if one.needs_new_epoch and not one.is_anything_unsettled:
            epoch += 1
            one.take_identity(Identity(7, epoch))
        on_their_way += one.drain([PARTITION], now_ms)
        if not on_their_way or rng.random() < 0.3:
            continue
        batch = on_their_way.pop(0)
        fate = rng.random()
        code, offset = leader.append(batch) if fate > 0.2 else (ErrorCode.NONE, -1)
        if fate < 0.4:
            # With all behind it, of which the leader may have taken some. Nobody reaches it for a while.
            for lost in [batch, *on_their_way]:
                one.again(lost, now_ms, rng.randrange(40), LOST)
            on_their_way.clear()
        elif code == ErrorCode.NONE:
            one.written(batch, offset, -1)
        else:
            one.refused(batch, code, None, now_ms, 1)

    assert len(set(leader.records)) == len(leader.records), f"seed {seed}"
    kept = [int(record) for record in leader.records if batches[int(record)].error is None]
    assert kept == sorted(kept), f"seed {seed}"
    assert [batch for batch in batches if batch.error is None and values(batch)[0] not in leader.records] == [], f"seed {seed}"


def test_second_batch_waits_for_the_first_when_the_leader_does_not_know_the_producer() -> None:
    """A leader takes any first number from a producer that is new to it."""
    one = accumulator()
    first, second, third = (add(one, "x" * 190) for _ in range(3))

    assert (one.drain([PARTITION], 9), one.drain([PARTITION], 9)) == ([first], [])
    one.written(first, 0, -1)
    assert (one.drain([PARTITION], 9), one.drain([PARTITION], 9)) == ([second], [third])
