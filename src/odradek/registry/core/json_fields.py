"""Typed accessors for JSON fields. Null counts as absent, and a field of the wrong type is rejected with its name."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from odradek.base.json_value import JsonObject, JsonValue
from odradek.registry.core.refusal import Code, Refusal


def wrong(name: str, wanted: str, value: JsonValue) -> Refusal:
    return Refusal(Code.BAD_REQUEST, f"the field {name!r} must be {wanted}, not {type(value).__name__}")


def text(data: JsonObject, name: str) -> str | None:
    """Read a string. Numbers and booleans are converted to strings, as Java clients expect."""
    value = data.get(name)
    if value is None or isinstance(value, str):
        return value
    if isinstance(value, bool):
        return "true" if value else "false"
    if isinstance(value, int | float):
        return str(value)
    raise wrong(name, "a string", value)


def whole(data: JsonObject, name: str) -> int | None:
    value = data.get(name)
    if type(value) is int and 0 <= value < 2**31:
        return value
    if isinstance(value, str) and value.isascii() and value.lstrip("-").isdigit():
        value = int(value)
    if value is None or (isinstance(value, int) and not isinstance(value, bool) and abs(value) < 2**31):
        return value
    raise wrong(name, "a 32-bit integer", value)


def truth(data: JsonObject, name: str) -> bool | None:
    value = data.get(name)
    if isinstance(value, str) and value.lower() in ("true", "false"):
        value = value.lower() == "true"
    if value is None or isinstance(value, bool):
        return value
    raise wrong(name, "true or false", value)


def objects(data: JsonObject, name: str) -> list[JsonObject]:
    """Read a list of objects, which is empty if the field is absent."""
    value = data.get(name)
    if value is None:
        return []
    if not isinstance(value, list):
        raise wrong(name, "a list", value)
    found: list[JsonObject] = []
    for one in value:
        if not isinstance(one, dict):
            raise wrong(name, "a list of objects", value)
        found.append(one)
    return found


def inner(data: JsonObject, name: str) -> JsonObject | None:
    value = data.get(name)
    if value is None or isinstance(value, dict):
        return value
    raise wrong(name, "an object", value)


def texts(data: JsonObject, name: str) -> tuple[str, ...]:
    """Read a list of strings, which is empty if the field is absent."""
    value = data.get(name)
    if value is None:
        return ()
    if not isinstance(value, list):
        raise wrong(name, "a list of strings", value)
    return tuple(str(one) for one in value if one is not None)


def text_by_name(data: JsonObject, name: str) -> dict[str, str]:
    """Read a map of strings, which is empty if the field is absent."""
    return {key: found for key in inner(data, name) or {} if (found := text(inner(data, name) or {}, key)) is not None}


def without_empty(pairs: Mapping[str, object] | Sequence[tuple[str, object]]) -> JsonObject:
    """Omit null and empty values, as responses and records do, because strict clients fail on them."""
    given = pairs.items() if isinstance(pairs, Mapping) else pairs
    kept: dict[str, object] = {name: value for name, value in given if value is not None and value not in ((), [], {})}
    return kept  # type: ignore[return-value]
