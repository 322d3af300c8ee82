"""The functions that select from a `jsonb` document with a path, in the lax mode of SQL/JSON.

A path can have members, subscripts, wildcards, and filters that compare paths with constants. Anything else is an error.
"""

from __future__ import annotations

import operator
import re
from collections.abc import Callable, Iterable, Iterator
from decimal import Decimal
from functools import lru_cache, partial
from typing import Any, Final, TypeAlias, final

from odradek.sql.language.functions.standard.documents import decoded, encoded, with_valid_escapes
from odradek.sql.language.functions.standard.library import define, latest_scalars

# Both take the document and the current item. None is the truth value *unknown*.
_Path: TypeAlias = Callable[[Any, Any], list[Any]]
_Predicate: TypeAlias = Callable[[Any, Any], bool | None]
_Step: TypeAlias = Callable[[Any, Any], Iterable[Any]]

# These limit the work for one value.
TOKENS_MAX: Final = 200
ITEMS_MAX: Final = 1_000_000
_TOKEN: Final = re.compile(r'"(?:[^"\\]|\\.)*"|-?[0-9]+(?:\.[0-9]+)?\w*|\$?\w+|[=!<>]=|<>|&&|\|\||\S', re.DOTALL)
_NUMBER: Final = re.compile(r"-?(0|[1-9][0-9]*)(\.[0-9]+)?")
_INDEX: Final = re.compile(r"0|[1-9][0-9]{0,8}")
_COMPARISONS: Final = {
    "==": operator.eq,
    "!=": operator.ne,
    "<>": operator.ne,
    "<": operator.lt,
    "<=": operator.le,
    ">": operator.gt,
    ">=": operator.ge,
}


@final
class _Parser:
    def __init__(self, text: str) -> None:
        self._text = text
        self._tokens = _TOKEN.findall(text)
        self._index = 0
        if len(self._tokens) > TOKENS_MAX:
            raise ValueError(f"a JSON path may have {TOKENS_MAX} tokens")

    def _peek(self) -> str:
        return self._tokens[self._index] if self._index < len(self._tokens) else ""

    def _take(self) -> str:
        token = self._peek()
        self._index += 1
        return token

    def _accept(self, token: str) -> bool:
        is_found = self._peek() == token
        self._index += is_found
        return is_found

    def _expect(self, token: str) -> None:
        if not self._accept(token):
            raise self._unsupported()

    def _unsupported(self) -> ValueError:
        return ValueError(f'the JSON path "{self._text[:100]}" is invalid, or has more than members, subscripts and simple filters')

    def whole(self) -> _Path:
        self._accept("lax")
        self._expect("$")
        path = self._path(is_relative=False)
        self._expect("")
        return path

    def _path(self, *, is_relative: bool) -> _Path:
        steps = []
        while self._peek() in (".", "[", "?"):
            steps.append(self._step())
        return lambda document, item: _selected(steps, document, item if is_relative else document)

    def _step(self) -> _Step:
        if self._accept("?"):
            predicate = self._parenthesized()
            return lambda document, item: [element for element in _unwrapped([item]) if predicate(document, element)]
        if self._accept("["):
            return self._subscripts()
        self._expect(".")
        token = self._take()
        if token == "*":
            return lambda _, item: [value for element in _unwrapped([item]) if isinstance(element, dict) for value in element.values()]
        if not (token.isidentifier() or token.startswith('"')):
            raise self._unsupported()
        key = token if token.isidentifier() else decoded(with_valid_escapes(token))
        return lambda _, item: [element[key] for element in _unwrapped([item]) if isinstance(element, dict) and key in element]

    def _subscripts(self) -> _Step:
        if self._accept("*"):
            self._expect("]")
            return lambda _, item: _unwrapped([item])
        ranges: list[tuple[int, int]] = []
        while not ranges or self._accept(","):
            first = self._subscript()
            ranges.append((first, self._subscript() if self._accept("to") else first))
        self._expect("]")
        return lambda _, item: _elements(list(_unwrapped([item])), ranges)

    def _subscript(self) -> int:
        """`last` is -1."""
        token = self._take()
        if token != "last" and not _INDEX.fullmatch(token):
            raise self._unsupported()
        return -1 if token == "last" else int(token)

    def _parenthesized(self) -> _Predicate:
        self._expect("(")
        alternatives = [self._conjunction()]
        while self._accept("||"):
            alternatives.append(self._conjunction())
        self._expect(")")
        return lambda document, item: _combined([alternative(document, item) for alternative in alternatives], decisive=True)

    def _conjunction(self) -> _Predicate:
        conditions = [self._condition()]
        while self._accept("&&"):
            conditions.append(self._condition())
        return lambda document, item: _combined([condition(document, item) for condition in conditions], decisive=False)

    def _condition(self) -> _Predicate:
        if self._accept("!"):
            negated = self._condition() if self._peek() == "exists" else self._parenthesized()
            return lambda document, item: {True: False, False: True, None: None}[negated(document, item)]
        if self._peek() == "(":
            return self._parenthesized()
        if self._accept("exists"):
            self._expect("(")
            path = self._operand()
            self._expect(")")
            return lambda document, item: bool(path(document, item))
        left, compare = self._operand(), _COMPARISONS.get(self._take())
        if compare is None:
            raise self._unsupported()
        return partial(_any_pair, compare, left, self._operand())

    def _operand(self) -> _Path:
        token = self._take()
        if token in ("$", "@"):
            return self._path(is_relative=token == "@")
        if not (token in ("true", "false", "null") or token.startswith('"') or _NUMBER.fullmatch(token)):
            raise self._unsupported()
        constant = [decoded(with_valid_escapes(token))]
        return lambda document, item: constant


