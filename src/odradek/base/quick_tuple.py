"""`NamedTuple` of `typing`, without its look at the annotations.

`typing` has Python compile each annotation, and keeps the result for nobody: half of the time that such a class takes. Here annotations
stay text, which `get_type_hints` resolves as ever, and type checkers see the class of `typing`. It is for the modules that a node imports
when it starts; compiled ones have no annotations in text, and take that of `typing`.
"""

from __future__ import annotations

from collections import namedtuple
from typing import TYPE_CHECKING, Any

__all__ = ("NamedTuple",)


class _Maker(type):
    def __new__(cls, name: str, bases: tuple[type, ...], namespace: dict[str, Any]) -> Any:
        if not bases:
            return super().__new__(cls, name, bases, namespace)
        if bases != (NamedTuple,) or "__annotations__" not in namespace:
            raise TypeError(f"{name} needs typing.NamedTuple: it has other bases, or no annotations in text")
        fields = list(namespace["__annotations__"])
        defaults = [namespace[field] for field in fields if field in namespace]
        if any(field in namespace for field in fields[: len(fields) - len(defaults)]):
            raise TypeError(f"{name} has a field without a default behind one with a default")
        make: Any = namedtuple
        made = make(name, fields, defaults=defaults, module=namespace["__module__"])
        for key, value in namespace.items():
            if key not in fields:
                setattr(made, key, value)
        return made


if TYPE_CHECKING:
    from typing import NamedTuple
else:

    class NamedTuple(metaclass=_Maker):
        """As `typing.NamedTuple`."""
