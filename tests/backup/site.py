"""A cluster with its backup in the simulator, for tests of one event."""

from __future__ import annotations

import asyncio
from collections import Counter
from contextlib import asynccontextmanager
from unittest.mock import patch

from odradek.backup.batches import read_batches
from odradek.backup.histories import choose_point, histories_in
from odradek.backup.packing import Sizes
from odradek.backup.reader import HistoryReader
from odradek.backup.service import BackupService
from odradek.backup.writer import Settings
from odradek.client.admin.core.topic_calls import NewTopic
from odradek.health.backup import backup_problem
from odradek.records.batch import decode_records, iterate_batches
from tests.simulator.machine import socket
from tests.simulator.machine.virtual_loop import InlineExecutor
from tests.simulator.machine.world import World
from tests.simulator.standby.region import Region
from tests.simulator.standby.workload import create_all
from tests.support.memory_bucket import MemoryBucket

URL = "s3://backups/east"
SMALL = Sizes(object_max=4_000, reusable_min=1_000, part=12_000)
TEST_S_MAX = 900


class CountingBucket(MemoryBucket):
    def __init__(self):
        super().__init__()
        self.requests = Counter()
        self.uploaded_bytes = 0

    def put(self, name, chunks, size):
        self.requests["put"] += 1
        assert name not in self.content
        super().put(name, chunks, size)
        self.uploaded_bytes += size

    def read(self, name, start, end):
        self.requests["read"] += 1
        return super().read(name, start, end)

    def delete(self, names):
        self.requests["delete"] += 1
        super().delete(names)

    def objects(self):
        self.requests["list"] += 1
        return super().objects()


class Site:
    def __init__(self, size=1, settings=None, *, is_tiered=False):
        self.world = World(seed=1, lines_max=None)
        self.east = Region(self.world, "east", size, settings, is_tiered=is_tiered)
        self.bucket = CountingBucket()
        self._rng = self.world.rng_for("backup")

    def run(self, scenario):
        async def limited():
            async with asyncio.timeout(TEST_S_MAX):
                await scenario()

        try:
            # A rare stall outlasts a client's first connection attempt, and any added request changes which test meets one.
            with patch.object(socket, "STALLED_RATIO", 0):
                self.world.run(limited())
        except Exception:
            print("\n".join([line for line in self.world.trace.lines if " disk " not in line][-40:]))
            raise
        assert self.world.mistakes == []

    async def start(self, **topics):
        await self.east.start()
        await create_all(self.east, topics or {"orders": NewTopic(1)})

    @property
    def now_ms(self):
        return self.world.around.clock.now_ms()

    @asynccontextmanager
    async def backing_up(self, *, interval_ms=1_000, window_ms=None, sizes=SMALL, url=URL, prepare=None, bucket=None, threads=None):
        settings = Settings(
            url=url,
            bucket=bucket or self.bucket,
            threads=threads or InlineExecutor(),
            interval_ms=interval_ms,
            window_ms=window_ms,
            sizes=sizes,
            prepare=prepare,
        )
        async with self.east.admin() as admin:
            service = BackupService(settings, admin.requester, self._rng)
            running = asyncio.create_task(service.run())
            try:
                yield service
            finally:
                running.cancel()
                await asyncio.wait([running])
                if not running.cancelled():
                    running.result()

    async def next_point(self):
        """Wait for a point that is newer than this call, and return its time."""
        called_ms = self.now_ms
        status = await self.east.until("back up", lambda status: any((backup.point_ms or 0) > called_ms for backup in status.backups))
        return max(backup.point_ms or 0 for backup in status.backups)

    async def next_incomplete_point(self):
        """The status has the first one before the bucket does."""
        called_ms = self.now_ms

        def is_stored(status):
            point_ms = status.backups[0].incomplete_point_ms or 0
            return point_ms > called_ms and any(f"-{point_ms}-" in name for name in self.bucket.content)

        status = await self.east.until("back up a part", is_stored)
        return status.backups[0].incomplete_point_ms

    async def problem(self):
        """Wait until `odradek status` shows a problem, and return it."""
        status = await self.east.until("report a problem", lambda status: status.backups[0].problem)
        return backup_problem(status.backups[0])

    def write_folder(self, folder):
        for name, content in self.bucket.content.items():
            (folder / name).parent.mkdir(parents=True, exist_ok=True)
            (folder / name).write_bytes(content)

    def state_at(self, at_ms=None):
        histories = histories_in(self.bucket.objects())
        point = choose_point(histories, at_ms)
        reader = HistoryReader(self.bucket, histories[point.history])
        return reader, reader.state_at(point)

    def restored(self, at_ms=None, topic="orders", partition=0):
        """The offset, key and value of each record of a partition at a point."""
        reader, state = self.state_at(at_ms)
        (topic_id,) = [topic_id for topic_id, found in state.topics.items() if found.name == topic]
        start = state.topics[topic_id].partitions[partition].start
        records = []
        for _, batches in read_batches(reader, state, {(topic_id, partition): 0}, InlineExecutor(), lambda _: None):
            for position, _ in iterate_batches(batches):
                records += [record for record in decode_records(batches, position) if record.offset >= start]
        return [(record.offset, record.key.decode(), None if record.value is None else record.value.decode()) for record in records]

    def values(self, at_ms=None, topic="orders"):
        return [value for _, _, value in self.restored(at_ms, topic)]
