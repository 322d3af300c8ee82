"""The keys of text in a collation that its source has described. The functions raise ValueError with the remedy."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from functools import lru_cache
from typing import Final

from odradek.changes.collations.weights import WeightKeys
from odradek.changes.source_types import order_name
from odradek.sql.language.collations.known import locale_order, weight_keys
from odradek.sql.language.collations.matching import LEVEL_END

# The cache serves constants and columns with few values.
_CACHED_MAX: Final = 4_096
_CACHED_LENGTH_MAX: Final = 100


def locale_key(collation: str, text: str) -> str:
    """Equal for the texts that a nondeterministic PostgreSQL collation equates."""
    if len(text) > _CACHED_LENGTH_MAX:
        return locale_order(collation).key(text)
    return _cached_locale_key(collation, text)


@lru_cache(maxsize=_CACHED_MAX)
def _cached_locale_key(collation: str, text: str) -> str:
    return locale_order(collation).key(text)


def deterministic_key(collation: str, text: str) -> str:
    """PostgreSQL orders by their bytes the texts that the locale equates."""
    return locale_key(collation, text) + LEVEL_END + text


def prepare_keys(collation: str, texts: Sequence[str]) -> None:
    """Announce the next texts of a PostgreSQL collation. Their keys report any error."""
    with suppress(ValueError):
        locale_order(collation).prepare(texts)


def mysql_key(collation: str, text: str) -> str:
    return weight_keys(collation).key(text)


def mysql_like_key(collation: str, text: str) -> str:
    return _like_keys(collation).like_key(text)


def mysql_like_pattern(collation: str, pattern: str, escape: str) -> str:
    return _like_keys(collation).like_pattern(pattern, escape)


def _like_keys(collation: str) -> WeightKeys:
    keys = weight_keys(collation)
    if not keys.has_like:
        raise ValueError(
            f"LIKE has its own rules in the source's collation {order_name(collation)}. "
            'To match by code point, write COLLATE "C" after the text'
        )
    return keys
