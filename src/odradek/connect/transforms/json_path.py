"""Evaluates filter conditions in a subset of Jayway's JsonPath, the dialect of Confluent's `Filter`.

    $.order[?(@.amount < 42 && (@.state in ['new', 'paid'] || @.product =~ /.*Stout/i))]

Python's JSONPath libraries give other results. In Jayway's dialect, a filter on an object tests the object instead of its members, `==`
compares numbers with strings, and a regular expression must match the whole value.
"""

from __future__ import annotations

import math
import operator
import re
import struct
from collections.abc import Callable, Iterable, Mapping
from decimal import Decimal
from typing import Any, Final, TypeAlias, final

from odradek.base.errors import SettingError
from odradek.connect.data.errors import DataError
from odradek.connect.data.nulls import keeps_nulls
from odradek.connect.transforms.part import Part
from odradek.connect.transforms.routing import java_pattern

# A test returns None if its result depends on a missing field.
Test: TypeAlias = Callable[[Part], bool | None]

NESTING_MAX: Final = 32
_NUMBER: Final = r"-?[0-9]+(?:\.[0-9]+)?(?:E-?[0-9]{1,4})?"
_NUMERIC_TEXT: Final = re.compile(r"[-+]?(?:[0-9]+(?:\.[0-9]*)?|\.[0-9]+)(?:[eE][-+]?[0-9]{1,9})?")
_STEP: Final = re.compile(r"""\.([\w-]+)|\.?\['([^'\\]+)'\]|\.?\["([^"\\]+)"\]|\[([0-9]{1,9})\]""")
_STRING: Final = r"""'(?:[^'\\]|\\['"\\])*'|"(?:[^"\\]|\\['"\\])*\""""
_WORDS: Final[Mapping[str, bool | None]] = {"true": True, "false": False, "null": None}
_ORDERS: Final[Mapping[str, Callable[[Any, Any], bool]]] = {"<": operator.lt, "<=": operator.le, ">": operator.gt, ">=": operator.ge}


def condition_of(text: str) -> Test:
    """Compile `$PATH[?(CONDITION)]`. Its test raises DataError for data that it cannot compare.

    Raises:
        SettingError: the text is outside the supported subset.
    """
    return _Parser(text).condition()


@final
class _Parser:
    def __init__(self, text: str) -> None:
        self._text = text
        self._position = 0

    def _take(self, pattern: str) -> str:
        found = re.compile(rf"\s*({pattern})").match(self._text, self._position)
        if found is None:
            return ""
        self._position = found.end()
        return found[1]

    def _expect(self, pattern: str, what: str) -> str:
        if not (found := self._take(pattern)):
            raise self._unsupported(f"expected {what} at character {self._position + 1}")
        return found

    def _unsupported(self, reason: str) -> SettingError:
        return SettingError(f"filter.condition={self._text} is not supported: {reason}")

    def condition(self) -> Test:
        self._expect(r"\$", "$")
        path = self._path()
        self._expect(r"\.?\[\s*\?\s*\(", "[?(")
        test = self._alternatives(0)
        self._expect(r"\)\s*\]\s*\Z", "&&, || or the final )]")

        def matches(root: Part) -> bool | None:
            target = _find(root, path)
            if target is None or target.value is None:
                return None
            if isinstance(target.value, list):
                return _combine((test(Part(item, target.schema and target.schema.items)) for item in target.value), decisive=True)
            if not isinstance(target.value, dict):
                raise DataError(f"filter.condition needs an object or an array, but got {type(target.value).__name__}")
            return test(target)

        return matches

    def _path(self) -> list[str | int]:
        steps: list[str | int] = []
        while step := _STEP.match(self._text, self._position):
            steps.append(step[1] or step[2] or step[3] or int(step[4]))
            self._position = step.end()
        return steps

    def _alternatives(self, depth: int) -> Test:
        if depth > NESTING_MAX:
            raise self._unsupported(f"it has more than {NESTING_MAX} levels of parentheses")
        groups = [[self._term(depth)]]
        while joint := self._take(r"&&|\|\|"):
            if joint == "||":
                groups.append([])
            groups[-1].append(self._term(depth))
        return lambda part: _combine((_combine((test(part) for test in group), decisive=False) for group in groups), decisive=True)

    def _term(self, depth: int) -> Test:
        if opening := self._take(r"!\s*\(|\("):
            test = self._alternatives(depth + 1)
            self._expect(r"\)", "&&, || or )")
            return test if opening == "(" else lambda part: None if (result := test(part)) is None else not result
        is_negated = bool(self._take("!"))
        self._expect("@", "@")
        path = self._path()
        relation = "" if is_negated else self._take(r"==|!=|<=|>=|<|>|=~|(?i:n?in)\b").lower()
        if not relation:
            return lambda part: (_find(part, path) is None) == is_negated
        compare = self._comparison(relation)
        return lambda part: None if (found := _find(part, path)) is None else compare(_comparable(found))

    def _comparison(self, relation: str) -> Callable[[Any], bool]:
        if relation == "=~":
            pattern = self._pattern()
            return lambda value: pattern.fullmatch(_text_of(value)) is not None
        if relation in ("in", "nin"):
            self._expect(r"\[", "[")
            literals = [self._literal()]
            while self._take(","):
                literals.append(self._literal())
            self._expect(r"\]", "]")
        else:
            literals = [self._literal()]
        if relation in _ORDERS:
            return lambda value: _is_ordered(relation, value, literals[0])
        return lambda value: any(_is_equal(value, literal) for literal in literals) == (relation in ("==", "in"))

    def _literal(self) -> str | Decimal | bool | None:
        if text := self._take(_STRING):
            return re.sub(r"\\(.)", r"\1", text[1:-1])
        if text := self._take(_NUMBER):
            return Decimal(text)
        return _WORDS[self._expect("true|false|null", "a string, a number, true, false or null")]

    def _pattern(self) -> re.Pattern[str]:
        body, _, flags = self._expect(r"/(?:[^/\\]|\\.)+/i?", "/REGEX/")[1:].rpartition("/")
        return java_pattern("filter.condition", f"(?i){body}" if flags else body)


