"""The Avro serializer and deserializer.

    orders = AvroSerde(registry, '{"type": "record", "name": "Order", "fields": [{"name": "id", "type": "long"}]}')
    async with Producer("127.0.0.1:9092", value_serializer=orders) as producer:
        await producer.send("orders", {"id": 7})

A dataclass or pydantic model can replace the schema: `AvroSerde(registry, Order)` writes and reads its instances. The writer's schema comes
from the registry. The serde's own schema is the reader's schema, so fields that were added later get their defaults. Needs the `serde`
extra.
"""

from __future__ import annotations

import io
import json
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import replace
from typing import Any, Final, Generic, final

from odradek.base.errors import Misuse
from odradek.base.install_hint import install_command
from odradek.client.record_types import Value
from odradek.config.client import serde_settings as setting
from odradek.config.client.load import Given
from odradek.records.record import Header
from odradek.schema.parsed_schema import SchemaType
from odradek.serde.avro_classes import AvroClass
from odradek.serde.avro_fit import without_branch_names
from odradek.serde.bounded_cache import BoundedCache
from odradek.serde.class_types import instance_of
from odradek.serde.connect_types import UnreadableColumn, report_placeholders
from odradek.serde.errors import SerdeError
from odradek.serde.parsed_schemas import PARSED_MAX, ParsedSchemas
from odradek.serde.registered_schema import RegisteredSchema, Schema
from odradek.serde.registry_client import RegistryClient
from odradek.serde.resolution import SchemaMismatch
from odradek.serde.rules import Phase, RuleExecutor
from odradek.serde.schema_choice import SchemaChoice
from odradek.serde.subject_names import SubjectNames
from odradek.serde.substitutes import report_substitutes

try:
    import fastavro

    from odradek.serde.avro_parsing import ParsedAvro, parse_avro, without_java_properties
    from odradek.serde.avro_reading import avro_reader
except ImportError as error:
    raise ImportError(f"Avro records need fastavro: {install_command('serde')}") from error

_PRIMITIVES: Final = frozenset({"null", "boolean", "int", "long", "float", "double", "bytes", "string"})


