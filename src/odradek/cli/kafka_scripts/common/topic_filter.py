"""Filters topics by `--topic` or `--include`: a regular expression for the whole name, in which a comma means "or" (`IncludeList`)."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator

from odradek.base.java.regex import compile_subscription


def chosen(names: Iterable[str], pattern: str | None) -> Iterator[str]:
    """Return the matching names, or all if `pattern` is None. Raises ValueError if the pattern is invalid."""
    if pattern is None:
        return iter(names)
    expression = topic_expression(pattern)
    return (name for name in names if expression.fullmatch(name))


def topic_expression(pattern: str) -> re.Pattern[str]:
    """Compile a topic pattern. Raises ValueError if it is invalid."""
    text = "|".join(part.strip().strip("\"'") for part in pattern.strip().split(","))
    try:
        return compile_subscription(text)
    except re.error as error:
        raise ValueError(f"{text} is an invalid regex.") from error
