"""JSON has no decimal type, so the JSON rows of a frame with decimal columns name them in a header.

Its value has the scale of each, such as `{"amount":2,"lines":{"net":4}}`. Lists do not add a level.
The values of a class with `Decimal` fields have it too, with `true` for a field that declares no scale.
"""

from __future__ import annotations

import json
from collections.abc import Iterable, Sequence
from contextlib import suppress
from typing import Any, Final

from odradek.values.model import Field, Type
from odradek.values.typed_text import parse_decimal

DECIMALS_HEADER: Final = "__odradek.decimals"
PRECISION: Final = 38
ANY_SCALE: Final = True


def parse_headers(values: Iterable[bytes | None]) -> list[Any]:
    """Anyone can write a header, so invalid ones are skipped."""
    found = []
    for value in filter(None, set(values)):
        with suppress(ValueError, RecursionError):
            found.append(json.loads(value))
    return found


def of_field(headers: Sequence[Any], name: str) -> list[Any]:
    return [one[name] for one in headers if isinstance(one, dict) and name in one]


def with_decimals(inferred: Type, headers: Sequence[Any]) -> Type:
    """Replace the parts of a type that the parsed headers name. The largest scale wins."""
    if not headers:
        return inferred
    if inferred.kind == "list":
        return Type("list", parts=(with_decimals(inferred.item, headers),))
    if inferred.kind == "struct":
        fields = [Field(one.name, with_decimals(one.type, of_field(headers, one.name))) for one in inferred.fields]
        return Type("struct", fields=fields, properties=inferred.properties)
    return declared_decimal(headers) or inferred


def declared_decimal(headers: Sequence[Any]) -> Type | None:
    """Return the decimal type of one field, if its parts of the headers name one."""
    if any(one is ANY_SCALE for one in headers):
        return Type("decimal", properties={DECIMALS_HEADER: True})
    scales = [one for one in headers if type(one) is int and 0 <= one <= PRECISION]
    return Type("decimal", precision=PRECISION, scale=max(scales), properties={DECIMALS_HEADER: True}) if scales else None


def fitted(scales: Any, value: Any) -> Any:
    """Return the part of a parsed header that is true of a JSON value, or None. A number with more digits gets `ANY_SCALE`."""
    if value is None:
        return scales
    if isinstance(value, list):
        parts = [fitted(scales, item) for item in value]
        return next((part for part in parts if part != scales or type(part) is not type(scales)), scales)
    if isinstance(scales, dict) and isinstance(value, dict):
        fields = {name: fitted(scale, value[name]) for name, scale in scales.items() if name in value}
        return {name: scale for name, scale in fields.items() if scale is not None} or None
    if not isinstance(scales, int) or type(value) not in (str, int):
        return None
    try:
        exponent = int(parse_decimal(value).as_tuple().exponent)
    except ValueError:
        return None
    return scales if -exponent <= scales else ANY_SCALE
