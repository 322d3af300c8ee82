"""One topic comes back into a running cluster, with its records, settings and groups."""

import asyncio
import re
from contextlib import asynccontextmanager

import pytest

from odradek.backup.errors import BackupError
from odradek.backup.reader import HistoryReader
from odradek.backup.topic import loading
from odradek.backup.topic.groups import HAS_MEMBERS, HAS_OFFSETS
from odradek.backup.topic.points import Points
from odradek.backup.topic.restore import WRITING, Request, TopicRestore
from odradek.base.identifiers import TopicPartition
from odradek.cli.backup.restore import point_time
from odradek.client.admin.core.topic_calls import NewTopic
from tests.backup.site import Site
from tests.broker.standby.pair import ORDERS, numbered, values_in, write
from tests.simulator.machine.virtual_loop import InlineExecutor

DAY_MS = 86_400_000
OLD = TopicPartition("old", 0)
MARKER = "orders.restore-incomplete"


class Interrupted(Exception):
    pass


def interrupt(phase, done, total):
    if phase == WRITING:
        raise Interrupted


async def restore(site, *, topic="orders", target=None, on_progress=lambda *_: None, is_dry_run=False, **options):
    async with site.east.admin() as admin:
        request = Request(topic=topic, target=target or topic, **options)
        points = Points(site.bucket, InlineExecutor(), lambda _: None)
        restoring = TopicRestore(admin, points, request, lambda: site.now_ms, on_progress)
        plan = await restoring.plan()
        if not is_dry_run:
            await restoring.run(plan)
        return plan


async def back_up(site, *, deleting=True):
    async with site.backing_up(), site.east.admin() as admin:
        point_ms = await site.next_point()
        if deleting:
            (await admin.delete_topics(["orders"])).all()
            await site.next_point()
    return point_ms


async def records_of(site, partition):
    async with site.east.consumer({"isolation.level": "read_committed", "auto.offset.reset": "earliest"}) as consumer:
        await consumer.assign([partition])
        records = []
        while polled := await consumer.get_many(1_000, timeout_s=3):
            records += polled
    return [(record.key, record.value, list(record.headers), record.timestamp_ms) for record in records]


async def own_settings(site, topic):
    async with site.east.admin() as admin:
        found = (await admin.topic_settings([topic])).single()
    return {name: setting.value for name, setting in found.items() if setting.is_own}


async def offsets_of(site, group_id):
    async with site.east.admin() as admin:
        return {partition: found.offset for partition, found in (await admin.committed_offsets([group_id])).single().items()}


async def topic_names(site):
    await asyncio.sleep(1)
    return {name for name in site.east.image.topics.by_name if not name.startswith("_")}


@asynccontextmanager
async def open_transaction(site, name, *values):
    async with site.east.producer({"transactional.id": name, "transaction.timeout.ms": 600_000}) as producer:
        producer.begin_transaction()
        for value in values:
            await producer.send("orders", value, key="key", partition=0)
        yield producer


@pytest.mark.parametrize("size", [1, 3])
@pytest.mark.parametrize(
    "settings",
    [
        {"message.timestamp.type": "LogAppendTime"},
        {"message.timestamp.before.max.ms": "5000", "cleanup.policy": "compact"},
        {"compression.type": "zstd", "retention.ms": "-1"},
    ],
)
def test_deleted_topic_returns_with_its_records_and_settings(size, settings):
    site = Site(size)
    partitions = [TopicPartition("orders", index) for index in range(3)]

    async def scenario():
        await site.start(orders=NewTopic(3, size, settings))
        noise = site.world.rng_for("values").randbytes(300_000)
        async with site.east.producer() as producer:
            for number, value in enumerate([b"a", None, b"", noise, b"b", noise[:40_000], b"c"]):
                await producer.send("orders", value, key=f"k{number}", partition=number % 2, headers=[("h", b"1"), ("h", None)])
        async with site.east.admin() as admin:
            (await admin.alter_topic_settings(["orders"], {"max.message.bytes": "1000"})).all()
        before = [await records_of(site, partition) for partition in partitions]
        assert list(map(len, before)) == [4, 3, 0]
        await back_up(site)

        plan = await restore(site)

        assert [await records_of(site, partition) for partition in partitions] == before
        assert await own_settings(site, "orders") == settings | {"max.message.bytes": "1000"}
        assert (plan.record_count, plan.replication_factor) == (7, size)
        assert "uses the last point that has it" in plan.warnings[0]
        assert await topic_names(site) == {"orders"}

    site.run(scenario)


