"""A word count in real processes that are killed, paused, added and removed, also in one group with Java, on Odradek and Apache Kafka.

There is no cache, so the committed output of an undisturbed run has each word's counts 1, 2, 3 and so on.
"""

import asyncio
import json
import os
import random
import signal
import subprocess
import sys
from collections import Counter, defaultdict
from contextlib import suppress
from pathlib import Path

import pytest

from odradek.client import NoBrokersAvailable
from tests.streams.runtime.harness import Harness, in_loop
from tests.support import reference_kafka
from tests.support.odradek_node import OdradekNode, free_port
from tests.support.polling import until

HERE = Path(__file__).parent
JAVA_SOURCE = HERE.parent / "conformance" / "clients" / "streams" / "WordCount.java"
NODE_SETTINGS = {
    "group.initial.rebalance.delay.ms": "0",
    "group.min.session.timeout.ms": "1000",
    "offsets.topic.num.partitions": "1",
    "transaction.state.log.num.partitions": "1",
    "transaction.abort.timed.out.transaction.cleanup.interval.ms": "500",
}
SETTINGS = {
    "processing.guarantee": "exactly_once_v2",
    "statestore.cache.max.bytes": 0,
    "commit.interval.ms": 200,
    "heartbeat.interval.ms": 300,
    "transaction.timeout.ms": 5_000,
    "linger.ms": 5,
}
WORDS = [f"w{number}" for number in range(30)]
PARTITION_COUNT = 4

pytestmark = pytest.mark.timeout(300)


@pytest.fixture(scope="module", params=["odradek", pytest.param("apache-kafka", marks=pytest.mark.slow)])
def node(request, tmp_path_factory):
    directory = tmp_path_factory.mktemp("node")
    if request.param == "odradek":
        node = OdradekNode(directory, NODE_SETTINGS, port=free_port())
    else:
        skip_without_java()
        node = reference_kafka.ReferenceNode(directory, NODE_SETTINGS)
    node.start()
    yield node
    node.kill()


def skip_without_java():
    if reason := reference_kafka.missing_reason():
        pytest.skip(reason)


class Deployment(Harness):
    def __init__(self, bootstrap, name, directory):
        super().__init__(bootstrap, name, directory)
        self.processes = []
        self.expected = Counter()
        self._rng = random.Random(7)

    def _spawn(self, command):
        with (self.directory / f"{len(self.processes)}.log").open("wb") as log:
            self.processes.append(subprocess.Popen(command, stdin=subprocess.PIPE, stdout=log, stderr=log, start_new_session=True))
        return self.processes[-1]

    def python(self, settings=None, program="word_count.py"):
        given = json.dumps(self.settings(SETTINGS | (settings or {})))
        return self._spawn([sys.executable, str(HERE / program), self.name, self.source, self.sink, given])

    def java(self):
        arguments = [self.bootstrap, self.name, str(self.directory / "java"), self.source, self.sink, "0"]
        classes = reference_kafka.compiled_classes(JAVA_SOURCE)
        return self._spawn(
            reference_kafka.java_command(reference_kafka.short_run("-Xmx256m"), "WARN", "WordCount", arguments, classes=classes)
        )

    def log(self, process):
        return (self.directory / f"{self.processes.index(process)}.log").read_text()

    async def feed(self, count=40):
        lines = [" ".join(self._rng.choices(WORDS, k=3)) for _ in range(count)]
        self.expected.update(" ".join(lines).split())
        await self.write(lines, partitions=[index % PARTITION_COUNT for index in range(count)])

    async def feed_until_in_transaction(self):
        """Return as soon as some of the new input has an output, which is probably not committed yet."""
        before = len(await self.read(0, isolation="read_uncommitted"))
        await self.feed(300)
        await self.read(before + 1, isolation="read_uncommitted")

    async def check_output(self):
        counts = defaultdict(list)
        for record in await self.read(self.expected.total()):
            counts[record.key.decode()].append(int(record.value))
        assert counts == {word: list(range(1, total + 1)) for word, total in self.expected.items()}

    async def until_members(self, count):
        """Wait until the group has this many members, and each has partitions."""
        async with self.admin() as admin:

            async def is_settled():
                group = None
                # A new cluster has no coordinator yet.
                with suppress(NoBrokersAvailable):
                    group = (await admin.describe_groups([self.name])).done.get(self.name)
                sizes = [len(member.assignment) for member in group.members] if group and group.state == "Stable" else []
                await asyncio.sleep(0.1)
                return len(sizes) == count and all(sizes) and sum(sizes) == 2 * PARTITION_COUNT

            await until(is_settled)

    async def stop(self, process, number=signal.SIGTERM):
        """Signal the process group, as a terminal or a service manager does."""
        os.killpg(process.pid, number)
        await until(lambda: process.poll() is not None)
        assert process.returncode == 0, self.log(process)


