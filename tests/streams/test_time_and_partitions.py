"""Watermarks, wrong clocks, late records and source partitioners, on the test driver."""

from datetime import UTC, datetime

import pytest

from odradek.client import TopicPartition
from odradek.streams import Materialized, ProcessingError, Processor, RecordError, Streams, TopologyError, tumbling
from odradek.streams.assignment.task_id import TaskId
from odradek.streams.settings import StreamsSettings
from odradek.streams.testing.driver import TopicRecord
from odradek.streams.topology.key_partitioners import key_partitioner
from odradek.streams.watermarks.group_progress import GroupProgress
from odradek.streams.watermarks.plan import WatermarkPlan
from odradek.streams.watermarks.propagation import NO_INPUT
from odradek.streams.watermarks.task_progress import TaskProgress
from tests.streams.test_task import new_task

JAVA = {"stream.time.rule": "java"}
INPUT = TopicPartition("in", 0)


def counting(prepare=lambda stream: stream, **source):
    app = Streams("app")
    pages = prepare(app.stream("in", value=str, **source)).group_by(lambda page: page)
    pages.windowed_by(tumbling(10, grace=0), emit="close").count().to_stream().select_key(lambda window, _: window.start).to("out")
    return app


@pytest.mark.parametrize(("settings", "count"), [({}, 2), (JAVA, 1)])
def test_a_window_waits_for_the_slowest_partition(settings, count):
    with counting().test(settings, partitions=3) as driver:
        for partition, timestamp in [(0, 1), (0, 25), (1, 2)]:
            driver.send("in", "home", partition=partition, timestamp=timestamp)
        assert driver.read_pairs("out") == [(0, count)]


def test_a_filtered_record_closes_no_window():
    with counting(lambda stream: stream.filter(bool)).test(partitions=2) as driver:
        for page, timestamp in [("home", 1), ("", 10**9), ("home", 2)]:
            driver.send("in", page, timestamp=timestamp)
            assert driver.read("out") == []
        driver.send("in", "home", timestamp=10)
        assert driver.read_pairs("out") == [(0, 2)]


def test_windows_close_after_a_processor_that_sets_timestamps():
    class Postpone(Processor):
        def process(self, record):
            self.context.forward(record.key, record.value, timestamp=record.timestamp + 1_000)

    with counting(lambda stream: stream.process(Postpone)).test(partitions=2) as driver:
        for timestamp in (1, 11):
            driver.send("in", "home", timestamp=timestamp, partition=0)
        assert driver.read_pairs("out") == [(1_000, 1)]


def test_the_idle_timeout_closes_the_last_window_when_the_clock_has_passed_it():
    with counting().test({"window.idle.timeout.ms": 100}) as driver:
        driver.send("in", "home", timestamp=1)
        driver.advance(109)
        assert driver.read("out") == []
        driver.advance(1)
        assert driver.read_pairs("out") == [(0, 1)]


def test_a_versioned_table_keeps_its_history_for_a_stream_that_lags():
    app = Streams("app")
    app.stream("sales", value=int).join(app.table("prices", Materialized("prices", history=5), value=int), lambda a, b: a * b).to("out")
    with app.test(partitions=2) as driver:
        for price, timestamp in [(2, 0), (3, 100_000)]:
            driver.send("prices", price, key="tea", timestamp=timestamp)
        driver.send("sales", 10, key="tea", timestamp=1)
        assert driver.read_values("out") == [20]


def test_a_future_timestamp_goes_to_the_error_handler_and_does_not_advance_time():
    limit = {"timestamp.max.ahead.ms": 50}
    with counting().test(limit) as driver, pytest.raises(ProcessingError, match="51 ms ahead of the clock"):
        driver.send("in", "home", timestamp=51)
    with counting().test(limit | {"processing.exception.handler": "continue"}) as driver:
        for timestamp in (1, 51, 2, 50):
            driver.send("in", "home", timestamp=timestamp)
        assert (driver.read_pairs("out"), driver.dropped) == ([(0, 2)], {"processing-error": 1})


def test_a_late_record_is_explained_and_kept(caplog):
    with counting().test({"late.records.topic.name": "late"}) as driver:
        for timestamp in (1, 5_000, 2):
            driver.send("in", "home", timestamp=timestamp)
        (late,) = driver.read_raw("late")
    assert (late.value, late.timestamp_ms, dict(late.headers)["__streams.late.offset"]) == (b"home", 2, b"2")
    assert "time was advanced to 5000 by records up to offset 1 of " in caplog.text


@pytest.mark.parametrize("time", [datetime(2026, 1, 1, tzinfo=UTC), datetime.fromisoformat("2026-01-01"), 1_767_225_600_000.7])
def test_a_timestamp_function_may_return_a_datetime_or_a_float(time):
    app = Streams("app")
    app.stream("in", timestamp=lambda _: time).to("out")
    with app.test() as driver:
        driver.send("in", b"")
        assert driver.read("out")[0].timestamp == 1_767_225_600_000


