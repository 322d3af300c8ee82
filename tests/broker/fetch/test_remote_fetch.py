"""What a consumer meets whose records are only in the remote store: slow, away, limited, or gone (KIP-405)."""

from __future__ import annotations

from dataclasses import replace
from functools import partial

import pytest

from odradek.base.error_codes import ErrorCode
from odradek.base.errors import OversizedRecord
from odradek.base.identifiers import Uuid
from odradek.broker.fetch.plan import READ_COMMITTED
from odradek.broker.fetch.remote_fetch import RemoteFetch
from odradek.broker.metrics.tiering import FAILED_FETCHES, FETCHED_BYTES, FETCHES, remote_read_families
from odradek.config.topic.log_configuration import LogConfiguration
from odradek.records.builder import encode_batch
from odradek.records.compression import Codec
from odradek.records.control import ControlType
from odradek.records.end_marker import encode_end_marker
from odradek.records.record import Record
from odradek.storage.tiered.remote_segment import SegmentState
from odradek.storage.tiered.store import IndexType, NotInStore, StoreUnavailable
from tests.broker.fetch.reader import Reader, at, by_id, partitions_of, values_of
from tests.broker.fetch.tiered_node import TieredNode, settle, with_loop
from tests.storage.tiered.segments import bring_to, remote_log

TOPIC = "orders"
CONFIGURATION = LogConfiguration(segment_bytes=250, remote_storage_enable=True)


def node_with_records(*, partitions: int = 1, **limits: int) -> TieredNode:
    """Offsets 0 to 9, two to a segment, of which the first six are only in the store."""
    node = TieredNode(CONFIGURATION, **limits)
    node.create_topic(TOPIC, partitions)
    for index in range(partitions):
        for number in range(10):
            node.append(TOPIC, b"%d" % number + bytes(40), index=index)
        assert node.partition(TOPIC, index).log.segments.base_offsets == [0, 2, 4, 6, 8]
        node.tier(TOPIC, 4, 3, index=index)
    return node


def refuse() -> None:
    raise StoreUnavailable("the bucket does not respond")


def first_bytes(values: list[bytes | None]) -> list[bytes]:
    return [value[:1] for value in values if value is not None]


def test_records_come_from_the_store_and_then_from_the_disk() -> None:
    async def scenario() -> list[bytes]:
        node = node_with_records()
        reader = Reader(node)
        read: list[bytes] = []
        while len(read) < 10:
            reader.fetch(by_id(node.partition(TOPIC).topic_id, at(len(read))))
            await settle()
            read += first_bytes(values_of(reader.partition))
        return read

    assert with_loop(scenario) == [b"%d" % number for number in range(10)]


def test_fetch_waits_for_the_store_whatever_the_client_says_of_waiting() -> None:
    async def scenario() -> None:
        node = node_with_records()
        reader = Reader(node)

        waiting = reader.fetch(by_id(node.partition(TOPIC).topic_id, at(0)), wait_ms=0)

        assert isinstance(waiting, RemoteFetch)
        assert not reader.received
        await settle()
        assert waiting.is_over
        assert first_bytes(values_of(reader.partition)) == [b"0", b"1"]

    with_loop(scenario)


def test_several_partitions_of_one_fetch_are_read() -> None:
    """Kafka 4.2 (KAFKA-14915); before, there was one remote partition in a response."""

    async def scenario() -> None:
        node = node_with_records(partitions=3)
        reader = Reader(node)

        reader.fetch(by_id(node.partition(TOPIC).topic_id, at(0, 0, max_bytes=1_000), at(3, 1, max_bytes=1_000), at(8, 2)))
        await settle()

        response = reader.response
        assert [index for _, index in partitions_of(response)] == [0, 1, 2]
        assert [first_bytes(values_of(it)) for it in response.responses[0].partitions] == [[b"0", b"1"], [b"3"], [b"8", b"9"]]

    with_loop(scenario)


def test_store_that_is_too_slow_gives_nothing_and_the_next_fetch_goes_on() -> None:
    async def scenario() -> None:
        node = node_with_records(threads=0)
        reader = Reader(node)
        wanted = by_id(node.partition(TOPIC).topic_id, at(0))
        reader.fetch(wanted)
        await settle()
        assert not reader.received

        node.advance(500)

        partition = reader.partition
        assert (partition.error_code, partition.records, partition.high_watermark) == (ErrorCode.NONE, b"", 10)

    with_loop(scenario)


