"""The order of a PostgreSQL locale: the first available implementation that sorts the samples as the source has."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import suppress
from typing import final

from odradek.changes.collations.sample_order import SampleOrder
from odradek.changes.source_types import ICU_SUFFIX
from odradek.sql.language.collations.glibc import GlibcKeys, bundled_keys
from odradek.sql.language.collations.glibc_files import installed_table
from odradek.sql.language.collations.matching import Keys, Match, match_order


@final
class LocaleOrder:
    """It raises ValueError with the remedy if no implementation matches. So do the methods, for a character whose order differs."""

    def __init__(self, name: str, order: SampleOrder) -> None:
        self._name = name
        match = _best_match(name, order)
        if match is None:
            raise ValueError(f"this server has no locale with the same order. {self._remedy}")
        self._keys, self._differing, self.checksum = match

    def key(self, text: str) -> str:
        """Equal for the texts that the locale equates."""
        self._check(text)
        return self._keys.key(text)

    def prepare(self, texts: Sequence[str]) -> None:
        """Make `key` fast for these texts."""
        if self._keys.prefers_batches:
            self._keys.keys(texts)

    def _check(self, text: str) -> None:
        if self._differing and not self._differing.isdisjoint(text):
            character = min(self._differing.intersection(text))
            raise ValueError(
                f"the source's collation {self._name} sorts the character U+{ord(character):04X} differently than this server's version "
                f'of ICU. {self._remedy}, or write COLLATE "C" to sort by code point'
            )

    @property
    def _remedy(self) -> str:
        if self._name.endswith(ICU_SUFFIX):
            return "Install the database's version of the ICU library on each SQL server and restart it"
        return f"Install the locale {self._name} on each SQL server, or copy it from the database's host into LOCPATH, and restart it"


def _best_match(name: str, order: SampleOrder) -> Match | None:
    is_icu = name.endswith(ICU_SUFFIX)
    partial_matches = []
    for keys in _icu_keys(name.removesuffix(ICU_SUFFIX)) if is_icu else _glibc_keys(name):
        match = match_order(keys, order)
        if match is not None and not match.differing:
            return match
        # Only for ICU do the samples have every character.
        if match is not None and is_icu:
            partial_matches.append(match)
    return min(partial_matches, key=lambda match: len(match.differing), default=None)


def _glibc_keys(locale: str) -> Iterator[Keys]:
    yield bundled_keys()
    if (table := installed_table(locale)) is not None:
        with suppress(ValueError):
            yield GlibcKeys(table)


def _icu_keys(locale: str) -> Iterator[Keys]:
    # It imports Arrow, which most users of this package do not need.
    from odradek.sql.language.collations.icu import DuckDbKeys, library_keys

    yield from library_keys(locale)
    with suppress(ValueError):
        yield DuckDbKeys(locale)
