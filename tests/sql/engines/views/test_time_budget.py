"""A step whose rows are slow commits by time, and the rows that wait for it count as lag."""

import asyncio
from types import SimpleNamespace

from odradek.client import OffsetAndMetadata, TopicPartition
from odradek.sql.engines.views.problems import ROWS_WAITING, ROWS_WAITING_MAX
from odradek.sql.runtime.running.view_progress import ViewProgress
from odradek.streams.runtime.positions.offset_metadata import encode_offset_metadata
from tests.sql.engines.views.circuits import REPARTITION, RunningView, SlowPacer

EXPLODING = "SELECT id, EXPLODE(ARRAY[1, 2]) AS n FROM a"


def waiting_rows_at_each_commit(view, *, restarts=False):
    for key in range(6):
        view.send("a", key, {"X": key}, partition=0)
    view.step(only="a")
    waiting = []
    while view.step(restarts=restarts):
        waiting.append(view.tasks[REPARTITION, 0].context.offset_metadata.get(ROWS_WAITING, 0))
    return waiting


def test_slow_rows_take_several_commits_and_give_the_same_result():
    fast, slow = RunningView(EXPLODING, partitions=1), RunningView(EXPLODING, partitions=1, pacer=SlowPacer())
    assert waiting_rows_at_each_commit(fast) == [0]
    waiting = waiting_rows_at_each_commit(slow)
    assert len(waiting) >= 6
    assert all(waiting[:-1])
    assert waiting[-1] == 0
    assert sorted(slow.rows()) == sorted(fast.rows())


def test_the_count_of_waiting_rows_survives_restarts():
    steady, restarted = (RunningView(EXPLODING, partitions=1, pacer=SlowPacer()) for _ in range(2))
    expected = waiting_rows_at_each_commit(steady)
    # A restart commits too, and so takes a further step.
    assert set(waiting_rows_at_each_commit(restarted, restarts=True)) <= set(expected)


def test_waiting_rows_are_lag_although_all_offsets_are_committed():
    changes = TopicPartition("view-changes-repartition", 0)
    metadata = encode_offset_metadata(-1, {ROWS_WAITING: 750, ROWS_WAITING_MAX: 1_000})
    committed = SimpleNamespace(single=lambda: {changes: OffsetAndMetadata(9, metadata)})
    cluster = SimpleNamespace(
        partitions=lambda topics: asyncio.sleep(0, [changes]),
        start_offsets=lambda partitions: asyncio.sleep(0, {changes: 0}),
        poll_end_offsets=lambda partitions: asyncio.sleep(0, {changes: 9}),
        admin=SimpleNamespace(committed_offsets=lambda groups: asyncio.sleep(0, committed)),
    )

    async def measure():
        return await ViewProgress(cluster, "view", SimpleNamespace(topics=[], sink=SimpleNamespace(name="V"))).measure()

    assert asyncio.run(measure()) == (750, 25)
