"""Results must not depend on the cache, on a restore, on what JSON can represent, or on other records that a handler skipped."""

import dataclasses
import math
from decimal import Decimal

import pydantic
import pytest

from odradek.streams import DeserializationError, ProcessingError, RecordError, SerializationError, Streams, Windowed, session, tumbling
from odradek.streams.errors import skip
from odradek.streams.serdes import SerdeUse, serde_for
from odradek.streams.testing.driver import TopicRecord
from tests.streams.test_task import new_task, records, values

CONTINUE = {"processing.exception.handler": "continue"}


@dataclasses.dataclass(frozen=True)
class Total:
    count: int
    lowest: float | None = None


@dataclasses.dataclass(frozen=True)
class LabeledTotal(Total):
    label: str = ""


class Range(pydantic.BaseModel):
    lowest: float | None


def store_and_read(kind, value):
    app = Streams("app")
    app.stream("in").map_values(lambda _: value).to_table("table", value=kind)
    with app.test() as driver:
        driver.send("in", b"", key="k")
        return driver.table("table")["k"]


@pytest.mark.parametrize(
    ("kind", "value", "message"),
    [
        (Total, Total(1, -math.inf), "cannot represent -inf"),
        (Range, Range(lowest=math.inf), "cannot represent inf"),
        (Total, Total(1.5), "Expected `int`"),
    ],
)
def test_a_store_rejects_a_value_that_json_would_damage(kind, value, message):
    with pytest.raises(RecordError, match=message):
        store_and_read(kind, value)


@pytest.mark.parametrize(
    ("kind", "value", "expected"),
    [
        (dict[int, int], {9: 2**70}, {9: 2**70}),
        (dict[str, Decimal], {"a": Decimal("1234567890123456789.0123456789")}, {"a": Decimal("1234567890123456789.0123456789")}),
        (list, [(1, None), Total(1)], [(1, None), Total(1)]),
        (Range, Range(lowest=None), Range(lowest=None)),
    ],
)
def test_a_store_accepts_a_value_that_json_preserves(kind, value, expected):
    assert store_and_read(kind, value) == expected


def test_equal_dict_keys_are_one_key():
    app = Streams("app")
    app.stream("in", value=dict).group_by(lambda value: value, key=dict).count().to("out")
    with app.test() as driver:
        driver.send("in", {"a": 1, "b": 2})
        driver.send("in", {"b": 2, "a": 1})
        assert driver.read_values("out") == [1, 2]


def test_a_set_in_a_key_has_the_same_bytes_in_every_process():
    assert serde_for(frozenset[str]).encoder(SerdeUse("topic", True))(frozenset("fedcba")) == b'["a","b","c","d","e","f"]'


def test_a_sink_of_unknown_type_does_not_mix_longs_and_doubles():
    app = Streams("app")
    app.stream("in", value=float).map_values(lambda value: max(0, value)).to("out")
    with app.test() as driver:
        driver.send("in", 1.5)
        with pytest.raises(SerializationError, match="value=float"):
            driver.send("in", -1.5)


def test_a_topic_function_may_take_only_the_value():
    app = Streams("app")
    app.stream("in", value=str).to(lambda value: f"out-{value}")
    with app.test() as driver:
        driver.send("in", "a")
        assert driver.read_values("out-a") == ["a"]


def test_a_skipped_record_does_not_expire_windows_before_they_are_emitted():
    app = Streams("app")
    windowed = app.stream("in", value=str).group_by_key().windowed_by(tumbling(1000, grace=0), emit="close")
    windowed.aggregate(int, lambda value, total: total + int(value)).to("out")
    with app.test(CONTINUE) as driver:
        for value, timestamp in [("5", 0), ("bad", 500_000), ("1", 500_001)]:
            driver.send("in", value, key="k", timestamp=timestamp)
        assert driver.read_values("out") == [5]


def test_a_session_survives_an_aggregate_that_cannot_be_serialized():
    app = Streams("app")
    windowed = app.stream("in", value=dict).group_by_key().windowed_by(session(10, grace=0))
    windowed.aggregate(int, lambda value, total: total + value["n"], "sums", value=int, merger=lambda first, second: first + second)
    with app.test(CONTINUE) as driver:
        for timestamp, number in enumerate([1, 0.5, 2]):
            driver.send("in", {"n": number}, key="k", timestamp=timestamp)
        assert driver.table("sums") == {Windowed("k", 0, 2): 3}


def total(grouped, convert=int):
    return grouped.aggregate(int, lambda value, total: total + convert(value), lambda value, total: total - convert(value), "total")


def everything(value):
    return "all", value


