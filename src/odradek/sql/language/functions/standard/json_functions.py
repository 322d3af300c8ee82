"""JSON operators and functions. A part of a document is a slice of its text, which keeps `json` as written and `jsonb` in normal form."""

from __future__ import annotations

import re
from collections.abc import Callable, Sequence
from functools import partial
from typing import Any, Final

import msgspec

from odradek.sql.errors import SqlError
from odradek.sql.language.functions.limits import checked
from odradek.sql.language.functions.standard.documents import decoded, encoded, normalized, quoted, with_valid_escapes
from odradek.sql.language.functions.standard.library import define, define_formatted, revise
from odradek.sql.language.functions.standard.text_forms import json_formatter
from odradek.sql.language.types.sql_types import JSON, JSONB, STANDARD_TYPES, STRING, ArrayType, Field, SqlType, StructType
from odradek.sql.sqlstates import INVALID_PARAMETER, DataError

_KINDS: Final = {"{": "object", "[": "array", '"': "string", "t": "boolean", "f": "boolean", "n": "null"}
_fields: Final = msgspec.json.Decoder(dict[str, msgspec.Raw]).decode
_items: Final = msgspec.json.Decoder(list[msgspec.Raw]).decode


def _kind(text: str) -> str:
    return _KINDS.get(text.lstrip()[0], "number")


def required(kind: str, text: str) -> str:
    if _kind(text) != kind:
        raise DataError(f"a JSON {kind} is required, but the value is a JSON {_kind(text)}", sqlstate=INVALID_PARAMETER)
    return text


def elements(text: str) -> list[str]:
    return [bytes(one).decode() for one in _items(required("array", text))]


def _member(text: str, step: str | int) -> str | None:
    if isinstance(step, str):
        found = _fields(text).get(step) if _kind(text) == "object" else None
        return None if found is None else bytes(found).decode()
    items = elements(text) if _kind(text) == "array" else []
    return items[step] if -len(items) <= step < len(items) else None


def _jsonb_member(text: str, step: str | int) -> str | None:
    """PostgreSQL stores a scalar as an array of one element, and this operator does not hide that."""
    return _member(text if text[0] in "{[" else f"[{text}]", step)


def _at_path(text: str, path: Sequence[str | None]) -> str | None:
    found: str | None = text.strip()
    for step in path:
        if found is None or step is None:
            return None
        found = _member(found, int(step) if _kind(found) == "array" and re.fullmatch(r"\s*[+-]?[0-9]{1,18}", step) else step)
    return found


def as_text(text: str | None) -> str | None:
    return decoded(text) if text and text[0] in '"n' else text


def _contains(whole: Any, part: Any) -> bool:
    if type(whole) is not type(part):
        return False
    if isinstance(whole, dict):
        return all(key in whole and _contains(whole[key], value) for key, value in part.items())
    return all(any(_contains(item, one) for item in whole) for one in part) if isinstance(whole, list) else bool(whole == part)


def _document_contains(whole: str, part: str) -> bool:
    return _contains(decoded(whole), decoded(f"[{part}]" if whole[0] == "[" and part[0] not in "[{" else part))


def _has_keys(text: str, keys: Sequence[str | None]) -> list[bool]:
    document = decoded(text)
    return [key in (document if isinstance(document, dict | list) else [document]) for key in keys if key is not None]


def _concatenate(*texts: str) -> str:
    one, other = map(decoded, texts)
    if isinstance(one, dict) and isinstance(other, dict):
        return encoded(one | other)
    return encoded([item for side in (one, other) for item in (side if isinstance(side, list) else [side])])


def _without(text: str, keys: Sequence[str | None]) -> str:
    if _kind(text) == "object":
        return encoded({key: value for key, value in decoded(text).items() if key not in keys})
    return encoded([one for one in decoded(required("array", text)) if one is None or one not in keys])


def _without_nulls(document: Any) -> Any:
    if isinstance(document, dict):
        return {key: _without_nulls(value) for key, value in document.items() if value is not None}
    return list(map(_without_nulls, document)) if isinstance(document, list) else document


def build_array(*items: str | None) -> str:
    return checked("[" + ", ".join(one or "null" for one in items) + "]")


def object_type(result: SqlType, pairs: Sequence[SqlType]) -> SqlType:
    if JSON in pairs[::2] or JSONB in pairs[::2]:
        raise SqlError("The key of a JSON object cannot be a JSON value.", sqlstate=INVALID_PARAMETER)
    return result


def _define_pairs(name: str, value_type: SqlType, convert: Callable[[str], str | None]) -> None:
    def pairs(text: str) -> list[dict[str, Any]]:
        return [{"KEY": key, "VALUE": convert(bytes(value).decode())} for key, value in _fields(required("object", text)).items()]

    define(name, "jsonb -> any", pairs, result_type=lambda _: ArrayType(StructType((Field("KEY", STRING), Field("VALUE", value_type)))))