def test_store_that_fails_is_an_error_and_reading_goes_on_when_it_is_back() -> None:
    async def scenario() -> None:
        node = node_with_records()
        reader = Reader(node)
        wanted = by_id(node.partition(TOPIC).topic_id, at(0))
        before, node.store.before_read = node.store.before_read, refuse
        reader.fetch(wanted)
        await settle()
        assert reader.partition.error_code == ErrorCode.UNKNOWN_SERVER_ERROR

        node.store.before_read = before
        reader.fetch(wanted)
        await settle()

        assert first_bytes(values_of(reader.partition)) == [b"0", b"1"]

    with_loop(scenario)


def test_consumer_waits_while_nobody_knows_what_the_store_has() -> None:
    """As after a start. After OFFSET_OUT_OF_RANGE it would go on at the end, and miss everything."""

    async def scenario() -> None:
        node = node_with_records()
        known = dict(node.remote_logs)
        node.remote_logs.clear()
        reader = Reader(node)
        wanted = by_id(node.partition(TOPIC).topic_id, at(0))
        reader.fetch(wanted)
        await settle()
        node.advance(500)
        partition = reader.partition
        assert (partition.error_code, partition.records) == (ErrorCode.NONE, b"")

        node.remote_logs.update(known)
        reader.fetch(wanted)
        await settle()

        assert first_bytes(values_of(reader.partition)) == [b"0", b"1"]

    with_loop(scenario)


def test_deleted_records_are_out_of_range() -> None:
    async def scenario() -> None:
        node = node_with_records()
        partition = node.partition(TOPIC)
        partition.delete_records_before(3)
        reader = Reader(node)

        reader.fetch(by_id(partition.topic_id, at(2)))
        assert reader.partition.error_code == ErrorCode.OFFSET_OUT_OF_RANGE
        reader.fetch(by_id(partition.topic_id, at(3)))
        await settle()

        assert first_bytes(values_of(reader.partition)) == [b"3"]

    with_loop(scenario)


def test_reads_beyond_the_limit_are_refused() -> None:
    """`remote.log.reader.max.pending.tasks`: as in Kafka, the client gets an error and tries again."""

    async def scenario() -> None:
        node = node_with_records(partitions=2, threads=0, waiting_max=1)
        first, second = Reader(node), Reader(node)
        topic_id = node.partition(TOPIC).topic_id
        first.fetch(by_id(topic_id, at(0, 0)))

        second.fetch(by_id(topic_id, at(0, 1)))

        assert second.partition.error_code == ErrorCode.UNKNOWN_SERVER_ERROR
        assert not first.received

    with_loop(scenario)


def test_quota_holds_remote_records_back_and_nothing_else() -> None:
    """`remote.log.manager.fetch.max.bytes.per.second`."""

    async def scenario() -> None:
        node = node_with_records(partitions=2, bytes_per_second_max=1)
        reader = Reader(node)
        topic_id = node.partition(TOPIC).topic_id
        reader.fetch(by_id(topic_id, at(0)))
        await settle()
        assert first_bytes(values_of(reader.partition)) == [b"0", b"1"]

        reader.fetch(by_id(topic_id, at(2, 0, max_bytes=1_000), at(8, 1)))

        remote, local = reader.response.responses[0].partitions
        assert (remote.error_code, remote.records) == (ErrorCode.NONE, b"")
        assert first_bytes(values_of(local)) == [b"8", b"9"]

    with_loop(scenario)


def test_readers_of_the_same_records_share_what_was_read() -> None:
    async def scenario() -> int:
        node = node_with_records()
        for _ in range(5):
            reader = Reader(node)
            reader.fetch(by_id(node.partition(TOPIC).topic_id, at(0)))
            await settle()
            assert reader.partition.error_code == ErrorCode.NONE
        return node.store.reads_count

    assert with_loop(scenario) <= 3


def test_records_that_were_read_ahead_are_given_at_once() -> None:
    """No thread has to be woken for what is in memory, whatever transactions there are."""

    async def scenario() -> None:
        node = node_with_records()
        reader = Reader(node)
        topic_id = node.partition(TOPIC).topic_id
        for offset in (0, 2):
            reader.fetch(by_id(topic_id, at(offset)), isolation=READ_COMMITTED)
            await settle()
            assert reader.partition.error_code == ErrorCode.NONE

        reader.fetch(by_id(topic_id, at(3)), isolation=READ_COMMITTED)

        assert first_bytes(values_of(reader.partition)) == [b"3"]

    with_loop(scenario)


def test_follower_is_told_that_its_records_are_in_the_store() -> None:
    async def scenario() -> None:
        node = node_with_records()
        node.partition(TOPIC).delete_records_before(1)
        node.create_topic("copied", replicas=(1, 2))
        for number in range(10):
            node.append("copied", b"%d" % number + bytes(40))
        node.tier("copied", 3, 2)
        reader = Reader(node)

        reader.fetch(by_id(node.partition("copied").topic_id, at(0)), replica_id=2)

        partition = reader.partition
        assert partition.error_code == ErrorCode.OFFSET_MOVED_TO_TIERED_STORAGE
        assert partition.log_start_offset == 0

    with_loop(scenario)


