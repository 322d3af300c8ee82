"""Stateless operators, tables, naming and the Processor API."""

import re

import pytest

from odradek.records.record import Header
from odradek.streams import Materialized, ProcessingError, Processor, Streams, TopologyError, ValueTransformer, key_value_store, seconds


def numbers():
    app = Streams("app")
    return app, app.stream("in", value=int)


def test_functions_may_take_the_key_and_the_record():
    app, stream = numbers()
    stream = stream.map_values(lambda value: value + 1).map_values(lambda key, value: f"{key}{value}")
    stream.map_values(lambda key, value, record: f"{value} {record.topic}@{record.offset} {record.timestamp}").to("out")
    with app.test() as driver:
        driver.send("in", 1, key="k", timestamp=7, headers={"trace": b"1"})
        [record] = driver.read("out")
        assert (record.key, record.value, record.timestamp, list(record.headers)) == ("k", "k2 in@0 7", 7, [Header("trace", b"1")])


def test_records_pass_through_the_graph_depth_first():
    app, stream = numbers()
    seen = []
    doubled = stream.flat_map_values(lambda value: [value, value * 2])
    doubled.peek(lambda value: seen.append(("first", value))).filter_not(lambda value: value == 1).foreach(lambda value: seen.append(value))
    doubled.foreach(lambda value: seen.append(("second", value)))
    with app.test() as driver:
        driver.send("in", 1)
    assert seen == [("first", 1), ("second", 1), ("first", 2), 2, ("second", 2)]


def test_a_record_takes_the_first_matching_branch():
    app, stream = numbers()
    split = stream.split(name="size-")
    large, medium = split.branch(lambda value: value > 100), split.branch(lambda value: value > 10, name="medium")
    large.merge(split.default()).to("others")
    medium.to(lambda key, value, record: f"medium-{value % 2}")
    with app.test() as driver:
        for value in (500, 51, 5):
            driver.send("in", value)
        assert (driver.read_values("others"), driver.read_values("medium-1")) == ([500, 5], [51])
    assert {"size-1", "size-medium", "size-0"} <= app.topology().nodes.keys()


def test_describe_matches_java():
    app = Streams("app")
    app.stream("in").group_by(lambda value: value).count()
    assert app.describe() == (
        "Topologies:\n"
        "   Sub-topology: 0\n"
        "    Source: KSTREAM-SOURCE-0000000000 (topics: [in])\n"
        "      --> KSTREAM-KEY-SELECT-0000000001\n"
        "    Processor: KSTREAM-KEY-SELECT-0000000001 (stores: [])\n"
        "      --> KSTREAM-FILTER-0000000005\n"
        "      <-- KSTREAM-SOURCE-0000000000\n"
        "    Processor: KSTREAM-FILTER-0000000005 (stores: [])\n"
        "      --> KSTREAM-SINK-0000000004\n"
        "      <-- KSTREAM-KEY-SELECT-0000000001\n"
        "    Sink: KSTREAM-SINK-0000000004 (topic: KSTREAM-AGGREGATE-STATE-STORE-0000000002-repartition)\n"
        "      <-- KSTREAM-FILTER-0000000005\n\n"
        "  Sub-topology: 1\n"
        "    Source: KSTREAM-SOURCE-0000000006 (topics: [KSTREAM-AGGREGATE-STATE-STORE-0000000002-repartition])\n"
        "      --> KSTREAM-AGGREGATE-0000000003\n"
        "    Processor: KSTREAM-AGGREGATE-0000000003 (stores: [KSTREAM-AGGREGATE-STATE-STORE-0000000002])\n"
        "      --> none\n"
        "      <-- KSTREAM-SOURCE-0000000006\n\n"
    )


def test_a_pattern_source_and_a_timestamp_extractor():
    app = Streams("app")
    app.stream(re.compile("in-.*"), value=int, timestamp=lambda value: value).to("out")
    with app.test() as driver:
        driver.send("in-a", 42)
        driver.send("in-b", -1)
        assert [record.timestamp for record in driver.read("out")] == [42]
        assert driver.dropped == {"negative-timestamp": 1}


@pytest.mark.parametrize("cache", [0, 1 << 20])
def test_a_regrouped_table_moves_rows_between_groups(cache):
    app = Streams("app")
    cities = app.table("people", value=str).filter(lambda city: city != "nowhere").map_values(str.upper)
    cities.group_by(lambda person, city: (city, person)).count("population").to("out")
    with app.test({"statestore.cache.max.bytes": cache}) as driver:
        for person, city in [("ann", "rome"), ("bob", "rome"), ("ann", "oslo"), ("bob", "nowhere"), ("ann", None), (None, "rome")]:
            driver.send("people", city, key=person)
        assert driver.read_pairs("out") == [("ROME", 1), ("ROME", 2), ("ROME", 1), ("OSLO", 1), ("ROME", 0), ("OSLO", 0)]
        assert driver.dropped == {"null-key": 1}


