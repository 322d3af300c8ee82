"""Reads the weights of a collation from the server, and checks that they give the server's comparisons.

The statements read no table. Each has at most 4,096 constants, and takes a few milliseconds. Every call blocks.
"""

from __future__ import annotations

import re
import sys
import unicodedata
from collections import defaultdict
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import closing
from itertools import chain, pairwise, product
from string import ascii_letters
from typing import Any, Final, final

from msgspec.structs import replace

from odradek.changes.catalog import CatalogCollation
from odradek.changes.collations.packing import packed
from odradek.changes.collations.samples import CHARACTER_RANGES, sample_texts
from odradek.changes.collations.weights import Level, Run, WeightKeys, Weights, runs_of
from odradek.connect.cdc.mysql.server import Server, pymysql

_NAME: Final = re.compile(r"[a-z0-9]+_[a-z0-9_]+")
_DIGITS: Final = "(" + " UNION ALL ".join(f"SELECT {digit} AS d" for digit in range(16)) + ")"
_NUMBERS: Final = f"(SELECT a.d * 256 + b.d * 16 + c.d AS n FROM {_DIGITS} a, {_DIGITS} b, {_DIGITS} c) numbers"
_TEXTS_PER_QUERY: Final = 4_096
_QUERY_S_MAX: Final = 30
_RESULT_BYTES_MAX: Final = 1 << 20
# UTF-8 has no such byte.
_FILLER: Final = b"\xff"
# MySQL ends a level with a zero weight.
_MYSQL_LEVEL: Final = re.compile(r"((?:(?!0000)....)*)(?:0000|$)")
# The Unicode Collation Algorithm derives the weights of unassigned code points in blocks of this size.
_BLOCK_LENGTH: Final = 0x8000
_CONTRACTION_LENGTH_MAX: Final = 4
# The characters with equal weights form at most this many classes for LIKE. Any further ones match only themselves.
_LIKE_ROUNDS_MAX: Final = 4
# In unicode_ci, all supplementary characters have this weight, but LIKE distinguishes them.
_REPLACEMENT_WEIGHT: Final = "FFFD"
# Vowels that are written before their consonant but sort after it, in Thai, Lao, New Tai Lue and Tai Viet.
_REORDERED: Final = (
    (range(0x0E40, 0x0E45), range(0x0E01, 0x0E2F)),
    (range(0x0EC0, 0x0EC5), range(0x0E81, 0x0EE0)),
    (range(0x19B5, 0x19BB), range(0x1980, 0x19AC)),
    (range(0xAAB5, 0xAABD), range(0xAA80, 0xAAB0)),
)
_OTHER_CANDIDATES: Final = (
    "l\xb7", "L\xb7", "l\u0387", "L\u0387", "d\u017e", "D\u017e", "d\u017d", "D\u017d", "\u0e4d\u0e32", "\u0ecd\u0eb2",
    "\u0fb2\u0f71\u0f80", "\u0fb3\u0f71\u0f80", "\u0fb2\u0f81", "\u0fb3\u0f81",
)  # fmt: skip


def examine_collations(server: Server, names: Collection[str], known: Mapping[str, CatalogCollation]) -> list[CatalogCollation]:
    """Implements `Capture.examine_collations`. The weights are part of the server's program, so its version determines them."""
    try:
        with closing(server.connect(read_timeout=_QUERY_S_MAX)) as connection, connection.cursor() as cursor:

            def query(statement: str) -> list[Any]:
                cursor.execute(statement)
                return list(cursor.fetchall())

            version = str(connection.get_server_info())
            outdated = [name for name in names if name not in known or known[name].server != version]
            return [replace(examine_collation(name, query, is_mariadb="MariaDB" in version), server=version) for name in outdated]
    except (pymysql.MySQLError, OSError) as error:
        raise server.as_connect_error(error) from error


def examine_collation(name: str, query: Callable[[str], list[Any]], *, is_mariadb: bool) -> CatalogCollation:
    """`query` must use one dedicated session. Raises its errors."""
    try:
        if not _NAME.fullmatch(name):
            raise ValueError("its name has an unknown form")
        return CatalogCollation(name, weights=packed(_Examination(name, query, is_mariadb=is_mariadb).weights()))
    except ValueError as error:
        return CatalogCollation(name, problem=str(error))


