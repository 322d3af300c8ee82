"""How a PostgreSQL collation changes the case of text. The functions raise ValueError where the source's result is unknown."""

from __future__ import annotations

import re
from enum import Enum, auto
from functools import lru_cache
from typing import Final, NamedTuple

from odradek.changes.source_types import without_descriptions
from odradek.sql.language.functions.standard import strings

_ASCII_LOWER: Final = {code: code + 32 for code in range(ord("A"), ord("Z") + 1)}
_ASCII_UPPER: Final = {small: capital for capital, small in _ASCII_LOWER.items()}
# A plus sign joins the locales of text that has several.
_TURKIC: Final = re.compile(r"(^|\+)((tr|az)[-_]|(crh|ku)_|turkish|azer)", re.IGNORECASE)
_LETTER_CLASS: Final = re.compile(r"\\[wWy]|\[:(alnum|alpha|upper|lower):")
_SPACE_CLASS: Final = re.compile(r"\\[sS]|\[:space:")
# Unicode folds these to ASCII letters.
_LIKE_ASCII: Final = re.compile("[\u017f\u212a]")
_CACHED_MAX: Final = 256


class Letters(Enum):
    ASCII = auto()
    # Each character becomes one character, as in the C library and the standard dialect.
    SIMPLE = auto()
    # As in ICU, a character can become several.
    FULL = auto()
    UNKNOWN = auto()


class CaseRules(NamedTuple):
    letters: Letters
    # Whether i and I are different letters.
    is_turkic: bool = False

    @property
    def is_simple(self) -> bool:
        return self == CaseRules(Letters.SIMPLE)


def case_locale(collation: str) -> str:
    return without_descriptions(collation).rpartition("/")[2]


@lru_cache(maxsize=_CACHED_MAX)
def case_rules(collation: str) -> CaseRules:
    locale = case_locale(collation)
    if locale in ("C", "POSIX"):
        return CaseRules(Letters.ASCII)
    letters = Letters.UNKNOWN
    if re.fullmatch(r"|\w+\.utf-?8", locale, re.IGNORECASE):
        letters = Letters.SIMPLE
    # Greek and Lithuanian have rules for accents.
    elif re.fullmatch(r"PG_UNICODE_FAST|(?!(el|lt)[-_@])[^+]*-x-icu", locale):
        letters = Letters.FULL
    return CaseRules(letters, _TURKIC.search(locale) is not None)


def lower(text: str, collation: str) -> str:
    letters, is_turkic = _known_rules(text, collation)
    if letters is Letters.ASCII:
        return text.translate(_ASCII_LOWER)
    if is_turkic:
        text = text.replace("I\u0307", "i") if letters is Letters.FULL else text
        text = text.replace("\u0130", "i").replace("I", "\u0131")
    return text.lower() if letters is Letters.FULL else strings.lower(text)


def upper(text: str, collation: str) -> str:
    letters, is_turkic = _known_rules(text, collation)
    if letters is Letters.ASCII:
        return text.translate(_ASCII_UPPER)
    if is_turkic:
        text = text.replace("i", "\u0130")
    return text.upper() if letters is Letters.FULL else strings.upper(text)


def initcap(text: str, collation: str) -> str:
    letters, is_turkic = _known_rules(text, collation)
    # ICU has its own rules for the limits of words.
    if is_turkic or (letters is Letters.FULL and not re.fullmatch("[A-Za-z -]*", text)):
        raise _unknown("initcap of this text", collation)
    return re.sub("[A-Za-z0-9]+", lambda word: word[0].capitalize(), text)


def matched_text(text: str, pattern: str, flags: str, collation: str) -> str:
    """Return the text if a regular expression matches it as it does in the standard dialect's locale."""
    letters, is_turkic = case_rules(collation)
    ignores_case = "i" in flags or pattern.startswith("(?i)")
    differs = ignores_case and is_turkic
    if letters in (Letters.ASCII, Letters.UNKNOWN) and not text.isascii():
        has_other_space = any(character.isspace() and not character.isascii() for character in text)
        differs |= bool(_LETTER_CLASS.search(pattern) or (has_other_space and _SPACE_CLASS.search(pattern)))
        differs |= ignores_case and (not pattern.isascii() or _LIKE_ASCII.search(text) is not None)
    if differs:
        locale = case_locale(collation)
        raise ValueError(
            f"this regular expression could match other characters in the source's locale {locale}. List them, as in [A-Za-z0-9_]"
        )
    return text


def _known_rules(text: str, collation: str) -> CaseRules:
    rules = case_rules(collation)
    if rules.letters is Letters.UNKNOWN and (rules.is_turkic or not text.isascii()):
        raise _unknown("the case of this text", collation)
    return rules


def _unknown(subject: str, collation: str) -> ValueError:
    return ValueError(
        f"{subject} is unknown in the source's locale {case_locale(collation)}. "
        'To change only ASCII letters, write COLLATE "C" after the argument'
    )