def _combine(results: Iterable[bool | None], *, decisive: bool) -> bool | None:
    """The three-valued OR of the results if `decisive` is true, and their AND otherwise."""
    combined: bool | None = not decisive
    for result in results:
        if result is decisive:
            return decisive
        if result is None:
            combined = None
    return combined


def _find(part: Part, path: Iterable[str | int]) -> Part | None:
    value, schema = part
    for step in path:
        is_row = schema is not None and keeps_nulls(schema, None)
        if isinstance(step, int):
            if not isinstance(value, list) or step >= len(value):
                return None
            value, schema = value[step], schema and schema.items
        elif isinstance(value, dict) and step in value:
            value, schema = value[step], schema and (schema.items or schema.by_name.get(step))
        else:
            return None
        if value is None and schema is not None and not is_row:
            value = schema.default
    return Part(value, schema)


def _comparable(part: Part) -> Any:
    value, schema = part
    if value is None or isinstance(value, str | bool | Decimal):
        return value
    if isinstance(value, int):
        return Decimal(value)
    if not isinstance(value, float) or not math.isfinite(value):
        raise DataError(f"filter.condition compares only strings, finite numbers, booleans and null, but got {type(value).__name__}")
    if schema is not None and schema.type == "float32" and abs(value) < 3.4e38:
        # Java compares the shortest decimal that identifies the float, so 0.1 equals 0.1.
        texts = (f"{value:.{digits}g}" for digits in range(1, 10))
        value = next((float(text) for text in texts if struct.pack("f", float(text)) == struct.pack("f", value)), value)
    return Decimal(repr(value))


def _text_of(value: str | Decimal | bool | None) -> str:
    return "" if value is None else str(value).lower() if isinstance(value, bool) else str(value)


def _is_equal(value: Any, literal: Any) -> bool:
    if isinstance(value, str) and isinstance(literal, Decimal):
        return value == str(literal)
    if isinstance(value, Decimal) and isinstance(literal, str):
        return _NUMERIC_TEXT.fullmatch(literal) is not None and value == Decimal(literal)
    return type(value) is type(literal) and bool(value == literal)


def _is_ordered(relation: str, value: Any, literal: Any) -> bool:
    kinds = {type(value), type(literal)}
    if kinds == {str, Decimal}:
        raise DataError(f"filter.condition cannot compare a string and a number with {relation}; convert the field with Cast first")
    if kinds == {str}:
        # Java orders strings by their UTF-16 code units.
        return _ORDERS[relation](value.encode("utf-16-be", "surrogatepass"), literal.encode("utf-16-be", "surrogatepass"))
    return kinds == {Decimal} and _ORDERS[relation](value, literal)
