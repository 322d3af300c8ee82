"""A drop-in `dataclass` that defers the standard library's per-class work.

For each class, the standard decorator builds field descriptions and compiles up to six generated methods, which would be nearly half of a
node's start time. Here `__eq__`, `__hash__` and `__repr__` are ordinary functions, `__init__` is compiled only for classes with many
instances, and field descriptions are built on first access. `fields`, `replace`, `asdict` and `match` work as usual, and type checkers see
the standard decorator. Rare cases, such as inheritance, are delegated to the standard library.
"""

from __future__ import annotations

import dataclasses
import sys
from collections.abc import Callable
from dataclasses import MISSING, Field
from functools import partial
from inspect import get_annotations
from operator import attrgetter
from reprlib import recursive_repr
from typing import TYPE_CHECKING, Any, Final

if TYPE_CHECKING:
    from dataclasses import dataclass
else:

    def dataclass(cls: type | None = None, /, **options: bool) -> Any:
        """Equivalent to `dataclasses.dataclass`."""
        return (lambda later: _made(later, options)) if cls is None else _made(cls, options)


__all__ = ("dataclass",)

# Compiling an `__init__` takes as long as creating this many instances without it.
OBJECTS_UNCOMPILED_MAX: Final = 12
# Classes with any other option are delegated to the standard library.
_OPTIONS: Final = frozenset({"frozen", "slots", "kw_only", "eq"})
_OWN_NAMES: Final = frozenset(
    {"__init__", "__repr__", "__eq__", "__hash__", "__setattr__", "__delattr__", "__getstate__", "__setstate__", "__slots__"}
    | {"__match_args__", "__replace__"}
)
_REQUIRED: Final[Any] = dataclasses.field()

# Field descriptions by name. Fields without a default share one object.
_Fields = dict[str, Any]


def _made(cls: type, options: dict[str, bool]) -> type:
    is_usual = options.keys() <= _OPTIONS and _OWN_NAMES.isdisjoint(cls.__dict__)
    fields = _fields_of(cls) if is_usual and cls.__bases__ == (object,) else None
    if fields is None:
        return dataclasses.dataclass(**options)(cls)
    added = _methods(fields, options)
    declared = {name: cls.__dict__[name] for name in get_annotations(cls) if name in cls.__dict__}
    for name in ("__dataclass_fields__", "__dataclass_params__"):
        added[name] = _LaterDescription(declared, options)
    if options.get("slots", False):
        kept = {name: value for name, value in cls.__dict__.items() if name not in fields and name not in ("__dict__", "__weakref__")}
        return type(cls)(cls.__name__, cls.__bases__, {**kept, **added, "__slots__": tuple(fields), "__qualname__": cls.__qualname__})
    for name, value in added.items():
        setattr(cls, name, value)
        if isinstance(value, _Later):
            value.__set_name__(cls, name)
    for name, value in declared.items():
        if isinstance(value, Field) and value.default is MISSING:
            delattr(cls, name)
        elif isinstance(value, Field):
            setattr(cls, name, value.default)
    return cls


def _fields_of(cls: type) -> _Fields | None:
    """Return the fields, or None if one is unusual or invalid and must be left to the standard library."""
    fields: _Fields = {}
    for name, kind in get_annotations(cls).items():
        text = str(kind)
        if "InitVar" in text or "KW_ONLY" in text:
            return None
        if text.startswith(("ClassVar", "typing.ClassVar")):
            continue
        declared = cls.__dict__.get(name, _REQUIRED)
        fields[name] = declared if isinstance(declared, Field) else dataclasses.field(default=declared)
        if type(fields[name].default).__hash__ is None or fields[name].kw_only is not MISSING:
            return None
    return fields


def _methods(fields: _Fields, options: dict[str, bool]) -> dict[str, object]:
    shown = [name for name, field in fields.items() if field.repr]
    compared = _values_of([name for name, field in fields.items() if field.compare])
    positional = () if options.get("kw_only", False) else tuple(name for name, field in fields.items() if field.init)

    def __repr__(self: object) -> str:
        return f"{type(self).__qualname__}({', '.join([f'{name}={getattr(self, name)!r}' for name in shown])})"

    def __eq__(self: object, other: object) -> bool:
        if other is self:
            return True
        return compared(self) == compared(other) if other.__class__ is self.__class__ else NotImplemented

    methods: dict[str, object] = {
        "__init__": _LaterInit(fields, positional, options),
        "__repr__": recursive_repr()(__repr__),
        "__match_args__": positional,
        # For `copy.replace`.
        "__replace__": dataclasses.replace,
    }
    if options.get("eq", True):
        hashed = _values_of([name for name, field in fields.items() if (field.compare if field.hash is None else field.hash)])
        methods |= {"__eq__": __eq__, "__hash__": (lambda self: hash(hashed(self))) if options.get("frozen", False) else None}
    if options.get("frozen", False):
        methods |= {"__setattr__": _set_unless_frozen, "__delattr__": _delete_unless_frozen}
        if options.get("slots", False):
            # `copy` and `pickle` cannot otherwise set the fields of a frozen instance.
            methods |= {"__getstate__": _state_of, "__setstate__": _set_state}
    return methods


def _values_of(names: list[str]) -> Callable[[object], object]:
    """Return a getter that always yields a tuple, so that identical objects compare equal."""
    if len(names) > 1:
        return attrgetter(*names)
    return lambda self: tuple([getattr(self, name) for name in names])


def _is_frozen(instance: Any, name: str) -> bool:
    """Whether `name` is read-only. A plain subclass of a frozen dataclass may set its own attributes."""
    return "__dataclass_fields__" in type(instance).__dict__ or name in instance.__dataclass_fields__


