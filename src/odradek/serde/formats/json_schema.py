"""The JSON Schema codec. Its decoder checks types, but not constraints such as `minimum`. It keeps properties that the schema lacks."""

from __future__ import annotations

import json
from base64 import b64decode
from collections.abc import Mapping
from contextlib import suppress
from decimal import Decimal
from functools import cached_property, partial
from typing import Any, Final, final

from odradek.base import long_numbers
from odradek.config.client.load import Given
from odradek.serde.formats.codec import Codec, MessageChoice, Serde
from odradek.serde.formats.csv_cells import typed_row
from odradek.serde.registered_schema import Schema
from odradek.serde.registry_client import RegistryClient
from odradek.values import json_schema
from odradek.values.conversion import Convert, branch_value, conversion, nullable
from odradek.values.model import Type, TypeTooLarge
from odradek.values.scalars import decimal_from_bytes
from odradek.values.text import Style, base64_text

_CLASSES: Final[Mapping[str, type]] = {"boolean": bool, "string": str, "bytes": str, "list": list, "map": dict, "struct": dict}


@final
class JsonSchemaCodec(Codec):
    def __init__(self, schema: Schema, referenced: Mapping[str, Schema], message: MessageChoice) -> None:
        self._document, self._referenced = json.loads(schema.text), referenced
        self.schema, self.name = schema, self._document.get("title") if isinstance(self._document, dict) else None

    @cached_property
    def type(self) -> Type:
        return json_schema.type_of(self._document, {name: json.loads(one.text) for name, one in self._referenced.items()})

    def decoder(self) -> Convert:
        read = _reader(self.type)
        return lambda payload: read(long_numbers.loads(payload))

    def encoder(self, dump: Convert | None = None) -> Convert:
        """`dump` serializes JSON data that includes decimals."""
        write, finish = nullable(conversion(self.type, _write_rule)), dump or self.payload_of
        return lambda value: finish(write(value))

    def renderer(self, style: Style) -> Convert:
        return json.loads

    def serde(self, registry: RegistryClient, settings: Given | None) -> Serde:
        # The validator is slow to import, and reading does not need it.
        from odradek.serde.json_schema_serde import JsonSchemaSerde

        return JsonSchemaSerde(registry, settings=settings, encode=long_numbers.dumps, decode=long_numbers.loads)

    def parser(self, *, is_text: bool) -> Convert:
        if is_text:
            with suppress(TypeTooLarge):
                return partial(typed_row, self.type)
        return nullable(None)

    def payload_of(self, value: Any) -> bytes:
        return long_numbers.dumps(value).encode()


def _reader(type_: Type) -> Convert:
    kind, expected = type_.kind, _CLASSES.get(type_.kind)
    parts, fields = [_reader(one) for one in type_.parts], {one.name: _reader(one.type) for one in type_.fields}

    def read(value: Any) -> Any:
        if value is None or kind == "any":
            return value
        if kind == "union":
            # Of several objects, the one that declares the most properties of the value wins.
            keys = value if isinstance(value, dict) else ()
            for branch in sorted(type_.fields, key=lambda one: -sum(field.name in keys for field in one.type.fields)):
                with suppress(ValueError):
                    return {branch.name: fields[branch.name](value)}
        elif kind == "map" and type_.properties.get("type") == "array":
            return {parts[0](key): parts[1](item) for key, item in value}
        elif expected is None:
            return _number(type_, value)
        elif isinstance(value, expected):
            return read_checked(value)
        raise ValueError(f"{value!r:.60} is not a valid {kind}")

    def read_checked(value: Any) -> Any:
        match kind:
            case "list":
                return list(map(parts[0], value))
            case "map":
                return {key: parts[1](item) for key, item in value.items()}
            case "struct":
                return {name: fields[name](item) if name in fields else item for name, item in value.items()}
        return b64decode(value, validate=True) if kind == "bytes" else value

    return read


def _number(type_: Type, value: Any) -> Any:
    if type_.kind == "decimal" and isinstance(value, str):
        return decimal_from_bytes(b64decode(value, validate=True), type_.scale or 0)
    if isinstance(value, int | float) and not isinstance(value, bool):
        if type_.kind == "decimal":
            return Decimal(str(value))
        if (number := float(value) if type_.kind == "float" else int(value)) == value:
            return number
    raise ValueError(f"{value!r:.60} is not a valid {type_.kind}")


def _write_rule(type_: Type) -> Convert | None:
    fields = [(one.name, one.type.is_nullable, one.is_required) for one in type_.fields]

    def write_struct(struct: Mapping[str, Any]) -> dict[str, Any]:
        result = {}
        for name, is_nullable, is_required in fields:
            if (value := struct.get(name)) is not None or is_nullable:
                result[name] = value
            elif is_required:
                raise ValueError(f"the registered schema requires the field {name}")
        return result

    rules: dict[str, Convert] = {"struct": write_struct, "union": branch_value, "bytes": base64_text}
    return rules.get(type_.kind)
