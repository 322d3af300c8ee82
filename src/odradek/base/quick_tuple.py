"""A drop-in `typing.NamedTuple` that does not process the annotations.

`typing` compiles each annotation without using the result, which takes half of the class creation time. Here annotations stay strings,
`get_type_hints` resolves them as usual, and type checkers see the standard class. Use it in modules that a node imports at startup.
Compiled modules have no string annotations and must use `typing.NamedTuple`.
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
            raise TypeError(f"{name} needs typing.NamedTuple: it has other bases, or no string annotations")
        fields = list(namespace["__annotations__"])
        defaults = [namespace[field] for field in fields if field in namespace]
        if any(field in namespace for field in fields[: len(fields) - len(defaults)]):
            raise TypeError(f"{name} has a field without a default after one with a default")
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
        """Equivalent to `typing.NamedTuple`."""
