"""Instances with `group.protocol=streams` (KIP-1071) against a node."""

import asyncio
import re

import pytest

from odradek.cli.main import main
from odradek.client import NewTopic
from odradek.streams.assignment.partitions import AssignmentError
from tests.streams.runtime.conftest import SETTINGS
from tests.streams.runtime.harness import EXACTLY_ONCE, in_loop
from tests.support.node_in_process import NodeInProcess
from tests.support.polling import until

STREAMS = {"group.protocol": "streams"}
FAST = {
    "group.streams.initial.rebalance.delay.ms": "0",
    "group.streams.assignment.interval.ms": "0",
    "group.streams.min.heartbeat.interval.ms": "100",
    "group.streams.heartbeat.interval.ms": "100",
    "group.streams.num.standby.replicas": "1",
    "group.streams.topology.description.plugin.class": "org.apache.kafka.server.streams.InMemoryTopologyDescriptionPlugin",
}


@pytest.fixture(scope="module")
def node():
    with NodeInProcess(SETTINGS | FAST) as started:
        yield started


async def group_type(kafka):
    async with kafka.admin() as admin:
        return next(group.type for group in await admin.list_groups() if group.group_id == kafka.name)


@in_loop
async def test_an_application_migrates_offline_in_both_directions(kafka):
    await kafka.create(2)
    for total, protocol in enumerate(("streams", "classic", "streams"), start=1):
        await kafka.write(["a"])
        async with kafka.word_count({"group.protocol": protocol}).start():
            assert await kafka.counts(total) == {"a": total}
            assert (await group_type(kafka)).lower() == protocol


@in_loop
async def test_the_script_prints_the_topology_that_the_application_has_sent(kafka, node, capsys):
    await kafka.create(1)
    app = kafka.word_count(STREAMS)
    command = ["kafka-streams-groups", "--bootstrap-server", f"127.0.0.1:{node.port}", "--describe", "--topology", "--group", kafka.name]

    async def is_printed():
        capsys.readouterr()
        return await asyncio.to_thread(main, command) == 0

    async with app.start():
        await until(is_printed)

    assert capsys.readouterr().out.split() == app.describe().split()


@in_loop
async def test_the_application_sends_no_topology_if_the_push_is_disabled(kafka, node):
    await kafka.create(1)
    await kafka.write(["a"])
    command = ["kafka-streams-groups", "--bootstrap-server", f"127.0.0.1:{node.port}", "--describe", "--topology", "--group", kafka.name]

    async with kafka.word_count(STREAMS | {"topology.description.push.enabled": False}).start():
        assert await kafka.counts(1) == {"a": 1}
        assert await asyncio.to_thread(main, command) != 0


@in_loop
async def test_a_second_instance_gets_tasks_and_standbys_and_takes_over(kafka):
    await kafka.create(2)
    await kafka.write(["a b c d"])

    def instance(name, port):
        own = {"state.dir": str(kafka.directory / name), "application.server": f"127.0.0.1:{port}"}
        return kafka.word_count(STREAMS | EXACTLY_ONCE | own).start()

    async def is_shared(one):
        (worker,) = await one.status()
        tasks = worker.assignment
        return (len(tasks.active), len(tasks.standby), [len(found) for found in tasks.active_by_host.values()]) == (2, 1, [2, 2])

    async with instance("first", 7001) as first:
        await kafka.counts(4)
        async with instance("second", 7002) as second:
            await until(lambda: is_shared(first))
            await until(lambda: is_shared(second))
            await kafka.write(["a b", "c d"])
            await kafka.counts(8)
        await kafka.write(["a b", "c d"])
        assert await kafka.counts(12) == dict.fromkeys("abcd", 3)


@in_loop
async def test_tasks_read_only_the_partitions_that_exist(kafka):
    await kafka.create(1)
    wide = f"wide.{kafka.name}"
    async with kafka.admin() as admin:
        (await admin.create_topics({wide: NewTopic(2)})).all()
    app = kafka.app(STREAMS)
    app.stream([kafka.source, wide], value=str).to(kafka.sink, value=str)
    await kafka.write(["a"])

    async with app.start() as instance:
        assert await kafka.values(1) == ["a"]
        (worker,) = await instance.status()
        assert {str(task): len(partitions) for task, partitions in worker.assignment.active.items()} == {"0_0": 2, "0_1": 1}


@in_loop
async def test_a_source_pattern_is_rejected(kafka):
    app = kafka.app(STREAMS)
    app.stream(re.compile("in.*"), value=str).to(kafka.sink, value=str)
    with pytest.raises(AssignmentError, match="source patterns"):
        async with app.start() as instance:
            await instance.wait_until_running()