def test_tiered_topic_whose_uploads_are_turned_off_returns():
    site = Site(is_tiered=True)
    read_only = {"remote.log.copy.disable": "true", "retention.ms": str(DAY_MS), "local.retention.ms": str(DAY_MS)}
    settings = {"remote.storage.enable": "true", **read_only}

    async def scenario():
        await site.start(orders=NewTopic(1, settings=settings))
        await write(site.east, "a", "b")
        await back_up(site)

        await restore(site)

        assert await values_in(site.east) == ["a", "b"]
        assert await own_settings(site, "orders") == settings

    site.run(scenario)


@pytest.mark.parametrize("setting", ["segment.bytes", "internal.segment.bytes"])
def test_batch_that_is_larger_than_the_topics_later_segments_returns(setting):
    site = Site()
    size = 1 << 20
    settings = {"max.message.bytes": str(2 * size), setting: str(size)}

    async def scenario():
        await site.start(orders=NewTopic(1, settings={"max.message.bytes": str(2 * size)}))
        value = site.world.rng_for("values").randbytes(size + 1)
        async with site.east.producer({"max.request.size": 2 * size}) as producer:
            await producer.send("orders", value)
        async with site.east.admin() as admin:
            (await admin.alter_topic_settings(["orders"], settings)).all()
        await back_up(site)

        await restore(site)

        assert [record[1] for record in await records_of(site, TopicPartition("orders", 0))] == [value]
        assert await own_settings(site, "orders") == settings

    site.run(scenario)


def test_groups_continue_at_the_same_records_without_aborted_and_open_transactions():
    site = Site()

    async def scenario():
        await site.start()
        await write(site.east, "deleted", "a")
        async with open_transaction(site, "aborting", "x") as producer:
            await producer.abort_transaction()
        async with open_transaction(site, "committing", "b", "c") as producer:
            await producer.commit_transaction()
            await asyncio.sleep(1)
            for group_id, offset, end in (("exact", 5, producer.commit_transaction), ("exact", 1, producer.abort_transaction)):
                producer.begin_transaction()
                await producer.send_offsets_to_transaction({ORDERS: offset}, group_id)
                await end()
        async with site.east.admin() as admin, open_transaction(site, "open", "y") as producer:
            await producer.send_offsets_to_transaction({ORDERS: 7}, "exact")
            await write(site.east, "d")
            for group_id, offset in (("early", 0), ("aborted", 2), ("done", 9)):
                await admin.commit_offsets(group_id, {ORDERS: offset})
            await admin.share_groups.set_starts("queue", {ORDERS: 6})
            (await admin.delete_records({ORDERS: 1})).all()
            await back_up(site, deleting=False)

            plan = await restore(site, target="old")

            assert (await admin.share_groups.starts(["queue"])).single()[OLD].offset == 3
        assert await values_in(site.east, OLD) == ["a", "b", "c", "d"]
        assert [group.problem for group in plan.groups] == [""] * 5
        found = {group_id: (await offsets_of(site, group_id))[OLD] for group_id in ("early", "aborted", "exact", "done")}
        assert found == {"early": 0, "aborted": 1, "exact": 2, "done": 4}

    site.run(scenario)


