"""The JSON Schema serializer and deserializer. It validates values in both directions.

    orders = JsonSchemaSerde(registry, {"title": "Order", "type": "object", "required": ["id"]})
    async with Producer("127.0.0.1:9092", value_serializer=orders) as producer:
        await producer.send("orders", {"id": 7})

A dataclass or pydantic model can replace the schema: `JsonSchemaSerde(registry, Order)` writes and reads its instances. A `$ref` resolves
only to the schema itself or to its references in the registry, never to another host. Needs the `serde` extra.
"""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Iterable, Mapping
from typing import Any, Generic, NamedTuple, final

from odradek.base.errors import Misuse
from odradek.base.install_hint import install_command
from odradek.client.record_types import Value
from odradek.config.client import serde_settings as setting
from odradek.config.client.load import Given
from odradek.records.record import Header
from odradek.schema.parsed_schema import SchemaType
from odradek.serde.class_types import instance_of
from odradek.serde.errors import SerdeError, UnfitValue
from odradek.serde.json_classes import JsonClass
from odradek.serde.json_marks import marked_values
from odradek.serde.parsed_schemas import ParsedSchemas
from odradek.serde.registered_schema import Schema
from odradek.serde.registry_client import RegistryClient
from odradek.serde.rules import Phase, RuleExecutor
from odradek.serde.schema_choice import SchemaChoice
from odradek.serde.subject_names import SubjectNames
from odradek.values.conversion import Convert

try:
    from jsonschema.exceptions import best_match
    from referencing.exceptions import Unresolvable

    from odradek.serde.json_patterns import reset_time_limit
    from odradek.serde.json_validation import check_schema, validator_of
except ImportError as error:
    raise ImportError(f"JSON Schema records need jsonschema and regex: {install_command('serde')}") from error


class _Parsed(NamedTuple):
    validator: Any
    # The schema's title.
    name: str | None


def compact_json(value: Any) -> str:
    """Writes JSON as Java's serializer does: without spaces and without escaping non-ASCII characters."""
    return json.dumps(value, ensure_ascii=False, allow_nan=False, separators=(",", ":"))


