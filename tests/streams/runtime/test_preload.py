"""Reference data that was loaded today joins with older events."""

import pytest

from odradek.client import ConsumerRecord, TopicPartition
from odradek.streams import Materialized, Streams, TopologyError
from odradek.streams.processors.node import TaskEnvironment
from odradek.streams.processors.task import Task
from odradek.streams.runtime.checks.join_order_check import JoinOrderCheck
from odradek.streams.runtime.input_queues import InputQueues
from tests.streams.runtime.harness import in_loop

KEYS = [f"k{number}" for number in range(200)]
TABLES = {
    "source": lambda app, topic: app.table(topic, value=str, preload=True),
    "derived": lambda app, topic: app.table(topic, "rows", value=str, preload=True).map_values(str.lower, "derived"),
    "repartitioned": lambda app, topic: (
        app.stream(topic, value=str, preload=True).repartition().group_by(lambda name: name, key=str).reduce(lambda old, new: new)
    ),
}


async def write_history(kafka):
    topic = f"table.{kafka.name}"
    await kafka.create(2, topic)
    await kafka.write(KEYS, keys=KEYS, timestamps_ms=[1_000] * len(KEYS))
    await kafka.write(KEYS, topic, keys=KEYS)
    return topic


@pytest.mark.parametrize("table", TABLES)
@in_loop
async def test_preloaded_table_matches_all_older_events(kafka, caplog, table):
    topic = await write_history(kafka)
    app = kafka.app({"commit.interval.ms": 600_000, "max.task.idle.ms": -1, "max.poll.records": 20, "auto.offset.reset": "latest"})
    events = app.stream(kafka.source, value=str, offset_reset="earliest")
    events.left_join(TABLES[table](app, topic), lambda event, name: str(name)).to(kafka.sink, value=str)
    async with app.start() as instance:
        assert sorted(await kafka.values(len(KEYS))) == sorted(KEYS)
        assert max(task.stream_time_ms for worker in await instance.status() for task in worker.tasks) == 1_000
    assert "no match" not in caplog.text


@in_loop
async def test_warning_names_the_option_before_the_first_miss(kafka, caplog):
    app = kafka.app()
    table = app.stream(await write_history(kafka), value=str).to_table()
    app.stream(kafka.source, value=str).left_join(table, lambda event, name: f"{name} {'preload=True' in caplog.text}").to(kafka.sink)
    async with app.start():
        assert set(await kafka.values(len(KEYS))) == {"None True"}


def test_versioned_table_cannot_be_preloaded():
    with pytest.raises(TopologyError, match="preload= or history="):
        Streams("app").table("prices", Materialized("prices", history=1_000), preload=True)


@pytest.mark.parametrize(("loaded_count", "event_ms", "warns"), [(1, 5, True), (2, 5, False), (1, 15, False)])
def test_stream_that_arrives_while_the_table_loads(caplog, loaded_count, event_ms, warns):
    app = Streams("app")
    app.stream("events", value=str).join(app.table("rows", value=str), lambda event, row: row).to("out")
    topology = app.topology()
    task = Task(topology, topology.sub_topology_of(0, topology.nodes.values()), 0, TaskEnvironment(now_ms=lambda: 100))
    task.start()
    events, rows = partitions = [TopicPartition("events", 0), TopicPartition("rows", 0)]
    queues, order = InputQueues(partitions, {}, 0), JoinOrderCheck(task, partitions)
    queues.add(rows, [ConsumerRecord("rows", 0, ms, ms, b"k", b"v", ()) for ms in (10, 20)])
    order.check(queues)
    for topic, run in queues.take(loaded_count, lambda _: 0, 0):
        task.process(topic, run)
    queues.add(events, [ConsumerRecord("events", 0, 0, event_ms, b"k", b"v", ())])
    order.check(queues)
    assert ("preload=True" in caplog.text) == warns
