"""The worker watches the inputs of idle sinks together, and wakes a sink for any change that its own round would notice."""

import asyncio
from contextlib import asynccontextmanager

import msgspec
import pytest

from odradek.base.identifiers import TopicPartition
from odradek.changes.catalog import CatalogProgress, CatalogSource, SourcePhase, catalog_record
from odradek.changes.copy_status import CopyPhase, CopyStatus
from odradek.changes.view_description import ViewDescription
from odradek.changes.view_status import ViewCondition, ViewStatus
from odradek.client import Admin, Producer
from odradek.client.admin.admin_client import wall_clock_ms
from odradek.client.admin.core.topic_calls import NewTopic
from odradek.client.connection.requester import Requester
from odradek.connect.copying import resting_sinks
from odradek.connect.copying.input_watch import DESCRIPTION_INTERVAL_S, InputWatch
from odradek.connect.copying.resting_sinks import RestingSinks
from odradek.connect.tasks.rest import KnownCatalog, Rest, SinkInput
from odradek.services.upstream.source_topics import SourceTopics
from odradek.services.upstream.view_descriptions import write_view_description
from odradek.services.upstream.view_heartbeats import ViewHeartbeat, write_view_heartbeat
from odradek.testing import Kafka

SOURCE = CatalogSource("shop", "postgresql", "")
HOUR_S = 3_600.0


@pytest.fixture(scope="module")
def kafka():
    with Kafka(settings={"offsets.topic.num.partitions": 1}) as running:
        yield running


class Inputs:
    """A source with one table, and a view."""

    def __init__(self, admin, producer, prefix):
        self.admin, self.producer, self.watch = admin, producer, InputWatch(admin)
        self.table, self.catalog, self.view = (f"{prefix}.{name}" for name in ("orders", "catalog", "revenue"))
        self.description = ViewDescription(self.view, "JSON", "JSON", ())
        self._now_s = 0.0

    async def create(self):
        (await self.admin.create_topics(dict.fromkeys((self.table, self.catalog, self.view), NewTopic(1, 1)))).all()
        await write_view_description(self.admin, self.view, self.description, 1)
        self.reported_ms = wall_clock_ms()
        await self.report(self.reported_ms)
        topics = SourceTopics(self.admin)
        await topics.describe([self.table, self.catalog, self.view])

        def described(*names):
            return {name: topics.description(name) for name in names}

        known = KnownCatalog(TopicPartition(self.catalog, 0), 0, SOURCE, None)
        self.of_table = SinkInput(await topics.ends([self.table]), described(self.table, self.catalog), known)
        self.of_view = SinkInput(await topics.ends([self.view]), described(self.view), self.description)

    async def report(self, time_ms, phase=SourcePhase.STREAMING, condition=ViewCondition.CURRENT):
        await self.write(self.catalog, *catalog_record(CatalogProgress(phase, time_ms, complete_ms=time_ms)))
        await write_view_heartbeat(self.admin, self.view, ViewHeartbeat(ViewStatus("revenue", condition), time_ms))

    async def write(self, topic, key=b"key", value=b"value"):
        await self.producer.send(topic, value, key=key)

    async def check(self, copies=1, later_ms=0):
        self._now_s += DESCRIPTION_INTERVAL_S
        return await self.watch.check([self.of_table, self.of_view] * copies, self._now_s, wall_clock_ms() + later_ms)


@asynccontextmanager
async def created_inputs(kafka, prefix):
    async with Admin(kafka.bootstrap) as admin, Producer(kafka.bootstrap) as producer:
        inputs = Inputs(admin, producer, prefix)
        await inputs.create()
        assert await inputs.check() == [inputs.reported_ms] * 2
        yield inputs


async def recreate(inputs, topic):
    (await inputs.admin.delete_topics([topic])).all()
    (await inputs.admin.create_topics({topic: NewTopic(1, 1)})).all()


def other_columns(inputs):
    return write_view_description(inputs.admin, inputs.view, msgspec.structs.replace(inputs.description, key_format="AVRO"), 2)


# Each change, and whether it wakes the table's sink and the view's.
CHANGES = {
    "row": (lambda inputs: inputs.write(inputs.table), [True, False]),
    "result": (lambda inputs: inputs.write(inputs.view), [False, True]),
    "catalog": (lambda inputs: inputs.write(inputs.catalog, *catalog_record(SOURCE)), [True, False]),
    "columns": (other_columns, [False, True]),
    "recreated": (lambda inputs: recreate(inputs, inputs.table), [True, False]),
    "deleted": (lambda inputs: inputs.admin.delete_topics([inputs.view]), [False, True]),
    "failed": (lambda inputs: inputs.report(wall_clock_ms(), phase=SourcePhase.FAILED), [True, False]),
    "behind": (lambda inputs: inputs.report(wall_clock_ms(), condition=ViewCondition.BEHIND), [False, True]),
}


@pytest.mark.parametrize("name", CHANGES)
def test_change_wakes_only_the_sinks_that_it_concerns(kafka, name):
    change, expected = CHANGES[name]

    async def run():
        async with created_inputs(kafka, name) as inputs:
            await change(inputs)
            return [complete_ms is None for complete_ms in await inputs.check()]

    assert asyncio.run(run()) == expected


def test_silent_source_and_view_wake_their_sinks(kafka):
    async def run():
        async with created_inputs(kafka, "silent") as inputs:
            return await inputs.check(later_ms=3_600_000)

    assert asyncio.run(run()) == [None, None]


def test_forty_sinks_advance_with_the_requests_of_two(kafka, monkeypatch):
    calls, ask = [], Requester.ask

    def counted(self, call, *arguments, **options):
        calls.append(type(call).__name__)
        return ask(self, call, *arguments, **options)

    async def requests_of(inputs, copies):
        inputs.reported_ms += 1
        await inputs.report(inputs.reported_ms)
        calls.clear()
        assert await inputs.check(copies) == [inputs.reported_ms] * 2 * copies
        return list(calls)

    async def run():
        async with created_inputs(kafka, "many") as inputs:
            monkeypatch.setattr(Requester, "ask", counted)
            assert await requests_of(inputs, 20) == await requests_of(inputs, 1) != []

    asyncio.run(run())


def test_rest_stores_later_times_and_ends_with_a_record_its_duration_or_a_request(kafka, monkeypatch):
    monkeypatch.setattr(resting_sinks, "CHECK_INTERVAL_S", 0.01)
    monkeypatch.setattr(resting_sinks, "CHECK_S_MAX", 60)

    async def run():
        stored = asyncio.Queue()
        sinks = RestingSinks(stored.put)
        async with created_inputs(kafka, "rests") as inputs:
            status = CopyStatus(CopyPhase.STREAMING, "", inputs.reported_ms)
            rest = Rest("id", status, "", {"bootstrap.servers": kafka.bootstrap}, inputs.of_table, HOUR_S)
            assert not (await sinks.rest("brief", rest._replace(duration_s=0), lambda: True)).must_wake
            assert (await sinks.rest("paused", rest, lambda: False)).must_wake
            resting = asyncio.create_task(sinks.rest("copy", rest, lambda: True))
            await inputs.report(inputs.reported_ms + 1)
            _, fields = (await stored.get())["copy"]
            assert msgspec.json.decode(fields["json"], type=CopyStatus).complete_ms == inputs.reported_ms + 1
            await inputs.write(inputs.table)
            await inputs.report(inputs.reported_ms + 2)
            rested = await resting
            await sinks.close()
            assert (rested.must_wake, rested.complete_ms, stored.empty()) == (True, inputs.reported_ms + 1, True)

    asyncio.run(run())
