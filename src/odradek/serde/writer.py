"""The writer of keys and values that users provide as text: JSON for a registered schema, or a number for a primitive format."""

from __future__ import annotations

import json
from contextlib import suppress
from typing import Any, final

from odradek.base import long_numbers
from odradek.config.client import serde_settings as setting
from odradek.records.record import Header
from odradek.serde.errors import SerdeError, refusal_error
from odradek.serde.formats.codec import open_codec
from odradek.serde.formats.frame_cells import cell_adapter
from odradek.serde.registered_schema import Refusal, RegisteredSchema
from odradek.serde.registry_client import RegistryClient, registry_path, schema_in_response
from odradek.values.conversion import nullable
from odradek.values.model import TypeTooLarge
from odradek.values.primitives import PRIMITIVES


def latest_schema(registry: RegistryClient, subject: str) -> RegisteredSchema | None:
    """Return None if the subject does not exist. Unlike `RegistryClient.latest`, this is not cached. Raises RegistryError."""
    response = registry.ask("GET", registry_path("subjects", subject, "versions", "latest"))
    if not isinstance(response, Refusal):
        return schema_in_response(response)
    # A plain 404 comes from a wrong URL.
    if response.code in (40401, 40402, 40403, 40404):
        return None
    raise refusal_error(f"the subject {subject} cannot be read", response)


@final
class RecordWriter:
    """Writes the keys or the values of one topic with one schema. It validates each value and runs the schema's rules."""

    def __init__(
        self,
        registry: RegistryClient,
        registered: RegisteredSchema,
        topic: str,
        *,
        is_key: bool,
        message: str | None = None,
        has_id_in_header: bool = False,
    ) -> None:
        """Raises UnknownMessage, RegistryError and ImportError."""
        codec = open_codec(registered.schema, registry.referenced(registered.schema), message)
        framing = setting.KEY_SCHEMA_ID_SERIALIZER if is_key else setting.VALUE_SCHEMA_ID_SERIALIZER
        settings = {setting.USE_SCHEMA_ID.name: registered.id, framing.name: "header" if has_id_in_header else "prefix"}
        self._topic, self._is_key, self._serde = topic, is_key, codec.serde(registry, settings)
        self._of_json, self._of_row = codec.parser(is_text=False), codec.parser(is_text=True)
        self._is_string, self._of_cells = False, nullable(None)
        with suppress(TypeTooLarge):
            self._of_cells = cell_adapter(codec)
            self._is_string = codec.type.kind == "string" and not codec.type.is_nullable
        # `consume` prints an Avro string without quotes, so quotes in a line are part of the string.
        self._keeps_quotes = self._is_string and registered.schema.schema_type == "AVRO" and codec.type.symbols is None

    def write(self, data: Any, headers: list[Header], *, is_row: bool = False) -> bytes | None:
        """Serialize JSON data or the cells of a CSV row, and update the schema id header. Raises SerdeError."""
        try:
            value = (self._of_row if is_row else self._of_json)(data)
            return self._serde.serialize(self._topic, value, is_key=self._is_key, headers=headers)
        except RecursionError:
            raise SerdeError("the value is nested too deeply") from None

    def write_cells(self, row: bytes, headers: list[Header]) -> bytes | None:
        """Serialize the JSON of a row of a data frame or a Parquet file. Raises SerdeError."""
        try:
            data = self._of_cells(json.loads(row))
        except (ValueError, TypeError, AttributeError, ArithmeticError) as error:
            raise SerdeError(f"a column does not fit its field: {error}") from error
        return self.write(data, headers)

    def write_text(self, text: bytes, headers: list[Header], *, is_line: bool = True) -> bytes | None:
        """Serialize JSON text. Keys and strings need no quotes. With `is_line`, the text is in the form that `consume` prints."""
        data = text.decode("utf-8", "surrogateescape")
        try:
            parsed = long_numbers.loads(data)
        except (ValueError, RecursionError) as error:
            if not (is_line or self._is_string or (self._is_key and not data.lstrip().startswith(("{", "[")))):
                raise SerdeError(f"it is not valid JSON: {error}") from None
        else:
            if not self._is_string or (isinstance(parsed, str) and not (is_line and self._keeps_quotes)):
                data = parsed
        return self.write(data, headers)


def primitive_bytes(name: str, text: bytes) -> bytes:
    """Serialize a number, `true` or `false` in a primitive format. Raises SerdeError."""
    try:
        value = (
            {b"true": True, b"false": False}[text.strip()] if name == "boolean" else (float if name in ("float", "double") else int)(text)
        )
        return PRIMITIVES[name].encode(value)
    except KeyError, ValueError, TypeError:
        raise SerdeError(f"{text.decode(errors='replace')!r:.60} is not a valid {name}") from None
