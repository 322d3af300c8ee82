"""The pure parts of the share consumer: lock bookkeeping, and the extraction of acquired records."""

from odradek.base.error_codes import ErrorCode
from odradek.base.identifiers import TopicPartition
from odradek.client.share.core.acquired import read_acquired
from odradek.client.share.core.locks import NEVER, RENEW, AcknowledgeType, Locks, SharePartition, as_batches
from odradek.protocol.messages.share_fetch import AcquiredRecords
from odradek.records.builder import encode_batch
from odradek.records.record import Record

JOBS = SharePartition(b"j" * 16, TopicPartition("jobs", 0))


def locks_with(failures):
    locks = Locks(lambda partition, code: failures.append(code))
    locks.duration_s = 30
    return locks


def test_one_expired_lock_does_not_fail_the_other_acknowledgements():
    failures, sent = [], []
    locks = locks_with(failures)
    for offset in (2, 0, 1):
        locks.acknowledge(locks.acquire(JOBS, offset, 0, NEVER), AcknowledgeType.ACCEPT)
    mark = locks.mark()

    while not locks.is_resolved(mark):
        sent.append(as_batches(locks.take_acknowledgements()))
        locks.resolve(lambda _: ErrorCode.INVALID_RECORD_STATE if sent[-1][0][0] == 0 else ErrorCode.NONE, 0)

    assert sent == [[(first, last, [1], False)] for first, last in ((0, 2), (2, 2), (0, 0), (1, 1))]
    assert (failures, list(locks)) == ([ErrorCode.INVALID_RECORD_STATE], [])


def test_renewal_ends_at_its_limit_and_the_lock_is_then_forgotten():
    locks = locks_with([])
    lock = locks.acquire(JOBS, 5, 0, renew_until_s=15)
    assert locks.take_renewals(9) == []
    assert as_batches(locks.take_renewals(10)) == [(5, 5, [RENEW], False)]
    locks.resolve(lambda _: ErrorCode.NONE, 10)

    assert (locks.take_renewals(30), lock.is_lost) == ([], False)
    assert (locks.take_renewals(40), lock.is_lost, locks.renew_at_s) == ([], True, NEVER)


def test_only_offsets_known_to_be_empty_are_gaps():
    compacted = encode_batch([Record(0, 0, None, b"job")] * 2) + encode_batch([Record(0, 0, None, b"job")], base_offset=3)
    corrupt = encode_batch([Record(4, 0, None, b"job")], base_offset=4)[:-2] + b"\xff\x00"

    acquired = read_acquired(JOBS.name, compacted + corrupt, [AcquiredRecords(1, 2, 1), AcquiredRecords(3, 5, 2)], is_checked=True)

    assert [(record.offset, count) for record, count in acquired.records] == [(1, 1), (3, 2)]
    assert (acquired.gaps, acquired.unread, acquired.error is not None) == ([range(2, 3)], [range(4, 6)], True)