def test_a_transformer_sees_deletions():
    class Describe(ValueTransformer):
        def transform(self, key, value):
            return f"{value} at {self.context.metadata.timestamp}"

    app = Streams("app")
    app.table("in", value=str).transform_values(Describe, Materialized("described", logging=False))
    with app.test() as driver:
        driver.send("in", None, key="k", timestamp=3)
        assert (driver.table("described"), driver.written_topics()) == ({"k": "None at 3"}, [])


TOTALS = key_value_store("totals", key=str, value=int)


class Totals(Processor):
    def init(self, context):
        self.totals = context.store(TOTALS)
        context.schedule(10, self.report)
        self.reset = context.schedule(seconds(1), self.clear, wall_clock=True)

    def process(self, record):
        self.totals.put(record.key, (self.totals.get(record.key) or 0) + record.value)

    def report(self, now):
        for key, total in self.totals.items():
            self.context.forward(key, total)

    def clear(self, now):
        for key, _ in self.totals.range():
            self.totals.delete(key)
        self.reset.cancel()


def test_punctuation_by_stream_time_and_wall_clock_time():
    app, stream = numbers()
    stream.process(Totals, stores=[TOTALS]).to("out")
    with app.test() as driver:
        for timestamp in (3, 9, 10, 45, 49, 50):
            driver.send("in", 1, key="k", timestamp=timestamp)
        assert [(record.timestamp, record.value) for record in driver.read("out")] == [(3, 1), (10, 3), (45, 4), (50, 6)]
        driver.advance(999)
        assert driver.table("totals") == {"k": 6}
        driver.advance(1)
        driver.send("in", 1, key="j", timestamp=51)
        driver.advance(seconds(5))
        assert driver.table("totals") == {"j": 1}


def test_a_forwarded_timestamp_does_not_leak_to_siblings():
    class Shift(Processor):
        def process(self, record):
            self.context.forward("other", record.value, timestamp=99, headers=[("h", b"")])

    app, stream = numbers()
    stream.process(Shift).to("shifted")
    stream.to("plain")
    with app.test() as driver:
        driver.send("in", 1, timestamp=5)
        assert [(record.timestamp, len(record.headers)) for record in driver.read("shifted") + driver.read("plain")] == [(99, 1), (5, 0)]
    stream.process_values(Shift)
    with app.test() as driver, pytest.raises(ProcessingError, match="must not change the key"):
        driver.send("in", 1, key="k")


def test_processors_read_a_global_table():
    class Lookup(Processor):
        def process(self, record):
            self.context.forward(record.key, self.context.store("names").get(record.key))

    app, stream = numbers()
    app.global_table("names", "names", value=str)
    stream.process_values(Lookup).to("out")
    with app.test() as driver:
        driver.send("names", "Ann", key="k")
        driver.send("in", 1, key="k")
        assert driver.read_values("out") == ["Ann"]
    assert [part.is_global for part in app.topology().sub_topologies()] == [False, True]


def test_max_task_idle_holds_records_until_the_clock_advances():
    app, stream = numbers()
    stream.merge(app.stream("quiet", value=int)).to("out")
    with app.test({"max.task.idle.ms": 100}) as driver:
        driver.send("in", 1)
        assert driver.read_values("out") == []
        driver.advance(100)
        assert driver.read_values("out") == [1]


async def fetch(value):
    return value


@pytest.mark.parametrize(
    ("build", "message"),
    [
        (lambda app, stream: stream.filter(lambda: True), r"must take \(value\)"),
        (lambda app, stream: stream.map_values(fetch), "async"),
        (lambda app, stream: stream.filter(bool, name="x").filter(bool, name="x"), "used twice"),
        (lambda app, stream: stream.to("no spaces"), "not a valid name"),
        (lambda app, stream: app.table("in"), "read by two sources"),
        (lambda app, stream: app.stream("in", value=str), "other options"),
        (lambda app, stream: stream.process(Totals()), "its own instance"),
        (lambda app, stream: stream.process(Totals, stores=["missing"]), "unknown store"),
        (lambda app, stream: stream.merge(numbers()[1]), "different applications"),
        (lambda app, stream: stream.group_by_key().aggregate(0, max), "initializer must be a function"),
        (lambda app, stream: [stream.group_by_key().count("x") for _ in "12"], "two different stores"),
    ],
)
def test_invalid_topologies_are_rejected(build, message):
    def build_topology():
        app, stream = numbers()
        build(app, stream)
        app.topology()

    with pytest.raises(TopologyError, match=message):
        build_topology()


def test_only_its_own_processor_writes_to_a_global_store():
    class Write(Processor):
        def process(self, record):
            self.context.store(TOTALS).put(record.key, record.value)

    app, stream = numbers()
    app.add_global_store(TOTALS, "totals", Write)
    stream.process(Write)
    with app.test() as driver:
        driver.send("totals", 1, key="k")
        with pytest.raises(TopologyError, match="read-only"):
            driver.send("in", 2, key="k")
        assert driver.table("totals") == {"k": 1}
