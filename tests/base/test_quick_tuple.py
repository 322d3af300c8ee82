"""Classes of the quick `NamedTuple`, beside those of `typing` from the same source."""

from __future__ import annotations

import pickle
import typing
from typing import Any

import pytest

from odradek.base import quick_tuple


def place_of(base: Any) -> Any:
    class Place(base):  # type: ignore[misc]  # the base is what is compared
        """Where somebody listens."""

        host: str
        port: int = 9092

        def __str__(self) -> str:
            return f"{self.host}:{self.port}"

        @property
        def is_usual(self) -> bool:
            return self.port == 9092

    return Place


class Kept(quick_tuple.NamedTuple):
    name: str


def test_objects_behave_as_those_of_typing() -> None:
    def behaviour(cls: Any) -> list[object]:
        one = cls("a")
        of_class = [cls.__bases__, cls.__doc__, cls.__module__, cls._fields, cls._field_defaults, typing.get_type_hints(cls)]
        return [*of_class, repr(one), str(one), one.is_usual, one._replace(port=1), one._asdict(), hash(one), hasattr(one, "__dict__")]

    assert behaviour(place_of(quick_tuple.NamedTuple)) == behaviour(place_of(typing.NamedTuple))


def test_object_survives_pickling() -> None:
    assert type(pickle.loads(pickle.dumps(Kept("a")))) is Kept


def test_default_cannot_slip_to_a_later_field() -> None:
    with pytest.raises(TypeError, match="without a default after"):

        class Wrong(quick_tuple.NamedTuple):
            port: int = 9092
            host: str  # type: ignore[misc]  # the mistake that has to be refused


def test_class_with_another_base_is_sent_to_typing() -> None:
    with pytest.raises(TypeError, match=r"needs typing\.NamedTuple"):

        class Wrong(quick_tuple.NamedTuple, typing.Generic[typing.AnyStr]):
            name: typing.AnyStr
