"""MySQL's and MariaDB's common collations, for text whose source has not described its weights.

The Unicode Collation Algorithm is incomplete here, and serves tables that are declared by hand and the views of release 0.4.
Views store the keys, so the results of these functions must not change.
"""

from __future__ import annotations

import re
import unicodedata
from collections.abc import Callable
from functools import cache, partial
from typing import Final, NamedTuple, TypeAlias

_Weights: TypeAlias = Callable[[str], str]
_UNICODE: Final = unicodedata.ucd_3_2_0
_UNICODE_CHARSETS: Final = ("utf8", "utf8mb3", "utf8mb4", "ascii")

# In general_ci, a character on these pages weighs as its upper-case base letter.
_GENERAL_PAGES: Final = (0x00, 0x01, 0x02, 0x03, 0x04, 0x05, 0x1E, 0x1F, 0x21, 0x24, 0xFF)
_GENERAL_UNFOLDED: Final = (
    0x19E, 0x3D9, 0x3F5, 0x419, 0x48B, 0x4C6, 0x4CA, 0x4CE, *range(0x501, 0x510, 2),
    0x1FBB, 0x1FC9, 0x1FCB, 0x1FD3, 0x1FDB, 0x1FE3, 0x1FEB, 0x1FF9, 0x1FFB, 0x212B,
)  # fmt: skip
_GENERAL_EXCEPTIONS: Final = {code: code for code in _GENERAL_UNFOLDED} | {
    0xDF: 0x53, 0x3F2: 0x3A3, 0x439: 0x419,
    0x1F71: 0x1FBB, 0x1F73: 0x1FC9, 0x1F75: 0x1FCB, 0x1F77: 0x1FDB, 0x1F79: 0x1FF9, 0x1F7B: 0x1FEB, 0x1F7D: 0x1FFB,
}  # fmt: skip
_SWEDISH: Final = str.maketrans(
    "ÀÁÂÃÄÅÆÇÈÉÊËÌÍÎÏÐÑÒÓÔÕÖØÙÚÛÜÝÞàáâãäåæçèéêëìíîïðñòóôõöøùúûüýþabcdefghijklmnopqrstuvwxyz",
    "AAAA\\[\\CEEEEIIIIDNOOOO]ØUUUYYÞ" * 2 + "ABCDEFGHIJKLMNOPQRSTUVWXYZ",
)

# The characters for which all versions of the Unicode Collation Algorithm follow `_uca_letters`.
_UCA_KNOWN: Final = re.compile(
    "[\t-\r -~\xa0-\xa7\xa9-\xac\xae\xb0-\xb3\xb5-\xb7\xb9-\u013e\u0141-\u017f\u01a0\u01a1\u01af\u01b0\u0218-\u021b\u0386\u0388-\u038a"
    "\u038c\u038e-\u03a1\u03a3-\u03ce\u0401\u0410-\u044f\u0451\u1e00-\u1e99\u1ea0-\u1ef9\u2010-\u2016\u2018-\u2026\u20ac\u2122"
    "\u3001\u3002\u4e00-\u9fa5]"
)
_EMOJI: Final = re.compile("[\U0001f300-\U0001f64f]")
# The later versions equate these with plain letters.
_STROKED: Final = str.maketrans({"æ": "ae", "ð": "d", "ø": "o", "đ": "d", "ħ": "h", "ł": "l"})
_PUNCTUATION: Final = "_-,;:!?.'\"()[]{}@*/\\&#%"
_LETTERS: Final = "+<=>|~$0123456789abcdefghijklmnopqrstuvwxyzαβγδεζηθικλμνξοπρστυφχψωабвгдежзийклмнопрстуфхцчшщъыьэюя"
_OLD_ORDER: Final = f"\t\n\v\f\r `^{_PUNCTUATION}{_LETTERS}"
_NEW_ORDER: Final = f"\t\n\v\f\r {_PUNCTUATION}`^{_LETTERS}"
# By the end of a collation's name: the version of the algorithm.
_UCA_VERSIONS: Final = {"unicode_ci": 4, "unicode_520_ci": 5, "0900_ai_ci": 9, "uca1400_ai_ci": 14}

# In a padded sort key, the end of the text sorts as endless spaces: after spaces that precede a lower character, and before the others.
_LOW_SPACE, _END, _HIGH_SPACE = " ", "!", '"'
_SPACES: Final = re.compile(" +(?=([^ ]))")