@final
class _Examination:
    """The methods raise ValueError if weights cannot describe the collation."""

    def __init__(self, name: str, query: Callable[[str], list[Any]], *, is_mariadb: bool) -> None:
        self._name, self._query, self._is_mariadb = name, query, is_mariadb
        self._charset = name.partition("_")[0]
        self._levels = _levels(name)

    def weights(self) -> Weights:
        self._query(f"SET SESSION group_concat_max_len = {_RESULT_BYTES_MAX}")
        codes = [0, *chain(*CHARACTER_RANGES)]
        of_characters = self._weights_of(list(map(chr, codes)))
        contractions = self._contractions(of_characters)
        of_block_ends = self._weights_of([chr(code) for block in _other_blocks() for code in (block[0], block[-1])])
        levels = []
        for index in range(len(self._levels)):
            runs = runs_of((ord(character), weights[index]) for character, weights in of_characters.items())
            runs += _block_runs({character: weights[index] for character, weights in of_block_ends.items()})
            levels.append(Level(sorted(runs), {text: weights[index] for text, weights in contractions.items()}))
        (pads,) = self._selected("{0} = {1}", ["a"], ["a "])
        weights = Weights(levels, pads == "1", self._like_classes(of_characters))
        keys = WeightKeys(weights)
        texts = [text for text in (*sample_texts(), *contractions) if all(character in of_characters for character in text)]
        texts.sort(key=keys.key)
        self._check_order(texts, keys)
        pairs = list(pairwise(texts))
        has_like = self._matches(pairs) == [keys.like_key(first) == keys.like_key(second) for first, second in pairs]
        return weights if has_like else replace(weights, like_classes=None)

    def _contractions(self, of_characters: dict[str, list[str]]) -> dict[str, list[str]]:
        """No statement lists them, so this tries those of the Unicode Collation Algorithm and all of ASCII letters."""
        found: dict[str, list[str]] = {}
        candidates = _candidates()
        while candidates:
            weighed = self._weights_of(sorted(candidates))
            new = []
            for text in sorted(weighed, key=len):
                if weighed[text] != _concatenated(text, of_characters, found):
                    found[text] = weighed[text]
                    new.append(text)
            extensible = [text for text in new if text.isascii() and len(text) < _CONTRACTION_LENGTH_MAX]
            candidates = {longer for text in extensible for letter in ascii_letters for longer in (letter + text, text + letter)}
        return found

    def _check_order(self, texts: Sequence[str], keys: WeightKeys) -> None:
        signs = self._selected("STRCMP({0}, {1})", texts[:-1], texts[1:])
        for (first, second), sign in zip(pairwise(texts), signs, strict=True):
            if int(sign) != (0 if keys.key(first) == keys.key(second) else -1):
                raise ValueError(f"the database compares {first!r} and {second!r} differently than their weights")

    def _like_classes(self, of_characters: dict[str, list[str]]) -> list[str]:
        """LIKE equates most characters that have equal weights, but not a Chinese character and its compatibility form."""
        by_weights: defaultdict[tuple[str, ...], list[str]] = defaultdict(list)
        for character, weights in of_characters.items():
            if character <= "\uffff" or weights[0] != _REPLACEMENT_WEIGHT:
                by_weights[tuple(weights)].append(character)
        classes, groups = [], list(by_weights.values())
        for _ in range(_LIKE_ROUNDS_MAX):
            groups = [group for group in groups if len(group) > 1]
            matches = iter(self._matches([(member, first) for first, *members in groups for member in members]))
            remainders = []
            for first, *members in groups:
                equal = {member for member in members if next(matches)}
                classes.append(first + "".join(sorted(equal)))
                remainders.append([member for member in members if member not in equal])
            groups = remainders
        return [members for members in classes if len(members) > 1]

    def _matches(self, pairs: Sequence[tuple[str, str]]) -> list[bool]:
        """Whether LIKE equates the texts of each pair."""
        patterns = [re.sub("[|%_]", r"|\g<0>", second) for _, second in pairs]
        return [match == "1" for match in self._selected("{0} LIKE {1} ESCAPE '|'", [first for first, _ in pairs], patterns)]

    def _weights_of(self, texts: Sequence[str]) -> dict[str, list[str]]:
        """By level, in hexadecimal. It omits the texts that the character set cannot hold."""
        if self._is_mariadb and len(self._levels) > 1:
            levels = ", ".join(f"HEX(WEIGHT_STRING({{0}} LEVEL {level}))" for level in self._levels)
            weights = f"CONCAT_WS(',', {levels})"
        else:
            weights = "HEX(WEIGHT_STRING({0}))"
        if self._charset != "utf8mb4":
            # Another character becomes a question mark.
            counts = self._selected("CHAR_LENGTH({0}) - CHAR_LENGTH(REPLACE({0}, '?', ''))", texts)
            texts = [text for text, count in zip(texts, counts, strict=True) if int(count) == text.count("?")]
        return dict(zip(texts, map(self._split, self._selected(weights, texts)), strict=True))

    def _split(self, weights: str) -> list[str]:
        count = len(self._levels)
        levels = weights.split(",") if self._is_mariadb or count == 1 else _MYSQL_LEVEL.findall(weights)[:count]
        if len(levels) != count:
            raise ValueError("its weights have an unknown form")
        return levels

    def _selected(self, expression: str, *columns: Sequence[str]) -> list[str]:
        """Evaluate an expression for each row of texts, which replace `{0}` and `{1}`."""
        values: list[str] = []
        for start in range(0, len(columns[0]), _TEXTS_PER_QUERY):
            batches = [column[start : start + _TEXTS_PER_QUERY] for column in columns]
            selected = expression.format(*map(self._text_at_number, batches))
            # One value costs the driver much less than a row for each.
            joined = f"CONVERT(GROUP_CONCAT({selected} ORDER BY n SEPARATOR ';') USING utf8mb4)"
            ((text,),) = self._query(f"SELECT {joined} FROM {_NUMBERS} WHERE n < {len(batches[0])}")
            values += text.split(";")
        return values

    def _text_at_number(self, texts: Sequence[str]) -> str:
        """An expression for the text with the index `n`."""
        encoded = [text.encode() for text in texts]
        width = max(1, *map(len, encoded))
        slots = b"".join(data.ljust(width, _FILLER) for data in encoded)
        data = f"TRIM(TRAILING X'{_FILLER.hex()}' FROM SUBSTRING(X'{slots.hex()}', n * {width} + 1, {width}))"
        return f"(CONVERT(CONVERT({data} USING utf8mb4) USING {self._charset}) COLLATE {self._name})"


