"""A controller goes on though every disk of the broker beside it hangs: the others would miss it otherwise, and elect another."""

from __future__ import annotations

import threading

from odradek.base.error_codes import ErrorCode
from odradek.broker.logs.disk_pool import POOL_THREADS
from odradek.protocol.messages.create_topics import CreatableTopic, CreateTopicsRequest, CreateTopicsResponse
from odradek.protocol.messages.produce import PartitionProduceData, ProduceRequest, TopicProduceData
from odradek.storage.files.memory_filesystem import MemoryFile, MemoryFileSystem
from tests.broker.test_node import batch_of, create
from tests.support.node_in_process import NodeInProcess

# Each disk has one retirement of its journal under way at a time, so this is more than there are threads.
DISKS = [f"/disk-{number}" for number in range(POOL_THREADS + 1)]
WAIT_S_MAX = 20


def test_metadata_is_committed_while_every_thread_for_the_broker_waits_for_a_disk(monkeypatch) -> None:
    monkeypatch.setattr("odradek.broker.logs.journal_retirement.RETIREMENT_AGE_MS", 0)
    waiting = threading.Semaphore(0)
    goes_on = threading.Event()

    class HangingFile(MemoryFile):
        __slots__ = ()

        def fsync(self) -> None:
            waiting.release()
            assert goes_on.wait(2 * WAIT_S_MAX), "the test has forgotten this flush"

    class HangingFileSystem(MemoryFileSystem):
        def open(self, path: str, *, create: bool = False) -> MemoryFile:
            file = super().open(path, create=create)
            if "/flushed-" in path and path.endswith(".log"):
                file.__class__ = HangingFile
            return file

    with NodeInProcess({"log.dirs": ",".join(DISKS)}, HangingFileSystem()) as node:
        try:
            client = node.client()
            flushed = CreatableTopic(name="flushed", num_partitions=2 * len(DISKS), replication_factor=1)
            client.request(CreateTopicsRequest(topics=[flushed]), CreateTopicsResponse, 7)
            data = [PartitionProduceData(index, batch_of(b"a")) for index in range(2 * len(DISKS))]
            client.send(ProduceRequest(acks=-1, timeout_ms=60_000, topic_data=[TopicProduceData(name="flushed", partition_data=data)]), 9)
            for _ in range(POOL_THREADS):
                assert waiting.acquire(timeout=WAIT_S_MAX), "too few disks are waited for"

            assert create(node.client(), "orders") == ErrorCode.NONE
        finally:
            goes_on.set()