class Collation(NamedTuple):
    """The functions map a character to its weights, and raise ValueError if those are unknown. A space weighs as itself."""

    equality_weights: _Weights
    # None if the order is unknown.
    sort_weights: _Weights | None
    pads: bool

    def equality_key(self, text: str) -> str:
        key = "".join(map(self.equality_weights, text))
        return key.rstrip(" ") if self.pads else key

    def sort_key(self, text: str) -> str:
        assert self.sort_weights is not None, "the caller checks it"
        key = "".join(map(self.sort_weights, text))
        if not self.pads:
            return key
        # The prefix of a higher character makes space for the three markers.
        key = re.sub("[^\0- ]", r"#\g<0>", key.rstrip(" "))
        return _SPACES.sub(lambda run: (_LOW_SPACE if run[1] < " " else _HIGH_SPACE) * len(run[0]), key) + _END

    def like_key(self, text: str) -> str:
        """LIKE compares character by character, and does not pad."""
        return "".join(map(self._like_weight, text))

    def _like_weight(self, character: str) -> str:
        weights = self.equality_weights(character)
        if len(weights) != 1 or (weights in "\\%_" and weights != character):
            raise ValueError(f"LIKE cannot compare the character {character!r} as the collation of the source does")
        return weights


@cache
def collation_named(name: str) -> Collation | None:
    """None for a collation that is not implemented. Without a name, text compares by code point."""
    charset, _, rules = name.partition("_")
    pads = "nopad" not in rules and "0900" not in rules
    rules = rules.replace("nopad_", "")
    is_unicode = charset in _UNICODE_CHARSETS
    if not name:
        return Collation(str, str, pads=False)
    if rules in ("bin", "0900_bin"):
        return Collation(str, str if is_unicode else None, pads)
    if is_unicode and rules == "general_ci":
        return Collation(_general_weight, _general_weight, pads)
    if charset == "latin1" and rules == "swedish_ci":
        return Collation(_swedish_weight, _swedish_weight, pads)
    if is_unicode and rules in _UCA_VERSIONS:
        version = _UCA_VERSIONS[rules]
        return Collation(cache(partial(_uca_letters, name, version)), cache(partial(_uca_weights, name, version)), pads)
    return None


@cache
def _general_weight(character: str) -> str:
    code = ord(character)
    if code > 0xFFFF:
        return "\ufffd"
    if code in _GENERAL_EXCEPTIONS:
        return chr(_GENERAL_EXCEPTIONS[code])
    if code >> 8 not in _GENERAL_PAGES:
        return character
    parts = _UNICODE.normalize("NFD", character)
    base = parts[0] if len(parts) > 1 and character.isalpha() else character
    upper = base.upper()
    is_known = len(upper) == 1 and "Cn" not in (_UNICODE.category(base), _UNICODE.category(upper))
    return upper if is_known else base


def _swedish_weight(character: str) -> str:
    """MySQL's latin1 is cp1252. A character outside it can only be in a constant."""
    data = character.translate(_SWEDISH).encode("cp1252", "ignore")
    return chr(data[0]) if data else character


def _uca_letters(collation: str, version: int, character: str) -> str:
    if version > 4 and _EMOJI.match(character):
        return character
    if not _UCA_KNOWN.match(character):
        raise _unknown_character(collation, character)
    if character in "Йй":
        return "й"
    parts = unicodedata.normalize("NFKD", character).casefold().replace("œ", "oe")
    letters = "".join(part for part in parts if not unicodedata.combining(part))
    return letters.translate(_STROKED) if version > 4 else letters


def _uca_weights(collation: str, version: int, character: str) -> str:
    if "\u4e00" <= character <= "\u9fa5":
        return character
    order = _OLD_ORDER if version < 9 else _NEW_ORDER
    ranks = [order.find(letter) for letter in _uca_letters(collation, version, character)]
    if -1 in ranks:
        raise _unknown_character(collation, character)
    return "".join(chr(rank - order.index(" ") + ord(" ")) for rank in ranks)


def _unknown_character(collation: str, character: str) -> ValueError:
    return ValueError(
        f"the weight of the character U+{ord(character):04X} in the source's collation {collation} is unknown. "
        "Read the table of a CREATE SOURCE, and renew a view of an earlier release with CREATE OR REPLACE. "
        'To compare text by code point instead, write COLLATE "C" after the column, or set ksql.source.collations to false'
    )