def test_commit_counts_if_the_point_precedes_its_markers(monkeypatch):
    site = Site()

    async def scenario():
        await site.start()
        async with open_transaction(site, "till", "a", "b") as producer:
            await producer.send_offsets_to_transaction({ORDERS: 1}, "billing")
            await producer.commit_transaction()
        await asyncio.sleep(1)
        await back_up(site, deleting=False)
        state_at = HistoryReader.state_at

        def before_markers(reader, name):
            """The last record of each log is a marker, or the coordinator's CompleteCommit."""
            state = state_at(reader, name)
            for topic in state.topics.values():
                topic.partitions[:] = [offsets._replace(end=max(offsets.end - 1, 0)) for offsets in topic.partitions]
            return state

        monkeypatch.setattr(HistoryReader, "state_at", before_markers)
        assert site.values() == ["a", "b"]

        plan = await restore(site, target="old")

        assert await values_in(site.east, OLD) == ["a", "b"]
        assert plan.groups[0].offsets == {0: 1}

    site.run(scenario)


def test_gaps_of_compaction_are_closed():
    site = Site()

    async def scenario():
        await site.start(orders=NewTopic(1, 1, {"cleanup.policy": "compact", "segment.ms": "500", "min.cleanable.dirty.ratio": "0.01"}))
        async with site.east.producer({"linger.ms": 100}) as producer:
            for number, key in enumerate("abacb"):
                producer.send("orders", str(number) * 20_000, key=key)
        while len(await values_in(site.east)) > 4:
            await asyncio.sleep(20)
            await write(site.east, "last")
            await asyncio.sleep(40)
        async with site.east.admin() as admin:
            await admin.commit_offsets("billing", {ORDERS: 3})
        before = await records_of(site, ORDERS)
        await back_up(site)

        await restore(site)

        assert await records_of(site, ORDERS) == before
        assert await offsets_of(site, "billing") == {ORDERS: 1}

    site.run(scenario)


def test_nothing_is_overwritten():
    site = Site()

    async def scenario():
        await site.start()
        await write(site.east, "a", "b")
        async with site.east.admin() as admin:
            for group_id in ("busy", "idle"):
                await admin.commit_offsets(group_id, {ORDERS: 1})
        await back_up(site, deleting=False)
        with pytest.raises(BackupError, match=r"exists.*--as"):
            await restore(site)
        with pytest.raises(BackupError, match="internal topic"):
            await restore(site, topic="__consumer_offsets", target="copy")
        for target in ("_schemas", "app-totals-changelog", "app-KTABLE-FK-JOIN-SUBSCRIPTION-RESPONSE-0000000014-topic"):
            with pytest.raises(BackupError, match="internal topic"):
                await restore(site, target=target)
        await restore(site, target="old", is_dry_run=True)
        assert await topic_names(site) == {"orders"}

        with pytest.raises(Interrupted):
            await restore(site, target="old", on_progress=interrupt)
        async with site.east.admin() as admin, site.east.consumer({"group.id": "busy", "enable.auto.commit": False}) as consumer:
            await admin.commit_offsets("idle", {OLD: 2})
            await consumer.subscribe(["orders"])
            assert await consumer.get_many(1, timeout_s=30)
            plan = await restore(site, target="old")

        assert [group.problem for group in plan.groups] == [HAS_MEMBERS, HAS_OFFSETS]
        assert await offsets_of(site, "busy") == {ORDERS: 1}
        assert await offsets_of(site, "idle") == {ORDERS: 1, OLD: 2}

    site.run(scenario)


