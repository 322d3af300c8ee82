"""Idle and added partitions, and faults that hold back the output. The test chooses each delivery."""

from dataclasses import replace

import pytest

from odradek.client import TopicPartition
from odradek.sql.engines.views.event_time.idleness import FINAL_TIME, Committed, IdleWatch
from odradek.sql.engines.views.event_time.late_records import SPANS_MAX, ViewLateness, late_check, late_spans
from odradek.sql.engines.views.event_time.status import describe_watermark
from odradek.sql.engines.views.event_time.steps import timed_reads
from odradek.sql.engines.views.sources import declared
from odradek.sql.language.catalog.model import Source, ViewInfo, Watermark
from odradek.sql.language.formats.codecs import Formats
from odradek.sql.language.rows.source_rows import record_reader
from tests.sql.engines.views.circuits import NOW_MS, OUTPUT, REPARTITION, RunningView, find_source

MINUTE_MS = 60_000
NOW = NOW_MS // MINUTE_MS
COUNTS = "SELECT WINDOWSTART / 60000 AS w, COUNT(*) AS n FROM {} WINDOW TUMBLING (SIZE 1 MINUTE)"


def timed_source(reference):
    source = find_source(reference)
    return replace(source, definition=replace(source.definition, watermark=Watermark("ROWTIME", 0)), partition_count=2)


class WatchedView(RunningView):
    def __init__(self, query, partitions=2, sources=timed_source, count=2):
        super().__init__(query, partitions, sources=sources, is_final=True)
        self.counts_by_topic, self.final_times_ms = dict.fromkeys(self.plan.topics, count), {}
        self._reads = timed_reads(self.plan.steps)
        self._watch = IdleWatch(self._reads, self.built.view.times, 5_000)
        for topic in self.plan.topics:
            for partition in range(count):
                self.restart(topic, partition)

    def add(self, partition, *minutes, topic="s"):
        for minute in minutes:
            self.send(topic, 0, {}, partition, round(minute * MINUTE_MS))

    def wait(self, seconds, *, is_read=False):
        for _ in range(seconds):
            while is_read and self.step():
                pass
            ends, committed = {}, {}
            for topic, count in self.counts_by_topic.items():
                for index in range(count):
                    partition, task = TopicPartition(topic, index), self.tasks.get((topic, index))
                    ends[partition] = sum(record.partition == index for record in self.logs[topic])
                    offset = ends[partition] - len(self.waiting[topic, index])
                    committed[partition] = Committed(offset, task.context.offset_metadata if task else {})
            self._watch.observe(self.now_ms, committed, ends, wall_clock_ms=self.now_ms, final_times_ms=self.final_times_ms)
            self.at(self.now_ms + 1_000)

    def committed_values(self):
        self.rows()
        return {TopicPartition(*place): task.context.offset_metadata for place, task in self.tasks.items() if place[0] == "s"}

    def status(self):
        return describe_watermark(self._reads, self.committed_values())

    def spans(self):
        return {task.partition: late_spans(values, self._reads[0].number) for task, values in self.committed_values().items()}

    def listed(self):
        """The reasons of `skipped_records`, by offset."""
        source = self._reads[0].source.definition
        read, reason_of = record_reader(source, Formats()), late_check(source, [ViewLateness("v", source.watermark, self.spans())])
        return {record.offset: reason for record in self.logs["s"] if (reason := reason_of(record, read(record)))}


@pytest.fixture
def view():
    return WatchedView(COUNTS.format("s"))


def test_idle_partition_holds_a_live_stream_back_for_seconds(view):
    view.wait(1)
    for second in range(0, 66, 2):
        view.add(0, NOW + second / 60)
        view.wait(2, is_read=True)
        assert view.rows() == [] or second > 60
    view.wait(2, is_read=True)

    assert view.rows() == [(NOW, 30)]


def test_single_record_at_the_time_of_the_wall_clock_closes_a_window(view):
    view.add(0, NOW - 30, NOW)
    view.wait(8, is_read=True)

    assert view.rows() == [(NOW - 30, 1)]


@pytest.mark.parametrize("first_minute", [0, NOW - 60])
@pytest.mark.parametrize("seconds_per_record", [0, 2])
def test_old_data_that_fills_the_partitions_in_turn_is_not_late(view, first_minute, seconds_per_record):
    view.wait(1)
    for partition in range(2):
        for minute in range(first_minute, first_minute + 61):
            view.add(partition, minute)
            view.wait(seconds_per_record, is_read=True)
        view.wait(9, is_read=True)

    assert view.warnings() == []
    assert sorted(view.rows())[:59] == [(minute, 2) for minute in range(first_minute, first_minute + 59)]


@pytest.mark.parametrize("start", [0, NOW])
def test_single_time_that_is_ahead_makes_no_record_late(view, start):
    view.add(1, start - 1, start - 1)
    view.add(0, start - 1, start - 1, start + 55)
    view.wait(130, is_read=True)
    for partition in range(2):
        view.add(partition, start + 2, start + 3)

    assert view.warnings() == []