def upstream_task(settings):
    task = new_task(counting())
    return task, TaskProgress(task, WatermarkPlan(task.topology), [INPUT], StreamsSettings("app", settings))


def test_a_task_pauses_only_while_it_is_far_ahead_of_a_backlog():
    task, progress = upstream_task({"watermark.max.lead.records": 100})

    def is_ahead(count, slowest):
        task.set_partition_time("in", count)
        return progress.is_ahead(count, {TaskId(0, 1): slowest})

    steps = [(10, 10), (20, 10), (110, 10), (120, 10), (120, 20), (500, NO_INPUT)]
    assert [is_ahead(*step) for step in steps] == [False, False, False, True, False, False]


@pytest.mark.parametrize(("end_offset", "watermark"), [(0, 70), (1, -1)])
def test_a_partition_is_idle_after_a_delay_and_only_at_its_end(end_offset, watermark):
    task, progress = upstream_task({})
    group = GroupProgress(source_times={"KSTREAM-SOURCE-0000000000": 70})
    assert [progress.propose(group, {INPUT: 0}, now_ms) for now_ms in (0, 4_999, 5_000)] == [{}, {}, {INPUT: 70}]
    progress.confirm({INPUT: 70}, {INPUT: end_offset})
    progress.advance({INPUT: 0}, {})
    progress.on_flushed()
    assert [value for name, value in task.context.offset_metadata.items() if name.startswith("mark:")] == [watermark]


@pytest.mark.parametrize(("left", "right"), [("murmur2", "crc32"), ("crc32", "murmur2"), ("fnv1a", lambda key, count: key[-1] % count)])
@pytest.mark.parametrize("kind", ["table", "rekeyed", "stream", "foreign key"])
def test_a_join_finds_the_keys_of_any_partitioner(kind, left, right):
    app = Streams("app")
    orders = (app.table if kind == "foreign key" else app.stream)("orders", value=str, partitioner=left)
    names = (app.stream if kind == "stream" else app.table)("names", value=str, partitioner=right)
    options = {"stream": {"within": 1, "grace": 0}, "foreign key": {"on": str}}.get(kind, {})
    (orders.select_key(str) if kind == "rekeyed" else orders).join(names, lambda order, name: name, **options).to("out")
    keys = [f"c{number}" for number in range(20)]
    with app.test(partitions=4) as driver:
        for topic in ("names", "orders"):
            for key in keys:
                driver.send(topic, key, key=key)
        assert driver.read_values("out") == keys


@pytest.mark.parametrize("optimization", ["none", "all"])
@pytest.mark.parametrize("is_rekeyed", [False, True])
def test_a_merge_unites_the_keys_of_different_partitioners(is_rekeyed, optimization):
    app = Streams("app", settings={"topology.optimization": optimization})
    other = app.stream("b", value=str)
    (rekeyed := other.select_key(str)).group_by_key().count()
    merged = app.stream("a", value=str, partitioner="crc32").merge(rekeyed.repartition() if is_rekeyed else other)
    merged.group_by_key().count().to("counts")
    merged.deduplicate(9, grace=9).to("unique")
    keys = list("abcdefgh")
    with app.test(partitions=4) as driver:
        for topic in "ab":
            for key in keys:
                driver.send(topic, key, key=key, timestamp=1)
        assert (driver.read_values("counts"), driver.read_values("unique")) == ([1] * 8 + [2] * 8, keys)


def test_tables_with_different_partitioners_cannot_be_joined():
    app = Streams("app")
    app.table("a").join(app.table("b", partitioner="consistent_random"), lambda a, b: a)
    with pytest.raises(TopologyError, match="different partitioners"):
        app.topology()
    with pytest.raises(TopologyError, match="partitioner must be"):
        key_partitioner("md5")


def test_an_undeclared_key_type_cannot_meet_a_declared_one():
    app = Streams("app")
    app.stream("in", value=int).group_by(lambda number: number).count().join(app.table("names", key=int), lambda a, b: a)
    with app.test() as driver, pytest.raises(RecordError, match="key=int"):
        driver.send("in", 7)


@pytest.mark.parametrize(("settings", "expected"), [({}, {}), (JAVA, {"o": "c:1"})])
def test_a_foreign_key_result_is_deleted_when_an_update_overtakes_the_deletion(settings, expected):
    app = Streams("app")
    app.table("orders", value=str).join(app.table("names", value=str), lambda order, name: order, "joined", on=lambda order: order[0])
    with app.test(settings) as driver:
        driver.send("names", "Ada", key="c")
        driver.send("orders", "c:1", key="o")
        driver.task.process("names", [TopicRecord("names", 0, 1, 0, b"c", None, ())])
        driver.send("orders", "c:2", key="o")
        assert driver.table("joined") == expected
