"""What the comparison with Java cannot show: restoration, error handling, mutation, bounded state and argument checks."""

import json
import struct
from dataclasses import dataclass

import mmh3
import pytest

from odradek.streams import Materialized, ProcessingError, Streams, TopologyError
from odradek.streams.processors.node import TaskEnvironment
from odradek.streams.processors.task import Task
from odradek.streams.stores.backend import MemoryBackend
from odradek.streams.testing.driver import TopicRecord

SKIP_ERRORS = {"processing.exception.handler": "continue"}


def pair(left, right):
    return f"{left}+{right}"


def picky(left, right):
    if left == "bad":
        raise ValueError("no")
    return pair(left, right)


def new_app(settings=None):
    return Streams("app", settings, default_key=str, default_value=str)


def windowed(how="left_join", joiner=pair, **window):
    app = new_app()
    getattr(app.stream("left"), how)(app.stream("right"), joiner, **(window or {"within": 10, "grace": 0})).to("out")
    return app


def with_grace(joiner=pair):
    app = new_app()
    app.stream("left").left_join(app.table("right", Materialized("rows", history=100)), joiner, grace=10).to("out")
    return app


def by_foreign_key():
    app = new_app()
    app.table("left").join(app.table("right"), pair, on=lambda value: value[0]).to("out")
    return app


def send(driver, *records):
    for topic, key, value, timestamp in records:
        driver.send(topic, value, key=key, timestamp=timestamp)


def restored(app, driver):
    """A new driver whose stores hold only what the changelogs of `driver` contain."""
    successor = app.test()
    for name in successor.task.stores:
        successor.task.restore(name, driver.read_raw(app.topology().changelog_topic(name)))
    successor.task.start()
    return successor


@pytest.mark.parametrize(
    ("app", "before", "after", "expected"),
    [
        (
            windowed("outer_join"),
            [("left", "a", "1", 5), ("left", "a", "2", 5), ("left", "b", "3", 6), ("right", "c", "4", 7)],
            [("left", "a", "5", 5), ("right", "a", "6", 8), ("left", "z", "7", 50)],
            ["1+6", "2+6", "5+6", "3+None", "None+4"],
        ),
        (
            with_grace(),
            [("right", "a", "old", 1), ("right", "a", "new", 20), ("left", "a", "1", 15), ("left", "a", "2", 21)],
            [("left", "a", "3", 15), ("left", "z", "4", 40)],
            ["1+old", "3+old", "2+new"],
        ),
        (
            by_foreign_key(),
            [("left", "k1", "a1", 0), ("left", "k2", "a2", 0), ("left", "k3", "a3", 0), ("left", "k2", "b2", 0)],
            [("right", "a", "A", 1)],
            ["a1+A", "a3+A"],
        ),
    ],
    ids=["stream-stream", "grace", "foreign-key"],
)
def test_a_join_continues_from_its_changelogs(app, before, after, expected):
    first = app.test()
    send(first, *before)
    second = restored(app, first)
    send(second, *after)
    assert second.read_values("out") == expected


def test_join_stores_continue_from_their_backends():
    topology, backends = windowed("join").topology(), {}
    environment = TaskEnvironment(now_ms=lambda: 0, open_backend=lambda spec: backends.setdefault(spec.name, MemoryBackend()))
    for topic, value in (("left", b"1"), ("left", b"2"), ("right", b"3")):
        task = Task(topology, topology.sub_topologies()[0], 0, environment)
        task.start()
        task.process(topic, [TopicRecord(topic, 0, 0, 5, b"a", value, ())])
        task.flush()
    assert [record[3] for record in task.take_output() if record[0] == "out"] == [b"1+3", b"2+3"]


@pytest.mark.parametrize("app", [windowed(joiner=picky), with_grace(picky)], ids=["stream-stream", "grace"])
def test_a_waiting_record_that_fails_takes_no_others_with_it(app):
    records = [("left", "a", "bad", 1), ("left", "b", "good", 2), ("left", "c", "next", 30), ("left", "d", "last", 60)]
    driver = app.test(SKIP_ERRORS)
    send(driver, *records)
    assert (driver.read_values("out"), driver.dropped) == (["good+None", "next+None"], {"processing-error": 1})
    with pytest.raises(ProcessingError, match="JOIN"):
        send(app.test(), *records)


def test_a_left_join_with_grace_passes_a_null_key():
    driver = with_grace().test()
    send(driver, ("left", None, "1", 5))
    assert driver.read_values("out") == ["1+None"]


def test_a_joiner_that_modifies_its_arguments_does_not_change_the_state():
    def collect(left, right):
        left["seen"].append(right["id"])
        right["seen"].append(left["id"])
        return [left["seen"], right["seen"]]

    app = Streams("app")
    app.stream("left", value=dict).join(app.stream("right", value=dict), collect, within=10, grace=0).to("out", value=list)
    driver = app.test()
    for number, topic in enumerate(["left", "right", "right", "left"]):
        driver.send(topic, {"id": number, "seen": []}, key="a")
    assert driver.read_values("out") == [[[1], [0]], [[2], [0]], [[1], [3]], [[1, 2], [3]]]


@dataclass
class Order:
    customer: str
    total: int


@dataclass
class Bill:
    name: str
    total: int