def test_records_that_an_adopted_time_makes_late_are_listed(view):
    view.add(0, 0, 0, 1, 2, 2)
    view.wait(59, is_read=True)
    assert view.rows() == []

    view.wait(4)
    assert sorted(view.rows()) == [(0, 2), (1, 1)]
    view.restart("s", 1)
    view.add(1, 1.5, 2, 1.6, 3, 3)
    assert view.warnings() == ["Late records of s, which the view lacks: 2"]
    assert view.faults() == []
    assert view.listed() == dict.fromkeys([5, 7], "Its partition had been idle while the time advanced, so v lacks it.")


def test_every_late_record_is_listed_after_more_idle_periods_than_spans(view):
    for minute in range(0, 10 * (SPANS_MAX + 3), 10):
        view.add(0, minute + 5, minute + 5)
        view.wait(63, is_read=True)
        view.add(1, minute + 1, minute + 6)
    view.rows()

    listed, dropped = view.listed(), {failure.record.offset for failure in view.failures}
    assert len(dropped) == SPANS_MAX + 3
    assert dropped <= listed.keys()
    assert all("may lack" in listed[offset] for offset in listed.keys() - dropped)
    assert len(view.spans()[1]) == SPANS_MAX


def test_partition_with_unread_records_is_not_idle(view):
    view.add(0, 0, 0, 5, 5)
    view.rows()
    view.add(1, 0, 0, 5, 5)
    view.wait(100)

    assert (view.rows(), view.warnings()) == ([(0, 4)], [])


def test_jumps_of_two_partitions_support_each_other(view):
    view.add(0, 0, 180)
    view.add(1, 1, 181)
    view.wait(63, is_read=True)

    assert sorted(view.rows()) == [(0, 1), (1, 1)]


def test_status_has_the_watermark_and_what_holds_it_back(view):
    view.add(0, 2, 2, 55)
    assert view.status() == "none yet, held back by partition 1 of s, from which the view has read no later record"

    view.add(1, 3, 3)
    assert view.status() == (
        "1970-01-01 00:02:00.000+00:00, held back by partition 0 of s, where only one record has reached 1970-01-01 00:55:00.000+00:00"
    )


@pytest.mark.parametrize(("last_minute", "hours"), [(59.9, []), (70, [(0, 3)]), (91, [(0, 3)])])
def test_view_of_final_rows_follows_their_time_without_a_further_row(last_minute, hours):
    first = WatchedView("SELECT WINDOWSTART AS w, COUNT(*) AS n FROM s WINDOW TUMBLING (SIZE 10 MINUTES)", partitions=1)
    first.add(0, 0, 30, 55, last_minute, last_minute)
    first.add(1, last_minute, last_minute)
    rows = first.rows()
    table = Source("FIRST", "TABLE", first.plan.schema, "first", OUTPUT, OUTPUT, view=ViewInfo("", first.plan.columns, is_final=True))
    source = declared(replace(table, watermark=first.plan.watermark))
    second = WatchedView("SELECT w / 3600000 AS h, SUM(n) AS n FROM first GROUP BY w / 3600000", sources=lambda _: source, count=1)
    second.final_times_ms = {"first": first.tasks[REPARTITION, 0].context.offset_metadata[FINAL_TIME]}
    for record in first.logs["out"]:
        second._append("first", 0, record.key, record.value, 0)
    second.wait(2)
    second.wait(2, is_read=True)

    assert (second.rows(), second.warnings()) == (hours, [])
    assert len(rows) == 2 + bool(hours)


def test_idle_stream_follows_the_others_after_a_minute():
    view = WatchedView(COUNTS.format("(SELECT ROWTIME AS ROWTIME FROM s UNION ALL SELECT ROWTIME FROM t) u"))
    view.add(0, 0, 0, 2, 2)
    view.rows()
    view.wait(55)
    assert view.rows() == []

    view.wait(7)
    assert view.rows() == [(0, 2)]


def test_added_partition_waits_for_its_start_time_and_then_holds_the_view_back(view):
    view.add(0, 0, 0, 1, 1)
    view.add(1, 0, 0, 1, 1)
    assert view.rows() == [(0, 4)]

    view.counts_by_topic["s"] = 3
    view.add(2, 0.5, 1.5, 3, 3)
    view.step()
    assert len(view.waiting["s", 2]) == 4
    view.wait(1)
    view.add(0, 3, 3)
    view.add(1, 3, 3)
    for _ in range(50):
        view.step()
    view.wait(2)
    assert sorted(view.rows()) == [(0, 4), (1, 5)]
    assert len(view.warnings()) == 1


def test_final_rows_keep_their_order_after_a_fault_has_held_them():
    view = WatchedView(COUNTS.format("s").replace("WINDOWSTART / 60000", "-WINDOWSTART / 60000"), partitions=1)
    is_blocked = [True]
    view.built.view.output.is_strict, view.built.view.output.is_blocked = lambda: is_blocked[0], lambda: is_blocked[0]
    view.add(0, *range(6))
    view.add(1, *range(6))
    assert view.rows() == []

    is_blocked[0] = False
    view.wait(1)
    assert view.rows() == [(-minute, 2) for minute in range(4)]
