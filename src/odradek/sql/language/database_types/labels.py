"""Decides how the labels of a query over MySQL tables compare.

A *label* is text that comes only from the query's constants and from numbers, such as the results of a CASE or `concat('INV-', id)`.
MySQL gives it the collation of the client's connection. A source cannot know that, but the defaults all ignore case and accents. Labels
that those collations compare alike get one of them, unless code points give the same result. Other labels fail a new statement of the
standard dialect, and otherwise get a warning.
"""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from enum import IntEnum
from itertools import pairwise, product
from math import prod
from typing import Final, NamedTuple, TypeAlias, final

from odradek.changes.source_types import SourceType
from odradek.sql.errors import NotSupported
from odradek.sql.language.functions.regexes import like_matcher
from odradek.sql.language.functions.source.mysql_collations import Collation, collation_named
from odradek.sql.language.types.sql_types import DATE, TIME, TIME_US, TIMESTAMP, TIMESTAMP_TZ, TIMESTAMP_US, SqlType, is_number

CONNECTION_TEXT: Final = SourceType("mysql text", collation="utf8mb4_general_ci")
# The default of MySQL 8. That of MariaDB 11.5 follows the same algorithm.
_UNICODE_COLLATION: Final = "utf8mb4_0900_ai_ci"
# With more labels or longer ones, only their characters are examined.
LABELS_MAX: Final = 1_000
LABEL_LENGTH_MAX: Final = 200
_SHOWN_CHARACTERS_MAX: Final = 40
_CAST_WARNING: Final = (
    "MySQL gives the result of a cast the collation of its connection, but in this query it keeps the collation of its column. "
    "Write left(value, n) to accept it."
)
_DIVISION_WARNING: Final = (
    "MySQL's / keeps the fraction of two integers, but in this query 7 / 2 is 3. "
    "Multiply the first operand by 1.0 to keep the fraction, or write div(a, b) in the standard dialect to drop it."
)
_WIDER_TYPE_WARNING: Final = (
    "pg_typeof may differ from PostgreSQL here, because it cannot distinguish smallint from integer, or varchar from text, "
    "in a column or a computed value. Read the column's type from information_schema.columns, or cast the argument."
)
_STORAGE_WARNING: Final = (
    "The column {} has text that comes only from constants. MySQL would ignore its case and accents, but queries compare the stored "
    'column by code point. Apply lower() in those queries to ignore case, or add COLLATE "C" to the column to accept it.'
)
# The characters of a number, a date or a time, except a final space. They precede all letters in every collation.
_NUMERIC: Final = re.compile(r"[0-9+.:-]| (?! *$)")
# Parts of a regular expression: a class or an anchor that has no case, and syntax that matches letters other than those it is written with.
_CASELESS_ESCAPE: Final = re.compile(r"\\[dDsSwWbByYmMAZ\W]")
_LETTER_CLASS: Final = re.compile(r"\[[^]]*[^\W\d_]|\\[pPxuU0]")

_Key: TypeAlias = Callable[[str], str]
_Pair: TypeAlias = tuple[str, str]


class Detail(IntEnum):
    """What the texts of `Labels` mean."""

    EXACT = 0
    # A digit can stand for any number, date or time.
    WITH_NUMBERS = 1
    # The value can be any sequence of their characters.
    CHARACTERS = 2


class Labels(NamedTuple):
    """The possible values of an expression. NULL has no texts."""

    texts: frozenset[str]
    detail: Detail = Detail.EXACT

    @property
    def characters(self) -> frozenset[str]:
        return frozenset().union(*self.texts)

    @property
    def has_case(self) -> bool:
        return any(character.lower() != character.upper() for character in self.characters)


NULL: Final = Labels(frozenset())
NUMBER: Final = Labels(frozenset("0"), Detail.WITH_NUMBERS)
# Its order needs a collation, and so does its equality.
ANY_TEXT: Final = Labels(frozenset("aA"), Detail.CHARACTERS)
_TIMES: Final = (DATE, TIME, TIME_US, TIMESTAMP, TIMESTAMP_US, TIMESTAMP_TZ)


def prints_as_number(sql_type: SqlType | None) -> bool:
    return is_number(sql_type) or sql_type in _TIMES


def limited(texts: Iterable[str], detail: Detail = Detail.EXACT) -> Labels:
    labels = Labels(frozenset(texts), detail)
    is_large = len(labels.texts) > LABELS_MAX or any(len(text) > LABEL_LENGTH_MAX for text in labels.texts)
    return Labels(labels.characters, Detail.CHARACTERS) if is_large else labels


