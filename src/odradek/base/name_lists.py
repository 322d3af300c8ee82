"""Lists names in a message without letting a long list take it over."""

from __future__ import annotations

from collections.abc import Sequence


def abbreviated(names: Sequence[str], shown_max: int) -> str:
    """The first names and a count of the others, such as `a, b and 3 more`."""
    shown = ", ".join(names[:shown_max])
    hidden_count = len(names) - shown_max
    return f"{shown} and {hidden_count} more" if hidden_count > 0 else shown


def counted(count: int, noun: str, plural: str | None = None) -> str:
    return f"{count:,} {noun if count == 1 else plural or noun + 's'}"