def test_a_foreign_key_join_accepts_the_hash_of_another_serializer():
    def bill(order: Order, name: str) -> Bill:
        return Bill(name, order.total)

    app = Streams("app")
    orders = app.table("orders", "orders", value=Order)
    orders.join(app.table("customers", value=str), bill, "bills", on=lambda order: order.customer, name="fk")
    driver = app.test()
    written = json.dumps({"total": 3, "customer": "c"}, indent=1).encode()
    subscription = b"\1\3" + struct.pack(">QQ", *mmh3.hash64(written, 104729, signed=False)) + b"o" + bytes(4)
    driver.task.restore("orders", [TopicRecord("", 0, 0, 0, b"o", written, ())])
    driver.task.restore("fk-subscription-store", [TopicRecord("", 0, 0, 0, b"\0\0\0\1co", subscription, ())])
    driver.send("customers", "Ada", key="c")
    assert driver.table("bills") == {"o": Bill("Ada", 3)}


def test_a_response_returns_to_the_partition_of_its_subscription():
    topology = by_foreign_key().topology()
    environment = TaskEnvironment(now_ms=lambda: 0, partition_count=lambda topic: 8, cache_bytes_max=0)
    left, right = (Task(topology, part, partition, environment) for part, partition in zip(topology.sub_topologies(), (5, 2), strict=True))
    left.start()
    right.start()
    left.process("left", [TopicRecord("left", 5, 0, 0, b"k", b"a1", ())])
    [(topic, _, key, value, *_)] = [record for record in left.take_output() if "REGISTRATION" in record[0]]
    right.process(topic, [TopicRecord(topic, 2, 0, 0, key, value, ())])
    right.process("right", [TopicRecord("right", 2, 0, 0, b"a", b"A", ())])
    assert [record[1:3] for record in right.take_output() if "RESPONSE" in record[0]] == [(5, b"k")]


@pytest.mark.parametrize("app", [windowed("outer_join"), with_grace()], ids=["stream-stream", "grace"])
def test_old_records_leave_the_stores(app):
    driver = app.test()
    for number in range(600):
        send(driver, ("left", f"l{number}", "v", number * 5000), ("right", "same", "v", number * 5000))
        send(driver, ("right", f"r{number}", "v", number * 5000), ("right", f"r{number}", None, number * 5000 + 1))
    assert max(len(store._backend.scan(b"", None, 10_000)) for store in driver.task.stores.values()) < 60


def test_a_versioned_store_answers_as_of_reads():
    app = new_app()
    app.table("rows", Materialized("rows", history=100))
    driver = app.test()
    send(
        driver, ("rows", "a", "1", 110), ("rows", "a", "3", 130), ("rows", "a", None, 120), ("rows", "b", "x", 200), ("rows", "a", "0", 99)
    )
    assert driver.dropped == {"late": 1}
    for store in (driver.store("rows"), restored(app, driver).store("rows")):
        assert [store.get("a", time) for time in (99, 109, 110, 119, 120, 130, None)] == [None, None, "1", "1", None, "3", "3"]
        assert store.versions("a") == [("1", 110, 120), ("3", 130, None)]
        assert list(store.items()) == [("a", "3"), ("b", "x")]
        assert list(store.serialized_range(b"a", b"b")) == [(b"a", b"3")]


def test_a_rejected_version_stays_out_of_the_compacted_changelog():
    app = new_app()
    app.table("rows", Materialized("rows", history=10))
    driver = app.test()
    send(driver, ("rows", "a", "current", 100), ("rows", "a", "late", 1))
    assert [record.value for record in driver.read_raw("app-rows-changelog")] == [b"current"]


def test_describing_a_topology_does_not_change_its_optimization():
    def describe(is_described_early):
        app = new_app({"topology.optimization": "all"})
        rekeyed = app.stream("in").select_key(lambda value: value).filter(bool)
        rekeyed.group_by_key().count()
        if is_described_early:
            app.describe()
        rekeyed.group_by_key().count()
        return app.describe()

    assert describe(True) == describe(False)
    assert describe(True).count("Sub-topology") == 2


@pytest.mark.parametrize(
    ("build", "message"),
    [
        (lambda app: app.stream("a").join(app.stream("b"), pair, within=5), "needs within= .* and grace="),
        (lambda app: app.stream("a").join(app.stream("b"), pair, before=-5, after=2, grace=0), "window is empty"),
        (lambda app: app.stream("a").join(app.table("b"), pair, within=5), "no argument 'within'"),
        (lambda app: app.stream("a").join(app.table("b"), pair, grace=5), "needs a versioned table"),
        (lambda app: app.stream("a").join(app.table("b", Materialized("b", history=4)), pair, grace=5), "at least that much history"),
        (lambda app: app.stream("a").outer_join(app.table("b"), pair), "needs another stream"),
        (lambda app: app.stream("a").join(app.global_table("b"), pair), "needs on="),
        (lambda app: app.stream("a").join(new_app().table("b"), pair), "different applications"),
        (lambda app: app.table("a").join(app.stream("b"), pair), "only join another table"),
        (lambda app: app.table("a").outer_join(app.table("b"), pair, on=str), "no outer join by a foreign key"),
        (lambda app: app.settings.update({"topology.optimization": "all,none"}), "topology.optimization must be"),
    ],
)
def test_an_invalid_join_is_explained(build, message):
    def build_and_describe(app):
        build(app)
        app.describe()

    with pytest.raises(TopologyError, match=message):
        build_and_describe(new_app())
