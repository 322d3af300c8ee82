"""The JSON functions that visit each member of a document. A `json` object keeps its order and its repeated keys."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from itertools import chain
from typing import Any, Final

from odradek.sql.errors import SqlError
from odradek.sql.language.dialect import Dialect
from odradek.sql.language.functions.limits import check_length, checked
from odradek.sql.language.functions.signatures import CallSite
from odradek.sql.language.functions.standard.documents import decoded, normalized, quoted, with_valid_escapes
from odradek.sql.language.functions.standard.json_functions import as_text, build_object, elements, required
from odradek.sql.language.functions.standard.library import revise
from odradek.sql.language.functions.standard.text_forms import json_formatter, type_name
from odradek.sql.language.types.sql_types import JSON, STRING, ArrayType, Field, SqlType, StructType
from odradek.sql.sqlstates import NOT_SUPPORTED, NULL_NOT_ALLOWED, SUBSCRIPT_ERROR, UNDEFINED_FUNCTION, DataError

_TOKEN: Final = re.compile(r'"(?:[^"\\]++|\\.)*+"|[][{}:,]|[^][{}:,"\s]++')
_OPENING: Final = ("[", "{")
_CLOSING: Final = ("]", "}")
_INDENT: Final = "    "


def _parts(text: str) -> Iterator[str]:
    """Yield the text of an array's elements, or of an object's keys and values in turn."""
    depth = start = 0
    for token in _TOKEN.finditer(text):
        if token[0] in _OPENING:
            depth += 1
            if depth == 1:
                start = token.end()
        elif depth == 1 and token[0] in (":", ",", *_CLOSING):
            part = text[start : token.start()].strip()
            start = token.end()
            if part:
                yield part
        elif token[0] in _CLOSING:
            depth -= 1


def _members(text: str) -> list[tuple[str, str]]:
    parts = list(_parts(required("object", with_valid_escapes(text))))
    return list(zip(map(decoded, parts[::2]), parts[1::2], strict=True))


def _revise_pairs(name: str, value_type: SqlType, convert: Callable[[str], str | None]) -> None:
    def pairs(text: str) -> list[dict[str, Any]]:
        return [{"KEY": key, "VALUE": convert(value)} for key, value in _members(text)]

    revise(name, "json -> any", pairs, result_type=lambda _: ArrayType(StructType((Field("KEY", STRING), Field("VALUE", value_type)))))


def _strip_nulls(text: str) -> str:
    kept: list[str] = []
    for token in _TOKEN.findall(with_valid_escapes(text)):
        if token == "null" and kept[-1:] == [":"]:
            del kept[-2:]
        elif token == "}" and kept[-1] == ",":
            kept[-1] = token
        elif token.startswith('"'):
            kept.append(quoted(decoded(token)))
        elif token != "," or kept[-1] not in ("{", ","):
            kept.append(token)
    return "".join(kept)


def _pretty(text: str) -> str:
    pieces = []
    depth = length = 0
    previous = ""
    for token in _TOKEN.findall(text):
        depth -= token in _CLOSING
        if previous in (",", *_OPENING) or token in _CLOSING:
            pieces.append("\n" + _INDENT * depth)
            length += len(pieces[-1])
            check_length(len(text) + length)
        pieces.append(": " if token == ":" else token)
        depth += token in _OPENING
        previous = token
    return "".join(pieces)


def _container_to_json(site: CallSite) -> Callable[..., str]:
    write = json_formatter(site.types[0], Dialect.of(site.settings).zone)

    def convert(container: Any, is_pretty: bool = False) -> str:
        if not is_pretty:
            return write(container)
        text = write(container)
        parts = list(_parts(text))
        if text.startswith("{"):
            parts = [f"{key}:{value}" for key, value in zip(parts[::2], parts[1::2], strict=True)]
        return checked(text[0] + ",\n ".join(parts) + text[-1])

    return convert


def _row_result(types: Sequence[SqlType]) -> SqlType:
    if not isinstance(types[0], StructType):
        raise SqlError(f"Function row_to_json({type_name(types[0])}) does not exist.", hint="Use to_json.", sqlstate=UNDEFINED_FUNCTION)
    return JSON


def _object(finish: Callable[[str], str], keys: list[str | None], values: list[str | None] | None = None) -> str:
    if values is None:
        keys, values = keys[::2], keys[1::2]
    if len(keys) != len(values):
        raise DataError("mismatched array dimensions: a JSON object needs one value for each key", sqlstate=SUBSCRIPT_ERROR)
    if None in keys:
        raise DataError("the key of a JSON object must not be null", sqlstate=NULL_NOT_ALLOWED)
    return finish(build_object(*map(quoted, chain.from_iterable(zip(keys, values, strict=True)))))


def _record_field(text: str, key: str) -> str | None:
    value = dict(_members(text)).get(key)
    return None if value == "null" else value


def _record_items(text: str) -> list[str | None]:
    items = elements(text)
    if any(item.startswith("[") for item in items):
        raise DataError("arrays of several dimensions are not supported", sqlstate=NOT_SUPPORTED)
    return list(map(as_text, items))


_revise_pairs("json_each", JSON, str)
_revise_pairs("json_each_text", STRING, as_text)
revise("json_object_keys", "json -> text[]", lambda text: [key for key, _ in _members(text)])
revise("json_strip_nulls", "json -> json", _strip_nulls)
revise("jsonb_pretty", "jsonb -> text", _pretty)
revise("row_to_json", "any, bool? -> json", _container_to_json, is_factory=True, result_type=_row_result)
revise("array_to_json", "T[], bool -> json", _container_to_json, is_factory=True)
revise("json_object", "text[], text[]? -> json", partial(_object, str))
revise("jsonb_object", "text[], text[]? -> jsonb", partial(_object, normalized))
# The parser builds `json_to_record` from these.
for _kind in ("json", "jsonb"):
    revise(f"{_kind}_record", f"{_kind} -> {_kind}[]", lambda text: [text], accepts_null=True)
revise("json_record_field", "json|jsonb, text -> json|jsonb", _record_field)
revise("json_record_items", "json|jsonb -> text[]", _record_items)
