"""A restored point is compared with the bucket and with the cluster, which has changed since."""

import asyncio
import random

from odradek.backup.comparison import bucket_differences, compare_with_cluster
from odradek.backup.restore import Restore
from odradek.backup.restore_plan import new_plan
from odradek.backup.restored_logs import NodeDirectories
from odradek.base.clock import SystemClock
from odradek.client.admin.core.topic_calls import NewTopic
from odradek.storage.files.filesystem import RealFileSystem
from tests.backup.site import Site
from tests.backup.test_points import COMPACTED
from tests.broker.standby.pair import ORDERS, numbered, write
from tests.simulator.machine.virtual_loop import InlineExecutor


def restore(site, directory):
    reader, state = site.state_at()
    clock, rng = SystemClock(), random.Random(1)
    plan = new_plan(state, [state.name.history], [[1]], 1, clock.now_ms(), rng)
    node = NodeDirectories(RealFileSystem(), 1, [str(directory)], str(directory))
    Restore(reader, state, plan, [node], InlineExecutor(), lambda _: None).run(clock, rng)
    return reader, state


def test_changed_record_is_found_and_deleted_records_are_skipped(tmp_path):
    site = Site()

    async def scenario():
        await site.start()
        await write(site.east, *numbered("a", 10))
        await write(site.east, "original")
        async with site.backing_up():
            await site.next_point()
        reader, state = restore(site, tmp_path)
        await write(site.east, "later")

        async with site.east.admin() as admin:
            whole = await compare_with_cluster(admin, state, tmp_path, lambda _: None)
            (await admin.delete_records({ORDERS: 10})).all()
            rest = await compare_with_cluster(admin, state, tmp_path, lambda _: None)
            assert (whole.differences, rest.differences, whole.records_count - rest.records_count) == ([], [], 10)
            assert bucket_differences(reader, state, tmp_path, InlineExecutor(), lambda _: None) == []

            (segment,) = tmp_path.glob("orders-0/*.log")
            segment.write_bytes(segment.read_bytes().replace(b"original", b"replaced"))
            changed = await compare_with_cluster(admin, state, tmp_path, lambda _: None)
            assert changed.differences == ["the restored orders-0 differs from the cluster's at offset 10"]
            assert len(bucket_differences(reader, state, tmp_path, InlineExecutor(), lambda _: None)) == 1

            await admin.delete_topics(["orders"])
            deleted = await compare_with_cluster(admin, state, tmp_path, lambda _: None)
            assert (deleted.differences, deleted.deleted_count) == ([], 1)

    site.run(scenario)


def test_compaction_since_the_point_is_no_difference(tmp_path):
    site = Site(settings={"log.cleaner.backoff.ms": "100"})

    async def scenario():
        await site.start(orders=NewTopic(1, settings=COMPACTED))
        async with site.east.producer() as producer:
            await asyncio.gather(*(producer.send("orders", f"v{number}", key=str(number)) for number in range(10)))
        async with site.backing_up():
            await site.next_point()
        _, state = restore(site, tmp_path)

        async with site.east.admin() as admin, site.east.producer() as producer:
            before = await compare_with_cluster(admin, state, tmp_path, lambda _: None)
            after = before
            while after.records_count == before.records_count:
                await producer.send("orders", "new", key="3")
                await asyncio.sleep(1)
                after = await compare_with_cluster(admin, state, tmp_path, lambda _: None)
        assert (after.differences, before.records_count - after.records_count) == ([], 1)

    site.run(scenario)
