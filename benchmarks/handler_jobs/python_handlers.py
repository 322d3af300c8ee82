"""One Python contender of `benchmarks.handlers`. It handles the topic twice with new groups, and prints the times of the second pass.

python python_handlers.py CONTENDER BOOTSTRAP TOPIC COUNT CONCURRENCY HANDLER_MS
"""

import asyncio
import json
import sys
import threading
import time
import uuid
from collections import OrderedDict, defaultdict, deque

CONTENDER, BOOTSTRAP, TOPIC = sys.argv[1:4]
COUNT, CONCURRENCY, HANDLER_MS = map(int, sys.argv[4:7])
# The unfinished records that the aiokafka loop holds, as `process` does with four partitions.
BUFFERED_MAX = 16_000
COMMIT_INTERVAL_S = 5
HAS_GUIDE_SETTINGS = CONTENDER.endswith("-json")
CONSUMER_OPTIONS = {"value_deserializer": json.loads} if HAS_GUIDE_SETTINGS else {}
PROCESS_OPTIONS = {"timeout_s": 30, "pause_on_outage": True} if HAS_GUIDE_SETTINGS else {}


class Pass:
    """Measures from the first call to the end of the last, and then calls `on_done`."""

    def __init__(self):
        self.group = str(uuid.uuid4())
        self.on_done = None
        self.times = None
        self._start = None
        self._count = 0
        self._lock = threading.Lock()

    async def handle(self, record):
        self._start = self._start or (time.monotonic(), time.process_time())
        if HANDLER_MS:
            await asyncio.sleep(HANDLER_MS / 1_000)
        self._count += 1
        if self._count == COUNT:
            self._finish()

    def handle_in_thread(self, record):
        self._start = self._start or (time.monotonic(), time.process_time())
        if HANDLER_MS:
            time.sleep(HANDLER_MS / 1_000)
        with self._lock:
            self._count += 1
            if self._count == COUNT:
                self._finish()

    def _finish(self):
        self.times = {"wall_s": time.monotonic() - self._start[0], "cpu_s": time.process_time() - self._start[1]}
        self.on_done()


async def with_odradek(work):
    from odradek.client import Consumer

    async with Consumer(BOOTSTRAP, group_id=work.group, auto_offset_reset="earliest", **CONSUMER_OPTIONS) as consumer:
        work.on_done = consumer.stop
        await consumer.subscribe(TOPIC)
        await consumer.process(work.handle, concurrency=CONCURRENCY, **PROCESS_OPTIONS)


def with_odradek_threads(work):
    from odradek.client.blocking import Consumer

    with Consumer(BOOTSTRAP, group_id=work.group, auto_offset_reset="earliest", **CONSUMER_OPTIONS) as consumer:
        work.on_done = consumer.stop
        consumer.subscribe(TOPIC)
        consumer.process(work.handle_in_thread, concurrency=CONCURRENCY, **PROCESS_OPTIONS)


async def with_aiokafka(work):
    """One task per busy key, a semaphore, a bounded buffer, and commits of the finished prefix. It has no retries or rebalances."""
    from aiokafka import AIOKafkaConsumer

    lanes, unfinished, next_offsets, tasks = {}, defaultdict(OrderedDict), {}, set()
    slots, has_space = asyncio.Semaphore(CONCURRENCY), asyncio.Event()
    work.on_done = has_space.set

    async def drain(key, lane):
        while lane:
            partition, record = lane[0]
            async with slots:
                await work.handle(record)
            lane.popleft()
            del unfinished[partition][record.offset]
            has_space.set()
        del lanes[key]

    async with AIOKafkaConsumer(
        TOPIC, bootstrap_servers=BOOTSTRAP, group_id=work.group, auto_offset_reset="earliest", enable_auto_commit=False
    ) as consumer:
        commit_due_s = time.monotonic() + COMMIT_INTERVAL_S
        while work.times is None:
            for partition, records in (await consumer.getmany(timeout_ms=100, max_records=500)).items():
                next_offsets[partition] = records[-1].offset + 1
                for record in records:
                    unfinished[partition][record.offset] = None
                    if record.key not in lanes:
                        lanes[record.key] = deque()
                        task = asyncio.create_task(drain(record.key, lanes[record.key]))
                        tasks.add(task)
                        task.add_done_callback(tasks.discard)
                    lanes[record.key].append((partition, record))
            while sum(map(len, unfinished.values())) > BUFFERED_MAX:
                has_space.clear()
                await has_space.wait()
            if time.monotonic() >= commit_due_s:
                commit_due_s += COMMIT_INTERVAL_S
                await consumer.commit({partition: next(iter(unfinished[partition]), end) for partition, end in next_offsets.items()})


async def with_faststream(work):
    """`max_workers` with its default acknowledgement policy, which keeps no order and commits before the handler runs."""
    from faststream.kafka import KafkaBroker

    broker, is_done = KafkaBroker(BOOTSTRAP, logger=None), asyncio.Event()
    work.on_done = is_done.set

    @broker.subscriber(TOPIC, group_id=work.group, auto_offset_reset="earliest", max_workers=CONCURRENCY)
    async def handle(body: bytes):
        await work.handle(body)

    async with broker:
        await broker.start()
        await is_done.wait()


def main():
    run = {"odradek": with_odradek, "odradek-threads": with_odradek_threads, "aiokafka": with_aiokafka, "faststream": with_faststream}
    for _ in range(2):
        work = Pass()
        coroutine = run[CONTENDER.removesuffix("-json")](work)
        if coroutine is not None:
            asyncio.run(coroutine)
    print(json.dumps(work.times))


main()