def _set_unless_frozen(self: object, name: str, value: object) -> None:
    if _is_frozen(self, name):
        raise dataclasses.FrozenInstanceError(f"cannot assign to field {name!r}")
    object.__setattr__(self, name, value)


def _delete_unless_frozen(self: object, name: str) -> None:
    if _is_frozen(self, name):
        raise dataclasses.FrozenInstanceError(f"cannot delete field {name!r}")
    object.__delattr__(self, name)


def _state_of(self: Any) -> list[object]:
    return [getattr(self, field.name) for field in dataclasses.fields(self)]


def _set_state(self: Any, state: list[object]) -> None:
    for field, value in zip(dataclasses.fields(self), state, strict=True):
        object.__setattr__(self, field.name, value)


class _Later:
    """A class attribute that replaces itself on first use. It is safe for two threads to do so."""

    __slots__ = ("_cls", "_name")

    def __set_name__(self, cls: Any, name: str) -> None:
        self._cls = cls
        self._name = name


class _LaterDescription(_Later):
    """Lazy dataclass metadata. The first access applies the standard decorator to a twin class and copies the result."""

    __slots__ = ("_declared", "_options")

    def __init__(self, declared: dict[str, object], options: dict[str, bool]) -> None:
        self._declared = declared
        self._options = options

    def __get__(self, instance: object, owner: type) -> object:
        cls = self._cls
        # Without a docstring, the standard library generates one from the signature and imports extra modules to do so.
        namespace = {**self._declared, "__annotations__": get_annotations(cls), "__module__": cls.__module__, "__doc__": cls.__name__}
        describe = dataclasses.dataclass(init=False, repr=False, eq=False, kw_only=self._options.get("kw_only", False))
        twin: Any = describe(type(cls.__name__, (), namespace))
        parameters = twin.__dataclass_params__
        parameters.init = parameters.repr = True
        parameters.eq = self._options.get("eq", True)
        parameters.frozen = self._options.get("frozen", False)
        cls.__dataclass_fields__, cls.__dataclass_params__ = twin.__dataclass_fields__, parameters
        return getattr(twin, self._name)


class _LaterInit(_Later):
    """An interpreted `__init__`. A compiled one replaces it after a few instances, or when it is accessed on the class."""

    __slots__ = ("_accepted", "_fields", "_objects_count", "_options", "_positional", "_required")

    def __init__(self, fields: _Fields, positional: tuple[str, ...], options: dict[str, bool]) -> None:
        self._fields = fields
        self._positional = positional
        self._options = options
        self._objects_count = 0

    def __get__(self, instance: object, owner: type) -> object:
        if self._objects_count == 0:
            self._accepted = {name for name, field in self._fields.items() if field.init}
            self._required = {
                name for name in self._accepted if self._fields[name].default is self._fields[name].default_factory is MISSING
            }
        self._objects_count += 1
        if instance is not None and self._objects_count <= OBJECTS_UNCOMPILED_MAX:
            return partial(self._fill, instance)
        return self._compiled().__get__(instance, owner)

    def _fill(self, instance: Any, /, *arguments: object, **keywords: object) -> None:
        given = dict(zip(self._positional, arguments, strict=False), **keywords)
        if len(given) != len(arguments) + len(keywords) or not self._required <= given.keys() <= self._accepted:
            # Let Python report the invalid call.
            self._compiled()(instance, *arguments, **keywords)
            return
        for name, field in self._fields.items():
            value = given.get(name, MISSING)
            if value is MISSING:
                value = field.default if field.default_factory is MISSING else field.default_factory()
            if value is not MISSING:
                object.__setattr__(instance, name, value)
        if hasattr(self._cls, "__post_init__"):
            instance.__post_init__()

    def _compiled(self) -> Any:
        self._cls.__init__ = init = _compiled_init(self._cls, self._fields, self._options)
        return init


def _compiled_init(cls: type, fields: _Fields, options: dict[str, bool]) -> Any:
    known: dict[str, object] = {"_missing": MISSING, "_set": object.__setattr__}
    parameters: list[str] = []
    lines: list[str] = []
    for name, field in fields.items():
        if field.default_factory is not MISSING:
            known[f"_new_{name}"] = field.default_factory
            value = f"_new_{name}() if {name} is _missing else {name}" if field.init else f"_new_{name}()"
            default = "=_missing"
        elif field.default is not MISSING:
            known[f"_default_{name}"] = field.default
            value = name if field.init else f"_default_{name}"
            default = f"=_default_{name}"
        else:
            value = name if field.init else ""
            default = ""
        if field.init:
            parameters.append(name + default)
        if not value:
            continue
        if not options.get("frozen", False):
            lines.append(f"self.{name} = {value}")
        elif options.get("slots", False):
            # A slot's own setter is faster than `object.__setattr__`, which has to look it up.
            known[f"_set_{name}"] = cls.__dict__[name].__set__
            lines.append(f"_set_{name}(self, {value})")
        else:
            lines.append(f"_set(self, {name!r}, {value})")
    if hasattr(cls, "__post_init__"):
        lines.append("self.__post_init__()")
    head = ["self", "*"] if parameters and options.get("kw_only", False) else ["self"]
    body = "\n  ".join(lines or ["pass"])
    source = f"def make({', '.join(known)}):\n def __init__({', '.join([*head, *parameters])}):\n  {body}\n return __init__"
    found: dict[str, Any] = {}
    # Use the module's globals, so that names in the annotations can be resolved.
    exec(source, vars(sys.modules[cls.__module__]), found)
    init = found["make"](**known)
    init.__qualname__ = f"{cls.__qualname__}.__init__"
    annotations = get_annotations(cls)
    init.__annotations__ = {**{name: annotations[name] for name, field in fields.items() if field.init}, "return": None}
    return init
