"""Declares the functions and operators of the standard dialect, with PostgreSQL's type names.

A declaration such as `text, int? -> text[]` is the notation of `signatures` without parameter names.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from functools import partial
from typing import Any, Final

from odradek.sql.language.dialect import Dialect
from odradek.sql.language.functions.signatures import CallSite, FunctionKind, Library

CATEGORY: Final = "STANDARD"
scalars: Final = Library(CATEGORY)
revised_scalars: Final = Library(CATEGORY)
latest_scalars: Final = Library(CATEGORY)
aggregates: Final = Library(CATEGORY, FunctionKind.AGGREGATE)
revised_aggregates: Final = Library(CATEGORY, FunctionKind.AGGREGATE)
_BASES: Final = {
    "bool": "BOOLEAN",
    "float": "DOUBLE",
    "numeric": "DECFLOAT",
    "text": "STRING",
    "bytea": "BYTES",
    "time": "TIME_US",
    "timestamp": "TIMESTAMP_US",
    "timestamptz": "TIMESTAMP_TZ",
}


def define(names: str, declaration: str, implementation: Callable[..., Any], library: Library = scalars, **options: Any) -> None:
    """Add overloads to each of the space-separated names. The options are those of `Library.declare`."""
    text = re.sub(r"[a-z]+", lambda word: _BASES.get(word[0], word[0].upper()), declaration)
    text = re.sub(r"([\w|]+)\[\]", r"ARRAY<\1>", text)
    text = re.sub(r"(?<=[\w>])(?=[?!.]*(,| ->))", " value", text)
    for name in names.upper().split():
        library.declare(name, text, description="As in PostgreSQL.", is_addition=True, **options)(implementation)


def revise(names: str, declaration: str, implementation: Callable[..., Any], **options: Any) -> None:
    """Add or replace overloads in the second revision. It is released, like the first, so new ones belong in `latest_scalars`."""
    define(names, declaration, implementation, revised_scalars, **options)


def define_zoned(names: str, declaration: str, implementation: Callable[..., Any], library: Library = scalars) -> None:
    """The implementation receives the session's time zone as `zone`."""
    define(names, declaration, lambda site: partial(implementation, zone=Dialect.of(site.settings).zone), library, is_factory=True)


def define_formatted(names: str, declaration: str, formatter: Callable[..., Any], combine: Callable[..., Any], **options: Any) -> None:
    """The implementation receives each argument as text, or None."""

    def factory(site: CallSite) -> Callable[..., Any]:
        writers = [formatter(one, Dialect.of(site.settings).zone) for one in site.types]
        return lambda *values: combine(*(None if one is None else write(one) for write, one in zip(writers, values, strict=True)))

    define(names, declaration, factory, is_factory=True, accepts_null=True, **options)
