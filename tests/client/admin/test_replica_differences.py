"""The comparison of replicas agrees with a plain dictionary for each replica, on logs that lack arbitrary records."""

from hypothesis import given
from hypothesis import strategies as st

from odradek.client.admin.core.replica_differences import Differences, RecordComparison
from odradek.client.admin.core.replica_pages import ReplicaPage
from odradek.records.builder import encode_batch
from odradek.records.record import Record

BROKERS = [1, 2, 3]
# A key, a value, and the brokers that lack the record.
WRITES = st.lists(st.tuples(st.sampled_from([b"", b"a", b"\xff"]), st.sampled_from([None, b"", b"1"]), st.sets(st.sampled_from(BROKERS))))


def compared(logs, end_offset, step, *, is_compacted):
    differences = Differences()
    comparison = RecordComparison(differences, is_compacted=is_compacted)
    for take in (comparison.first_pass, comparison.second_pass):
        for first in range(0, end_offset, step):
            take({broker: page_of(log, first, end_offset) for broker, log in logs.items()}, first, first + step)
    comparison.finish(BROKERS, 0)
    return differences


def page_of(log, first_offset, end_offset):
    records = [*(record for record in log if record.offset >= first_offset), Record(end_offset + 10, 0, b"later", b"")]
    data = b"".join(encode_batch([Record(0, 0, record.key, record.value)], base_offset=record.offset) for record in records)
    return ReplicaPage(data=data, aborted=(), last_stable_offset=end_offset, high_watermark=end_offset)


def table_of(log):
    latest = {record.key: record for record in log}
    return {key: record for key, record in latest.items() if record.value is not None}


@given(WRITES, st.integers(1, 5), st.booleans())
def test_brokers_differ_exactly_if_their_contents_do(writes, step, is_compacted):
    logs = {
        broker: [Record(offset, 0, key, value) for offset, (key, value, lacking) in enumerate(writes) if broker not in lacking]
        for broker in BROKERS
    }
    contents = {broker: table_of(log) if is_compacted else log for broker, log in logs.items()}

    differences = compared(logs, len(writes), step, is_compacted=is_compacted)

    assert differences.pairs == {(first, second) for first in BROKERS for second in BROKERS if contents[first] != contents[second]}


def test_values_that_differ_only_after_the_shown_part_count():
    logs = {broker: [Record(0, 0, b"a", bytes(100) + b"%d" % (broker == 2))] for broker in BROKERS}

    assert compared(logs, 1, 1, is_compacted=True).differing_from(1) == [2]
