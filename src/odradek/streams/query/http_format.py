"""Converts URL parameters to queries, and entries to JSON."""

from __future__ import annotations

import base64
import re
from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass
from typing import Any, Final
from uuid import UUID

import msgspec

from odradek.client.formats.json_format import encode_json
from odradek.streams.query.model import LIMIT_DEFAULT, Entry, InvalidQuery, Page, Query
from odradek.streams.query.scans import StoreCodec
from odradek.streams.serdes.registry import RegistrySerde
from odradek.streams.stores.backend import prefix_end

PARAMETERS: Final = ("key", "from_key", "to_key", "prefix", "from_time", "to_time", "limit", "cursor", "partition", "stale", "raw")
# A URL does not carry the key's type, so these are tried in turn until the store's serde accepts one.
_KEY_READINGS: Final[tuple[Callable[[str], Any], ...]] = (str, msgspec.json.decode, UUID, str.encode)


@dataclass(frozen=True, slots=True)
class HttpQuery:
    """With `is_raw`, keys and values are the Base64 of their serialized form."""

    query: Query
    partition: int | None
    searches_all: bool
    is_raw: bool


def parse_query(codec: StoreCodec, given: Mapping[str, str]) -> HttpQuery:
    """Raises InvalidQuery."""
    if unknown := sorted(given.keys() - set(PARAMETERS)):
        raise InvalidQuery(f"unknown parameter {unknown[0]!r}; the parameters are {', '.join(PARAMETERS)}")
    is_raw = _flag(given, "raw")
    keys = {
        name: _base64(name, given[name]) if is_raw else _key(codec, given[name]) for name in ("key", "from_key", "to_key") if name in given
    }
    key_from, key_before = keys.get("from_key", b""), keys["to_key"] + b"\0" if "to_key" in keys else None
    if "prefix" in given:
        if keys:
            raise InvalidQuery("prefix cannot be combined with key, from_key or to_key")
        key_from = _base64("prefix", given["prefix"]) if is_raw else given["prefix"].encode()
        key_before = prefix_end(key_from)
    limit, searches_all = _number(given, "limit"), given.get("partition") == "all"
    query = Query(
        store=codec.spec.name,
        key=keys.get("key"),
        key_from=key_from,
        key_before=key_before,
        time_from=_number(given, "from_time"),
        time_to=_number(given, "to_time"),
        after=_base64("cursor", given["cursor"]) if "cursor" in given else None,
        limit=LIMIT_DEFAULT if limit is None else limit,
        allows_stale=_flag(given, "stale"),
    )
    return HttpQuery(query, None if searches_all else _number(given, "partition"), searches_all, is_raw)


def _flag(given: Mapping[str, str], name: str) -> bool:
    if given.get(name, "false") not in ("true", "false"):
        raise InvalidQuery(f"{name} must be true or false")
    return given.get(name) == "true"


def _number(given: Mapping[str, str], name: str) -> int | None:
    if name in given and not re.fullmatch(r"[0-9]{1,19}", given[name]):
        raise InvalidQuery(f"{name} must be a non-negative integer")
    return int(given[name]) if name in given else None


def _base64(name: str, text: str) -> bytes:
    try:
        return base64.b64decode(text.replace("-", "+").replace("_", "/"), validate=True)
    except ValueError:
        raise InvalidQuery(f"{name} is not valid Base64") from None


def _key(codec: StoreCodec, text: str) -> bytes:
    # Serializing a guess could register a schema, and a query must not change the registry.
    if not isinstance(codec.spec.key_serde, RegistrySerde):
        for reading in _KEY_READINGS:
            with suppress(Exception):
                return codec.encode_key(codec.decode_key(codec.encode_key(reading(text))))
    raise InvalidQuery(
        f"{text[:60]!r} cannot be converted to a key of the store {codec.spec.name}; with raw=true, pass its bytes as Base64"
    )


def page_json(codec: StoreCodec, page: Page, *, is_raw: bool) -> bytes:
    """`cursor` continues the query, and is null on the last page."""
    cursor = None if page.cursor is None else base64.urlsafe_b64encode(page.cursor).decode()
    return encode_json({"entries": [_entry_json(codec, entry, is_raw) for entry in page.entries], "cursor": cursor})


def _entry_json(codec: StoreCodec, entry: Entry, is_raw: bool) -> dict[str, object]:
    times = {} if entry.start is None else {"start": entry.start, "end": entry.end}
    if is_raw:
        return {"key": entry.key, **times, "value": entry.value, "partition": entry.partition}
    return {
        "key": _json(codec.decode_key(entry.key)),
        **times,
        "value": _json(codec.decode_value(entry.value)),
        "partition": entry.partition,
    }


def _json(value: Any) -> msgspec.Raw:
    if hasattr(value, "DESCRIPTOR"):
        from google.protobuf.json_format import MessageToDict

        value = MessageToDict(value, preserving_proto_field_name=True)
    try:
        return msgspec.Raw(encode_json(value))
    except TypeError:
        raise InvalidQuery(f"a {type(value).__name__} cannot be written as JSON; use raw=true") from None
