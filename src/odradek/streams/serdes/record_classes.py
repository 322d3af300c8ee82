"""Takes apart and rebuilds enums, named tuples, dataclasses, msgspec structs and pydantic models, for the tagged format."""

from __future__ import annotations

import dataclasses
from enum import Enum
from typing import Any

import msgspec

from odradek.client.formats.json_format import is_pydantic_model as is_pydantic_model
from odradek.streams.errors import FatalError

_classes: dict[str, type] = {}


def is_record_class(kind: type) -> bool:
    is_named_tuple = issubclass(kind, tuple) and hasattr(kind, "_fields")
    return is_named_tuple or issubclass(kind, Enum | msgspec.Struct) or dataclasses.is_dataclass(kind) or is_pydantic_model(kind)


def class_name(kind: type, *, is_key: bool) -> str:
    """A key omits the module, because its bytes must not depend on whether the program runs as `__main__`."""
    name = f"{'' if is_key else kind.__module__}:{kind.__qualname__}"
    if _classes.get(name, kind).__module__ != kind.__module__:
        raise TypeError(f"two classes named {kind.__qualname__} are used in keys; declare the type with key=")
    _classes[name] = kind
    return name


def state_of(value: Any) -> Any:
    kind = type(value)
    if not is_record_class(kind):
        raise TypeError(f"a {kind.__name__} could not be read back; use a dataclass, or pass a Serde as key= or value=")
    if isinstance(value, Enum):
        return value.value
    if is_pydantic_model(kind):
        # An excluded field may hold something that must not be stored.
        kept = {name: getattr(value, name) for name, field in kind.model_fields.items() if not field.exclude}
        return value.__getstate__() | {"__dict__": kept, "__pydantic_fields_set__": set(kept)}
    names = [field.name for field in dataclasses.fields(kind)] if dataclasses.is_dataclass(kind) else _positional_fields(kind)
    return {name: getattr(value, name) for name in names if hasattr(value, name)} | getattr(value, "__dict__", {})


def _positional_fields(kind: Any) -> list[str]:
    return list(kind._fields if issubclass(kind, tuple) else kind.__struct_fields__)


def rebuild(name: str, state: Any) -> Any:
    """Fields that the class has gained get their defaults. The state replaces whatever `__post_init__` would compute."""
    kind: Any = _classes.get(name) or _classes.setdefault(name, _find_class(name))
    if issubclass(kind, Enum):
        return kind(state)
    if issubclass(kind, tuple | msgspec.Struct):
        fields = {field: state[field] for field in _positional_fields(kind) if field in state}
        value: Any = kind(**fields)
        for field, item in fields.items() if isinstance(value, msgspec.Struct) else ():
            msgspec.structs.force_setattr(value, field, item)
        return value
    value = object.__new__(kind)
    if is_pydantic_model(kind):
        value.__setstate__(state | {"__dict__": vars(kind.model_construct()) | state["__dict__"]})
        return value
    for each in (each for each in dataclasses.fields(kind) if each.name not in state):
        if each.default_factory is not dataclasses.MISSING:
            state[each.name] = each.default_factory()
        elif each.default is not dataclasses.MISSING:
            state[each.name] = each.default
    for field, item in state.items():
        object.__setattr__(value, field, item)
    return value


def _find_class(name: str) -> type:
    """Search the classes that the program has defined. One with a unique name may have moved to another module."""
    module, _, qualified_name = name.partition(":")
    known: dict[int, type] = {}
    waiting: list[type] = [object]
    for parent in waiting:
        subclasses: list[type] = type.__subclasses__(parent)
        children = {id(kind): kind for kind in subclasses if id(kind) not in known}
        known |= children
        waiting += children.values()
    by_module = {kind.__module__: kind for kind in known.values() if kind.__qualname__ == qualified_name and is_record_class(kind)}
    if module in by_module:
        return by_module[module]
    found = [kind for each, kind in by_module.items() if not each.startswith("odradek.")] or list(by_module.values())
    if len(found) != 1:
        raise FatalError(
            f"stored data has the class {qualified_name}, but the program defines {len(found)} classes with that name, not one"
        )
    return found[0]
