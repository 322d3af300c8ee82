"""Compaction by a running node: its logs shrink while it serves, and a restart changes nothing of what readers see."""

from __future__ import annotations

import asyncio
import random
from collections.abc import Callable
from concurrent.futures import Executor
from unittest.mock import Mock

import pytest

from odradek.base.error_codes import ErrorCode
from odradek.broker.logs import cleaner, cleaner_runner
from odradek.broker.logs.cleaner_pace import CleanerPace
from odradek.broker.logs.cleaner_process import CleanerProcesses
from odradek.broker.logs.cleaner_thread import in_thread
from odradek.config.resource_type import ResourceType
from odradek.protocol.messages.fetch import FetchPartition, FetchRequest, FetchResponse, FetchTopic
from odradek.protocol.messages.find_coordinator import FindCoordinatorRequest, FindCoordinatorResponse
from odradek.protocol.messages.incremental_alter_configs import (
    AlterableConfig,
    AlterConfigsResource,
    IncrementalAlterConfigsRequest,
    IncrementalAlterConfigsResponse,
)
from odradek.protocol.messages.offset_commit import (
    OffsetCommitRequest,
    OffsetCommitRequestPartition,
    OffsetCommitRequestTopic,
    OffsetCommitResponse,
)
from odradek.protocol.messages.offset_fetch import OffsetFetchRequest, OffsetFetchRequestGroup, OffsetFetchResponse
from odradek.records.batch import decode_records, iterate_batches
from odradek.records.builder import encode_batch
from odradek.records.record import Record
from odradek.storage.files.checkpoint_file import CLEANER_OFFSET_CHECKPOINT
from tests.broker.logs.rounds import wait_for_retirement
from tests.broker.sick_node import SickNode, run_scenario
from tests.simulator.machine.disk import CrashKind

KEYS = 10
VALUE = b"x" * 50
# Three batches fill a segment.
SMALL = "400"


async def overwrite(node: SickNode, topic: str, rounds: int, *, first: int = 0) -> dict[bytes, bytes]:
    """Set each key so many times; what readers end with."""
    last: dict[bytes, bytes] = {}
    for number in range(first, first + rounds):
        for key in range(KEYS):
            name, value = b"%d" % key, b"%d of %d " % (number, key) + VALUE
            batch = encode_batch([Record(0, node.clock.now_ms(), name, value, ())])
            assert (await node.send(topic, batch))[0] == ErrorCode.NONE
            last[name] = value
    return last


async def size_of(node: SickNode, topic: str) -> int:
    return sum(
        partition.partition_size
        for directory in (await node.directories()).values()
        for found in directory.topics
        if found.name == topic
        for partition in found.partitions
    )


async def values_in(node: SickNode, topic: str) -> list[bytes]:
    """Every value from the beginning on, segment by segment."""
    values: list[bytes] = []
    offset = 0
    while True:
        partition = FetchPartition(partition=0, fetch_offset=offset, partition_max_bytes=1 << 20)
        response = await node.ask(FetchRequest(topics=[FetchTopic(topic=topic, partitions=[partition])]), FetchResponse, 12)
        found = response.responses[0].partitions[0]
        assert found.error_code == ErrorCode.NONE
        batches = list(iterate_batches(data := bytes(found.records or b"")))
        if not batches:
            return values
        values += [record.value or b"" for batch in batches for record in decode_records(data, batch.position)]
        offset = int(batches[-1].header.next_offset())


async def compact_now(node: SickNode, topic: str) -> None:
    """As `odradek topic compact` does."""
    hurried = {"min.cleanable.dirty.ratio": "0", "min.compaction.lag.ms": "0", "max.compaction.lag.ms": "1"}
    configs = [AlterableConfig(name=name, config_operation=0, value=value) for name, value in hurried.items()]
    resource = AlterConfigsResource(resource_type=ResourceType.TOPIC, resource_name=topic, configs=configs)
    await node.ask(IncrementalAlterConfigsRequest(resources=[resource]), IncrementalAlterConfigsResponse, 1)


