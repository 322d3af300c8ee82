"""Serdes that follow from types and annotations."""

import dataclasses
import uuid
from typing import Annotated, NamedTuple

import msgspec
import pydantic
import pytest

from odradek.streams import ProcessingError, RecordError, Streams, TopologyError, Windowed, serdes
from odradek.streams.serdes import SerdeUse, serde_for
from odradek.streams.serdes.change import ChangeSerde

USE = SerdeUse("topic", False)


@dataclasses.dataclass(frozen=True)
class Point:
    x: int
    tags: tuple[str, ...] = ()


@dataclasses.dataclass(frozen=True)
class Basket:
    items: list[str]


class Struct(msgspec.Struct):
    x: int


class Model(pydantic.BaseModel):
    x: int = pydantic.Field(alias="X")


class Pair(NamedTuple):
    x: int
    y: float


@pytest.mark.parametrize(
    ("kind", "value", "data", "is_immutable"),
    [
        (str, "é", b"\xc3\xa9", False),
        (bytes, b"\0", b"\0", False),
        (int, -2, b"\xff" * 7 + b"\xfe", True),
        (serdes.INTEGER, 258, b"\0\0\1\2", True),
        (float, 1.5, b"\x3f\xf8" + bytes(6), True),
        (bool, True, b"\1", True),
        (uuid.UUID, uuid.UUID(int=1), b"00000000-0000-0000-0000-000000000001", True),
        (serdes.json(int), 42, b"42", True),
        (dict, {"a": [1]}, b'{"a":[1]}', False),
        (Point, Point(1, ("a",)), b'{"x":1,"tags":["a"]}', True),
        (Basket, Basket(["a"]), b'{"items":["a"]}', False),
        (Struct, Struct(1), b'{"x":1}', False),
        (Model, Model(X=1), b'{"X":1}', False),
        (list[Model], [Model(X=1)], b'[{"X":1}]', False),
        (Pair, Pair(1, 2.0), b"[1,2.0]", True),
        (serdes.time_windowed(str, 10), Windowed("k", 1, 11), b"k" + (1).to_bytes(8), False),
        (serdes.session_windowed(str), Windowed("k", 1, 2), b"k" + (2).to_bytes(8) + (1).to_bytes(8), False),
        (ChangeSerde(serdes.STRING), ("n" * 64, "o", True), b"\x80\1" + b"n" * 64 + b"o\2", False),
    ],
)
def test_formats(kind, value, data, is_immutable):
    serde = serde_for(kind)
    assert (serde.encoder(USE)(value), serde.decoder(USE)(data), serde.is_immutable) == (data, value, is_immutable)


def test_return_annotations_carry_types_through_repartition_topics_and_stores():
    def points(text: str) -> list[tuple[int, Point]]:
        return [(len(text), Point(len(text)))]

    app = Streams("app")
    app.stream("in", value=str).flat_map(points).group_by_key().reduce(lambda first, second: Point(first.x + second.x), "sums")
    with app.test() as driver:
        driver.send("in", "ab")
        driver.send("in", "cd")
        assert driver.table("sums") == {2: Point(4)}


@pytest.mark.parametrize(
    ("mapper", "message"), [(lambda text: (object(), "v"), "pass a Serde"), (lambda text: ("k", object()), "pass a Serde")]
)
def test_an_unknown_type_that_would_not_be_read_back_is_rejected(mapper, message):
    app = Streams("app")
    app.stream("in", value=str).map(mapper).group_by_key().count()
    with app.test() as driver, pytest.raises(RecordError, match=message):
        driver.send("in", "x")


def test_a_sink_writes_an_unknown_type_by_its_class():
    app = Streams("app")
    app.stream("in", value=str).flat_map_values(lambda text: [text, 1, Point(1)]).to("out")
    with app.test() as driver:
        driver.send("in", "x")
        assert [record.value for record in driver.read_raw("out")] == [b"x", (1).to_bytes(8), b'{"x":1,"tags":[]}']


def test_a_float_sum_that_is_declared_as_int_fails_instead_of_being_truncated():
    app = Streams("app")
    app.stream("in", value=float).group_by_key().aggregate(lambda: 0, lambda value, total: total + value, value=int)
    with app.test() as driver, pytest.raises(ProcessingError, match=r"1\.5 is not a 64-bit integer"):
        driver.send("in", 1.5, key="k")


def test_a_type_without_a_serde_is_rejected_when_the_topology_is_built():
    with pytest.raises(TopologyError, match="no serde for"):
        Streams("app").stream("in", value=complex)


class Flat(msgspec.Struct):
    count: int
    mean: float


@pytest.mark.parametrize("value", [Flat("1", 1.0), Flat(True, 1.0), Flat(1.5, 1.0), Flat(None, 1.0), Flat(1, float("inf"))])
def test_a_struct_of_scalars_is_rejected_if_json_would_not_read_it_back(value):
    encode = serde_for(Flat).encoder(USE)
    assert encode(Flat(2**70, 0.1)) == b'{"count":1180591620717411303424,"mean":0.1}'
    with pytest.raises(ValueError, match="could not be read back"):
        encode(value)


def test_a_struct_that_breaks_its_constraint_is_rejected():
    positive = msgspec.defstruct("Positive", [("count", Annotated[int, msgspec.Meta(gt=0)])])
    with pytest.raises(ValueError, match="could not be read back"):
        serde_for(positive).encoder(USE)(positive(0))
