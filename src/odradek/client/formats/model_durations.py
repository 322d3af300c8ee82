"""Writes the durations of pydantic models in days. pydantic writes 365 days as `P1Y`, which SQL and Java read as a calendar year."""

from __future__ import annotations

import re
import sys
from collections.abc import Callable, Iterator
from datetime import timedelta
from typing import Any, Final

from odradek.client.formats.json_format import parts_of
from odradek.values.typed_text import parse_duration, without_years

_YEARS: Final = re.compile(rb"P\d+Y")
_DURATION_WITH_YEARS: Final = re.compile(rb'(?<=[:,\[]")-?P\d{1,9}Y[0-9DTHMS.]*(?="[,\]}])')
_MICROSECOND: Final = timedelta(microseconds=1)


def with_durations_in_days(encode: Callable[[Any], bytes]) -> Callable[[Any], bytes]:
    """Use this only for values, because the bytes of a key determine its partition."""
    if "pydantic" not in sys.modules:
        return encode

    def encode_in_days(value: Any) -> bytes:
        data = encode(value)
        return data if _YEARS.search(data) is None else _in_days(data, value)

    return encode_in_days


def _in_days(data: bytes, value: Any) -> bytes:
    leaves = list(_leaves(value))
    durations_us = {leaf // _MICROSECOND for leaf in leaves if isinstance(leaf, timedelta)}
    texts = {leaf for leaf in leaves if isinstance(leaf, str)}

    def replacement(found: re.Match[bytes]) -> bytes:
        text = found[0].decode()
        rewritten: str = without_years(text)
        # A string field that looks like a duration must stay as it is.
        if rewritten == text or parse_duration(text) not in durations_us or any(text in other for other in texts):
            return found[0]
        return rewritten.encode()

    return _DURATION_WITH_YEARS.sub(replacement, data)


def _leaves(value: Any) -> Iterator[Any]:
    if isinstance(value, str | timedelta):
        yield value
        return
    for part in parts_of(value):
        yield from _leaves(part)
