"""A snapshot has only a producer's last batch, but the producer may retry its last five."""

import errno
import random

import pytest

from odradek.base.error_codes import ErrorCode
from odradek.storage.errors import NoRoom
from odradek.storage.producers import earlier_batches
from odradek.storage.producers.entry import SEQUENCE_MAX
from odradek.storage.segment.segment import Segment
from tests.sampling import random_seed
from tests.storage.building import Shelf, batch, idempotent, small_segments
from tests.storage.test_producer_entry import outcome

OUT_OF_ORDER = (-1, ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER, False)


def duplicate(offset):
    return offset, ErrorCode.NONE, True


def restart(shelf):
    shelf.reopen_cleanly()


def crash_after_a_roll(shelf):
    shelf.log.roll()
    shelf.log.flush()
    shelf.open(recovery_point=shelf.log.log_end_offset)


def truncate_to_a_roll(shelf):
    shelf.log.roll()
    shelf.log.truncate_to(shelf.append("lost"))


@pytest.mark.parametrize("load_snapshot", [restart, crash_after_a_roll, truncate_to_a_roll])
@pytest.mark.parametrize("first_sequence", [0, SEQUENCE_MAX - 8])
@pytest.mark.parametrize("segment_bytes", [300, 1 << 20])
def test_retries_of_the_last_five_batches_get_their_offsets(load_snapshot, first_sequence, segment_bytes):
    seed = random_seed()
    print("seed", seed)
    rng = random.Random(seed)
    shelf = Shelf(small_segments(segment_bytes))
    sent = []
    for number in range(7):
        data = idempotent((first_sequence + 2 * number) & SEQUENCE_MAX, 2)
        sent.append((data, shelf.append_batch(data)))
        shelf.append_batch(idempotent((first_sequence + 2 * number) & SEQUENCE_MAX, 2, producer_id=8))
        for _ in range(rng.randrange(40)):
            shelf.append(*["other"] * rng.randint(1, 9))
    load_snapshot(shelf)
    end_offset = shelf.log.log_end_offset

    for data, offset in rng.sample(sent[2:], 5):
        assert outcome(shelf, data) == duplicate(offset)

    assert outcome(shelf, sent[1][0]) == OUT_OF_ORDER
    assert outcome(shelf, idempotent((first_sequence + 14) & SEQUENCE_MAX)) == (end_offset, ErrorCode.NONE, False)


def test_batch_with_other_boundaries_or_from_an_earlier_epoch_is_not_a_duplicate():
    shelf = Shelf()
    shelf.append_batch(idempotent(0, 2))
    shelf.append_batch(idempotent(SEQUENCE_MAX, producer_id=8))
    shelf.append_batch(idempotent(2, 2))
    shelf.append_batch(idempotent(0, producer_id=8, epoch=1))
    restart(shelf)

    assert outcome(shelf, idempotent(0, 1)) == OUT_OF_ORDER
    assert outcome(shelf, idempotent(SEQUENCE_MAX, producer_id=8, epoch=1)) == OUT_OF_ORDER
    assert outcome(shelf, idempotent(0, 2)) == duplicate(0)


def test_batch_from_before_the_producer_expired_is_not_a_duplicate():
    shelf = Shelf()
    shelf.append_batch(idempotent(0))
    shelf.log.producers.remove_expired(shelf.clock.now_ms() + shelf.log.producers.expiration_ms)
    shelf.append_batch(idempotent(2))
    restart(shelf)

    assert outcome(shelf, idempotent(0)) == OUT_OF_ORDER


@pytest.mark.parametrize(("limit", "value"), [("SEARCHED_BATCHES_MAX", 300), ("SEARCHED_BYTES_MAX", 300 * len(batch("other")))])
def test_search_reaches_its_limit_and_is_shared_by_all_producers(monkeypatch, limit, value):
    shelf = Shelf()
    far = range(10, 20)
    for producer_id in far:
        shelf.append_batch(idempotent(0, producer_id=producer_id))
    for number in range(1_000):
        if number == 715:
            near_offset = shelf.append_batch(idempotent(0))
        shelf.append("other")
    for producer_id in (7, *far):
        shelf.append_batch(idempotent(1, producer_id=producer_id))
    restart(shelf)
    monkeypatch.setattr(earlier_batches, limit, value)

    assert outcome(shelf, idempotent(0, producer_id=10)) == OUT_OF_ORDER

    monkeypatch.delattr(Segment, "batches")
    assert outcome(shelf, idempotent(0)) == duplicate(near_offset)
    assert [outcome(shelf, idempotent(0, producer_id=producer_id)) for producer_id in far] == [OUT_OF_ORDER] * len(far)


def test_search_is_repeated_after_a_shortage_of_file_descriptors(monkeypatch):
    def fail(*_):
        raise OSError(errno.EMFILE, "Too many open files")

    shelf = Shelf()
    shelf.append_batch(idempotent(0))
    shelf.append_batch(idempotent(1))
    restart(shelf)

    with monkeypatch.context() as patch:
        patch.setattr(Segment, "batches", fail)
        with pytest.raises(NoRoom):
            outcome(shelf, idempotent(0))

    assert outcome(shelf, idempotent(0)) == duplicate(0)