def build_object(*items: str | None) -> str:
    keys = [key if key[0] == '"' else quoted(key) for key in items[::2] if key and key[0] not in "[{n"]
    if 2 * len(keys) != len(items):
        raise DataError(
            "a JSON object needs pairs of a key and a value, and a key must be a scalar other than NULL", sqlstate=INVALID_PARAMETER
        )
    return checked("{" + ", ".join(f"{key} : {value or 'null'}" for key, value in zip(keys, items[1::2], strict=True)) + "}")


def _define_family(name: str, member: Callable[[str, Any], str | None], finish: Callable[[str], str]) -> None:
    define("->", f"{name}, text|int -> {name}", member)
    define("->>", f"{name}, text|int -> text", lambda text, step: as_text(member(text, step)))
    define("#>", f"{name}, text[] -> {name}", _at_path)
    define("#>>", f"{name}, text[] -> text", lambda text, path: as_text(_at_path(text, path)))
    define(f"{name}_extract_path", f"{name}, text, text... -> {name}", lambda text, *path: _at_path(text, path))
    define(f"{name}_extract_path_text", f"{name}, text, text... -> text", lambda text, *path: as_text(_at_path(text, path)))
    define(f"{name}_typeof", f"{name} -> text", _kind)
    define(f"{name}_array_length", f"{name} -> int", lambda text: len(elements(text)))
    define(f"{name}_array_elements", f"{name} -> {name}[]", elements)
    define(f"{name}_array_elements_text", f"{name} -> text[]", lambda text: list(map(as_text, elements(text))))
    define_formatted(f"to_{name}", f"any -> {name}", json_formatter, lambda text: text and finish(text))
    define_formatted(f"{name}_build_array", f"any... -> {name}", json_formatter, lambda *items: finish(build_array(*items)))
    define_formatted(
        f"{name}_build_object",
        f"any... -> {name}",
        json_formatter,
        lambda *items: finish(build_object(*items)),
        result_type=partial(object_type, STANDARD_TYPES[name.upper()]),
    )


def _revise_json_reader(name: str, declaration: str, read: Callable[..., Any]) -> None:
    revise(name, declaration, lambda text, *steps: read(with_valid_escapes(text), *steps))


_define_family("json", _member, str)
_define_family("jsonb", _jsonb_member, normalized)
_define_pairs("jsonb_each", JSONB, str)
_define_pairs("jsonb_each_text", STRING, as_text)
define_formatted("array_to_json", "T[] -> json", json_formatter, lambda text: text)
define("jsonb_object_keys", "jsonb -> text[]", lambda text: list(_fields(required("object", text))))
define("jsonb_strip_nulls", "jsonb -> jsonb", lambda text: encoded(_without_nulls(decoded(text))))
define("@>", "jsonb, jsonb -> bool", _document_contains)
define("<@", "jsonb, jsonb -> bool", lambda part, whole: _document_contains(whole, part))
define("?", "jsonb, text -> bool", lambda text, key: any(_has_keys(text, [key])))
define("?|", "jsonb, text[] -> bool", lambda text, keys: any(_has_keys(text, keys)))
define("?&", "jsonb, text[] -> bool", lambda text, keys: all(_has_keys(text, keys)))
define("||", "jsonb, jsonb -> jsonb", _concatenate)
define("-", "jsonb, text -> jsonb", lambda text, key: _without(text, [key]))
define("-", "jsonb, text[] -> jsonb", _without)

_revise_json_reader("->", "json, text|int -> json", _member)
_revise_json_reader("->>", "json, text|int -> text", lambda text, step: as_text(_member(text, step)))
_revise_json_reader("#>", "json, text[] -> json", _at_path)
_revise_json_reader("#>>", "json, text[] -> text", lambda text, path: as_text(_at_path(text, path)))
_revise_json_reader("json_extract_path", "json, text, text... -> json", lambda text, *path: _at_path(text, path))
_revise_json_reader("json_extract_path_text", "json, text, text... -> text", lambda text, *path: as_text(_at_path(text, path)))
_revise_json_reader("json_array_elements_text", "json -> text[]", lambda text: list(map(as_text, elements(text))))
# JDBC reads a question mark as a parameter, so its users call the operators' functions.
revise("jsonb_exists", "jsonb, text -> bool", lambda text, key: any(_has_keys(text, [key])))
revise("jsonb_exists_any", "jsonb, text[] -> bool", lambda text, keys: any(_has_keys(text, keys)))
revise("jsonb_exists_all", "jsonb, text[] -> bool", lambda text, keys: all(_has_keys(text, keys)))
revise("jsonb_contains", "jsonb, jsonb -> bool", _document_contains)
revise("jsonb_contained", "jsonb, jsonb -> bool", lambda part, whole: _document_contains(whole, part))
revise("jsonb_concat", "jsonb, jsonb -> jsonb", _concatenate)
revise("jsonb_delete", "jsonb, text -> jsonb", lambda text, key: _without(text, [key]))