@pytest.mark.parametrize("crash", [None, *CrashKind])
def test_compacted_topic_shrinks_while_it_is_written_and_keeps_last_values_over_a_restart(crash: CrashKind | None) -> None:
    async def scenario(node: SickNode) -> None:
        await node.create("customers", cleanup_policy="compact", internal_segment_bytes=SMALL)
        last = await overwrite(node, "customers", 20)
        before = await size_of(node, "customers")
        await node.until(lambda: _is_below(node, "customers", before // 2))
        last |= await overwrite(node, "customers", 2, first=20)
        if crash is None:
            await node.node.stop()
            await node.restart()
        else:
            await asyncio.sleep(10)
            await node.crash_and_start(crash)

        values = await values_in(node, "customers")
        assert len(values) < 10 * KEYS
        # What was written last may go with the power.
        assert len(set(last.values()) - set(values)) <= (3 if crash is CrashKind.POWER else 0)
        assert await size_of(node, "customers") < before // 2

    run_scenario(scenario, log_cleaner_backoff_ms="1000", log_initial_task_delay_ms="3600000")


async def _is_below(node: SickNode, topic: str, size: int) -> bool:
    return await size_of(node, topic) < size


def test_expired_tombstones_go_although_little_of_the_log_is_new() -> None:
    async def scenario(node: SickNode) -> None:
        async def send(key: bytes, value: bytes | None) -> None:
            batch = encode_batch([Record(0, node.clock.now_ms(), key, value, ())])
            assert (await node.send("customers", batch))[0] == ErrorCode.NONE

        await node.create("customers", cleanup_policy="compact", segment_ms="10000", delete_retention_ms="30000")
        for key in range(KEYS):
            await send(b"%d" % key, None)
        for value in (b"first", b"second"):
            await asyncio.sleep(60)
            await send(value, value)

        await node.until(lambda: _holds(node, "customers", [b"first", b"second"]))

    run_scenario(scenario)


def test_topic_with_both_policies_is_compacted_and_then_ends_with_its_retention() -> None:
    """`compact,delete`: first only the last values are left, later not even they."""

    async def scenario(node: SickNode) -> None:
        await node.create("sessions", cleanup_policy="compact,delete", internal_segment_bytes=SMALL, retention_ms="60000")
        await overwrite(node, "sessions", 20)
        before = await size_of(node, "sessions")
        await node.until(lambda: _is_below(node, "sessions", before // 2))
        values = await values_in(node, "sessions")
        assert KEYS <= len(values) < 10 * KEYS

        await asyncio.sleep(90)
        await overwrite(node, "sessions", 1, first=20)

        assert (await node.fetch("sessions", 0))[0] == ErrorCode.OFFSET_OUT_OF_RANGE
        assert (await node.fetch("sessions", 20 * KEYS))[0] == ErrorCode.NONE

    run_scenario(scenario, log_cleaner_backoff_ms="1000", log_retention_check_interval_ms="5000")


def test_topic_that_is_to_be_compacted_now_keeps_one_record_of_each_key() -> None:
    async def scenario(node: SickNode) -> None:
        await node.create("customers", cleanup_policy="compact")
        last = await overwrite(node, "customers", 5)
        await compact_now(node, "customers")

        await node.until(lambda: _holds(node, "customers", list(last.values())))

    run_scenario(scenario)


def test_cleaner_processes_are_kept_for_a_minute_after_the_last_compaction(monkeypatch: pytest.MonkeyPatch) -> None:
    end_idle = Mock()
    monkeypatch.setattr(CleanerProcesses, "has_idle", lambda _: True)
    monkeypatch.setattr(CleanerProcesses, "end_idle", end_idle)

    async def scenario(node: SickNode) -> None:
        await node.create("customers", cleanup_policy="compact")
        last = await overwrite(node, "customers", 5)
        await compact_now(node, "customers")
        await node.until(lambda: _holds(node, "customers", list(last.values())))

        await asyncio.sleep(40)
        assert not end_idle.called
        await asyncio.sleep(25)
        assert end_idle.called

    run_scenario(scenario)


async def _holds(node: SickNode, topic: str, values: list[bytes]) -> bool:
    return await values_in(node, topic) == values


def test_checkpoint_says_up_to_where_logs_are_clean() -> None:
    async def scenario(node: SickNode) -> None:
        await node.create("customers", cleanup_policy="compact")
        await node.create("others")
        last = await overwrite(node, "customers", 5)
        await compact_now(node, "customers")
        await node.until(lambda: _holds(node, "customers", list(last.values())))
        await asyncio.sleep(1)

        assert node.disk.mount().read_bytes(f"/data/{CLEANER_OFFSET_CHECKPOINT}") == b"0\n1\ncustomers 0 50\n"

    run_scenario(scenario)


def test_damaged_log_is_set_aside_and_the_others_are_compacted() -> None:
    async def scenario(node: SickNode) -> None:
        for topic in ("damaged", "sound"):
            await node.create(topic, cleanup_policy="compact", internal_segment_bytes=SMALL)
            await overwrite(node, topic, 3)
        await asyncio.sleep(2)
        path = f"/data/damaged-0/{0:020d}.log"
        node.disk.flip_bit(path, random.Random(1), first=70, end=80)
        await compact_now(node, "sound")
        await compact_now(node, "damaged")

        await node.until(lambda: _has_said(node, "marked uncleanable"))
        await node.until(lambda: _is_below(node, "sound", 2_000))

    run_scenario(scenario, log_cleaner_min_cleanable_ratio="1")


async def _has_said(node: SickNode, sentence: str) -> bool:
    return node.said(sentence) > 0


def test_committed_offsets_of_an_earlier_release_shrink_and_are_all_there_after_a_restart() -> None:
    """Nobody asks for it: `__consumer_offsets` is compacted because it was made so."""

    async def commit(node: SickNode, group_id: str, offset: int) -> bool:
        topic = OffsetCommitRequestTopic(name="orders", partitions=[OffsetCommitRequestPartition(0, offset, committed_metadata="x" * 4000)])
        response = await node.ask(OffsetCommitRequest(group_id=group_id, topics=[topic]), OffsetCommitResponse, 8)
        return response.topics[0].partitions[0].error_code == ErrorCode.NONE

    async def committed(node: SickNode, group_id: str) -> int:
        group = OffsetFetchRequestGroup(group_id=group_id, topics=None)
        response = await node.ask(OffsetFetchRequest(groups=[group]), OffsetFetchResponse, 8)
        return response.groups[0].topics[0].partitions[0].committed_offset if response.groups[0].topics else -1

    async def scenario(node: SickNode) -> None:
        await node.create("orders")
        await node.ask(FindCoordinatorRequest(key_type=0, coordinator_keys=["a"]), FindCoordinatorResponse, 4)
        await node.until(lambda: commit(node, "a", 0))
        # More than the megabyte that a segment has at least.
        for offset in range(100):
            for group_id in ("a", "b", "c"):
                assert await commit(node, group_id, offset)
        before = await size_of(node, "__consumer_offsets")
        await node.until(lambda: _is_below(node, "__consumer_offsets", before // 5))
        await node.crash_and_start(CrashKind.PROCESS)
        await asyncio.sleep(5)

        assert [await committed(node, group_id) for group_id in ("a", "b", "c")] == [99, 99, 99]

    run_scenario(
        scenario,
        offsets_topic_segment_bytes=str(1 << 20),
        offsets_topic_num_partitions="1",
        log_cleaner_backoff_ms="20000",
        log_initial_task_delay_ms="3600000",
    )


def test_coordinator_has_as_much_to_load_after_ten_times_the_commits() -> None:
    partition_count, first_count = 10, 120

    async def commit(node: SickNode, offset: int) -> bool:
        partitions = [OffsetCommitRequestPartition(index, offset, committed_metadata="x" * 4000) for index in range(partition_count)]
        request = OffsetCommitRequest(group_id="a", topics=[OffsetCommitRequestTopic(name="orders", partitions=partitions)])
        return (await node.ask(request, OffsetCommitResponse, 8)).topics[0].partitions[0].error_code == ErrorCode.NONE

    async def scenario(node: SickNode) -> None:
        await node.create("orders", partition_count)
        await node.ask(FindCoordinatorRequest(key_type=0, coordinator_keys=["a"]), FindCoordinatorResponse, 4)
        await node.until(lambda: commit(node, 0))
        sizes = []
        for offset in range(10 * first_count):
            assert await commit(node, offset)
            if offset % 5 == 0:
                await asyncio.sleep(1)
                sizes.append(await size_of(node, "__consumer_offsets"))
        assert max(sizes) <= 1.5 * max(sizes[: first_count // 5])

        await node.crash_and_start(CrashKind.PROCESS)
        await asyncio.sleep(5)
        response = await node.ask(OffsetFetchRequest(groups=[OffsetFetchRequestGroup(group_id="a", topics=None)]), OffsetFetchResponse, 8)
        assert [found.committed_offset for found in response.groups[0].topics[0].partitions] == [offset] * partition_count

    run_scenario(scenario, offsets_topic_num_partitions="1", log_cleaner_backoff_ms="1000")


def test_retention_that_is_due_during_a_cleaning_runs_after_it(monkeypatch: pytest.MonkeyPatch) -> None:
    """The cleaner must not lose its segments, which looks like a failed disk, and retention must not be skipped."""
    cleanings_count = 0

    async def slowly(threads: Executor, pace: CleanerPace, work: Callable[[], object]) -> object:
        nonlocal cleanings_count
        if getattr(work, "__name__", "") == "read_keys":
            cleanings_count += 1
            await asyncio.sleep(40)
        return await in_thread(threads, pace, work)

    async def scenario(node: SickNode) -> None:
        await node.create("windows", cleanup_policy="compact,delete", internal_segment_bytes=SMALL, retention_bytes="0")
        await overwrite(node, "windows", 3)

        # Retention is due once, 30 seconds after the start.
        await asyncio.sleep(35)
        assert (cleanings_count, node.said("deleted old segments")) == (1, 0)
        await asyncio.sleep(15)

        assert node.said("compacted log")
        assert node.said("deleted old segments")
        assert not node.said("ERROR")

    monkeypatch.setattr(cleaner_runner, "in_thread", slowly)
    run_scenario(scenario, log_cleaner_backoff_ms="1000", log_initial_task_delay_ms="30000")


@pytest.mark.parametrize("restarts", [False, True])
def test_tombstone_of_an_idle_log_is_removed_by_one_more_compaction(restarts, monkeypatch):
    monkeypatch.setattr(cleaner, "log", log := Mock())

    async def scenario(node):
        await node.create("customers", cleanup_policy="compact", max_compaction_lag_ms="1000", delete_retention_ms="100000")
        for key, value in ((b"gone", b"old"), (b"gone", None), (b"stays", b"kept")):
            await node.send("customers", encode_batch([Record(0, node.clock.now_ms(), key, value, ())]))
        await asyncio.sleep(60)
        assert await values_in(node, "customers") == [b"", b"kept"]
        if restarts:
            await node.node.stop()
            await node.restart()
        await asyncio.sleep(400)
        assert await values_in(node, "customers") == [b"kept"]

    run_scenario(scenario)
    assert [call.args for call in log.info.call_args_list] == [("compacted log",)] * 2


def test_compaction_that_does_not_fit_waits_for_more_disk_space() -> None:
    async def scenario(node: SickNode) -> None:
        await node.create("customers", cleanup_policy="compact", internal_segment_bytes="100000", min_compaction_lag_ms="50000")
        for key in [0] * 9 + list(range(1, 29)):
            batch = encode_batch([Record(0, node.clock.now_ms(), b"%d" % key, bytes(10_000), ())])
            assert (await node.send("customers", batch))[0] == ErrorCode.NONE
        capacity_bytes = node.disk.capacity_bytes
        await wait_for_retirement()
        node.disk.capacity_bytes = node.disk.used_bytes + 5_000

        await asyncio.sleep(400)
        assert 1 <= node.said("compaction is postponed") <= 12
        assert node.said("compacted log") == 0

        node.disk.capacity_bytes = capacity_bytes
        await asyncio.sleep(15)
        assert node.said("compacted log") == 1
        assert len(await values_in(node, "customers")) == 29

    run_scenario(scenario, log_cleaner_backoff_ms="1000")
