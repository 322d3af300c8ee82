"""The characters and texts with which a source examines a collation.

A view is outdated when the record of its collation changes, so a release must not change the samples.
"""

from __future__ import annotations

from collections.abc import Iterator
from functools import cache
from hashlib import shake_128
from itertools import product
from string import ascii_letters, ascii_lowercase
from typing import Final

# The code points outside these ranges are unassigned or private.
CHARACTER_RANGES: Final = (range(1, 0xD800), range(0xE000, 0x34000), range(0xE0000, 0xE0200))
# glibc searches a list for each supplementary character, and would need minutes to sort them all. These have every alphabet.
GLIBC_RANGES: Final = (range(1, 0x2100), range(0x2100, 0xD800, 37), range(0x3041, 0x3100), range(0x10000, 0x30000, 499))
_PUNCTUATION: Final = " \t-_.,'/(@&$+\u2019\u2013"
_ALPHABETS: Final = (
    "aAbB" + _PUNCTUATION,
    "aA0129 -.",
    "aeoAEOáàâäåãéèêëóôöøÄÅÉÖæœ",
    "cChHdDzZsSlLyYjJčžšłßñnN\u0131\u0130iI·",
    "aeE1 -\u0301\u0308\u0323\xad\u200b\x01",
    "еЕёийЙіїґгья\u0306 -",
    "αάΑΆηήσςΣω ",
    "\u0627\u0623\u0622\u0628\u0629\u064a\u06cc\u064e\u0640 \u05d0\u05d1\u05da\u05db\u05b8",
    "कखषिी़्ं กขเแา่้",
    "あぁアｱかがカガーゝ日本中文",
    "日本12 -aé\u0301",
    "가각한글\u1100\u1161\u11a8\uff41\uff05²½ﬁ™",
    "a1 🚀😀❤\ufe0f\u200d𠮷\U00040000\U000f0000\U0010fffd",
)
_WORDS_PER_ALPHABET: Final = 250
_WORD_LENGTH_MAX: Final = 5


@cache
def sample_texts() -> tuple[str, ...]:
    """They show what the order of single characters cannot: levels, contractions, ignored punctuation and padding."""
    texts = ["", *map("".join, product(ascii_letters, ascii_lowercase)), *_words()]
    return tuple(sorted(set(texts)))


def _words() -> Iterator[str]:
    for alphabet in _ALPHABETS:
        choices = iter(shake_128(alphabet.encode()).digest(_WORDS_PER_ALPHABET * (_WORD_LENGTH_MAX + 1)))
        for _ in range(_WORDS_PER_ALPHABET):
            length = 2 + next(choices) % (_WORD_LENGTH_MAX - 1)
            yield "".join(alphabet[next(choices) % len(alphabet)] for _ in range(length))