@final
class AvroSerde(Generic[Value]):
    """Serializes and deserializes keys and values. Pass the object itself to `Producer` and `Consumer`. It is thread-safe."""

    def __init__(
        self,
        registry: RegistryClient | str,
        schema: str | Mapping[str, Any] | Sequence[Any] | Schema | type[Value] | None = None,
        settings: Given | None = None,
        *,
        subject: SubjectNames | None = None,
        rules: Mapping[str, RuleExecutor] | None = None,
    ) -> None:
        """`schema` is JSON text, parsed JSON, a `Schema` with references, or a class. Without it, records are read with the writer's
        schema.

        Raises:
            SerdeError: the schema is invalid.
            SettingError, Misuse: the settings are invalid.
        """
        self._registry = registry if isinstance(registry, RegistryClient) else RegistryClient(registry)
        self._choice = SchemaChoice(self._registry, settings, subject=subject, rules=rules)
        self._is_strict = self._choice.settings[setting.VALIDATE_STRICT]
        self._schemas: ParsedSchemas[ParsedAvro] = ParsedSchemas(self._choice, self._parse)
        self._readers: BoundedCache[tuple[Schema, Schema, bool], Callable[[bytes], Any]] = BoundedCache(PARSED_MAX)
        # Streams compares the fields of this class between deployments.
        self._model = schema if isinstance(schema, type) else None
        self._class = AvroClass(schema) if isinstance(schema, type) else None
        self._schemas.own = None if schema is None else self._own(self._class.schema if self._class is not None else schema)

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
        registered, parsed = self._schemas.for_writing(topic, is_key=is_key)
        if self._class is not None:
            data = self._class.to_plain(data)
        if registered.rule_set:
            # Rules see plain values. The named branches apply unless a transform changes the value.
            plain = without_branch_names(data)
            has_names = plain is not data and plain != data
            result = self._choice.rules.applied(registered, plain if has_names else data, Phase.VALUE, is_writing=True)
            data = data if has_names and result == without_branch_names(data) else result
        if not parsed.is_bytes and (payload := parsed.fast_encode(data)) is not None:
            return self._choice.framed(registered, payload, headers, is_key=is_key)
        parsed.check(data)
        if parsed.is_bytes:
            return self._choice.framed(registered, bytes(data), headers, is_key=is_key)
        try:
            payload = encoded(parsed, data)
        except (ValueError, TypeError, LookupError, OverflowError, AttributeError) as error:
            raise SerdeError(f"{topic}: the value cannot be written as {parsed.name or 'its schema'}: {error}") from error
        return self._choice.framed(registered, payload, headers, is_key=is_key)

    def deserialize(self, topic: str, data: bytes | None, *, is_key: bool = False, headers: Iterable[Header] = ()) -> Value | None:
        """Deserializes a key or value and resolves it to the reader's schema.

        Raises:
            SerdeError: the data has no schema id, or its schema is incompatible with the reader's.
            RegistryError: the registry does not know the schema, or cannot be reached.
        """
        if data is None:
            return None
        frame = self._choice.frame(data, headers, is_key=is_key)
        written = self._choice.written_with(frame, topic, is_key=is_key)
        writer = self._schemas.parsed(written.schema)
        payload = self._choice.rules.applied(written, frame.payload, Phase.BYTES, is_writing=False)
        choose = self._choice.for_reading if self._class is None else self._choice.for_reading_class
        wanted = choose(topic, written, writer.name, is_key=is_key)
        own = self._schemas.own if wanted is None else wanted.schema.schema
        is_migrated = wanted is not None and bool(wanted.migrations)
        # In a union of several records, the name selects the class. Migration rules see plain records.
        names_records = self._class is not None and not is_migrated
        read = self._reader(written.schema, written.schema if own is None or is_migrated else own, names_records=names_records)
        where = f"{topic}: a record was written with schema {frame.schema_id} ({writer.name or 'no name'})"
        try:
            value = payload if writer.is_bytes else read(payload)
        except SchemaMismatch as error:
            raise SerdeError(f"{where}, and this schema cannot read it: {error}; give new fields a default") from error
        except UnreadableColumn as error:
            raise SerdeError(f"{where}, and this schema cannot read it: {error}; change the field's type") from error
        except (EOFError, ValueError, TypeError, LookupError, OverflowError) as error:
            raise SerdeError(f"{where}, and it is corrupt ({error or 'it ends too soon'})") from error
        if writer.name and writer.name.endswith(".Envelope"):
            report_placeholders(topic, value)
        if headers:
            report_substitutes(topic, headers)
        if wanted is not None and wanted.migrations:
            value = self._as_wanted(topic, wanted.schema, self._choice.rules.migrated(value, wanted.migrations))
        value = self._choice.rules.applied(written if wanted is None else wanted.schema, value, Phase.VALUE, is_writing=False)
        result: Value = value if self._class is None else instance_of(self._class, value, topic)
        return result

    def _as_wanted(self, topic: str, wanted: RegisteredSchema, value: Any) -> Any:
        """Fits a migrated value to the target schema: fills in defaults and drops unknown fields.

        Raises:
            SerdeError: the value does not match the schema.
        """
        parsed = self._schemas.parsed(wanted.schema)
        try:
            payload = encoded(parsed, value)
            result = self._reader(wanted.schema, wanted.schema, names_records=False)(payload)
            _check_not_coerced(value, result)
            if self._class is not None and self._schemas.own is not None:
                return self._reader(wanted.schema, self._schemas.own, names_records=True)(payload)
        except SchemaMismatch as error:
            raise SerdeError(f"{topic}: the class cannot read version {wanted.version}: {error}; give new fields a default") from error
        except (ValueError, TypeError, LookupError, OverflowError, AttributeError) as error:
            what = (
                f"{topic}: migration rules produced a value that is not a valid {parsed.name or 'such value'} of version {wanted.version}"
            )
            raise SerdeError(f"{what}: {error}") from error
        return result

    def _reader(self, writer: Schema, reader: Schema, *, names_records: bool) -> Callable[[bytes], Any]:
        parsed = self._schemas.parsed
        return self._readers.get(
            (writer, reader, names_records), lambda: avro_reader(parsed(writer), parsed(reader), names_records=names_records)
        )

    def _own(self, schema: Any) -> Schema:
        if isinstance(schema, Schema):
            own = schema
        elif isinstance(schema, str):
            own = Schema(json.dumps(schema) if schema in _PRIMITIVES else schema)
        else:
            own = Schema(json.dumps(schema, ensure_ascii=False))
        if own.schema_type is not SchemaType.AVRO:
            raise Misuse(f"the schema type is {own.schema_type}, but AvroSerde writes Avro")
        if self._choice.settings[setting.AVRO_REMOVE_JAVA_PROPERTIES]:
            own = replace(own, text=without_java_properties(own.text))
        if not own.references:
            self._schemas.parsed(own)  # report an invalid schema now, not at the first record
        return own

    def _parse(self, schema: Schema) -> ParsedAvro:
        if schema.schema_type is not SchemaType.AVRO:
            raise SerdeError(f"the schema type is {schema.schema_type}, not Avro: use another serde")
        referenced = {name: one.text for name, one in self._registry.referenced(schema).items()}
        return parse_avro(schema.text, referenced, is_strict=self._is_strict)


def _check_not_coerced(given: Any, read: Any) -> None:
    """Raises ValueError if fastavro forced a value into its type: it writes 1.5 as the integer 1, and "false" as true."""
    if isinstance(given, dict) and isinstance(read, dict):
        for name in given.keys() & read.keys():
            _check_not_coerced(given[name], read[name])
    elif isinstance(given, list) and isinstance(read, list):
        for pair in zip(given, read, strict=True):
            _check_not_coerced(*pair)
    elif isinstance(read, int) and isinstance(given, int | float | str) and given != read:
        raise ValueError(f"{given!r} would become {read!r}")


def encoded(parsed: ParsedAvro, value: Any) -> bytes:
    out = io.BytesIO()
    fastavro.schemaless_writer(out, parsed.schema, value if parsed.prepare is None else parsed.prepare(value))
    return out.getvalue()
