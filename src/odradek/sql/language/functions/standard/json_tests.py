"""The predicate IS JSON."""

from __future__ import annotations

import json
from typing import Any, Final, NoReturn

from odradek.sql.language.functions.standard.documents import with_valid_escapes
from odradek.sql.language.functions.standard.library import define, latest_scalars
from odradek.sql.language.syntax.expressions import IS_JSON

_CONTAINERS: Final[dict[type, str]] = {dict: "object", list: "array"}


def _reject(word: str) -> NoReturn:
    raise ValueError(word)


def _with_unique_keys(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
    members = dict(pairs)
    if len(members) < len(pairs):
        raise ValueError("a key is repeated")
    return members


# The numbers stay text, because one of any size is valid.
_decode: Final = json.JSONDecoder(parse_float=str, parse_int=str, parse_constant=_reject).decode
_decode_unique: Final = json.JSONDecoder(parse_float=str, parse_int=str, parse_constant=_reject, object_pairs_hook=_with_unique_keys).decode


def _is_json(value: str | bytes, kind: str, has_unique_keys: bool) -> bool:
    try:
        text = value.decode() if isinstance(value, bytes) else value
        document = _decode_unique(with_valid_escapes(text)) if has_unique_keys else _decode(text)
    except ValueError, RecursionError:
        return False
    return kind in ("value", _CONTAINERS.get(type(document), "scalar"))


for _type in ("text", "json", "jsonb", "bytea"):
    define(IS_JSON, f"{_type}, text, bool -> bool", _is_json, latest_scalars)
