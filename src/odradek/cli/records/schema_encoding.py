"""Serializes input lines, objects and rows as Avro, Protobuf or JSON Schema, using a schema from the registry."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Any, Final, final

from odradek.base import long_numbers
from odradek.base.install_hint import install_command
from odradek.cli.common.chosen_registry import with_versions
from odradek.cli.problems import CommandFailed, ExitCode
from odradek.cli.schema.file import read_schema_file
from odradek.client.files.record_input import InputRecord
from odradek.config.client import serde_settings as setting
from odradek.records.record import Header
from odradek.schema.parsed_schema import SchemaType
from odradek.serde.errors import RegistryRefused
from odradek.serde.registered_schema import RegisteredSchema, Schema
from odradek.serde.registry_client import RegistryClient

# Serializes a value, and may add the schema id to the headers.
Writer = Callable[[Any, list[Header]], bytes | None]
IN_HEADER: Final = "HeaderSchemaIdSerializer"


@final
class SchemaEncoder:
    """Serializes the values of one topic."""

    def __init__(
        self,
        registry: RegistryClient,
        topic: str,
        *,
        schema_file: Path | None,
        message: str | None,
        subject: str | None,
        has_id_in_header: bool,
    ) -> None:
        """Register the schema in `schema_file`, or else use the subject's latest. `message` selects a Protobuf message type.

        Raises:
            CommandFailed: the schema or message does not exist, or the registry rejects the schema.
        """
        name = subject or f"{topic}-value"
        self._registry = registry
        self._topic = topic
        try:
            if schema_file is None:
                self._schema = registry.latest(name)
                self._message = self._chosen_message(self._schema.schema, message, name)
            else:
                schema = with_versions(registry, read_schema_file(schema_file))
                # Check the message name before registering anything.
                self._message = self._chosen_message(schema, message, str(schema_file))
                registered = registry.register(name, schema)
                assert registered.id is not None, "a registered schema has an id"
                self._schema = registry.schema(registered.id)
        except RegistryRefused as error:
            help_line = "register one with --schema FILE, or choose another with --subject" if schema_file is None else None
            raise CommandFailed(str(error), help_line=help_line, code=ExitCode.REFUSED) from error
        except ImportError as error:
            raise _missing_library(error) from error
        self._settings = {setting.USE_SCHEMA_ID.name: self._schema.id} | (
            {setting.VALUE_SCHEMA_ID_SERIALIZER.name: IN_HEADER} if has_id_in_header else {}
        )
        self._is_string = False
        self._of_row: Callable[[Any], Any] = lambda cells: cells
        try:
            self._write = self._writer(self._schema)
        except ImportError as error:
            raise _missing_library(error) from error

    def value(self, record: InputRecord, headers: list[Header]) -> bytes | None:
        """Serialize a record's value. A tombstone stays None.

        Raises:
            SerdeError: the value does not match the schema.
        """
        if record.value is None:
            return None
        return self._write(self._data(record), headers)

    def _data(self, record: InputRecord) -> Any:
        if record.is_row:
            return self._of_row(record.fields)
        if record.fields is not None:
            return _with_all_digits(record)
        text = (record.value or b"").decode("utf-8", "surrogateescape")
        try:
            return text if self._is_string else long_numbers.loads(text)
        except ValueError:
            return text

    def _chosen_message(self, schema: Schema, wanted: str | None, where: str) -> str:
        """Return the full name of the Protobuf message to write, or an empty string for other formats."""
        if schema.schema_type is not SchemaType.PROTOBUF:
            if wanted is not None:
                raise CommandFailed(f"--message is for Protobuf, and {where} is {schema.schema_type}", code=ExitCode.WRONG_USAGE)
            return ""
        from odradek.serde.protobuf_files import FileOfMessages

        file = FileOfMessages(schema, self._registry.referenced(schema))
        names = file.names
        if not names:
            raise CommandFailed(f"{where} has no message", code=ExitCode.WRONG_USAGE)
        known = f"{where} has {', '.join(names)}"
        if wanted is None:
            if len(names) > 1:
                raise CommandFailed(
                    "the schema has several message types", why=known, help_line="select one with --message NAME", code=ExitCode.WRONG_USAGE
                )
            return names[0]
        found = file.full_name_of(wanted)
        if found is None:
            raise CommandFailed(f"the schema has no message {wanted}", why=known, code=ExitCode.WRONG_USAGE)
        return found

    def _writer(self, registered: RegisteredSchema) -> Writer:
        match registered.schema.schema_type:
            case SchemaType.AVRO:
                return self._avro_writer(registered)
            case SchemaType.JSON:
                from odradek.serde.json_schema_serde import JsonSchemaSerde

                serde = JsonSchemaSerde(self._registry, settings=self._settings, encode=long_numbers.dumps)
                return lambda data, headers: serde.serialize(self._topic, data, headers=headers)
            case _:
                return self._protobuf_writer(registered)

    def _avro_writer(self, registered: RegisteredSchema) -> Writer:
        from odradek.serde.avro_json import AvroFromJson
        from odradek.serde.avro_parsing import parse_avro
        from odradek.serde.avro_serde import AvroSerde

        referenced = {name: one.text for name, one in self._registry.referenced(registered.schema).items()}
        schema = parse_avro(registered.schema.text, referenced, is_strict=True).schema
        self._is_string = schema == "string"
        self._of_row = AvroFromJson(schema, is_text=True).value
        reading, serde = AvroFromJson(schema), AvroSerde(self._registry, settings=self._settings)
        return lambda data, headers: serde.serialize(self._topic, reading.value(data), headers=headers)

    def _protobuf_writer(self, registered: RegisteredSchema) -> Writer:
        from odradek.serde.formats.protobuf_json import message_of
        from odradek.serde.protobuf_files import FileOfMessages
        from odradek.serde.protobuf_serde import ProtobufSerde

        file = FileOfMessages(registered.schema, self._registry.referenced(registered.schema))
        kind, serde = file.class_of(self._message), ProtobufSerde(self._registry, settings=self._settings)
        return lambda data, headers: serde.serialize(self._topic, message_of(kind, data), headers=headers)


def _with_all_digits(record: InputRecord) -> Any:
    """The fields of a record, parsed again if floats may have rounded their numbers."""
    if record.value is not None and long_numbers.may_have_long_numbers(record.value):
        with suppress(ValueError):
            if (exact := long_numbers.loads(record.value)) == record.fields:
                return exact
    return record.fields


def _missing_library(error: ImportError) -> CommandFailed:
    return CommandFailed(f"schemas need more libraries: {error}", help_line=install_command("serde"))
