"""Python's values in stores and repartition topics, the detection of common bugs, and the ready-made aggregations."""

import enum
import math
from collections import Counter, OrderedDict, defaultdict, deque
from dataclasses import dataclass
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from fractions import Fraction
from uuid import UUID, uuid4
from zoneinfo import ZoneInfo

import numpy
import pytest

from odradek.streams import DeserializationError, Processor, RecordError, Streams, StreamsError, Windowed, aggregations, session
from odradek.streams.serdes import SerdeUse, record_classes
from odradek.streams.serdes.inference import UNKNOWN, WIDENING_LONG
from odradek.streams.serdes.tagged import decode_tagged, encode_tagged
from tests.streams.test_state_integrity import LabeledTotal, Range, Total, store_and_read


class Level(enum.IntEnum):
    HIGH = 1


@dataclass(frozen=True, slots=True)
class Location:
    x: Decimal


VALUES = [
    *(Decimal("1.10"), Fraction(1, 3), 1j, 2**80, math.inf, math.nan, b"\xc1", bytearray(b"a"), UUID(int=1), date(2026, 1, 2), time(1, 2)),
    *(
        datetime(2026, 10, 25, 2, 30, fold=1, tzinfo=ZoneInfo("Europe/Berlin")),
        timedelta(-1, 2, 3),
        (),
        (1, [2, (3,)]),
        {1},
        frozenset("a"),
    ),
    *({7: 1, (1, 2): None}, Counter("aab"), OrderedDict(b=1, a=2), defaultdict(list, a=[1]), deque([1], 3), ["tuple", [1]], Level.HIGH),
    *(numpy.float64(1.5), numpy.int32(3), numpy.bool_(True), numpy.datetime64("2026-01-02"), Location(Decimal(1)), Windowed("k", 0, 1)),
    Range(lowest=math.inf),
]


def results(build, values, settings=None):
    app, seen = Streams("app"), []
    build(app.stream("in", value=int).map_values(lambda index: values[index])).foreach(lambda value: seen.append(value))
    with app.test(settings, partitions=2) as driver:
        for index in range(len(values)):
            driver.send("in", index, key="k", timestamp=index)
    return seen


@pytest.mark.parametrize("value", VALUES, ids=repr)
def test_a_value_comes_back_with_its_type(value):
    found = results(lambda stream: stream.repartition().to_table("table").to_stream(), [value, {"field": [value]}])
    assert (repr(found), type(found[0])) == (repr([value, {"field": [value]}]), type(value))
    assert repr(store_and_read(dict, {"field": value})) == repr({"field": value})


def test_a_subclass_and_a_default_factory_survive():
    assert store_and_read(Total, LabeledTotal(1, label="x")) == LabeledTotal(1, label="x")
    assert store_and_read(None, defaultdict(lambda: [0, 0]))["new"] == [0, 0]


def test_an_unsupported_value_is_rejected():
    with pytest.raises(RecordError, match="pass a Serde"):
        store_and_read(None, [object()])


def test_a_new_process_finds_a_stored_class_and_nothing_else(monkeypatch):
    data = encode_tagged(Location(Decimal(1)))
    monkeypatch.setattr(record_classes, "_classes", {})
    assert decode_tagged(data) == Location(Decimal(1))
    with pytest.raises(StreamsError, match="defines 0 classes"):
        decode_tagged(b'\xc1["object","pathlib:PosixPath",["dict",[]]]')


def test_an_input_topic_cannot_use_the_tagged_format():
    app = Streams("app")
    app.stream("in", value=dict).to("out")
    with app.test() as driver, pytest.raises(DeserializationError):
        driver.send_raw("in", encode_tagged({1: 2}))


def test_released_keys_and_values_keep_their_bytes():
    key, value = SerdeUse("topic", True), SerdeUse("topic", False)
    assert (UNKNOWN.encoder(key)("ä"), UNKNOWN.encoder(value)({"a": [1.0, None]})) == ("ä".encode(), b'{"a":[1.0,null]}')
    assert WIDENING_LONG.decoder(value)(b"\xc1" + bytes(7)) == -63 << 56
    assert WIDENING_LONG.encoder(value)(3) == (3).to_bytes(8)


def test_equal_keys_form_one_group():
    keys = [7, "7", 7, Decimal("1.50"), Decimal("1.5"), {"a": 1, "b": 2}, {"b": 2, "a": 1}]
    assert results(lambda stream: stream.group_by(lambda key: key).count().to_stream(), keys) == [1, 1, 2, 1, 2, 1, 2]


@pytest.mark.parametrize("number", [0.12345, Decimal("9.50"), 2**63])
def test_a_sum_may_start_at_zero(number):
    def build(stream):
        return stream.group_by_key().aggregate(lambda: 0, lambda value, total: total + value).to_stream()

    assert results(build, [number, number], {"processing.exception.handler": "continue"}) == [number, 2 * number]


def test_branches_and_initial_values_are_not_shared():
    shared = []

    def build(stream):
        stream.foreach(lambda value: value["tags"].clear())
        grouped = stream.group_by(lambda value: value["tags"][0])
        return grouped.aggregate(lambda: shared, lambda value, seen: seen.__iadd__(value["tags"])).to_stream()

    assert results(build, [{"tags": ["a"]}, {"tags": ["b"]}]) == [["a"], ["b"]]


