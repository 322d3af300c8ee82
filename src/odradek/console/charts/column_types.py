"""The SQL types that a chart can show as numbers or times, under the REST API's names or those that users know."""

from __future__ import annotations

from typing import Final

_NUMBER_PREFIXES: Final = ("INTEGER", "BIGINT", "DOUBLE", "DECIMAL", "DECFLOAT", "NUMERIC")
_TIME_PREFIXES: Final = ("DATE", "TIME")


def is_number_type(name: str) -> bool:
    return _is_scalar_of(name, _NUMBER_PREFIXES)


def is_time_type(name: str) -> bool:
    return _is_scalar_of(name, _TIME_PREFIXES)


def _is_scalar_of(name: str, prefixes: tuple[str, ...]) -> bool:
    return name.upper().startswith(prefixes) and not name.endswith("[]")
