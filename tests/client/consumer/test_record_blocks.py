"""A backlog that stays in its fetched bytes has the same records and positions as one that is decoded."""

import random
from types import SimpleNamespace

import pytest

from odradek.base.errors import CorruptRecords
from odradek.base.identifiers import TopicPartition
from odradek.client.consumer.core import record_block
from odradek.client.consumer.core.fetched_part import FetchedPart
from odradek.client.consumer.core.positions import Positions
from odradek.client.consumer.core.record_block import RecordBlock
from odradek.client.consumer.record_delivery import RecordDelivery
from odradek.client.metrics.core.statistics import Counters
from odradek.config.topic.timestamp_type import TimestampType
from odradek.records.builder import encode_batch
from odradek.records.compression import Codec
from odradek.records.control import ControlType
from odradek.records.record import Header, Record
from odradek.records.visibility import AbortedProducer
from tests.records.test_visibility import data, marker
from tests.sampling import random_seed

ORDERS = TopicPartition("orders", 3)


def delivery_of(log, first_offset=0, aborted=()):
    positions = Positions()
    positions.assign([ORDERS])
    state = positions[ORDERS]
    state.seek(first_offset)
    state.add(FetchedPart(ORDERS, log, first_offset, aborted, is_checked=True), leader_epoch=0)
    fetcher = SimpleNamespace(counters=Counters(), wake=lambda: None, on_consumed=id)
    return RecordDelivery(positions, fetcher, None, None, read_ahead_max=9), state


def random_log(rng):
    """Return batches with gaps, markers, codecs and epochs, and their end offset."""

    def part():
        return rng.choice([None, b"", rng.randbytes(3), rng.randbytes(200)])

    log, offset, epoch = b"", 0, 0
    for _ in range(rng.randint(1, 8)):
        names = rng.choice([[], [], ["trace", "é"]])
        records = [
            Record(0, rng.randrange(1_000), part(), part(), tuple(Header(name, part()) for name in names if rng.random() < 0.5))
            for _ in range(rng.randint(1, 30))
        ]
        if rng.random() < 0.1:
            records[-1] = Record(timestamp=-1, value=b"untimed")
        epoch += rng.random() < 0.2
        log += encode_batch(
            records,
            base_offset=offset,
            compression=rng.choice([Codec.NONE, Codec.NONE, Codec.GZIP]),
            timestamp_type=rng.choice([TimestampType.CREATE_TIME, TimestampType.LOG_APPEND_TIME]),
            append_time_ms=5_000,
            leader_epoch=epoch,
        )
        offset += len(records) + rng.choice([0, 0, 7])
        if rng.random() < 0.2:
            log += marker(offset, 5, ControlType.COMMIT)
            offset += 1
    return log, offset


def test_blocks_have_the_records_and_positions_of_decoded_batches(monkeypatch):
    monkeypatch.setattr(record_block, "BLOCK_RECORDS_MIN", 4)
    rng, block_count = random.Random(random_seed()), 0
    for _ in range(300):
        log, end_offset = random_log(rng)
        first_offset = rng.choice([0, rng.randrange(end_offset)])
        plain, plain_state = delivery_of(log, first_offset)
        expected = []
        while plain_state.has_records:
            expected += [record for _, run in plain.runs(1_000, ()) for record in run]
        delivery, state = delivery_of(rng.choice([log, memoryview(log)]), first_offset)
        while state.has_records:
            for _, run in delivery.runs(rng.choice([5, 40, 1_000]), {"orders"}):
                block_count += isinstance(run, RecordBlock)
                wanted, expected = expected[: len(run)], expected[len(run) :]
                start, stop = rng.randrange(len(run)), rng.randrange(len(run) + 2)
                assert (list(run), run[-1], list(run[start:stop]), list(run[::2])) == (wanted, wanted[-1], wanted[start:stop], wanted[::2])
                assert wanted[-1].offset < state.position
            assert not expected or state.position <= expected[0].offset
        assert (expected, state.position, state.leader_epoch) == ([], plain_state.position, plain_state.leader_epoch)
    assert block_count > 300


def test_the_records_before_a_damaged_batch_come_first():
    damaged = bytearray(data(600, count=600))
    damaged[-2] ^= 1
    delivery, state = delivery_of(data(0, count=600) + bytes(damaged))
    assert [len(run) for _, run in delivery.runs(5_000, {"orders"})] == [600]
    with pytest.raises(CorruptRecords):
        delivery.runs(5_000, {"orders"})
    assert state.position == 600


def test_a_block_has_no_aborted_record():
    log = data(0, 5, count=600) + marker(600, 5, ControlType.ABORT) + data(601, 5, count=600)
    delivery, _ = delivery_of(log, aborted=[AbortedProducer(0, 5)])
    assert [record.offset for _, run in delivery.runs(5_000, {"orders"}) for record in run] == list(range(601, 1_201))


def test_a_table_has_the_records_that_follow_an_abort_that_another_call_has_passed():
    log = data(0, 5) + marker(1, 5, ControlType.ABORT) + data(2, 5) + data(3, 5) + marker(4, 5, ControlType.COMMIT)
    delivery, _ = delivery_of(log, aborted=[AbortedProducer(0, 5)])
    assert [record.offset for _, run in delivery.runs(1, ()) for record in run] == [2]
    assert [table["offset"].to_pylist() for table in delivery.tables()] == [[3]]
