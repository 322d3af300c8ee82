"""Fetches of what is not in memory: read ahead in the pool, a few at a time, and completed in order."""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Awaitable, Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial

import pytest

from odradek.broker.fetch.cold_reads import WARMING_MAX, ColdReads
from odradek.broker.fetch.plan import READ_COMMITTED
from odradek.protocol.messages.fetch import FetchPartition, FetchRequest, FetchResponse, FetchTopic
from odradek.protocol.messages.produce import PartitionProduceData, ProduceRequest, ProduceResponse, TopicProduceData
from odradek.storage.files.memory_filesystem import MemoryFile, MemoryFileSystem
from odradek.storage.files.page_cache import COPIED_BYTES_MAX, ColdPages
from tests.broker.test_node import batch_of, create, fetch, produce, values_of
from tests.support.node_in_process import NodeInProcess
from tests.support.paged_disk import PagedDisk
from tests.support.polling import TIMEOUT_S, until


class SlowFile(MemoryFile):
    """A file whose reads wait until the test lets them go on."""

    def __init__(self, *, is_broken: bool = False) -> None:
        super().__init__(lambda: 0)
        self.is_broken = is_broken
        self.may_go_on = threading.Event()
        self.reads: list[tuple[int, int]] = []

    def pread(self, size: int, position: int) -> bytes:
        assert self.may_go_on.wait(TIMEOUT_S), "the test has forgotten this read"
        self.reads.append((size, position))
        if self.is_broken:
            raise OSError("broken")
        return bytes(size)


def run(scenario: Callable[[ColdReads], Awaitable[None]]) -> None:
    async def whole() -> None:
        with ThreadPoolExecutor(8) as pool:
            async with asyncio.timeout(TIMEOUT_S):
                await scenario(ColdReads(asyncio.get_running_loop(), pool))

    asyncio.run(whole())


def test_every_page_is_read_before_the_fetch_completes() -> None:
    async def scenario(reads: ColdReads) -> None:
        file = SlowFile()
        completed: list[int] = []
        reads.warm([ColdPages(file, 100, COPIED_BYTES_MAX + 7)], lambda: completed.append(len(file.reads)))
        file.may_go_on.set()
        await until(lambda: bool(completed))
        assert completed == [2]
        assert file.reads == [(COPIED_BYTES_MAX, 100), (7, 100 + COPIED_BYTES_MAX)]

    run(scenario)


def test_few_are_read_for_at_a_time_and_the_rest_in_order() -> None:
    async def scenario(reads: ColdReads) -> None:
        files = [SlowFile() for _ in range(WARMING_MAX + 2)]
        completed: list[int] = []
        for number, file in enumerate(files):
            reads.warm([ColdPages(file, 0, 10)], partial(completed.append, number))
        for file in files[WARMING_MAX:]:
            file.may_go_on.set()
        await asyncio.sleep(0.05)
        assert completed == []
        files[0].may_go_on.set()
        await until(lambda: len(completed) == 3)
        assert completed == [0, WARMING_MAX, WARMING_MAX + 1]
        files[1].may_go_on.set()
        await until(lambda: len(completed) == 4)

    run(scenario)


def test_cancelled_fetch_never_completes_and_is_not_read_for() -> None:
    async def scenario(reads: ColdReads) -> None:
        files = [SlowFile() for _ in range(WARMING_MAX + 2)]
        completed: list[int] = []
        warmings = [reads.warm([ColdPages(file, 0, 10)], partial(completed.append, number)) for number, file in enumerate(files)]
        warmings[0].cancel()
        warmings[WARMING_MAX].cancel()
        for file in files:
            file.may_go_on.set()
        await until(lambda: len(completed) == WARMING_MAX)
        assert sorted(completed) == [1, WARMING_MAX + 1]
        assert files[WARMING_MAX].reads == []

    run(scenario)


def test_fetch_completes_though_reading_ahead_failed() -> None:
    async def scenario(reads: ColdReads) -> None:
        file = SlowFile(is_broken=True)
        file.may_go_on.set()
        completed: list[bool] = []
        reads.warm([ColdPages(file, 0, 10)], lambda: completed.append(True))
        await until(lambda: bool(completed))
        assert completed == [True]

    run(scenario)


def test_fetch_of_cold_records_never_has_the_loop_wait_for_the_disk() -> None:
    disk = PagedDisk()
    values: list[bytes | None] = [bytes([number]) * 3000 for number in range(60)]
    with NodeInProcess(filesystem=disk) as node:
        client = node.client()
        create(client, "yesterday")
        for value in values:
            produce(client, "yesterday", batch_of(value or b""))
        client.close()

    with NodeInProcess(filesystem=disk) as node:
        client = node.client()
        found: list[bytes | None] = []
        waited: set[str] = set()
        while len(found) < len(values):
            disk.forget()
            partitions = [FetchPartition(partition=0, fetch_offset=len(found), partition_max_bytes=20_000)]
            topics = [FetchTopic(topic="yesterday", partitions=partitions)]
            request = FetchRequest(max_wait_ms=100, min_bytes=1, isolation_level=READ_COMMITTED, topics=topics)
            found += values_of(client.request(request, FetchResponse, 12).responses[0].partitions[0].records or b"")
            waited |= {thread.partition("_")[0] for thread, suffix, _ in disk.waits if suffix in ("log", "index", "txnindex")}
        client.close()

    assert found == values
    assert waited == {"odradek-disk"}


def test_fetch_waits_itself_when_pages_never_stay_in_memory(monkeypatch: pytest.MonkeyPatch) -> None:
    filesystem = MemoryFileSystem()
    with NodeInProcess(filesystem=filesystem) as node:
        client = node.client()
        create(client, "yesterday")
        produce(client, "yesterday", batch_of(b"one", b"two"))
        client.close()

    with NodeInProcess(filesystem=filesystem) as node:
        client = node.client()
        monkeypatch.setattr(MemoryFile, "pread_cached", lambda *_: None)
        assert fetch(client, "yesterday", 0) == (0, [b"one", b"two"])

        # The end of the log is in memory, whatever the file system says of it.
        produce(client, "yesterday", batch_of(b"three"))
        assert fetch(client, "yesterday", 2) == (0, [b"three"])

        # Requests that come after a cold fetch on the same connection get their responses after it.
        partitions = [FetchPartition(partition=0, fetch_offset=0, partition_max_bytes=1 << 20)]
        client.send(FetchRequest(max_wait_ms=100, min_bytes=1, topics=[FetchTopic(topic="yesterday", partitions=partitions)]), 12)
        data = [TopicProduceData(name="yesterday", partition_data=[PartitionProduceData(0, batch_of(b"four"))])]
        client.send(ProduceRequest(acks=-1, timeout_ms=5000, topic_data=data), 9)
        fetched = client.receive(FetchResponse, 12).responses[0].partitions[0]
        assert values_of(fetched.records or b"") == [b"one", b"two", b"three"]
        assert client.receive(ProduceResponse, 9).responses[0].partition_responses[0].base_offset == 3
        client.close()
