"""A contraction is a sequence of characters that a collation weighs as one, such as the Czech `ch`."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable
from typing import Final, final

# The symbols are surrogates, which no text contains. The last one is left to the caller.
_FIRST_SYMBOL: Final = 0xD800
SPARE_SYMBOL: Final = "\udfff"
CONTRACTIONS_MAX: Final = ord(SPARE_SYMBOL) - _FIRST_SYMBOL


@final
class Contractions:
    """Replaces each contraction with one symbol, so that `str.translate` can weigh it. Raises ValueError if there are too many."""

    def __init__(self, sequences: Collection[str]) -> None:
        if len(sequences) > CONTRACTIONS_MAX:
            raise ValueError(f"it has more than {CONTRACTIONS_MAX} contractions")
        self._symbols = {sequence: chr(_FIRST_SYMBOL + index) for index, sequence in enumerate(sorted(sequences))}
        self._has_ascii = any(sequence.isascii() for sequence in sequences)
        self._pattern: re.Pattern[str] | None = None
        if sequences:
            firsts = character_class(sequence[0] for sequence in sequences)
            seconds = character_class(sequence[1] for sequence in sequences)
            longest_first = sorted(sequences, key=len, reverse=True)
            # The lookahead spares most positions from trying each alternative.
            self._pattern = re.compile(f"(?={firsts}{seconds})(?:{'|'.join(map(re.escape, longest_first))})")

    def symbol(self, element: str) -> str:
        """A single character is its own symbol."""
        return self._symbols.get(element, element)

    def replaced(self, text: str) -> str:
        if self._pattern is None or (text.isascii() and not self._has_ascii):
            return text
        return self._pattern.sub(lambda found: self._symbols[found[0]], text)


def character_class(characters: Iterable[str]) -> str:
    """A regular expression that matches one of these characters, of which there is at least one."""
    ranges: list[list[int]] = []
    for code in sorted(set(map(ord, characters))):
        if ranges and ranges[-1][1] == code - 1:
            ranges[-1][1] = code
        else:
            ranges.append([code, code])
    return "[" + "".join(f"\\U{first:08x}-\\U{last:08x}" for first, last in ranges) + "]"


def key_character(rank: int) -> str:
    """Characters in the order of their ranks. They skip the surrogates, which UTF-8 cannot encode."""
    return chr(rank if rank < _FIRST_SYMBOL else rank + 0x800)