async def save(*_):
    pass


def processing(**methods):
    return lambda stream: stream.process(type("Custom", (Processor,), {"process": lambda self, record: None, **methods}))


@pytest.mark.parametrize(
    "build",
    [
        processing(process=save),
        processing(init=save),
        processing(init=lambda self, context: context.schedule(1, save)),
        processing(process=lambda self, record: (yield)),
        lambda stream: stream.peek(lambda value: save()),
        lambda stream: stream.filter(lambda value: (each for each in value)),
        lambda stream: stream.split().branch(lambda value: save()),
    ],
)
def test_code_that_would_never_run_fails_despite_a_handler(build):
    with pytest.raises(StreamsError, match=r"test_python_values.py:\d+.* would never run"):
        results(build, ["a"], {"processing.exception.handler": "continue"})


@pytest.mark.parametrize(
    ("build", "message"),
    [
        (lambda stream: stream.map_values(lambda value: None), "missing return"),
        (lambda stream: stream.group_by_key().aggregate(list, lambda value, seen: seen.append(value)).to_stream(), "missing return"),
        (lambda stream: stream.flat_map_values(lambda value: value), "return a list"),
        (lambda stream: stream.map(lambda value: value), "unpacked as a"),
        (processing(process=lambda self, record: record.value), "which is ignored"),
    ],
)
def test_a_probable_bug_is_logged_once_with_its_line(build, message, caplog):
    results(build, ["ab"] * 5)
    (line,) = caplog.messages
    assert message in line
    assert "test_python_values.py:" in line


def test_ready_made_aggregations_follow_event_time_and_merge_sessions():
    expected = {"sum": 12, "mean": 4, "min": 1, "max": 6, "first": 5, "last": 1, "collect": [5, 6, 1]}
    app = Streams("app")
    grouped = app.stream("in", value=dict).group_by_key()
    grouped.windowed_by(session(10, grace=50)).summarize("all", **{name: getattr(aggregations, name)("n") for name in (*expected, "count")})
    for name in expected:
        getattr(grouped, name)(lambda value: value["n"], name).to(f"{name}-out")
    with app.test() as driver:
        for number, timestamp in [(1, 20), (None, 0), (5, 0), (6, 10)]:
            driver.send("in", {"n": number}, key="k", timestamp=timestamp)
        assert driver.table("all") == {Windowed("k", 0, 20): expected | {"count": 3}}
        assert {name: driver.table(name)["k"] for name in expected} == expected
        assert {name: driver.read_values(f"{name}-out")[-1] for name in expected} == expected


@pytest.mark.parametrize(("advance", "expected"), [(None, [[0, 1], [2, 3]]), (1, [[0, 1], [1, 2], [2, 3], [3, 4]])])
def test_a_count_window_is_emitted_when_it_is_full(advance, expected):
    assert results(lambda stream: stream.group_by(lambda _: "all").count_windows(2, advance=advance), range(5)) == expected


def test_duplicates_within_the_time_are_dropped():
    assert results(lambda stream: stream.deduplicate(2, grace=0, by=lambda value: value), "abaab") == list("abab")
    assert results(lambda stream: stream.flat_map_values(list).deduplicate(0, grace=0, by=str), ["aba"]) == ["a", "b"]
    assert results(lambda stream: stream.select_key(str.lower).deduplicate(9, grace=0), "aAbB") == ["a", "b"]


def test_an_expired_record_passes_deduplication_and_is_not_counted_as_dropped():
    app = Streams("app")
    app.stream("in", value=int).deduplicate(10, grace=0).to("out")
    with app.test() as driver:
        for timestamp in (1_000, 1):
            driver.send("in", timestamp, key="k", timestamp=timestamp)
        assert (driver.read_values("out"), dict(driver.dropped)) == ([1_000, 1], {})


@pytest.mark.parametrize(
    ("name", "values", "expected"),
    [
        ("sum", [numpy.True_] * 3, 3),
        ("mean", [numpy.uint8(200)] * 2, 200.0),
        *((name, values, math.nan) for name in ("min", "max") for values in ([1, math.nan], [math.nan, 1])),
    ],
)
def test_aggregations_of_numpy_scalars_and_nan(name, values, expected):
    assert repr(results(lambda stream: getattr(stream.group_by_key(), name)().to_stream(), values)[-1]) == repr(expected)


def test_a_selector_can_take_the_key():
    assert results(lambda stream: stream.group_by_key().sum(lambda key, value: len(key) + value).to_stream(), [1, 2]) == [2, 5]


def test_a_default_factory_that_varies_is_rejected():
    with pytest.raises(RecordError, match="uuid4 returns a different value"):
        store_and_read(None, defaultdict(uuid4))


def test_branches_do_not_share_a_numpy_array():
    def build(stream):
        stream.foreach(lambda array: array.fill(0))
        return stream.map_values(lambda array: array.tolist())

    assert results(build, [numpy.array([1, 2])]) == [[1, 2]]


def test_numpy_and_enum_keys_join_the_group_of_their_value():
    keys = [1, numpy.int64(1), Level.HIGH, "a", enum.StrEnum("Letter", "A").A, numpy.str_("a"), (1,), (numpy.int8(1),)]
    assert results(lambda stream: stream.group_by(lambda key: key).count().to_stream(), keys) == [1, 2, 3, 1, 2, 3, 1, 2]
