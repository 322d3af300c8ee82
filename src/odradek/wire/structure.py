"""The base class of generated messages: equality and `repr` based on `__slots__`.

The classes are not dataclasses, because that decorator compiles its methods at every start, which takes a tenth of a second for four
hundred classes. The generated `__init__` is ordinary source and is loaded from the bytecode cache.
"""

from __future__ import annotations

from typing import Any, ClassVar

# The sentinel for parameters that need a fresh default value. It is typed Any because it replaces lists and structs of every type.
FRESH: Any = object()


class Structure:
    """A mutable value with named fields."""

    __slots__: ClassVar[tuple[str, ...]] = ()
    __hash__ = None  # type: ignore[assignment]

    def __eq__(self, other: object) -> bool:
        if type(other) is not type(self):
            return NotImplemented
        for name in self.__slots__:  # noqa: SIM110  # encoders compare each tagged structure with its default, and a generator is slower
            if getattr(self, name) != getattr(other, name):
                return False
        return True

    def __repr__(self) -> str:
        fields = ", ".join(f"{name}={getattr(self, name)!r}" for name in self.__slots__)
        return f"{type(self).__name__}({fields})"


def fields_of(structure: Structure) -> dict[str, object]:
    """Every field's value by name, in the order of the schema."""
    return {name: getattr(structure, name) for name in structure.__slots__}
