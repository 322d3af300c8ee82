"""Numbers, headers and join results arrive whole, or the application reports that they do not."""

import itertools

import pytest

from odradek.streams import Materialized, Serde, Streams, StreamsError, serdes, tumbling, until_time_limit
from odradek.streams.errors import SerializationError

REPEATED = [("via", b"leeds"), ("via", None), ("via", b"york")]


@pytest.mark.parametrize(("serde", "number"), [(serdes.SHORT, 2**14), (serdes.INTEGER, 2**30), (int, 2**62), (serdes.FLOAT, 2.0**127)])
def test_sum_that_outgrows_its_declared_type_is_an_error(serde, number):
    app = Streams("app")
    app.stream("in", value=serde).group_by_key().reduce(lambda total, value: total + value)
    with app.test() as test:
        test.send("in", number, key="k")
        with pytest.raises(StreamsError, match=r"is not a \d+-bit"):
            test.send("in", number, key="k")


def test_repeated_headers_pass_through_buffers_joins_and_repartition_topics():
    app = Streams("app")
    prices = app.table("prices", Materialized("prices", history=100), value=str)
    delayed = app.stream("in", value=str).repartition().left_join(prices, lambda value, price: value, grace=1).to_table(value=str)
    names = app.table("names", value=str)
    delayed.suppress(until_time_limit(1)).join(names, lambda value, name: f"{value}:{name}", on=lambda value: value).to("out")
    with app.test() as test:
        test.send("names", "", key="v")
        for time in (10, 20, 30):
            test.send("in", "v", key=f"k{time}", timestamp=time, headers=REPEATED)
        assert [(record.value, list(record.headers)) for record in test.read("out")] == [("v:", REPEATED)]


def test_left_join_emits_no_unmatched_row_when_both_sides_arrive_within_one_commit():
    app = Streams("app")
    app.table("left", value=str).left_join(app.table("right", value=str), lambda left, right: f"{left} {right}").to("out")
    with app.test() as test:
        test.store(list(test.topology.stores)[1]).put("k", "cached", 0)
        test.send("left", "new", key="k")
        assert test.read_values("out") == ["new cached"]


def test_join_warns_when_the_other_window_has_expired(caplog):
    app = Streams("app")
    left, right = (app.stream(topic).group_by_key().windowed_by(tumbling(10, grace=0)).count() for topic in ("left", "right"))
    left.join(right, lambda first, second: first + second)
    with app.test() as test:
        test.send("right", b"", key="k", timestamp=1)
        test.send("left", b"", key="other", timestamp=1)
        assert "retention=" not in caplog.text
        test.send("right", b"", key="k", timestamp=100)
        test.send("left", b"", key="k", timestamp=1)
    assert "retention=" in caplog.text


def test_foreign_key_join_warns_of_a_left_value_that_changes_with_each_read(caplog):
    app, numbers = Streams("app"), itertools.count()
    left = app.table("left", value=str).map_values(lambda value: [value, next(numbers)])
    left.left_join(app.table("right", value=str), lambda row, name: name, on=lambda row: row[0])
    with app.test() as test:
        test.send("left", "r", key="k")
    assert "does not always serialize to the same bytes" in caplog.text


def test_number_that_json_would_turn_into_null_is_an_error():
    app = Streams("app")
    app.stream("in", value=float).map_values(lambda number: {"note": None, "squares": [number * number]}).to("out")
    with app.test() as test:
        test.send("in", 2.0)
        with pytest.raises(SerializationError, match="inf and nan"):
            test.send("in", 1e200)


@pytest.mark.parametrize("rule", ["java", "watermarks"])
def test_java_rule_warns_of_each_table_operator_that_it_makes_inexact(caplog, rule):
    app = Streams("app")
    left, right = app.table("left", value=str), app.table("right", value=str)
    left.join(right, lambda first, second: first)
    left.join(right, lambda first, second: first, on=lambda value: value)
    left.join(left.filter(lambda value: value != ""), lambda first, second: first).group_by(lambda key, value: (value, key)).count()
    with app.test({"stream.time.rule": rule}):
        assert caplog.text.count("with stream.time.rule=java") == (3 if rule == "java" else 0)


def test_foreign_key_join_warns_of_a_stored_left_value_with_an_unstable_serde(caplog):
    app, numbers = Streams("app"), itertools.count()
    left = app.table("left", "rows", value=Serde.of(lambda text: f"{text}{next(numbers)}".encode(), lambda data: chr(data[0])))
    left.left_join(app.table("right", value=str), lambda row, name: name, on=lambda row: row)
    with app.test() as test:
        test.send("left", "r", key="k")
    assert "does not always serialize to the same bytes" in caplog.text
