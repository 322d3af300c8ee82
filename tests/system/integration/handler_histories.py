"""Workers of `Consumer.process` in real processes, which join, get SIGTERM and get SIGKILL while records arrive.

    make handlers COUNT=200
    make handlers COUNT=50 AGAINST=kafka

Each history has its own topic and group, and mixes asyncio and blocking workers. confluent-kafka writes the records, and reads the dead
letters and the committed offsets. `tests/simulator/checkers/handler_history.py` has the guarantees.
A seed repeats the plan, not the timing.
"""

import argparse
import asyncio
import json
import logging
import multiprocessing
import random
import signal
import sys
import tempfile
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from functools import partial
from pathlib import Path

import confluent_kafka
from confluent_kafka.admin import AdminClient, NewTopic

from odradek.client import Consumer, blocking
from tests.simulator.checkers import handler_history as history
from tests.simulator.checkers.handler_history import Event
from tests.support.odradek_node import OdradekNode
from tests.support.polling import TIMEOUT_S, Deadline, wait_until
from tests.support.reference_kafka import ReferenceNode

PARTITION_COUNT = 3
RECORDS_PER_STEP = 60
STEP_COUNT = 6
SESSION_MS = 6_000
SLOW_S = 0.3
PARALLEL_HISTORIES = 4
NODE_SETTINGS = {
    "group.initial.rebalance.delay.ms": "0",
    "group.consumer.session.timeout.ms": str(SESSION_MS),
    "group.consumer.min.session.timeout.ms": str(SESSION_MS),
    "group.consumer.heartbeat.interval.ms": "200",
    "group.consumer.min.heartbeat.interval.ms": "200",
    "offsets.topic.num.partitions": "1",
}
CLASSIC = {"heartbeat.interval.ms": 200}
PROTOCOLS = (CLASSIC, CLASSIC | {"partition.assignment.strategy": "cooperative-sticky"}, {"group.protocol": "consumer"})
PROCESSES = multiprocessing.get_context("forkserver")
PROCESSES.set_forkserver_preload(
    ["confluent_kafka.admin", "odradek.client.blocking.consumer", "odradek.client.processing.dead_letter_topic"]
)


def work(path, settings, order, seed):
    """A worker process. It appends its events to `path`, which it creates when it is ready for SIGTERM."""
    rng = random.Random(seed)
    logging.disable(logging.WARNING)
    topic = settings["group.id"]
    options = {"concurrency": rng.choice([2, 16]), "order": order, "retry": history.RETRY, "dead_letter": f"{topic}.dead"}
    options["buffer_records"] = rng.choice([32, 20_000])

    def note(kind, position=None):
        with path.open("a") as events:
            events.write(json.dumps([time.monotonic(), kind, position]) + "\n")

    def handle_in_thread(record):
        with history.recorded_call(record, rng, note):
            time.sleep(history.duration_s(record.value, rng, SLOW_S))

    async def handle(record):
        with history.recorded_call(record, rng, note):
            await asyncio.sleep(history.duration_s(record.value, rng, SLOW_S))

    async def work_in_loop():
        async with Consumer(settings=settings, value_deserializer=history.deserialize) as consumer:
            asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, consumer.stop)
            path.touch()
            await consumer.subscribe(topic, on_lost=lambda _: note(history.EVICTED))
            await consumer.process(handle, **options)

    if rng.random() < 0.6:
        asyncio.run(work_in_loop())
        return
    with blocking.Consumer(settings=settings, value_deserializer=history.deserialize) as consumer:
        signal.signal(signal.SIGTERM, lambda *_: consumer.stop())
        path.touch()
        consumer.subscribe(topic, on_lost=lambda _: note(history.EVICTED))
        consumer.process(handle_in_thread, **options)


