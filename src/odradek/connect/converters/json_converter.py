"""The JSON converter, with or without schema envelopes (`JsonConverter.java`), and the default converters.

An envelope is `{"schema": S, "payload": P}`. The records of a topic usually share a schema, so each schema is parsed once and cached by the
bytes that precede the payload.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Any, ClassVar, Final, NamedTuple, final

from odradek.base.cache_eviction import make_room
from odradek.connect.converters.json_payload import Change, PayloadRules, reader_of, writer_of
from odradek.connect.converters.json_schema_text import schema_as_json, schema_in, with_defaults
from odradek.connect.converters.json_text import json_bytes, parsed_json, payload_bytes, with_quoted_floats
from odradek.connect.data.errors import DataError
from odradek.connect.data.logical_types import DECIMAL_NAME
from odradek.connect.data.nulls import REPLACE_NULL_DOC
from odradek.connect.data.schema import OPTIONAL_STRING, Schema
from odradek.connect.plugin.settings import setting
from odradek.records.record import Header

_PAYLOAD: Final = b'"payload":'
_PARTS: Final = frozenset({"schema", "payload"})
# Kafka's exact message, because users search for it. It includes the remedy.
NOT_ENVELOPED: Final = (
    'JsonConverter with schemas.enable requires "schema" and "payload" fields and may not contain additional fields. '
    "If you are trying to deserialize plain JSON data, set schemas.enable=false in your converter configuration."
)


@dataclass(frozen=True, kw_only=True)
class JsonSettings:
    """The settings of `org.apache.kafka.connect.json.JsonConverter`."""

    schemas_enable: bool = setting("Whether each record is an envelope with its schema and its payload.", default=True)
    schemas_cache_size: int = setting("The maximum number of cached schemas.", default=1_000, minimum=1)
    decimal_format: str = setting("How decimals are written.", default="BASE64", one_of=("BASE64", "NUMERIC"))
    replace_null_with_default: bool | None = setting(REPLACE_NULL_DOC, default=None)
    schema_content: str = setting(
        "A schema for all records, in the envelope's format. Records are then read without an envelope.", default=""
    )


@final
@dataclass(frozen=True, slots=True)
class _Known:
    """A parsed schema and the reader for its payloads."""

    schema: Schema | None
    read: Change
    has_decimals: bool


class _Writer(NamedTuple):
    """`prefix` is the envelope up to its payload."""

    schema: Schema
    prefix: bytes
    change: Change | None
    encode: Callable[[object], bytes]


_PLAIN: Final = _Known(None, lambda value: value, has_decimals=False)


class _Envelopes:
    """Reads `{"schema": S, "payload": P}`."""

    def __init__(self, rules: PayloadRules, count_max: int) -> None:
        self._rules = rules
        self._count_max = count_max
        self._by_beginning: dict[bytes, _Known] = {}

    def known(self, content: Any) -> _Known:
        """Parse an envelope's schema and build its reader."""
        if content is None:
            return _PLAIN
        schema = schema_in(content)
        assert schema is not None, "only null means no schema"
        schema = with_defaults(schema, lambda of, default: reader_of(of, self._rules)(default))
        return _Known(schema, reader_of(schema, self._rules), _has_decimals(schema))

    def read_by_beginning(self, data: bytes) -> tuple[Any, Schema | None] | None:
        """The fast path for an envelope with a cached prefix. Returns None if the envelope needs a full parse."""
        end = data.find(_PAYLOAD) + len(_PAYLOAD)
        known = self._by_beginning.get(data[:end])
        if known is None:
            return None
        try:
            # Expect one value and the closing brace. Anything else fails to parse and falls back to the full parse.
            payload = parsed_json(data[end:].rstrip().removesuffix(b"}"), has_decimals=known.has_decimals, keeps_digits=known is _PLAIN)
        except DataError:
            return None
        return known.read(payload), known.schema

    def read(self, data: bytes, content: dict[str, Any]) -> tuple[Any, Schema | None]:
        """Read the envelope `content`, which was parsed from `data`, and cache its prefix."""
        known = self.known(content["schema"])
        payload = parsed_json(data, has_decimals=True)["payload"] if known.has_decimals else content["payload"]
        value = known.read(payload)
        self._remember(data, content["schema"], known)
        return value, known.schema

    def _remember(self, data: bytes, schema: Any, known: _Known) -> None:
        beginning = data[: data.find(_PAYLOAD) + len(_PAYLOAD)]
        try:
            is_whole = parsed_json(beginning + b"null}") == {"schema": schema, "payload": None}
        except DataError:
            return
        if is_whole and beginning.endswith(_PAYLOAD):
            make_room(self._by_beginning, self._count_max)
            self._by_beginning[beginning] = known


def _has_floats(schema: Schema) -> bool:
    return schema.type.startswith("float") or any(map(_has_floats, filter(None, (*schema.by_name.values(), schema.keys, schema.items))))