def _selected(steps: list[_Step], document: Any, start: Any) -> list[Any]:
    items = [start]
    for step in steps:
        items = [found for item in items for found in step(document, item)]
        if len(items) > ITEMS_MAX:
            raise ValueError(f"a JSON path may select {ITEMS_MAX:,} items")
    return items


def _unwrapped(items: Iterable[Any]) -> Iterator[Any]:
    for item in items:
        yield from item if isinstance(item, list) else [item]


def _elements(array: list[Any], ranges: list[tuple[int, int]]) -> Iterator[Any]:
    for first, last in ranges:
        yield from array[first if first >= 0 else max(len(array) - 1, 0) : last + 1 if last >= 0 else len(array)]


def _combined(results: Iterable[bool | None], *, decisive: bool) -> bool | None:
    """OR if true is decisive, and otherwise AND."""
    found = set(results)
    if decisive in found:
        return decisive
    return None if None in found else not decisive


def _any_pair(compare: Callable[[Any, Any], bool], left: _Path, right: _Path, document: Any, item: Any) -> bool | None:
    firsts, seconds = list(_unwrapped(left(document, item))), list(_unwrapped(right(document, item)))
    if len(firsts) * len(seconds) > ITEMS_MAX:
        raise ValueError(f"a JSON path may compare {ITEMS_MAX:,} pairs")
    return _combined((_compared(compare, first, second) for first in firsts for second in seconds), decisive=True)


def _compared(compare: Callable[[Any, Any], bool], first: Any, second: Any) -> bool | None:
    if first is None or second is None:
        return compare(0, 0) if first is second else compare is operator.ne
    if type(first) is not type(second) or not isinstance(first, str | bool | Decimal):
        return None
    return compare(first, second)


@lru_cache(maxsize=256)
def _parsed(path: str) -> _Path:
    return _Parser(path).whole()


def _query(text: str, path: str) -> list[Any]:
    document = decoded(text)
    return _parsed(path)(document, document)


def _first(text: str, path: str) -> str | None:
    items = _query(text, path)
    return encoded(items[0]) if items else None


define("jsonb_path_query_first", "jsonb, text -> jsonb", _first, latest_scalars)
define("jsonb_path_query_array", "jsonb, text -> jsonb", lambda text, path: encoded(_query(text, path)), latest_scalars)
define("jsonb_path_exists", "jsonb, text -> bool", lambda text, path: bool(_query(text, path)), latest_scalars)
