"""Converts the options of an element to and from one message, so that `(limits).upper = 5` equals `(limits) = {upper: 5}`.

In the message, extensions have their full names in brackets, as in Protobuf's text format.
"""

from __future__ import annotations

from collections.abc import Iterable

from odradek.schema.protobuf.elements import Aggregate, Option, Value, Values, listed
from odradek.schema.protobuf.names import Names


def options_as_message(options: Iterable[Option], names: Names, scope: str) -> Aggregate:
    """Merges the options into one message. An unknown extension keeps its name as written."""
    message: dict[str, Value] = {}
    for option in options:
        path = [_full_name(part, names, scope) for part in option.path]
        value = _full_names_inside(option.value, names, scope)
        _put(message, path, value)
    return Aggregate(tuple(message.items()))


def options_from_message(message: Aggregate) -> tuple[Option, ...]:
    """One option for each value."""
    return tuple(
        Option((f"({name[1:-1]})" if name.startswith("[") else name,), each) for name, value in message.fields for each in listed(value)
    )


def _put(message: dict[str, Value], path: list[str], value: Value) -> None:
    name, *rest = path
    before = message.get(name)
    if rest:
        # Set one field of a message that may already have others.
        inner = dict(before.fields) if isinstance(before, Aggregate) else {}
        _put(inner, rest, value)
        message[name] = Aggregate(tuple(inner.items()))
    elif before is None:
        message[name] = value
    else:
        message[name] = Values(listed(before) + listed(value))


def _full_name(part: str, names: Names, scope: str) -> str:
    if part[0] not in "([":
        return part
    extension = names.find_extension(part[1:-1], scope)
    return f"[{extension.full_name if extension else part[1:-1]}]"


def _full_names_inside(value: Value, names: Names, scope: str) -> Value:
    if isinstance(value, Values):
        return Values(tuple(_full_names_inside(each, names, scope) for each in value.values))
    if isinstance(value, Aggregate):
        return Aggregate(tuple((_full_name(name, names, scope), _full_names_inside(each, names, scope)) for name, each in value.fields))
    return value