def either(alternatives: Iterable[Labels | None]) -> Labels | None:
    """None stands for a value that is not a label."""
    texts: set[str] = set()
    detail = Detail.EXACT
    for labels in alternatives:
        if labels is None:
            return None
        texts |= labels.texts
        detail = max(detail, labels.detail)
    return limited(texts, detail)


def rearranged(parts: Iterable[Labels]) -> Labels:
    """Any text that consists of the characters of these labels."""
    return Labels(frozenset().union(*(part.characters for part in parts)), Detail.CHARACTERS)


def joined(parts: Sequence[Labels]) -> Labels:
    choices = [part.texts or {""} for part in parts]
    if prod(map(len, choices)) > LABELS_MAX:
        return rearranged(parts)
    return limited(map("".join, product(*choices)), max((part.detail for part in parts), default=Detail.EXACT))


class _Verdict(NamedTuple):
    """Two texts that MySQL does not compare by their code points, and whether all default collations agree on that."""

    pair: _Pair
    is_certain: bool


@final
class LabelRules:
    """For one query. Its methods return whether the operands must be compared as `CONNECTION_TEXT`."""

    def __init__(self) -> None:
        # Whether the query reads a MySQL table, and whether PostgreSQL's rules for constants apply as well.
        self.is_active = False
        self.has_postgres = False
        self.warnings: list[str] = []
        # A plan that compares labels depends on their values.
        self.comparison_count = 0

    def needs_collation(self, operands: Iterable[Labels | None], *, is_ordering: bool, is_supported: bool = True) -> bool:
        """Without `is_supported`, the use has no form for a collation, and gets a warning instead."""
        labels = either(operands) if self.is_active else None
        if labels is None:
            return False
        verdicts = [_compare(texts, is_ordering=is_ordering) for texts in _samples(labels, is_ordering=is_ordering)]
        return self._decide(verdicts, is_supported=is_supported)

    def needs_collation_to_match(self, subjects: Labels | None, patterns: Labels | None, escape: str | None) -> bool:
        """For LIKE."""
        if subjects is None or patterns is None:
            return False
        if subjects.detail is patterns.detail is Detail.EXACT and len(subjects.texts) * len(patterns.texts) <= LABELS_MAX:
            verdicts = [_match(*pair, escape) for pair in product(sorted(subjects.texts), sorted(patterns.texts))]
        else:
            verdicts = [_compare(subjects.characters | patterns.characters, is_ordering=False)]
        return self._decide(verdicts, is_supported=not (escape or "").isalpha())

    def note_search(self, subjects: Labels | None, searched: Labels | None, *, is_regex: bool) -> None:
        """For a function that finds one label in another. It has no form for a collation, so it gets a warning if one could matter."""
        if subjects is not None and searched is not None:
            verdict = _search_regex(subjects, searched) if is_regex else _search(subjects.characters, searched.characters)
            self._decide([verdict], is_supported=False)

    def storage_warnings(self, columns: Mapping[str, Labels | None]) -> list[str]:
        """For the result columns of a query that fills a table or a view, by name. A stored column no longer counts as a label."""
        names = [name for name, labels in columns.items() if labels is not None and labels.has_case]
        return [_STORAGE_WARNING.format(name) for name in names] if self.is_active else []

    def note_cast(self) -> None:
        """For a cast of a MySQL column to `varchar(n)`, which is the only cast to text that MariaDB also accepts."""
        self._warn_once(_CAST_WARNING)

    def note_integer_division(self) -> None:
        self._warn_once(_DIVISION_WARNING)

    def note_wider_type(self) -> None:
        self._warn_once(_WIDER_TYPE_WARNING)

    def _warn_once(self, warning: str) -> None:
        if warning not in self.warnings:
            self.warnings.append(warning)

    def _decide(self, verdicts: Iterable[_Verdict | None], *, is_supported: bool) -> bool:
        self.comparison_count += 1
        differences = [verdict for verdict in verdicts if verdict is not None]
        can_apply = is_supported and not self.has_postgres
        unsolved = [verdict.pair for verdict in differences if not (can_apply and verdict.is_certain)]
        has_label_warning = any(warning not in (_CAST_WARNING, _DIVISION_WARNING, _WIDER_TYPE_WARNING) for warning in self.warnings)
        if unsolved and not has_label_warning:
            first, second = (text[:_SHOWN_CHARACTERS_MAX] for text in unsolved[0])
            self.warnings.append(
                f"MySQL compares {first!r} with {second!r} in the collation of its connection, and can get another result: in this query, "
                'text that comes only from constants compares by code point. Apply lower() to ignore case, or add COLLATE "C" to accept it.'
            )
        return bool(differences) and not unsolved


def reject_differences(warnings: Sequence[str]) -> None:
    """For a new statement of the standard dialect. A stored one must still be bound, so the binder only notes each difference."""
    if warnings:
        raise NotSupported("The result could differ from that of the database.", hint=" ".join(warnings))