def test_lost_partition_ends_the_wait() -> None:
    async def scenario() -> None:
        node = node_with_records(threads=0)
        reader = Reader(node)
        topic_id = node.partition(TOPIC).topic_id
        reader.fetch(by_id(topic_id, at(0)))

        node.delete_topic(topic_id)

        assert reader.partition.error_code != ErrorCode.NONE

    with_loop(scenario)


def test_client_that_goes_away_leaves_nothing_behind() -> None:
    async def scenario() -> None:
        node = node_with_records(threads=0, waiting_max=1)
        reader = Reader(node)
        wanted = by_id(node.partition(TOPIC).topic_id, at(0))
        waiting = reader.fetch(wanted)
        assert waiting is not None

        waiting.cancel()

        assert not reader.received
        assert node.purgatory.statistics()["parked"] == 0
        assert reader.fetch(wanted) is not None, "its place is free again"

    with_loop(scenario)


def node_with_aborted_transaction() -> TieredNode:
    """Four copied segments. The first is only in the store and has the transaction's record; the second has its abort marker."""
    node = TieredNode(CONFIGURATION)
    node.create_topic(TOPIC)
    log = node.partition(TOPIC).log
    record = encode_batch([Record(0, 0, None, b"aborted")], producer_id=5, producer_epoch=0, base_sequence=0, is_transactional=True)
    for data in (record, encode_end_marker(ControlType.ABORT, coordinator_epoch=0, producer_id=5, producer_epoch=0, timestamp=0)):
        log.append(data, 0, 0)
        log.roll()
    for _ in range(2):
        node.append(TOPIC, b"value")
        log.roll()
    node.tier(TOPIC, 4, 1)
    return node


async def fetch_committed(node: TieredNode) -> tuple[int, list[int]]:
    """The error code and the aborted producers of a read_committed fetch from offset 0."""
    reader = Reader(node)
    reader.fetch(by_id(node.partition(TOPIC).topic_id, at(0)), isolation=READ_COMMITTED)
    await settle()
    partition = reader.partition
    return partition.error_code, [it.producer_id for it in partition.aborted_transactions or ()]


def test_abort_marker_is_found_if_its_segment_leaves_the_disk_during_the_read() -> None:
    async def scenario() -> None:
        node = node_with_aborted_transaction()
        log = node.partition(TOPIC).log
        node.store.before_read = lambda: log.remove_segments([segment for segment in log.segments if segment.base_offset == 1])

        assert await fetch_committed(node) == (ErrorCode.NONE, [5])

    with_loop(scenario)


@pytest.mark.parametrize("lost", ["metadata", "transaction index"])
def test_committed_read_fails_if_the_abort_marker_is_lost(lost: str) -> None:
    async def scenario() -> None:
        node = node_with_aborted_transaction()
        log = node.partition(TOPIC).log
        log.remove_segments([log.segments.first])
        ((identity, remote),) = node.remote_logs.items()
        first, second, *others = remote.segments()
        if lost == "metadata":
            node.remote_logs[identity] = remote_log(*(replace(it, state=SegmentState.COPY_STARTED) for it in (first, *others)))
        else:
            del node.store.contents[second.segment_id, IndexType.TRANSACTION.value]

        assert await fetch_committed(node) == (ErrorCode.UNKNOWN_SERVER_ERROR, [])

    with_loop(scenario)


def test_missing_segment_is_an_error_that_does_not_reset_the_consumer() -> None:
    async def scenario() -> None:
        node = node_with_records()
        node.remote_logs = {identity: remote_log() for identity in node.remote_logs}

        assert await fetch_committed(node) == (ErrorCode.UNKNOWN_SERVER_ERROR, [])

    with_loop(scenario)


def test_timestamp_lookup_skips_deleted_segments_but_not_missing_ones() -> None:
    async def scenario() -> None:
        node = TieredNode(CONFIGURATION)
        node.create_topic(TOPIC)
        partition = node.partition(TOPIC)
        for timestamp in range(4):
            node.append(TOPIC, b"value", timestamp=timestamp)
            partition.log.roll()
        node.tier(TOPIC, 3, 3)
        ((identity, remote),) = node.remote_logs.items()
        first, second, third = (replace(it, state=SegmentState.COPY_STARTED) for it in remote.segments())
        lookup = partial(node.remote_times.first_at_or_after, disk_pool=None)

        node.remote_logs[identity] = remote_log(first, third)
        assert (await lookup(partition, 0)).offset == 0
        with pytest.raises(NotInStore):
            await lookup(partition, 1)

        node.remote_logs[identity] = remote = remote_log(first, second, third)
        bring_to(remote, first, SegmentState.DELETE_STARTED)
        assert (await lookup(partition, 0)).offset == 1

    with_loop(scenario)


