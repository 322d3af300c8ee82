"""Sort keys in the order of glibc's `strcoll`, with which PostgreSQL compares text. Views store them, so they must not change.

`strxfrm` cannot provide them, because `strcoll` has two faults at a level that reads digits and punctuation backward. It visits the last
element of such a run, and then counts the others from the start of any weightless elements before the run, such as Chinese characters.
If a forward element follows the run, it also omits one. The keys have both faults.
"""

from __future__ import annotations

import lzma
import re
from collections.abc import Sequence
from functools import cache
from importlib import resources
from typing import Final, final

import msgspec

from odradek.changes.collations.contractions import SPARE_SYMBOL, Contractions, character_class, key_character
from odradek.sql.language.collations.matching import LEVEL_END

BUNDLED_FILE: Final = "iso14651.json.xz"
# At a level with positions, these follow the weights in this order.
_IGNORED: Final = "\U0010fffe"
_CONTINUED: Final = "\U0010ffff"
_WEIGHT_OFFSET: Final = 2


class TableLevel(msgspec.Struct, frozen=True):
    """By element: the ranks of its weights, and a `b` or `f` for its direction. With positions, the ignored elements count too."""

    weights: list[list[int]]
    directions: str
    has_positions: bool


class Table(msgspec.Struct, frozen=True):
    """The elements are characters and contractions. The first is empty, and stands for each byte of a character that is not listed."""

    elements: list[str]
    levels: list[TableLevel]


@final
class _Level:
    def __init__(self, level: TableLevel, symbols: list[str]) -> None:
        joint = _CONTINUED if level.has_positions else ""
        ignored = _IGNORED if level.has_positions else ""
        distinct = {tuple(weights) for weights in level.weights}
        texts = {weights: joint.join([key_character(_WEIGHT_OFFSET + rank) for rank in weights]) or ignored for weights in distinct}
        self._translation = {ord(symbol): texts[tuple(weights)] for symbol, weights in zip(symbols, level.weights, strict=True)}
        self._backward_pair: re.Pattern[str] | None = None
        elements = list(zip(symbols, level.directions, level.weights, strict=True))
        if "b" in level.directions:
            backward = character_class(symbol for symbol, direction, _ in elements if direction == "b")
            # NUL keeps the class from being empty.
            skipped = character_class(["\0", *(symbol for symbol, direction, weights in elements if direction == "f" and not weights)])
            self._backward_pair = re.compile(f"{backward}{backward}")
            self._backward_runs = re.compile(f"(?={skipped}|{backward}){skipped}*+({backward}*+)(.?)", re.DOTALL)

    def key(self, symbols: str) -> str:
        if self._backward_pair is not None and self._backward_pair.search(symbols):
            symbols = self._backward_runs.sub(_as_visited, symbols)
        return symbols.translate(self._translation).rstrip(_IGNORED)


def _as_visited(found: re.Match[str]) -> str:
    """The match has any forward elements without a weight, a run of backward elements, and the forward element that ends it."""
    run, following = found.groups()
    count = len(run) - 1 - len(following)
    return run[-1:] + found[0][: max(count, 0)][::-1] + following


@final
class GlibcKeys:
    """Raises ValueError for a table that is too large."""

    prefers_batches = False

    def __init__(self, table: Table) -> None:
        self._contractions = Contractions([element for element in table.elements if len(element) > 1])
        symbols = [self._contractions.symbol(element) or SPARE_SYMBOL for element in table.elements]
        self._listed = frozenset(symbols)
        self._levels = [_Level(level, symbols) for level in table.levels]

    def key(self, text: str) -> str:
        symbols = self._contractions.replaced(text)
        if not self._listed.issuperset(symbols):
            symbols = "".join([symbol if symbol in self._listed else SPARE_SYMBOL * len(symbol.encode()) for symbol in symbols])
        return LEVEL_END.join([level.key(symbols) for level in self._levels])

    def keys(self, texts: Sequence[str]) -> list[str]:
        return list(map(self.key, texts))


@cache
def bundled_keys() -> GlibcKeys:
    """The order of ISO 14651, which glibc 2.28 and later use for English and many other languages."""
    data = resources.files("odradek.sql.language.collations").joinpath(BUNDLED_FILE).read_bytes()
    return GlibcKeys(msgspec.json.decode(lzma.decompress(data), type=Table))