def _levels(name: str) -> tuple[int, ...]:
    """Only the collations of Unicode 9 and 14, and the Thai one, have more than one."""
    has_accents = "_as_" in name or name.endswith("_w2")
    has_case = re.search("_a[is]_cs", name) is not None
    return (1, *[2] * has_accents, *[3] * has_case)


def _candidates() -> set[str]:
    found = {*map("".join, product(ascii_letters, repeat=2)), *_OTHER_CANDIDATES}
    for vowels, consonants in _REORDERED:
        found.update(chr(vowel) + chr(consonant) for vowel in vowels for consonant in consonants)
    for code in range(0xC0, 0x12000):
        parts = unicodedata.decomposition(chr(code)).split()
        if len(parts) == 2 and not parts[0].startswith("<"):
            found.update(("".join(chr(int(part, 16)) for part in parts), unicodedata.normalize("NFD", chr(code))))
    return found


def _concatenated(text: str, of_characters: dict[str, list[str]], contractions: dict[str, list[str]]) -> list[str]:
    """The weights of a text, if it has no other contractions."""
    parts = []
    while text:
        prefixes = (text[:length] for length in range(len(text), 1, -1))
        element = next((prefix for prefix in prefixes if prefix in contractions), text[0])
        parts.append(contractions.get(element) or of_characters[element])
        text = text[len(element) :]
    return list(map("".join, zip(*parts, strict=True)))


def _other_blocks() -> Iterator[range]:
    """The supplementary code points outside the samples."""
    starts = [codes.stop for codes in CHARACTER_RANGES[1:]]
    stops = [*(codes.start for codes in CHARACTER_RANGES[2:]), sys.maxunicode + 1]
    for start, stop in zip(starts, stops, strict=True):
        limits = [start, *range(start - start % _BLOCK_LENGTH + _BLOCK_LENGTH, stop, _BLOCK_LENGTH), stop]
        yield from (range(first, end) for first, end in pairwise(limits))


def _block_runs(of_block_ends: dict[str, str]) -> Iterator[Run]:
    for block in _other_blocks():
        if chr(block[0]) not in of_block_ends:
            continue
        first, last = of_block_ends[chr(block[0])], of_block_ends.get(chr(block[-1]), "")
        run = Run(block[0], len(block), first, int(first != last))
        if run.weights_of(block[-1]) != bytes.fromhex(last):
            raise ValueError("its unassigned characters have irregular weights")
        yield run