class History:
    """One topic, one group and its workers. Odd seeds include kills."""

    def __init__(self, bootstrap, seed, directory):
        self._rng = rng = random.Random(seed)
        self._has_kills = seed % 2 == 1
        self._directory = directory
        self._topic = f"orders-{seed}"
        self._librdkafka = {"bootstrap.servers": bootstrap, "log_level": 0}
        self._order = rng.choice(["key", "key", "key", "partition", "none"])
        self._settings = rng.choice(PROTOCOLS) | {
            "bootstrap.servers": bootstrap,
            "group.id": self._topic,
            "auto.offset.reset": "earliest",
            "auto.commit.interval.ms": rng.choice([200, 1_000]),
            "session.timeout.ms": SESSION_MS,
        }
        self._workers = {}
        self._running = []
        self._kills = []
        self._records = {}

    def run(self):
        """Return the counts. Raises BrokenPromise."""
        admin = AdminClient(self._librdkafka)
        admin.create_topics([NewTopic(self._topic, PARTITION_COUNT)])[self._topic].result()
        try:
            self._disturb()
            with closing(confluent_kafka.Consumer(self._librdkafka | {"group.id": self._topic, "enable.auto.commit": False})) as reader:
                self._finish(reader)
                dead_letters = self._read_dead_letters(reader)
        finally:
            for worker in self._workers.values():
                worker.kill()
        events = [*self._events(), *self._kills]
        repeat_count = history.check_history(events, self._records, dead_letters, self._order)
        evictions = sum(event.kind == history.EVICTED for event in events)
        kills = len(self._kills)
        return Counter(records=len(self._records), workers=len(self._workers), kills=kills, evictions=evictions, repeats=repeat_count)

    def _disturb(self):
        producer = confluent_kafka.Producer(self._librdkafka | {"enable.idempotence": True})
        for _ in range(STEP_COUNT):
            for _ in range(RECORDS_PER_STEP):
                key, value = history.drawn_record(self._rng, key_count=20)
                producer.produce(self._topic, value, key, on_delivery=partial(self._on_delivery, key, value))
            assert producer.flush(TIMEOUT_S) == 0
            if len(self._running) < self._rng.randint(1, 3):
                self._start_worker()
            else:
                self._end_worker(self._running.pop(self._rng.randrange(len(self._running))))
            time.sleep(self._rng.uniform(0.1, 0.8))

    def _on_delivery(self, key, value, error, message):
        assert error is None, error
        self._records[message.partition(), message.offset()] = key, value

    def _start_worker(self):
        name = f"worker-{len(self._workers)}"
        path = self._directory / name
        self._workers[name] = PROCESSES.Process(target=work, args=(path, self._settings, self._order, self._rng.random()))
        self._workers[name].start()
        self._running.append(name)
        wait_until(path.exists)

    def _end_worker(self, name):
        worker = self._workers[name]
        if self._has_kills and self._rng.random() < 0.7:
            worker.kill()
            worker.join()
            self._kills.append(Event(time.monotonic(), name, history.KILLED))
        else:
            worker.terminate()

    def _finish(self, reader):
        if not self._running:
            self._start_worker()
        ends = {partition: offset + 1 for partition, offset in sorted(self._records)}
        partitions = [confluent_kafka.TopicPartition(self._topic, partition) for partition in ends]
        wait_until(lambda: {found.partition: found.offset for found in reader.committed(partitions, TIMEOUT_S)} == ends, "the commits")
        for name in self._running:
            self._workers[name].terminate()
        killed = {event.member for event in self._kills}
        for name, worker in self._workers.items():
            worker.join(TIMEOUT_S)
            assert name in killed or worker.exitcode == 0, f"{name} ended with {worker.exitcode}"

    def _read_dead_letters(self, reader):
        partition = confluent_kafka.TopicPartition(f"{self._topic}.dead", 0, 0)
        _, end = reader.get_watermark_offsets(partition, TIMEOUT_S)
        reader.assign([partition])
        messages, deadline = [], Deadline()
        while len(messages) < end:
            assert deadline.is_ahead, "the dead letters"
            messages += reader.consume(end - len(messages), 1)
        return {history.origin(message.headers()): history.content(message.key(), message.value()) for message in messages}

    def _events(self):
        for name in self._workers:
            for line in (self._directory / name).read_text().splitlines():
                seconds, kind, position = json.loads(line)
                yield Event(seconds, name, kind, position and tuple(position))


def run_history(bootstrap, seed):
    with tempfile.TemporaryDirectory() as directory:
        return History(bootstrap, seed, Path(directory)).run()


@contextmanager
def started_node(kind):
    with tempfile.TemporaryDirectory() as directory:
        node = kind(Path(directory), NODE_SETTINGS)
        node.start()
        try:
            yield node
        finally:
            node.kill()


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--count", type=int, default=200)
    parser.add_argument("--first", type=int, default=random.randrange(1 << 30))
    parser.add_argument("--against", choices=["odradek", "kafka"], default="odradek")
    options = parser.parse_args()
    seeds = range(options.first, options.first + options.count)
    print(f"seeds {seeds.start} to {seeds.stop - 1} against {options.against}", flush=True)
    totals = Counter()
    with started_node(ReferenceNode if options.against == "kafka" else OdradekNode) as node, ThreadPoolExecutor(PARALLEL_HISTORIES) as pool:
        for seed, future in [(seed, pool.submit(run_history, node.bootstrap, seed)) for seed in seeds]:
            if (error := future.exception()) is None:
                totals.update(future.result(), passed=1)
            else:
                totals.update(failed=1)
                print(f"seed {seed} failed: {error!r}", flush=True)
            if (seed - seeds.start) % 10 == 9 or seed == seeds[-1]:
                print(", ".join(f"{count} {name}" for name, count in totals.items()), flush=True)
    return totals["failed"] > 0


if __name__ == "__main__":
    sys.exit(main())
