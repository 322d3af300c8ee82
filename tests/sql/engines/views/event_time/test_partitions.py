"""Idle and added partitions, and faults that hold back the output. The test chooses each delivery."""

from dataclasses import replace

import pytest

from odradek.client import TopicPartition
from odradek.sql.engines.views.event_time.idleness import Committed, IdleWatch
from odradek.sql.engines.views.plan import ReadStep
from odradek.sql.language.catalog.model import Watermark
from tests.sql.engines.views.circuits import RunningView, find_source

MINUTE_MS = 60_000
COUNTS = "SELECT WINDOWSTART / 60000 AS w, COUNT(*) AS n FROM {} WINDOW TUMBLING (SIZE 1 MINUTE)"


def timed_source(reference):
    source = find_source(reference)
    return replace(source, definition=replace(source.definition, watermark=Watermark("ROWTIME", 0)), partition_count=2)


class WatchedView(RunningView):
    def __init__(self, query, partitions=2):
        super().__init__(query, partitions, sources=timed_source, is_final=True)
        self.counts_by_topic = dict.fromkeys(self.plan.topics, 2)
        self._watch = IdleWatch([step for step in self.plan.steps if isinstance(step, ReadStep)], self.built.view.times, 5_000)
        for topic in self.plan.topics:
            for partition in range(2):
                self.restart(topic, partition)

    def add(self, partition, *minutes, topic="s"):
        for minute in minutes:
            self.send(topic, 0, {}, partition, round(minute * MINUTE_MS))

    def wait(self, seconds):
        for _ in range(seconds):
            ends, committed = {}, {}
            for topic, count in self.counts_by_topic.items():
                for index in range(count):
                    partition, task = TopicPartition(topic, index), self.tasks.get((topic, index))
                    ends[partition] = sum(record.partition == index for record in self.logs[topic])
                    offset = ends[partition] - len(self.waiting[topic, index])
                    committed[partition] = Committed(offset, task.context.offset_metadata if task else {})
            self._watch.observe(self.now_ms, committed, ends)
            self.at(self.now_ms + 1_000)


@pytest.fixture
def view():
    return WatchedView(COUNTS.format("s"))


def test_idle_partition_holds_the_view_back_only_briefly_and_its_old_records_are_reported(view):
    view.add(0, 0, 0, 1, 2)
    view.rows()
    view.wait(4)
    assert view.rows() == []

    view.wait(3)
    assert sorted(view.rows()) == [(0, 2), (1, 1)]
    view.restart("s", 1)
    view.add(1, 1.5, 1.6, 2)
    assert view.warnings() == ["Records of s that arrived after the view had passed their time: 2, in partition 1, offsets 4 to 5"]
    assert view.faults() == []


def test_partition_with_unread_records_is_not_idle(view):
    view.add(0, 0, 0, 5)
    view.rows()
    view.add(1, 0, 0, 5)
    view.wait(100)

    assert (view.rows(), view.warnings()) == ([(0, 4)], [])


def test_first_records_of_two_partitions_confirm_each_other(view):
    view.add(0, 0)
    view.add(1, 2)
    view.rows()
    view.wait(7)

    assert view.rows() == [(0, 1)]


def test_idle_stream_follows_the_others_after_a_minute():
    view = WatchedView(COUNTS.format("(SELECT ROWTIME AS ROWTIME FROM s UNION ALL SELECT ROWTIME FROM t) u"))
    view.add(0, 0, 0, 2)
    view.rows()
    view.wait(55)
    assert view.rows() == []

    view.wait(7)
    assert view.rows() == [(0, 2)]


def test_added_partition_waits_for_its_start_time_and_then_holds_the_view_back(view):
    view.add(0, 0, 0, 1)
    view.add(1, 0, 0, 1)
    assert view.rows() == [(0, 4)]

    view.counts_by_topic["s"] = 3
    view.add(2, 0.5, 1.5, 3)
    view.step()
    assert len(view.waiting["s", 2]) == 3
    view.wait(1)
    view.add(0, 3)
    view.add(1, 3)
    for _ in range(50):
        view.step()
    view.wait(2)
    assert sorted(view.rows()) == [(0, 4), (1, 3)]
    assert len(view.warnings()) == 1


def test_final_rows_keep_their_order_after_a_fault_has_held_them():
    view = WatchedView(COUNTS.format("s").replace("WINDOWSTART / 60000", "-WINDOWSTART / 60000"), partitions=1)
    is_blocked = [True]
    view.built.view.output.is_strict, view.built.view.output.is_blocked = lambda: is_blocked[0], lambda: is_blocked[0]
    view.add(0, *range(5))
    view.add(1, *range(5))
    assert view.rows() == []

    is_blocked[0] = False
    view.wait(1)
    assert view.rows() == [(-minute, 2) for minute in range(4)]