@pytest.mark.parametrize("event", ["none", "late batch", "foreign record", "foreign record before ours"])
def test_interrupted_restore_resumes_without_duplicates(event, monkeypatch):
    site = Site()
    values = [value.ljust(40_000, ".") for value in numbered("a", 5)]

    async def scenario():
        await site.start()
        await write(site.east, *values)
        await back_up(site)
        with pytest.raises(Interrupted):
            await restore(site, on_progress=interrupt)
        assert await topic_names(site) == {"orders", MARKER}
        assert await values_in(site.east) == values[:1]

        if event in ("late batch", "foreign record before ours"):
            # The event follows the query of the end offsets.
            query = loading.Loader._written_ends

            async def stale_ends(loader, partitions):
                monkeypatch.setattr(loading.Loader, "_written_ends", query)
                ends = await query(loader, partitions)
                if event == "late batch":
                    with pytest.raises(Interrupted):
                        await restore(site, on_progress=interrupt)
                else:
                    await write(site.east, "foreign")
                return ends

            monkeypatch.setattr(loading.Loader, "_written_ends", stale_ends)
        elif event == "foreign record":
            await write(site.east, "foreign")

        if event.startswith("foreign"):
            for _ in range(2):
                with pytest.raises(BackupError, match="not from this restore"):
                    await restore(site)
            assert MARKER in await topic_names(site)
            async with site.east.admin() as admin:
                (await admin.delete_topics(["orders"])).all()
        await restore(site)

        assert await values_in(site.east) == values
        assert await topic_names(site) == {"orders"}

    site.run(scenario)


def test_point_before_a_recreation_can_be_chosen():
    site = Site()

    async def scenario():
        await site.start()
        await write(site.east, "a")
        async with site.backing_up(), site.east.admin() as admin:
            before_ms = await site.next_point()
            await admin.delete_topics(["orders"])
            deleted_ms = await site.next_point()
            await admin.create_topics({"orders": NewTopic(1)})
            await site.next_point()

        assert (await restore(site, target="old", at_ms=site.now_ms, is_dry_run=True)).record_count == 0
        with pytest.raises(BackupError, match="did not exist at that time"):
            await restore(site, target="old", at_ms=deleted_ms)
        with pytest.raises(BackupError, match="no point"):
            await restore(site, topic="never")
        await restore(site, target="old", at_ms=before_ms)
        assert await values_in(site.east, OLD) == ["a"]

    site.run(scenario)


def test_topic_that_a_client_has_recreated_is_not_restored_by_default():
    """The user deletes the recreated topic, as the first error advises. The last point with that name then has the wrong topic."""
    site = Site()

    async def scenario():
        await site.start()
        await write(site.east, "a", "b", "c")
        async with site.backing_up(), site.east.admin() as admin:
            await site.next_point()
            for values in (["stray"], []):
                await admin.delete_topics(["orders"])
                await admin.create_topics({"orders": NewTopic(1)})
                await write(site.east, *values)
                await site.next_point()
            await admin.delete_topics(["orders"])
            await site.next_point()

        with pytest.raises(BackupError, match="deleted and created again") as raised:
            await restore(site)

        assert await topic_names(site) == set()
        choices = re.findall(r"--at (\S+) \(up to (\d+) record", str(raised.value))
        assert [count for _, count in choices] == ["0", "1", "3"]
        await restore(site, at_ms=point_time(choices[-1][0]).position.timestamp_ms)
        assert await values_in(site.east) == ["a", "b", "c"]

    site.run(scenario)


def test_smaller_cluster_with_other_defaults_keeps_the_meaning_of_the_settings():
    original = Site(3, {"log.retention.hours": "240"})
    site = Site()
    site.bucket = original.bucket

    async def before():
        await original.start(orders=NewTopic(1, 3, {"min.insync.replicas": "2"}))
        async with original.east.producer() as producer:
            await producer.send("orders", "a", timestamp_ms=original.now_ms - 19 * DAY_MS // 2)
        await back_up(original, deleting=False)

    async def after():
        await site.start(other=NewTopic(1))
        warned = await restore(site, is_dry_run=True)
        assert warned.settings == {"min.insync.replicas": "1", "retention.ms": str(10 * DAY_MS)}
        assert not [warning for warning in warned.warnings if "can delete" in warning]

        plan = await restore(site, settings={"retention.ms": "-1"})

        assert plan.warnings == warned.warnings
        assert await own_settings(site, "orders") == {"min.insync.replicas": "1", "retention.ms": "-1"}
        assert await values_in(site.east) == ["a"]

    original.run(before)
    site.run(after)
