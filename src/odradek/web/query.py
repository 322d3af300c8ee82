"""Typed accessors for query parameters."""

from __future__ import annotations

import re
from typing import Final

from starlette.requests import Request

from odradek.web.refusal import HttpRefusal

_NUMBER: Final = re.compile(r"[+-]?[0-9]{1,10}", re.ASCII)
NUMBER_MAX: Final = 2**31 - 1


def flag(request: Request, name: str) -> bool:
    """Whether the parameter is `true`, ignoring case."""
    return request.query_params.get(name, "").strip().lower() == "true"


def number(request: Request, name: str, default: int) -> int:
    """Read a 32-bit integer parameter.

    Raises:
        HttpRefusal: the value is not a 32-bit integer.
    """
    text = request.query_params.get(name)
    return default if not text else whole_number(text)


def whole_number(text: str) -> int:
    """Parse a 32-bit integer from a path or query.

    Raises:
        HttpRefusal: the text is not such an integer. The status is 404, because no such resource can exist.
    """
    if _NUMBER.fullmatch(text) is None or not -NUMBER_MAX - 1 <= int(text) <= NUMBER_MAX:
        raise HttpRefusal(404, f"HTTP 404 Not Found: {text!r} is not a number")
    return int(text)