def _samples(labels: Labels, *, is_ordering: bool) -> Iterator[Collection[str]]:
    """Two collations agree on all values of the labels if they agree within each of these samples."""
    if labels.detail is Detail.CHARACTERS:
        # A collation can ignore final spaces.
        yield labels.characters | {""}
        return
    yield labels.texts
    if labels.detail is Detail.EXACT:
        return
    without_numbers = {_NUMERIC.sub("", text) for text in labels.texts}
    yield without_numbers
    if is_ordering:
        # A number can precede the rest of the text, so the first character that differs must decide alone.
        successors: dict[str, set[str]] = defaultdict(set)
        general = _collation(CONNECTION_TEXT.collation)
        for text in sorted(without_numbers):
            weights = "".join(map(general.equality_weights, text))
            for index, character in enumerate(text):
                successors[weights[:index]].add(character)
        yield from (characters for characters in successors.values() if len(characters) > 1)


def _compare(texts: Collection[str], *, is_ordering: bool) -> _Verdict | None:
    if len(texts) < 2:
        return None
    general, unicode = _collation(CONNECTION_TEXT.collation), _collation(_UNICODE_COLLATION)
    general_key, unicode_key = (general.sort_key, unicode.sort_key) if is_ordering else (general.equality_key, unicode.equality_key)
    try:
        doubt = _disagreement(texts, general_key, unicode_key, is_ordering=is_ordering)
    except ValueError:
        doubt = _disagreement(texts, general_key, _estimated_unicode_key, is_ordering=is_ordering)
    pair = doubt or _disagreement(texts, general_key, str, is_ordering=is_ordering)
    return None if pair is None else _Verdict(pair, is_certain=doubt is None)


def _disagreement(texts: Collection[str], first_key: _Key, second_key: _Key, *, is_ordering: bool) -> _Pair | None:
    keys = [(first_key(text), second_key(text), text) for text in texts]
    for ordered in (sorted(keys), sorted((second, first, text) for first, second, text in keys)):
        for (key, other_key, text), (next_key, next_other_key, next_text) in pairwise(ordered):
            if (key == next_key) != (other_key == next_other_key) or (is_ordering and other_key > next_other_key):
                return text, next_text
    return None


def _match(subject: str, pattern: str, escape: str | None) -> _Verdict | None:
    def matches(key: _Key) -> bool:
        return bool(like_matcher(key(pattern), escape)(key(subject)))

    # The query itself reports an invalid pattern.
    with suppress(ValueError):
        in_general = matches(_collation(CONNECTION_TEXT.collation).like_key)
        is_certain = in_general == matches(_unicode_like_key)
        if not is_certain or in_general != matches(str):
            return _Verdict((subject, pattern), is_certain)
    return None


def _search(subject_characters: Collection[str], searched_characters: Collection[str]) -> _Verdict | None:
    """Find two different characters, one from each side, that a default collation treats as equal."""
    for key in (_collation(CONNECTION_TEXT.collation).like_key, _unicode_like_key):
        by_key: dict[str, set[str]] = defaultdict(set)
        for character in subject_characters:
            by_key[key(character)].add(character)
        for character in sorted(searched_characters):
            if others := by_key[key(character)] - {character}:
                return _Verdict((min(others), character), is_certain=False)
    return None


def _search_regex(subjects: Labels, patterns: Labels) -> _Verdict | None:
    if patterns.detail is Detail.CHARACTERS:
        texts = ["".join(sorted(patterns.characters))]
        has_letter_class = not patterns.characters.isdisjoint("[\\")
    else:
        texts = [_CASELESS_ESCAPE.sub("", text) for text in patterns.texts]
        has_letter_class = any(map(_LETTER_CLASS.search, texts))
    if has_letter_class and subjects.has_case:
        return _Verdict((max(subjects.texts), max(patterns.texts)), is_certain=False)
    return _search(subjects.characters, frozenset().union(*texts))


def _unicode_like_key(text: str) -> str:
    """LIKE compares single characters, so one with several weights matches only itself."""
    keys = []
    for character in text:
        try:
            keys.append(_collation(_UNICODE_COLLATION).like_key(character))
        except ValueError:
            keys.append(character.lower()[0])
    return "".join(keys)


def _estimated_unicode_key(text: str) -> str:
    """For the characters whose weights are not built in. Unlike general_ci, the Unicode algorithm distinguishes emojis."""
    general = _collation(CONNECTION_TEXT.collation)
    return "".join(character if character > "\uffff" else general.equality_weights(character) for character in text)


def _collation(name: str) -> Collation:
    collation = collation_named(name)
    assert collation is not None, "these collations are built in"
    return collation