@pytest.fixture
def deployment(node, tmp_path):
    deployment = Deployment(node.bootstrap, tmp_path.name, tmp_path)
    asyncio.run(deployment.create(PARTITION_COUNT))
    yield deployment
    for process in deployment.processes:
        if process.poll() is None:
            with suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
        process.wait()
        process.stdin.close()
        print(deployment.log(process)[-6_000:])


@in_loop
async def test_counts_are_exact_after_kill_9(deployment):
    """The session timeout is longer than the test, so each restart has to remove its predecessor from the group."""
    settings = {"session.timeout.ms": 280_000, "num.stream.threads": 2}
    for _ in range(2):
        process = deployment.python(settings)
        await deployment.until_members(2)
        await deployment.feed_until_in_transaction()
        process.kill()
        process.wait()
    process = deployment.python(settings)
    await deployment.feed()
    await deployment.check_output()
    await deployment.stop(process, signal.SIGINT)
    await deployment.check_output()
    assert "discarding the local state" not in deployment.log(process)
    assert [path.name for path in (deployment.directory / deployment.name).iterdir()] == ["instance-1"]


@pytest.mark.parametrize(("command", "message"), [("raise", "ValueError: raise"), ("die", "was killed by SIGKILL")])
@in_loop
async def test_a_worker_process_that_fails_ends_the_instance(deployment, command, message):
    process = deployment.python({"num.stream.threads": 2, "session.timeout.ms": 4_000}, "failing_worker.py")
    await until(lambda: "3 processes, workers [1, 2]" in deployment.log(process))
    await deployment.write([command])
    await until(lambda: process.poll() is not None)
    assert (process.returncode, message in deployment.log(process)) == (1, True)
    with pytest.raises(ProcessLookupError):
        os.killpg(process.pid, 0)


@pytest.mark.skipif(sys.platform != "linux", reason="reads /proc")
@pytest.mark.slow
@in_loop
async def test_memory_stays_bounded_with_state_much_larger_than_the_cache(deployment):
    """The state is 100 MB and the cache 4 MB. No commit is due, so the state is also uncommitted."""
    settings = {"processing.guarantee": "at_least_once", "statestore.cache.max.bytes": 4_000_000, "commit.interval.ms": 600_000}
    settings |= {"max.poll.records": 100, "compression.type": "zstd", "buffer.memory": 4_000_000}
    await deployment.write([b"x"] * 10_000, keys=map(str, range(10_000)), partitions=[0] * 10_000)
    process = deployment.python(settings, "large_state.py")
    await deployment.read(9_000)
    await deployment.stop(process)
    sizes = list(map(int, await deployment.values(9_000)))
    assert max(sizes) - max(sizes[:1_000]) < 30_000_000
    assert sum(path.stat().st_size for path in deployment.directory.rglob("state.sqlite")) > 90_000_000


@in_loop
async def test_counts_are_exact_while_instances_and_the_broker_come_and_go(deployment, node):
    settings = {"session.timeout.ms": 4_000, "num.standby.replicas": 1}
    first = deployment.python(settings)
    await deployment.feed_until_in_transaction()
    second, third = deployment.python(settings), deployment.python(settings)
    await deployment.feed()
    await deployment.until_members(3)

    await deployment.feed_until_in_transaction()
    second.send_signal(signal.SIGSTOP)
    await deployment.until_members(2)
    await deployment.feed_until_in_transaction()
    second.send_signal(signal.SIGCONT)
    await deployment.until_members(3)

    await deployment.feed_until_in_transaction()
    if isinstance(node, OdradekNode):
        node.kill()
        node.start()
    else:
        # A restarted reference node has another port.
        os.kill(node.process_id, signal.SIGSTOP)
        await asyncio.sleep(6)
        os.kill(node.process_id, signal.SIGCONT)
    await deployment.feed_until_in_transaction()
    first.kill()
    await deployment.stop(third)
    await deployment.feed()
    await deployment.check_output()
    await deployment.stop(second)
    await deployment.check_output()


@pytest.mark.slow
@in_loop
async def test_java_and_python_share_a_group_with_either_as_leader(deployment):
    """The oldest member leads. Java has two threads."""
    skip_without_java()
    settings = {"num.standby.replicas": 1, "application.server": "localhost:7", "client.tag.zone": "a"}
    python = deployment.python(settings)
    await deployment.feed_until_in_transaction()
    java = deployment.java()
    await deployment.until_members(3)
    await deployment.feed()
    await deployment.check_output()

    await deployment.stop(python)
    await deployment.until_members(2)
    await deployment.feed_until_in_transaction()
    python = deployment.python(settings)
    await deployment.until_members(3)
    await deployment.feed()
    await deployment.check_output()

    java.stdin.close()
    await deployment.until_members(1)
    await deployment.feed()
    await deployment.check_output()
    await deployment.stop(python)
    assert java.wait() == 0, deployment.log(java)