FAILING_ON_A_ROW = {
    "selector": lambda table, other: table.group_by(lambda value: ("all", int(value))),
    "mapper": lambda table, other: table.map_values(int).group_by(everything),
    "adder": lambda table, other: table.group_by(everything),
    "joiner": lambda table, other: table.join(other, lambda left, right: int(left)).group_by(everything),
    "foreign key": lambda table, other: table.join(other, lambda left, right: left, on=lambda value: int(value) and "k").group_by(
        everything
    ),
}


@pytest.mark.parametrize("name", FAILING_ON_A_ROW)
def test_a_skipped_row_does_not_take_the_next_update_with_it(name):
    app = Streams("app")
    total(FAILING_ON_A_ROW[name](app.table("in", value=str), app.table("other", value=str)))
    with app.test(CONTINUE) as driver:
        driver.send("other", "x", key="k")
        for value in ("1", "bad", "20"):
            driver.send("in", value, key="k")
        assert driver.table("total") == {"all": 20}


@pytest.mark.parametrize("optimization", ["none", "all"])
def test_a_failing_pair_does_not_end_the_other_matches_of_a_record(optimization):
    app = Streams("app", {"topology.optimization": optimization})
    stream = app.stream("in", value=str)
    stream.join(stream, lambda left, right: f"{int(left)}{int(right)}", within=10, grace=0).to("out")
    with app.test(CONTINUE) as driver:
        for timestamp, value in enumerate(["bad", "1", "2"]):
            driver.send("in", value, key="k", timestamp=timestamp)
        assert sorted(driver.read_values("out")) == ["11", "12", "21", "22"]


@pytest.mark.parametrize("scans", [False, True])
def test_an_aggregate_of_a_join_is_exact_when_both_tables_change_between_commits(scans):
    app = Streams("app")
    joined = app.table("left", "left", value=str).join(app.table("right", "right", value=str), lambda left, right: int(left) * int(right))
    total(joined.group_by(everything))
    with app.test() as driver:
        for left, right in [(b"2", b"3"), (b"5", b"7")]:
            driver.task.process("left", records(left))
            driver.task.process("right", records(right))
            if scans:
                driver.table("right")
            driver.advance(0)
            assert driver.table("total") == {"all": int(left) * int(right)}


def test_a_joiner_may_modify_the_row_of_the_other_table():
    app = Streams("app")
    joined = app.table("left", value=dict).join(app.table("right", value=dict), lambda left, right: right.update(left) or right)
    total(joined.group_by(lambda row: ("all", row["n"])))
    with app.test() as driver:
        for topic, value in [("right", {}), ("left", {"n": 1}), ("left", {"n": 5})]:
            driver.send(topic, value, key="k")
        assert driver.table("total") == {"all": 5}


def to_cents(batch):
    for value in batch:
        value["n"] *= 100
    return batch


def test_map_batches_does_not_modify_a_value_twice_when_it_searches_for_a_failing_record():
    app = Streams("app")
    app.stream("in", value=dict).map_batches(to_cents).to("out")
    task = new_task(app, on_processing_error=skip)
    task.process("in", records(b'{"n":1}', b'{"n":2}', b"{}"))
    assert values(task.take_output()) == [b'{"n":100}', b'{"n":200}']


def test_map_batches_fails_by_default_even_if_the_parts_of_the_batch_succeed():
    def flaky(batch):
        return to_cents(batch)[:1]

    app = Streams("app")
    app.stream("in", value=dict).map_batches(flaky).to("out")
    task = new_task(app)
    with pytest.raises(ProcessingError, match="1 results for 2 values"):
        task.process("in", records(b'{"n":1}', b'{"n":2}'))
    assert task.take_output() == []


def test_lookups_in_a_global_table_that_never_changes_use_bounded_memory():
    app = Streams("app")
    app.stream("in", value=str).join(app.global_table("users", "users"), lambda left, right: left, on=lambda value: value)
    with app.test({"statestore.cache.max.bytes": 10_000}) as driver:
        for number in range(500):
            driver.send("in", str(number))
        assert driver.store("users").cache_bytes() <= 10_000


def test_a_table_is_restored_from_its_source_topic_as_it_was_processed():
    """KAFKA-8037 is the malformed record."""
    app = Streams("app", {"topology.optimization": "all"})
    app.table("in", "table", key=dict, value=dict, timestamp=lambda value: value["time"])
    rows = [b'{"time": 7}', b"{", b'{"time": -1}']
    source = [TopicRecord("in", 0, offset, 1000, b'{"id": 1}', value, ()) for offset, value in enumerate(rows)]
    task = new_task(app, start=False, on_deserialization_error=skip)
    task.restore("table", source)
    assert task.stores["table"].read({"id": 1}) == ({"time": 7}, 7)
    with pytest.raises(DeserializationError):
        new_task(app).process("in", source)
