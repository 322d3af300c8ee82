"""The functions that only casts and the binder's table of source types need."""

from __future__ import annotations

import math
from collections.abc import Callable
from decimal import Decimal
from functools import partial
from typing import Any, Final

from odradek.changes.source_types import parse_source_type
from odradek.sql.language.functions.source.behaviors import behavior_of
from odradek.sql.language.functions.standard.library import define, latest_scalars
from odradek.sql.language.functions.standard.source_values import PREFIX
from odradek.sql.language.syntax.expressions import TRUNCATE_EACH

# PostgreSQL prints a real without an exponent in this range of exponents.
_PLAIN_EXPONENTS: Final = range(-4, 6)


def _real_text(number: float) -> str:
    """The argument is the double that prints like the real."""
    if not math.isfinite(number):
        return str(Decimal(number))
    digits = Decimal(repr(number)).normalize()
    if digits.adjusted() in _PLAIN_EXPONENTS:
        return f"{digits:f}"
    return f"{digits.scaleb(-digits.adjusted()):f}e{digits.adjusted():+03}"


def _as_inet(network: str) -> str:
    """Unlike a cidr, an inet does not print the netmask of a single host."""
    return network.removesuffix("/128" if ":" in network else "/32")


def _unpadded(text: str) -> str:
    if text.endswith(" "):
        raise ValueError("a char is compared with a value that ends with a space. Cast that value to text or to varchar")
    return text


def _extreme(choose: Callable[..., str | None], values: list[str | None], type_text: str) -> str | None:
    """As in PostgreSQL, the first of several equal values wins."""
    key = behavior_of(parse_source_type(type_text)).sort_key
    if key is None:
        raise ValueError(f"the type {type_text[:100]} has no sort key")
    return choose((value for value in values if value is not None), key=key, default=None)


def _each(function: Callable[[Any], str], values: list[Any]) -> list[str | None]:
    return [None if value is None else function(value) for value in values]


def _truncate_each(values: list[str | None], length: int) -> list[str | None]:
    return _each(lambda text: text[:length], values)


def _host(address: str) -> str:
    return address.partition("/")[0]


define(TRUNCATE_EACH, "text[], int -> text[]", _truncate_each, latest_scalars)
define("host", "text -> text", _host, latest_scalars)
define(f"{PREFIX}real_text", "float -> text", _real_text)
define(f"{PREFIX}real_text", "float[] -> text[]", partial(_each, _real_text))
define(f"{PREFIX}as_inet", "text -> text", _as_inet)
define(f"{PREFIX}as_inet", "text[] -> text[]", partial(_each, _as_inet))
define(f"{PREFIX}unpadded", "text -> text", _unpadded)
define(f"{PREFIX}unpadded", "text[] -> text[]", partial(_each, _unpadded))
define(f"{PREFIX}greatest", "text[], text -> text", partial(_extreme, max))
define(f"{PREFIX}least", "text[], text -> text", partial(_extreme, min))
