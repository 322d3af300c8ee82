"""LIKE, SIMILAR TO and POSIX regular expressions, on RE2. It is an error if RE2 could choose another match than PostgreSQL."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator
from functools import lru_cache, partial
from itertools import islice, pairwise
from typing import Any, Final, Literal, NoReturn

from odradek.sql.errors import NotSupported
from odradek.sql.language.functions.limits import check_length
from odradek.sql.language.functions.regexes import check_pattern_length, compile_re2, like_matcher
from odradek.sql.language.functions.signatures import CallSite
from odradek.sql.language.functions.standard.library import define, latest_scalars, revise
from odradek.sql.language.functions.standard.strings import lower
from odradek.sql.language.functions.standard.word_boundaries import ALPHANUMERIC, ASSERTIONS, cell_pattern, matches_in_cells
from odradek.sql.sqlstates import INVALID_ESCAPE, INVALID_PARAMETER, INVALID_REGULAR_EXPRESSION, DataError

_SPACE: Final = r"\t-\r \x{1680}\x{2000}-\x{2006}\x{2008}-\x{200a}\x{2028}\x{2029}\x{205f}\x{3000}"
_CLASSES: Final = {
    r"\d": "0-9",
    r"\s": _SPACE,
    r"\w": f"{ALPHANUMERIC}_",
    "[:digit:]": "0-9",
    "[:space:]": _SPACE,
    "[:xdigit:]": "0-9A-Fa-f",
    "[:alnum:]": ALPHANUMERIC,
    "[:alpha:]": r"\pL\p{Nl}\p{Mc}",
    "[:upper:]": r"\p{Lu}",
    "[:lower:]": r"\p{Ll}",
}
_BRACKETS: Final = r"\[\^?+\]?+(?:\[:\w++:\]|\\.|[^]\\])*+\]"
_QUANTIFIER: Final = re.compile(r"(?:[*+?]|\{\d{1,3}(?:,\d{0,3})?\})\??")
_TOKEN: Final = re.compile(rf"{_BRACKETS}|{_QUANTIFIER.pattern}|\(\?.|\{{\d|\\.|.", re.DOTALL)
_OUTSIDE_BRACKETS: Final = {r"\A": r"\A", r"\Z": r"\z", r"\y": r"\b", "(?:": "(?:"}
_BOUNDARY: Final = re.compile("|".join(map(re.escape, ASSERTIONS)))
_TOKEN_OR_BOUNDARY: Final = re.compile(f"{_BOUNDARY.pattern}|{_TOKEN.pattern}", re.DOTALL)
_STRUCTURE: Final = ("(", "(?:", ")", "|", "^", "$", r"\A", r"\Z")


class _WithBoundaries(str):
    """A pattern that may have word boundaries, in a function of the latest revision. Earlier revisions have only `\\y`, for ASCII text."""


def _unsupported(what: str) -> ValueError:
    return DataError(f"this regular expression is invalid or not supported: it has {what}", sqlstate=INVALID_REGULAR_EXPRESSION)


def _member(token: str) -> str:
    if token in _CLASSES or len(token) == 1 or re.fullmatch(r"\\[\W_tnrfv]", token):
        return _CLASSES.get(token, token)
    raise _unsupported(token)


def _translated(token: str) -> str:
    if token in _OUTSIDE_BRACKETS or _QUANTIFIER.fullmatch(token):
        return _OUTSIDE_BRACKETS.get(token, token)
    if token[0] == "[":
        return "[" + re.sub(r"(?s)\[:\w+:\]|\[[.=:]|\\.", lambda found: _member(found[0]), token[1:])
    return f"[{'^' * token.isupper()}{_CLASSES[token.lower()]}]" if token.lower() in _CLASSES else _member(token)


def _translated_for_cells(token: str) -> str:
    if token in ASSERTIONS:
        return ASSERTIONS[token]
    if token in _STRUCTURE or _QUANTIFIER.fullmatch(token):
        return _translated(token)
    return cell_pattern(_translated(token))


def _check_groups(tokens: list[str]) -> None:
    """Within a match, PostgreSQL gives a group its longest text and RE2 its first alternative. They agree if only one can match."""
    open_groups: list[list[str]] = [[""]]
    for token, following in pairwise(["(?:", *tokens, ")", " "]):
        if token == "|":
            open_groups[-1].append("")
        elif token == ")":
            alternatives = open_groups.pop()
            starts = sorted(re.split(r".?[*?{]|[.\\\[(+^$]", one.lower(), maxsplit=1)[0] for one in alternatives)
            if any(other.startswith(one) for one, other in pairwise(starts)):
                raise _unsupported("groups, and alternatives that can start with the same text")
            if following[0] in "*+{" or (following[0] == "?" and compile_re2("|".join(alternatives), "").fullmatch("")):
                raise _unsupported("a group that is repeated, or that is optional and can be empty")
            open_groups[-1][-1] += f"({'|'.join(alternatives)})"
        elif token[0] == "(":
            open_groups.append([""])
        else:
            open_groups[-1][-1] += token


@lru_cache(maxsize=128)
def _compiled(pattern: str, flags: str, use: Literal["test", "span", "groups"], for_cells: bool) -> Any:
    check_pattern_length(pattern)
    if flags.strip("ic"):
        raise _unsupported(f"the flags {flags[:20]!r}")
    tokens = (_TOKEN_OR_BOUNDARY if for_cells else _TOKEN).findall(pattern.removeprefix("(?i)"))
    without_operand = ("^", "$", *_OUTSIDE_BRACKETS, *ASSERTIONS)
    if any(token in without_operand and _QUANTIFIER.fullmatch(following) for token, following in pairwise(["^", *tokens])):
        raise _unsupported("a quantifier without an operand")
    are_lazy = {len(one) > 1 and one.endswith("?") for one in tokens if _QUANTIFIER.fullmatch(one) and not one[1:-1].isdigit()}
    if use != "test" and True in are_lazy and (False in are_lazy or "|" in tokens or re.search(r"\)[*+?{]", pattern)):
        raise _unsupported("a non-greedy quantifier together with a greedy one, an alternative or a repeated group")
    options = "(?si)" if flags.endswith("i") or pattern.startswith("(?i)") else "(?s)"
    translate = _translated_for_cells if for_cells else _translated
    expression = compile_re2(options + "".join(map(translate, tokens)), pattern, is_longest=True not in are_lazy)
    # A group around the whole pattern is the match itself.
    if use == "groups" and expression.groups and not re.fullmatch(r"\^?\([^()]*\)\$?", pattern):
        _check_groups([r"\b" if token in ASSERTIONS else token for token in tokens] if for_cells else tokens)
    return expression


def _matches(text: str, pattern: str, flags: str, use: Literal["test", "span", "groups"], skipped: int = 0) -> Iterator[Any]:
    for_cells = isinstance(pattern, _WithBoundaries)
    if not for_cells and r"\y" in pattern and not text.isascii():
        raise _unsupported(r"\y, and the text is not ASCII")
    previous = None
    expression = _compiled(pattern, flags, use, for_cells)
    for found in matches_in_cells(expression, text, skipped) if for_cells else expression.finditer(text, skipped):
        # The binding reports an empty match twice if the search started before it.
        if previous != (previous := found.span()):
            yield found


def _like(text: str, pattern: str, flags: str = "") -> bool:
    return any(_matches(text, pattern, flags, "test"))


def _match(text: str, pattern: str, flags: str = "") -> list[str | None] | None:
    return next((list(found.groups() or [found[0]]) for found in _matches(text, pattern, flags, "groups")), None)


def _chosen(text: str, pattern: str, flags: str, use: Literal["span", "groups"]) -> Iterator[Any]:
    return islice(_matches(text, pattern, flags.replace("g", ""), use), None if "g" in flags else 1)


def _replace(text: str, pattern: str, replacement: str, flags: str = "") -> str:
    return _replace_matches(text, replacement, partial(_chosen, text, pattern, flags))


def _replace_matches(text: str, replacement: str, find: Callable[[Literal["span", "groups"]], Iterator[Any]]) -> str:
    # The odd parts are the characters after backslashes.
    parts = re.split(r"\\([1-9&\\])", replacement)
    pieces, end, length = [], 0, len(text)
    for found in find("groups" if any(map(str.isdigit, parts[1::2])) else "span"):
        groups = {"\\": "\\", "&": found[0], **{str(number): one for number, one in enumerate(found.groups(), 1)}}
        inserted = [groups.get(part) or "" if index % 2 else part for index, part in enumerate(parts)]
        check_length(length := length + sum(map(len, inserted)))
        pieces += [text[end : found.start()], *inserted]
        end = found.end()
    return "".join(pieces) + text[end:]


def _check_parameter(name: str, value: int, lowest: int, highest: int = 2**31) -> None:
    if not lowest <= value <= highest:
        raise DataError(f"invalid value for parameter {name}: {value}", sqlstate=INVALID_PARAMETER)


def _matches_from(text: str, pattern: str, start: int, flags: str, use: Literal["span", "groups"]) -> Iterator[Any]:
    _check_parameter("start", start, 1)
    # An invalid pattern is an error even if the start is past the end.
    _compiled(pattern, flags, use, isinstance(pattern, _WithBoundaries))
    return _matches(text, pattern, flags, use, start - 1) if start <= len(text) + 1 else iter(())


def _count_from(text: str, pattern: str, start: int, flags: str = "") -> int:
    return sum(1 for _ in _matches_from(text, pattern, start, flags, "span"))


def _replace_from(text: str, pattern: str, replacement: str, start: int, number: int = 1, flags: str = "") -> str:
    """The number 0 means every match."""
    _check_parameter("n", number, 0)

    def find(use: Literal["span", "groups"]) -> Iterator[Any]:
        matches = _matches_from(text, pattern, start, flags.replace("g", ""), use)
        return islice(matches, number - 1, number) if number else matches

    return _replace_matches(text, replacement, find)


def _span(text: str, pattern: str, start: int, number: int, flags: str, group: int) -> tuple[int, int] | None:
    _check_parameter("n", number, 1)
    _check_parameter("subexpr", group, 0)
    matches = _matches_from(text, pattern, start, flags, "groups" if group else "span")
    found = next(islice(matches, number - 1, None), None)
    if found is None:
        return None
    if group == 1 and not found.groups():
        group = 0
    if group > len(found.groups()) or found[group] is None:
        return None
    return found.start(group), found.end(group)


def _position(text: str, pattern: str, start: int = 1, number: int = 1, side: int = 0, flags: str = "", group: int = 0) -> int:
    _check_parameter("endoption", side, 0, 1)
    span = _span(text, pattern, start, number, flags, group)
    return 0 if span is None else span[side] + 1


def _substring_from(text: str, pattern: str, start: int, number: int = 1, flags: str = "", group: int = 0) -> str | None:
    span = _span(text, pattern, start, number, flags, group)
    return None if span is None else text[span[0] : span[1]]


def _split(text: str, pattern: str, flags: str = "") -> list[str]:
    pieces, end = [], 0
    for found in _matches(text, pattern, flags, "span"):
        if found.start() < len(text) and found.end() > end:
            pieces.append(text[end : found.start()])
            end = found.end()
    return [*pieces, text[end:]]


def _similar(pattern: str) -> str:
    check_pattern_length(pattern)
    if '\\"' in pattern or pattern.endswith("\\"):
        raise _unsupported("an escaped quote or a final backslash")
    meanings = {"%": ".*", "_": ".", "(": "(?:", ".": r"\.", "^": r"\^", "$": r"\$"}
    return "^(?:" + re.sub(rf"(?s){_BRACKETS}|\\.|.", lambda found: meanings.get(found[0], found[0]), pattern) + ")$"


def _with_backslashes(pattern: str, escape: str) -> str:
    if len(escape) > 1:
        raise DataError("the escape string must be empty or one character", sqlstate=INVALID_ESCAPE)
    if not escape:
        return pattern.replace("\\", "\\\\")
    return re.sub(rf"(?s){re.escape(escape)}(.?)|\\", lambda found: "\\" + ("\\" if found[1] is None else found[1]), pattern)


def _similar_substring(site: CallSite) -> NoReturn:
    """Without this overload, two string literals would be read as a start and a length."""
    raise NotSupported("substring with a SIMILAR pattern is not supported.", hint="Use substring(text FROM regular expression).")


def _define_regex(names: str, declaration: str, function: Callable[..., Any], first: Callable[..., None] = define) -> None:
    """The second argument of the function is a regular expression. `first` adds it to the revision that introduced it."""

    def with_boundaries(text: str, pattern: str, *options: Any) -> Any:
        return function(text, _WithBoundaries(pattern) if _BOUNDARY.search(pattern) else pattern, *options)

    first(names, declaration, function)
    define(names, declaration, with_boundaries, latest_scalars)


def _define_test(name: str, test: Callable[[str, str], bool], add: Callable[..., None] = define) -> None:
    add(name, "text, text -> bool", test)
    add(f"!{name}", "text, text -> bool", lambda text, pattern: not test(text, pattern))


_define_test("~", _like, _define_regex)
_define_test("~*", partial(_like, flags="i"), _define_regex)
_define_test("~~", lambda text, pattern: like_matcher(pattern, "\\")(text))
_define_test("~~*", lambda text, pattern: like_matcher(lower(pattern), "\\")(lower(text)))
define("substring", "text, text, text -> text", _similar_substring, is_factory=True)
define("like_escape", "text, text -> text", _with_backslashes)
define("similar_to_escape", "text -> text", _similar)
_define_regex("regexp_like", "text, text, text? -> bool", _like)
_define_regex("regexp_match", "text, text, text? -> text[]", _match)
_define_regex("regexp_replace", "text, text, text, text? -> text", _replace)
_define_regex("regexp_split_to_array regexp_split_to_table", "text, text, text? -> text[]", _split)
_define_regex("regexp_count", "text, text -> int", lambda text, pattern: sum(1 for _ in _matches(text, pattern, "", "span")))
_define_regex(
    "regexp_substr", "text, text -> text", lambda text, pattern: next((one[0] for one in _matches(text, pattern, "", "span")), None)
)
_define_regex("substring", "text, text -> text", lambda text, pattern: (_match(text, pattern) or [None])[0])
_define_regex(
    "regexp_matches",
    "text, text, text? -> ARRAY<text[]>",
    lambda text, pattern, flags="": [list(found.groups() or [found[0]]) for found in _chosen(text, pattern, flags, "groups")],
)

_define_regex("regexp_count", "text, text, int, text? -> int", _count_from, revise)
_define_regex("regexp_instr", "text, text, int?, int?, int?, text?, int? -> int", _position, revise)
_define_regex("regexp_substr", "text, text, int, int?, text?, int? -> text", _substring_from, revise)
_define_regex("regexp_replace", "text, text, text, int, int?, text? -> text", _replace_from, revise)
