"""Constructors for settings tables: one per Kafka type, which ties it to the Python type of the value.

The defaults are Kafka's most common choices: medium importance, read-only, not internal, and any value of the type. A setting takes effect
unless `effect` specifies otherwise. Topic and group settings that default to a broker setting use `inherited` and specify only what
differs.
"""

from __future__ import annotations

from typing import Any, TypedDict, TypeVar, Unpack

from odradek.config.setting import DynamicScope, Effect, Importance, Setting, Synonym
from odradek.config.validators import Between, Elements, Validator
from odradek.config.value_text import SettingType

HIGH = Importance.HIGH
LOW = Importance.LOW
PER_BROKER = DynamicScope.PER_BROKER
CLUSTER_WIDE = DynamicScope.CLUSTER_WIDE
INERT = Effect.INERT
REFUSED = Effect.REFUSED
_MEDIUM = Importance.MEDIUM
_READ_ONLY = DynamicScope.READ_ONLY
_ACTS = Effect.ACTS

MINUTE_MS = 60_000
HOUR_MS = 60 * MINUTE_MS

T = TypeVar("T")

_ANY_ELEMENTS = Elements()
_ANY_ELEMENTS_OR_NONE = Elements(is_empty_allowed=False, is_null_allowed=True)


class Options(TypedDict, total=False):
    """The optional attributes of a setting. `minimum` and `maximum` are shorthand for a `Between` validator."""

    importance: Importance
    scope: DynamicScope
    effect: Effect
    validator: Validator | None
    minimum: float
    maximum: float
    internal: bool
    required: bool
    synonyms: tuple[Synonym, ...]


# `Any` is confined to this module: one function builds rows of all types, and each constructor below narrows the type.
def _row(name: str, type_: SettingType, default: Any, doc: str, options: Options) -> Setting[Any]:
    return Setting(
        name,
        type_,
        default,
        doc,
        options.get("importance", _MEDIUM),
        options.get("scope", _READ_ONLY),
        options.get("effect", _ACTS),
        _validator(name, options),
        options.get("internal", False),
        options.get("required", False),
        options.get("synonyms", ()),
    )


def _validator(name: str, options: Options) -> Validator | None:
    validator = options.get("validator")
    if "minimum" not in options and "maximum" not in options:
        return validator
    assert validator is None, f"{name} has a range and a validator"
    return Between(options.get("minimum"), options.get("maximum"))


def inherited(name: str, broker: Setting[T | None], doc: str = "", **options: Unpack[Options]) -> Setting[T]:
    """Declare a topic or group setting that defaults to the value of `broker` and has the same effect."""
    synonyms = (Synonym(broker), *broker.synonyms)
    last = synonyms[-1]
    default: Any = last.setting.default
    options.setdefault("effect", broker.effect)
    if "minimum" not in options:
        options["validator"] = broker.validator
    return _row(
        name, broker.type, default if last.factor == 1 else default * last.factor, doc or broker.doc, {**options, "synonyms": synonyms}
    )


def boolean(name: str, default: bool, doc: str, **options: Unpack[Options]) -> Setting[bool]:
    return _row(name, SettingType.BOOLEAN, default, doc, options)


def integer(name: str, default: int, doc: str, **options: Unpack[Options]) -> Setting[int]:
    return _row(name, SettingType.INT, default, doc, options)


def optional_integer(name: str, doc: str, **options: Unpack[Options]) -> Setting[int | None]:
    return _row(name, SettingType.INT, None, doc, options)


def short(name: str, default: int, doc: str, **options: Unpack[Options]) -> Setting[int]:
    return _row(name, SettingType.SHORT, default, doc, options)


def long(name: str, default: int, doc: str, **options: Unpack[Options]) -> Setting[int]:
    return _row(name, SettingType.LONG, default, doc, options)


def optional_long(name: str, doc: str, **options: Unpack[Options]) -> Setting[int | None]:
    return _row(name, SettingType.LONG, None, doc, options)


def double(name: str, default: float, doc: str, **options: Unpack[Options]) -> Setting[float]:
    return _row(name, SettingType.DOUBLE, default, doc, options)


def string(name: str, default: str, doc: str, **options: Unpack[Options]) -> Setting[str]:
    return _row(name, SettingType.STRING, default, doc, options)


def optional_string(name: str, doc: str, **options: Unpack[Options]) -> Setting[str | None]:
    return _row(name, SettingType.STRING, None, doc, options)


def class_name(name: str, default: str | None, doc: str, **options: Unpack[Options]) -> Setting[str | None]:
    return _row(name, SettingType.CLASS, default, doc, options)


def password(name: str, doc: str, **options: Unpack[Options]) -> Setting[str | None]:
    return _row(name, SettingType.PASSWORD, None, doc, options)


def listing(name: str, default: tuple[str, ...], doc: str, **options: Unpack[Options]) -> Setting[tuple[str, ...]]:
    """Declare a list setting that always has a value, which may be empty."""
    options.setdefault("validator", _ANY_ELEMENTS)
    return _row(name, SettingType.LIST, default, doc, options)


def optional_listing(name: str, doc: str, **options: Unpack[Options]) -> Setting[tuple[str, ...] | None]:
    """Declare a list setting that may be unset but not empty."""
    options.setdefault("validator", _ANY_ELEMENTS_OR_NONE)
    return _row(name, SettingType.LIST, None, doc, options)
