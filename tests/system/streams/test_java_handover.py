"""A windowed count and a foreign-key join move from Java to Python and back, and then run in one group with both.

Every round of input updates windows and joined rows whose state the other implementation wrote.
"""

import asyncio
import random
import subprocess
import time
from collections import Counter
from contextlib import asynccontextmanager

import pytest

from odradek.client import NewTopic, Producer
from odradek.streams import hours, minutes, tumbling
from tests.streams.differential.java_driver import java_command, missing_reason
from tests.streams.runtime.harness import Harness, in_loop, roles
from tests.support.odradek_node import OdradekNode, free_port
from tests.support.polling import until

NODE_SETTINGS = {"group.initial.rebalance.delay.ms": "0", "offsets.topic.num.partitions": "1", "transaction.state.log.num.partitions": "1"}
SETTINGS = {"processing.guarantee": "exactly_once_v2", "commit.interval.ms": 200, "heartbeat.interval.ms": 300}
# The two tables have different partition counts, so subscriptions and responses cross partitions.
PARTITION_COUNTS = {"clicks": 2, "orders": 3, "customers": 2, "counts": 1, "joined": 1}
START_MS = int(time.time() - 600) * 1000


class Shop(Harness):
    """Runs either implementation, and tracks the results that the input must produce."""

    def __init__(self, bootstrap, directory):
        super().__init__(bootstrap, "shop", directory / "python")
        self.java_directory = directory
        self.random = random.Random(1)
        self.clicks, self.orders, self.customers = Counter(), {}, {}

    def python(self):
        """The twin of Handover.java."""
        app = self.app(SETTINGS)
        pages = app.stream("clicks", value=str).group_by(lambda page: page, key=str)
        counts = pages.windowed_by(tumbling(minutes(1), grace=hours(1))).count().to_stream()
        counts.map(lambda window, count: (f"{window.key}@{window.start}", str(count))).to("counts")
        orders, customers = app.table("orders", value=str), app.table("customers", value=str)
        joined = orders.join(
            customers, lambda order, customer: f"{order}/{customer}", "joined", on=lambda order: order.split(":")[0], value=str
        )
        joined.to("joined")
        return app.start()

    @asynccontextmanager
    async def java(self):
        settings = SETTINGS | {"application.id": self.name, "bootstrap.servers": self.bootstrap, "state.dir": self.java_directory / "java"}
        command = java_command("Handover", [f"{name}={value}" for name, value in settings.items()], self.java_directory, "WARN")
        process = await asyncio.create_subprocess_exec(*command, stdin=subprocess.PIPE)
        try:
            yield
            process.stdin.close()
            assert await asyncio.wait_for(process.wait(), 60) == 0
        finally:
            if process.returncode is None:
                process.kill()
                await process.wait()

    async def play_round(self):
        """Click on all pages, and change or delete some of the orders and customers. Then wait for exactly the right results."""
        choose = self.random.randrange
        async with Producer(self.bootstrap) as producer:
            for _ in range(60):
                page, timestamp = f"p{choose(5)}", START_MS + choose(180_000)
                self.clicks[f"{page}@{timestamp - timestamp % 60_000}"] += 1
                await producer.send("clicks", page, key=f"u{choose(9)}", timestamp_ms=timestamp)
            before, kept = dict(self.orders), set()
            for number in self.random.sample(range(30), 14):
                order = self.orders[f"o{number}"] = f"c{choose(6)}:{choose(1000)}" if choose(8) else None
                await producer.send("orders", order, key=f"o{number}", timestamp_ms=START_MS)
                if order and (before.get(f"o{number}") or "")[:2] == order[:2]:
                    kept.add(order[:2])
            # Java keeps a stale result if an order changes while the deletion of its result is in flight (docs/streams-joins.md).
            # That deletion can be from the previous round, so an order that keeps its customer always gets a match.
            for number in sorted({*self.random.sample(range(6), 4), *(int(key[1]) for key in kept if not self.customers.get(key))}):
                customer = self.customers[f"c{number}"] = f"name{choose(1000)}" if choose(6) or f"c{number}" in kept else None
                await producer.send("customers", customer, key=f"c{number}", timestamp_ms=START_MS)
        names = {key: self.customers.get(order.split(":")[0]) for key, order in self.orders.items() if order}
        await self.expect("joined", {key: f"{self.orders[key]}/{name}" for key, name in names.items() if name})
        await self.expect("counts", {window: str(count) for window, count in self.clicks.items()})

    async def expect(self, topic, expected):
        latest = {}

        def is_complete(records):
            latest.update((record.key.decode(), record.value and record.value.decode()) for record in records)
            return {key: value for key, value in latest.items() if value} == expected

        assert expected
        try:
            await self.read(is_complete, topic)
        except AssertionError:
            assert {key: value for key, value in latest.items() if value} == expected
            raise


@pytest.fixture
def shop(tmp_path):
    if reason := missing_reason():
        pytest.skip(reason)
    node = OdradekNode(tmp_path / "node", NODE_SETTINGS, port=free_port())
    node.start()
    yield Shop(node.bootstrap, tmp_path)
    node.kill()


@pytest.mark.slow
@pytest.mark.timeout(300)
@in_loop
async def test_java_and_python_continue_from_each_others_state(shop):
    async with shop.admin() as admin:
        (await admin.create_topics({topic: NewTopic(count) for topic, count in PARTITION_COUNTS.items()})).all()
    async with shop.java():
        await shop.play_round()
    async with shop.python() as instance:
        await shop.play_round()
        task_count = len(await roles(instance))
    async with shop.java():
        await shop.play_round()
        async with shop.python() as instance:

            async def has_its_share():
                return task_count // 2 <= list((await roles(instance)).values()).count("running") < task_count

            await until(has_its_share)
            await shop.play_round()
            await shop.play_round()
        await shop.play_round()
