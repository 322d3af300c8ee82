"""The weights of a MySQL or MariaDB collation, as `WEIGHT_STRING` returns them, and the keys that follow from them.

Views store the keys, so the keys for given weights must not change.
"""

from __future__ import annotations

import re
from bisect import bisect_right
from collections.abc import Callable, Iterable
from typing import Final, NamedTuple, final

import msgspec

from odradek.changes.collations.contractions import Contractions, key_character

# Each table of a collation caches this many characters.
_CACHED_MAX: Final = 20_000
# These are higher than any weight.
_FOREIGN: Final = "\U0010ffff"
_FOREIGN_DIGITS: Final = 0x20000
_LEVEL_END: Final = "\x01"
# A weight becomes the character with its value plus this, so that no weight is a marker.
_WEIGHT_OFFSET: Final = 2
# In a collation that pads, the end of a text sorts as endless spaces: after the spaces before a lower weight, and before the others.
_SPACE_MARKERS: Final = 3
_UNIT_BYTES_MAX: Final = 3
_LIKE_WILDCARDS: Final = "%_"


class Run(NamedTuple):
    """Consecutive characters. The first has `weights`, in hexadecimal, and each further one has `step` more."""

    first: int
    length: int
    weights: str
    step: int

    def weights_of(self, code: int) -> bytes:
        return (int(self.weights or "0", 16) + (code - self.first) * self.step).to_bytes(len(self.weights) // 2)


class Level(msgspec.Struct, frozen=True):
    """The weights of one pass: letters, accents or case. The runs are sorted, and omit what the character set lacks."""

    runs: list[Run]
    contractions: dict[str, str]


class Weights(msgspec.Struct, frozen=True):
    """`pads` is PAD SPACE. Each of the `like_classes` has characters that LIKE equates. They are None if LIKE has unknown rules."""

    levels: list[Level]
    pads: bool
    like_classes: list[str] | None = None


def runs_of(weights_by_code: Iterable[tuple[int, str]]) -> list[Run]:
    """The code points must ascend."""
    runs: list[Run] = []
    first = length = step = last_value = 0
    first_weights = ""
    for code, weights in weights_by_code:
        value = int(weights or "0", 16)
        if length and code == first + length and len(weights) == len(first_weights):
            if length == 1 and value - last_value in (0, 1):
                step = value - last_value
            if value - last_value == step:
                length, last_value = length + 1, value
                continue
        if length:
            runs.append(Run(first, length, first_weights, step))
        first, length, first_weights, step, last_value = code, 1, weights, 0, value
    return [*runs, Run(first, length, first_weights, step)] if length else runs


@final
class _Translation(dict[int, str]):
    """A table for `str.translate` that computes an entry at its first use."""

    def __init__(self, compute: Callable[[int], str]) -> None:
        self._compute = compute

    def __missing__(self, code: int) -> str:
        translated = self._compute(code)
        if len(self) < _CACHED_MAX:
            self[code] = translated
        return translated


@final
class _LevelKeys:
    def __init__(self, level: Level, contractions: Contractions, *, pads: bool) -> None:
        self._runs, self._pads = level.runs, pads
        self._firsts = [run.first for run in level.runs]
        self._contracted = {ord(contractions.symbol(text)): bytes.fromhex(weights) for text, weights in level.contractions.items()}
        space = self._weights(ord(" "))
        if not space or len(space) > _UNIT_BYTES_MAX:
            raise ValueError("its weights have an unknown form")
        self._unit_bytes, self._space = len(space), int.from_bytes(space)
        self._low_space, self._end, self._high_space = (
            key_character(_WEIGHT_OFFSET + self._space + index) for index in range(_SPACE_MARKERS)
        )
        self._low_spaces = re.compile(f"{re.escape(self._high_space)}++(?=[\0-{re.escape(self._low_space)}])")
        self._translation = _Translation(self._translated)

    def _weights(self, code: int) -> bytes | None:
        """None if the character set lacks the character."""
        if code in self._contracted:
            return self._contracted[code]
        index = bisect_right(self._firsts, code) - 1
        if index < 0 or code >= self._firsts[index] + self._runs[index].length:
            return None
        return self._runs[index].weights_of(code)

    def key(self, symbols: str) -> str:
        key = symbols.translate(self._translation)
        if not self._pads:
            return key
        key = key.rstrip(self._high_space)
        if self._high_space in key:
            key = self._low_spaces.sub(lambda spaces: self._low_space * len(spaces[0]), key)
        return key + self._end

    def _translated(self, code: int) -> str:
        weights = self._weights(code)
        if weights is None:
            # Only a constant can have this character, and it equals no stored one.
            return _FOREIGN + "".join(chr(_FOREIGN_DIGITS + digit) for digit in divmod(code, 0x1000))
        size = self._unit_bytes
        return "".join(self._unit_key(int.from_bytes(weights[start : start + size])) for start in range(0, len(weights), size))

    def _unit_key(self, unit: int) -> str:
        if unit < self._space:
            return key_character(_WEIGHT_OFFSET + unit)
        return key_character(_WEIGHT_OFFSET + unit + _SPACE_MARKERS - 1)


@final
class WeightKeys:
    """Raises ValueError for invalid weights."""

    def __init__(self, weights: Weights) -> None:
        if not weights.levels:
            raise ValueError("it has no weights")
        self.has_like = weights.like_classes is not None
        self._like_translation = {ord(member): members[0] for members in weights.like_classes or () for member in members[1:]}
        self._contractions = Contractions(weights.levels[0].contractions)
        self._levels = [_LevelKeys(level, self._contractions, pads=weights.pads) for level in weights.levels]

    def key(self, text: str) -> str:
        """The keys compare as the texts do, for order and for equality."""
        symbols = self._contractions.replaced(text)
        if len(self._levels) == 1:
            return self._levels[0].key(symbols)
        return _LEVEL_END.join([level.key(symbols) for level in self._levels])

    def like_key(self, text: str) -> str:
        """LIKE compares character by character and does not pad. Each character becomes the first one that equals it."""
        return text.translate(self._like_translation)

    def like_pattern(self, pattern: str, escape: str) -> str:
        """A pattern that matches the `like_key` of a text. `escape` may be empty, and the result has a backslash in its place."""
        parts = []
        characters = iter(pattern)
        for character in characters:
            if character == escape:
                literal = self.like_key(next(characters, escape))
            elif character in _LIKE_WILDCARDS:
                parts.append(character)
                continue
            else:
                literal = self.like_key(character)
            # A full-width percent sign equals the wildcard's character, but is not a wildcard.
            parts.append(f"\\{literal}" if literal in f"\\{_LIKE_WILDCARDS}" else literal)
        return "".join(parts)
