"""Classes that the quick decorator makes, beside those of the standard library from the same source."""

from __future__ import annotations

import copy
import dataclasses
import inspect
import pickle
import sys
from collections.abc import Callable
from dataclasses import InitVar, field
from typing import Any, ClassVar, get_type_hints

import pytest

from odradek.base import quick_dataclass

OPTIONS: list[dict[str, bool]] = [
    {},
    {"slots": True},
    {"frozen": True},
    {"frozen": True, "slots": True},
    {"frozen": True, "slots": True, "kw_only": True},
    {"frozen": True, "eq": False},
    {"slots": True, "kw_only": True, "eq": False},
]


def both(make: Callable[[Any], type]) -> tuple[type, type]:
    """The class by each decorator, which `make` is given."""
    quick, usual = make(quick_dataclass.dataclass), make(dataclasses.dataclass)
    assert quick.__dict__.keys() - {"__doc__"} >= usual.__dict__.keys() - {"__doc__", "__annotations__"}
    return quick, usual


def point(options: dict[str, bool]) -> Callable[[Any], type]:
    def make(decorator: Any) -> type:
        @decorator(**options)
        class Point:
            x: int
            y: int = 2
            tags: list[str] = field(default_factory=list)
            hidden: int = field(default=3, repr=False, compare=False)
            made: int = field(default=4, init=False)
            count: ClassVar[int] = 5

        return Point

    return make


def outcome(action: Callable[[], object]) -> object:
    """What comes of `action`, or the error without the names of classes."""
    try:
        return action()
    except Exception as error:
        return type(error), str(error)


@pytest.mark.parametrize("options", OPTIONS, ids=str)
def test_objects_behave_as_those_of_the_standard_library(options: dict[str, bool]) -> None:
    def behaviour(cls: Any) -> list[object]:
        one, other = cls(x=1), cls(x=1, y=2, tags=[], hidden=9)
        actions: list[Callable[[], object]] = [
            lambda: repr(one),
            lambda: (one == other, one == cls(x=2), one == 1, one != other),
            lambda: len({dataclasses.replace(one, tags=()), dataclasses.replace(other, tags=())}),
            lambda: dataclasses.asdict(dataclasses.replace(one, y=7)),
            lambda: [(one.x, each.name, each.kw_only) for each in dataclasses.fields(one)],
            lambda: copy.deepcopy(one) == one,
            lambda: setattr(one, "x", 8),
            lambda: delattr(one, "x"),
            lambda: cls(),
            lambda: repr(cls(1, 2)).rpartition("Point(")[2],
            lambda: str(inspect.signature(cls)).replace("<factory>", "..."),
            lambda: cls.__match_args__,
            lambda: (cls.made, cls.count) if not options.get("slots") else cls.count,
        ]
        return [outcome(action) for action in actions]

    quick, usual = both(point(options))
    seen, expected = behaviour(quick), behaviour(usual)
    # Python has no name for the place of a value that is made anew each time.
    signatures = seen.pop(10), expected.pop(10)
    assert seen == expected
    assert [len(str(signature).split(",")) for signature in signatures] == [5 if options.get("kw_only") else 4] * 2


CALLS: list[tuple[tuple[object, ...], dict[str, object]]] = [
    ((1,), {}),
    ((1, 7, ["a"], 8), {}),
    ((), {"x": 1, "tags": ["a"]}),
    ((), {}),
    ((), {"y": 1}),
    ((1,), {"x": 1}),
    ((1, 2, [], 3, 4), {}),
    ((), {"x": 1, "made": 2}),
    ((), {"x": 1, "unknown": 2}),
]


@pytest.mark.parametrize("options", OPTIONS, ids=str)
@pytest.mark.parametrize("is_compiled", [False, True])
def test_first_and_later_objects_take_and_refuse_the_same_arguments(options: dict[str, bool], is_compiled: bool) -> None:
    def made(cls: Any, arguments: tuple[object, ...], keywords: dict[str, object]) -> object:
        assert not is_compiled or inspect.isfunction(cls.__init__)
        return outcome(lambda: dataclasses.astuple(cls(*arguments, **keywords)))

    for call in CALLS:
        quick, usual = both(point(options))
        assert made(quick, *call) == made(usual, *call), call


@pytest.mark.parametrize("options", [options for options in OPTIONS if "frozen" in options], ids=str)
def test_ordinary_class_that_extends_a_frozen_one_has_attributes_of_its_own(options: dict[str, bool]) -> None:
    child = type("Child", (point(options)(quick_dataclass.dataclass),), {})(x=1)

    child.own = 2

    assert child.own == 2
    with pytest.raises(dataclasses.FrozenInstanceError):
        child.x = 2


@quick_dataclass.dataclass(frozen=True, slots=True)
class Kept:
    """A class that `pickle` can find."""

    name: str
    size: int = 0


def test_frozen_object_with_slots_survives_pickling() -> None:
    assert pickle.loads(pickle.dumps(Kept("a", 3))) == Kept("a", 3)
    assert get_type_hints(Kept.__init__) == {"name": str, "size": int, "return": type(None)}
    assert Kept.__doc__ == "A class that `pickle` can find."


def test_last_step_of_a_class_is_taken_after_its_fields_are_set() -> None:
    @quick_dataclass.dataclass(slots=True)
    class Range:
        first: int
        last: int

        def __post_init__(self) -> None:
            if self.last < self.first:
                raise ValueError("backwards")

    with pytest.raises(ValueError, match="backwards"):
        Range(2, 1)


def test_what_is_seldom_used_is_left_to_the_standard_library() -> None:
    @quick_dataclass.dataclass(frozen=True)
    class Base:
        x: int

    @quick_dataclass.dataclass(frozen=True)
    class Derived(Base):
        y: int

    @dataclasses.dataclass(frozen=True)
    class Other(Base):
        y: int

    @quick_dataclass.dataclass
    class Doubled:
        x: InitVar[int]
        y: int = 0

        def __post_init__(self, x: int) -> None:
            self.y = 2 * x

    @quick_dataclass.dataclass(order=True)
    class Ordered:
        x: int

    assert (Derived(1, 2), Other(1, 2).y, Doubled(2).y, Ordered(1) < Ordered(2)) == (Derived(1, y=2), 2, 4, True)


def test_nothing_is_compiled_before_there_are_many_objects() -> None:
    compiled: list[str] = []

    def on_event(event: str, arguments: tuple[object, ...]) -> None:
        if event == "compile" and is_listening:
            compiled.append(str(arguments[0]))

    is_listening = False
    sys.addaudithook(on_event)
    is_listening = True
    cls = point({"frozen": True, "slots": True})(quick_dataclass.dataclass)
    few = [cls(number) for number in range(quick_dataclass.OBJECTS_UNCOMPILED_MAX)]
    assert compiled == []
    assert [cls(number) for number in range(len(few))] == few
    is_listening = False
    assert len(compiled) == 1
