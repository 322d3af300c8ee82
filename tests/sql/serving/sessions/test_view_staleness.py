"""The warning that a view is behind, after a wait that took longer than the warning's threshold."""

import asyncio
from types import SimpleNamespace

import pytest

from odradek.base.clock import ManualClock
from odradek.client import OffsetAndMetadata, TopicPartition
from odradek.sql.runtime.running.view_progress import ViewProgress
from tests.simulator.machine.virtual_loop import run_in_virtual_time

SOURCE, CHANGES = TopicPartition("orders", 0), TopicPartition("view-changes-repartition", 0)


class Offsets:
    def __init__(self):
        self.admin, self.ends, self.committed = self, {SOURCE: 1, CHANGES: 1}, {}

    async def partitions(self, topics):
        return [one for one in self.ends if one.topic in topics]

    async def start_offsets(self, partitions):
        return dict.fromkeys(partitions, 0)

    async def poll_end_offsets(self, partitions):
        return {one: self.ends[one] for one in partitions}

    async def committed_values(self, group_id):
        return {}

    async def committed_offsets(self, groups):
        return SimpleNamespace(single=lambda: self.committed)


@pytest.mark.parametrize("new_records", [0, 1])
def test_a_long_refresh_leaves_a_warning_only_when_records_arrived_meanwhile(new_records):
    cluster = Offsets()
    plan = SimpleNamespace(
        topics=["orders"],
        topic_ids={},
        partitions=1,
        view=SimpleNamespace(depth=1, uses_clock=False, transactions=None),
        sink=SimpleNamespace(name="V"),
    )

    async def commit_after_a_minute():
        cluster.ends[SOURCE] += new_records
        await asyncio.sleep(60)
        cluster.committed = dict.fromkeys(cluster.ends, OffsetAndMetadata(1))
        return True

    async def warnings():
        progress = ViewProgress(cluster, "view", plan)
        assert await progress.catch_up(commit_after_a_minute)
        return await progress.warnings(is_paused=False)

    assert [one[:26] for one in run_in_virtual_time(ManualClock(), warnings())] == ["the view has not caught up"] * new_records