def test_timestamp_lookup_in_the_store_applies_the_limit_of_decompressed_records() -> None:
    async def scenario() -> None:
        node = TieredNode(replace(CONFIGURATION, max_decompressed_message_bytes=100))
        node.create_topic(TOPIC)
        partition = node.partition(TOPIC)
        partition.log.append(encode_batch([Record(0, 5, None, bytes(100))], compression=Codec.GZIP), partition.leader_epoch, 5)
        partition.after_append()
        partition.log.roll()
        node.tier(TOPIC, 1, 1)
        assert partition.log.local_log_start_offset == 1

        with pytest.raises(OversizedRecord):
            await node.remote_times.first_at_or_after(partition, 0, None)

    with_loop(scenario)


def test_abort_marker_that_arrives_after_a_remote_read_is_found() -> None:
    """A replica that starts after the remote segments serves them before it has fetched the markers of their transactions."""

    async def scenario() -> None:
        node = TieredNode(replace(CONFIGURATION, segment_bytes=1_000))
        node.create_topic(TOPIC)
        partition = node.partition(TOPIC)
        node.append(TOPIC, b"committed")
        records = [Record(0, 1_000, None, b"aborted")]
        partition.log.append(encode_batch(records, producer_id=5, producer_epoch=0, base_sequence=0, is_transactional=True), 0, 1_000)
        partition.log.roll()
        partition.after_append()
        node.tier(TOPIC, 1, 1)
        partition.log.high_watermark = 2
        assert await fetch_committed(node) == (ErrorCode.NONE, [])

        partition.log.append(
            encode_end_marker(ControlType.ABORT, coordinator_epoch=0, producer_id=5, producer_epoch=0, timestamp=0), 0, 1_000
        )
        partition.after_append()

        assert await fetch_committed(node) == (ErrorCode.NONE, [5])

    with_loop(scenario)


@pytest.mark.parametrize("kept_ratio", [0, 0.5, 0.6])
def test_truncated_object_is_an_error_until_it_is_restored(kept_ratio: float) -> None:
    """An interrupted restore or migration of the store leaves such objects."""

    async def scenario() -> None:
        node = node_with_records()
        (remote,) = node.remote_logs.values()
        key = remote.segments()[0].segment_id, "log"
        whole = node.store.contents[key]
        reader = Reader(node)

        for content, expected in ((whole[: int(kept_ratio * len(whole))], (ErrorCode.UNKNOWN_SERVER_ERROR, [])), (whole, (0, [b"1"]))):
            node.store.contents[key] = content
            reader.fetch(by_id(node.partition(TOPIC).topic_id, at(1)))
            await settle()
            partition = reader.partition
            assert (partition.error_code, first_bytes(values_of(partition))) == expected

    with_loop(scenario)


def test_deleted_duplicate_does_not_reset_a_consumer_while_the_leader_epochs_are_lost() -> None:
    async def scenario() -> None:
        node = node_with_records()
        partition = node.partition(TOPIC)
        (remote,) = node.remote_logs.values()
        duplicate = replace(remote.segments()[0], segment_id=Uuid(b"a duplicate copy"), state=SegmentState.COPY_STARTED)
        assert remote.replay(duplicate.record())
        bring_to(remote, duplicate, SegmentState.COPY_FINISHED, SegmentState.DELETE_STARTED)
        partition.log.leader_epochs.truncate_from_start(6)
        reader = Reader(node)

        reader.fetch(by_id(partition.topic_id, at(0)))
        await settle()
        node.advance(500)

        assert reader.partition.error_code == ErrorCode.NONE

    with_loop(scenario)


def test_metrics_count_remote_reads_their_bytes_and_their_errors():
    async def scenario():
        node = node_with_records()
        reader, reads = Reader(node), node.remote_reads
        for before_read in (refuse, node.store.before_read):
            node.store.before_read = before_read
            # The last segment that is only in the store, so nothing is read ahead.
            reader.fetch(by_id(node.partition(TOPIC).topic_id, at(4)))
            await settle()
            partition = reader.partition
        assert first_bytes(values_of(partition)) == [b"4", b"5"]

        families = remote_read_families(reads.reads_by_topic, reads.bytes_by_topic, reads.errors_by_topic)
        found = {metric: dict(values)[TOPIC,] for metric, values in families}
        assert found == {FETCHES: 2, FETCHED_BYTES: len(partition.records), FAILED_FETCHES: 1}

    with_loop(scenario)