@final
class JsonSchemaSerde(Generic[Value]):
    """Serializes and deserializes keys and values. Pass the object itself to `Producer` and `Consumer`. It is thread-safe."""

    def __init__(
        self,
        registry: RegistryClient | str,
        schema: str | Mapping[str, Any] | Schema | type[Value] | None = None,
        settings: Given | None = None,
        *,
        subject: SubjectNames | None = None,
        rules: Mapping[str, RuleExecutor] | None = None,
        encode: Callable[[Any], str | bytes] = compact_json,
        decode: Callable[[bytes], Any] = json.loads,
    ) -> None:
        """`encode` and `decode` replace the JSON library. The default writes no spaces.

        Raises:
            SerdeError: the schema is invalid.
            SettingError, Misuse: the settings are invalid.
        """
        self._registry = registry if isinstance(registry, RegistryClient) else RegistryClient(registry)
        self._choice = SchemaChoice(self._registry, settings, subject=subject, rules=rules)
        self._is_checking = self._choice.settings[setting.VALIDATE] and self._choice.settings[setting.JSON_FAIL_INVALID_SCHEMA]
        self._encode = encode
        self._decode = decode
        self._schemas: ParsedSchemas[_Parsed] = ParsedSchemas(self._choice, self._parse)
        # Streams compares the fields of this class between deployments.
        self._model = schema if isinstance(schema, type) else None
        self._class = JsonClass(schema) if isinstance(schema, type) else None
        self._schemas.own = None if schema is None else self._own(self._class.schema if self._class is not None else schema)
        self._convert_marked: Convert | None = None
        if self._class is not None:
            self._mark_types(self._class)

    def _mark_types(self, unmarked: JsonClass) -> None:
        """A model that defines its own `model_json_schema` may not accept a generator, and keeps its schema."""
        try:
            marked = JsonClass(unmarked.type, is_marked=True).schema
        except TypeError:
            return
        if marked != unmarked.schema:
            self._schemas.preferred = self._own(marked)
            self._convert_marked = marked_values(marked, unmarked.type.__name__)

    def prepare(self, topic: str, *, is_key: bool = False) -> None:
        """Fetches everything needed to write to `topic`, so that `serialize` does not block on the registry.

        Raises:
            RegistryError: the registry does not know the schema, or cannot be reached.
        """
        self._schemas.for_writing(topic, is_key=is_key)

    def serialize(self, topic: str, data: Any, *, is_key: bool = False, headers: list[Header] | None = None) -> bytes | None:
        """Serializes a key or value. None (a tombstone) stays None.

        Raises:
            UnfitValue: the value does not match the schema.
            RegistryError: the registry does not know the schema, or cannot be reached.
        """
        if data is None:
            return None
        if self._class is not None:
            is_instance = isinstance(data, self._class.type)
            data = self._class.to_plain(data)
            if self._convert_marked is not None and is_instance and not is_key:
                data = self._convert_marked(data)
        registered, parsed = self._schemas.for_writing(topic, is_key=is_key)
        data = self._choice.rules.applied(registered, data, Phase.VALUE, is_writing=True)
        if self._is_checking:
            self._check(topic, parsed, data)
        try:
            text = self._encode(data)
            payload = text.encode() if isinstance(text, str) else text
        except (TypeError, ValueError) as error:
            raise SerdeError(f"{topic}: the value cannot be written as JSON: {error}") from error
        return self._choice.framed(registered, payload, headers, is_key=is_key)

    def deserialize(self, topic: str, data: bytes | None, *, is_key: bool = False, headers: Iterable[Header] = ()) -> Value | None:
        """Deserializes and validates a key or value. It uses the latest version if configured, else the serde's schema, else the writer's.

        Raises:
            UnfitValue: the value does not match the schema.
            SerdeError: the data has no schema id, or is not valid JSON.
            RegistryError: the registry does not know the schema, or cannot be reached.
        """
        if data is None:
            return None
        frame = self._choice.frame(data, headers, is_key=is_key)
        written = self._choice.written_with(frame, topic, is_key=is_key)
        name = self._schemas.parsed(written.schema).name
        choose = self._choice.for_reading if self._class is None else self._choice.for_reading_class
        wanted = choose(topic, written, name, is_key=is_key)
        payload = self._choice.rules.applied(written, frame.payload, Phase.BYTES, is_writing=False)
        try:
            value = self._decode(payload)
        except ValueError as error:
            raise SerdeError(f"{topic}: a record with schema {frame.schema_id} is not valid JSON: {error}") from error
        if wanted is not None:
            value = self._choice.rules.migrated(value, wanted.migrations)
        value = self._choice.rules.applied(written if wanted is None else wanted.schema, value, Phase.VALUE, is_writing=False)
        if self._is_checking:
            schema = wanted.schema.schema if wanted is not None else self._schemas.own or written.schema
            self._check(topic, self._schemas.parsed(schema), value)
        result: Value = value if self._class is None else instance_of(self._class, value, topic)
        return result

    def validate(self, schema: Schema, value: Any) -> None:
        """Raises UnfitValue if parsed JSON does not match `schema`, unless the settings disable validation."""
        if self._is_checking:
            parsed = self._schemas.parsed(schema)
            self._check(parsed.name or "the value", parsed, value)

    def _check(self, topic: str, schema: _Parsed, value: Any) -> None:
        reset_time_limit()
        try:
            error = best_match(schema.validator.iter_errors(value))
        except TimeoutError as late:
            raise SerdeError(f"{topic}: {late}; simplify the pattern, or remove lookaround and backreferences from it") from late
        except Unresolvable as missing:
            raise SerdeError(f"{topic}: the schema refers to {missing.ref}, which is neither in it nor one of its references") from missing
        except re.error as failure:
            hint = "set validate=false to skip validation"
            raise SerdeError(
                f"{topic}: a pattern in the schema uses syntax that Python does not support ({failure.msg}); {hint}"
            ) from failure
        if error is not None:
            raise UnfitValue(error.json_path.removeprefix("$").removeprefix("."), error.message, schema.name)

    def _own(self, schema: Any) -> Schema:
        if isinstance(schema, Schema):
            own = schema
        else:
            own = Schema(schema if isinstance(schema, str) else json.dumps(schema, ensure_ascii=False), SchemaType.JSON)
        if own.schema_type is not SchemaType.JSON:
            raise Misuse(f"the schema type is {own.schema_type}, but JsonSchemaSerde writes JSON")
        check_schema(own.text)
        if not own.references:
            self._schemas.parsed(own)  # report an invalid schema now, not at the first record
        return own

    def _parse(self, schema: Schema) -> _Parsed:
        if schema.schema_type is not SchemaType.JSON:
            raise SerdeError(f"the schema type is {schema.schema_type}, not JSON Schema: use another serde")
        validator = validator_of(schema.text, {name: one.text for name, one in self._registry.referenced(schema).items()})
        return _Parsed(validator, validator.schema.get("title") if isinstance(validator.schema, dict) else None)