def _has_decimals(schema: Schema) -> bool:
    inner = [one.schema for one in schema.fields] + [one for one in (schema.keys, schema.items) if one is not None]
    return schema.name == DECIMAL_NAME or any(map(_has_decimals, inner))


@final
class JsonConverter:
    """Validates records as strictly as Kafka's JsonConverter."""

    settings_class: ClassVar = JsonSettings

    def __init__(self, settings: JsonSettings) -> None:
        """Raises DataError if `schema.content` is not a valid schema."""
        self._settings = settings
        self._rules = PayloadRules(settings.replace_null_with_default, settings.decimal_format.upper() == "NUMERIC")
        self._envelopes = _Envelopes(self._rules, settings.schemas_cache_size)
        text = settings.schema_content.strip()
        self._fixed = self._envelopes.known(parsed_json(text.encode())) if text else None
        self._written: dict[Schema, _Writer] = {}
        self._last: _Writer | None = None

    def read(self, topic: str, data: bytes | None, headers: Sequence[Header]) -> tuple[Any, Schema | None]:
        """See `Converter.read`."""
        if data is None:
            return None, None
        if self._fixed is not None:
            return self._fixed.read(parsed_json(data, has_decimals=self._fixed.has_decimals)), self._fixed.schema
        if not self._settings.schemas_enable:
            return parsed_json(data, keeps_digits=True), None
        if (found := self._envelopes.read_by_beginning(data)) is None:
            content = parsed_json(data, keeps_digits=True)
            if not isinstance(content, dict) or content.keys() != _PARTS:
                raise DataError(NOT_ENVELOPED)
            found = self._envelopes.read(data, content)
        return found

    def write(self, topic: str, value: Any, schema: Schema | None, headers: list[Header]) -> bytes | None:
        """See `Converter.write`."""
        if schema is None:
            if value is None:
                return None
            content = {"schema": None, "payload": value} if self._settings.schemas_enable else value
            try:
                return json_bytes(content)
            except DataError as error:
                if not isinstance(error.__cause__, ValueError):
                    raise
                return json_bytes(with_quoted_floats(content))
        if self._last is None or self._last.schema is not schema:
            self._last = self._writer(schema)._replace(schema=schema)
        _, prefix, change, encode = self._last
        payload = encode(value if change is None else change(value))
        return prefix + payload + b"}" if self._settings.schemas_enable else payload

    def _writer(self, schema: Schema) -> _Writer:
        found = self._written.get(schema)
        if found is None:
            content = schema_as_json(schema, lambda of, default: (writer_of(of, self._rules) or (lambda same: same))(default))
            # The fast encoder gives the same bytes, except for the exponents of floats.
            has_floats = _has_floats(schema) or (self._rules.has_numeric_decimals and _has_decimals(schema))
            prefix = b'{"schema":' + json_bytes(content) + b"," + _PAYLOAD
            found = _Writer(schema, prefix, writer_of(schema, self._rules), json_bytes if has_floats else payload_bytes)
            make_room(self._written, self._settings.schemas_cache_size)
            self._written[schema] = found
        return found


@final
class LenientValues:
    """The default value converter. It reads JSON with or without an envelope.

    It writes human-readable JSON without an envelope: timestamps in ISO 8601, and decimals as numbers.
    """

    def __init__(self) -> None:
        self._envelopes = _Envelopes(PayloadRules(), 1_000)

    def read(self, topic: str, data: bytes | None, headers: Sequence[Header]) -> tuple[Any, Schema | None]:
        """See `Converter.read`."""
        if data is None:
            return None, None
        if _PAYLOAD in data and (found := self._envelopes.read_by_beginning(data)) is not None:
            return found
        content = parsed_json(data, keeps_digits=True)
        if type(content) is dict and content.keys() == _PARTS and _is_schema(content["schema"]):
            return self._envelopes.read(data, content)
        return content, None

    def write(self, topic: str, value: Any, schema: Schema | None, headers: list[Header]) -> bytes | None:
        """See `Converter.write`."""
        if value is None:
            return None
        try:
            return json_bytes(value)
        except DataError:
            if schema is None:
                raise
            return json_bytes(with_quoted_floats(value))


def _is_schema(content: Any) -> bool:
    """Distinguish an envelope from schemaless data that happens to have `schema` and `payload` fields."""
    return content is None or (isinstance(content, dict) and isinstance(content.get("type"), str))


@final
class LenientKeys:
    """The default key converter. It reads a key as a string, or as bytes if it is not valid UTF-8."""

    def read(self, topic: str, data: bytes | None, headers: Sequence[Header]) -> tuple[Any, Schema | None]:
        """See `Converter.read`."""
        if data is None:
            return None, None
        try:
            return data.decode(), OPTIONAL_STRING
        except UnicodeDecodeError:
            return data, None

    def write(self, topic: str, value: Any, schema: Schema | None, headers: list[Header]) -> bytes | None:
        """See `Converter.write`."""
        if value is None or isinstance(value, bytes):
            return value
        return value.encode() if isinstance(value, str) else json_bytes(value)
