"""Chooses how `odradek produce` serializes keys and values: unchanged, with a registered schema, or in a primitive format."""

from __future__ import annotations

import argparse
import sys
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Any

from odradek.base import long_numbers
from odradek.base.install_hint import install_command
from odradek.cli.common.cluster_registry import registry_of
from odradek.cli.problems import CommandFailed, ExitCode
from odradek.records.record import Header
from odradek.schema.parsed_schema import SchemaType
from odradek.serde.errors import RegistryError, RegistryRefused, SubjectError
from odradek.serde.formats.codec import UnknownMessage, open_codec
from odradek.serde.frame import find_frame
from odradek.serde.registered_schema import Schema
from odradek.serde.subjects.schema_file import read_schema_file
from odradek.serde.subjects.versions import with_versions
from odradek.serde.writer import RecordWriter, latest_schema, primitive_bytes
from odradek.toolkit.files.input_record import InputRecord
from odradek.toolkit.files.record_input import PARQUET, format_of

# Serializes a non-null key or value of a record, and may add the schema id to the headers.
Encoder = Callable[[bytes, InputRecord, list[Header]], bytes | None]


def encoder_of(options: argparse.Namespace, form: str | None, *, is_key: bool) -> Encoder | None:
    """`form` is the value of `--keys` or `--values`. Raises CommandFailed."""
    subject = f"{options.topic}-key" if is_key else options.subject or f"{options.topic}-value"
    if form is None:
        return _schema_guard(options, subject, is_key=is_key)
    if form != "schema":
        return None if form == "text" else lambda data, record, headers: primitive_bytes(form, data)
    writer = _writer(options, subject, is_key=is_key)

    def encode(data: bytes, record: InputRecord, headers: list[Header]) -> bytes | None:
        if record.is_frame_row and not is_key:
            return data if find_frame(data, (), is_key=False) else writer.write_cells(data, headers)
        if is_key or record.fields is None:
            return writer.write_text(data, headers)
        return writer.write(record.fields if record.is_row else _with_all_digits(record), headers, is_row=record.is_row)

    return encode


def _writer(options: argparse.Namespace, subject: str, *, is_key: bool) -> RecordWriter:
    """Register the schema of `--schema`, or else use the subject's latest."""
    registry = registry_of(options)
    if registry is None:
        raise CommandFailed("a schema needs a registry", help_line="add --registry http://127.0.0.1:8081", code=ExitCode.WRONG_USAGE)
    file, message, flag = (None, options.key_message, "--key-message") if is_key else (options.schema, options.message, "--message")
    try:
        has_file_types = not is_key and file is None and (options.format or format_of(options.files[0])) == PARQUET
        if has_file_types and latest_schema(registry, subject) is None and (columns := _parquet_schema(options)):
            registry.register(subject, columns)
            print(f"note: registered an Avro schema with the columns of {options.files[0]} as {subject}", file=sys.stderr)
        schema = registry.latest(subject).schema if file is None else with_versions(registry, read_schema_file(file))
        if schema.schema_type is SchemaType.PROTOBUF:
            # Check the message name before registering anything.
            open_codec(schema, registry.referenced(schema), message)
        elif message is not None:
            raise CommandFailed(f"{flag} is for Protobuf, and {file or subject} is {schema.schema_type}", code=ExitCode.WRONG_USAGE)
        registered = registry.latest(subject) if file is None else registry.register(subject, schema)
        return RecordWriter(registry, registered, options.topic, is_key=is_key, message=message, has_id_in_header=options.schema_in_header)
    except UnknownMessage as error:
        why = f"{file or subject} has {', '.join(error.names) or 'none'}"
        raise CommandFailed(
            str(error), why=why, help_line=None if message else f"select one with {flag} NAME", code=ExitCode.WRONG_USAGE
        ) from error
    except RegistryRefused as error:
        help_line = None if file or is_key else "register one with --schema FILE, or choose another with --subject"
        raise CommandFailed(str(error), help_line=help_line, code=ExitCode.REFUSED) from error
    except SubjectError as error:
        raise CommandFailed(str(error), help_line=error.remedy) from error
    except ImportError as error:
        raise CommandFailed(f"schemas need more libraries: {error.__cause__ or error}", help_line=install_command("serde")) from error


def _parquet_schema(options: argparse.Namespace) -> Schema | None:
    """Return the Avro schema of the first file. A file that cannot be read is reported when it is sent."""
    from odradek.serde.frame_serializer import avro_schema_of
    from odradek.toolkit.files.parquet_rows import value_columns

    columns = value_columns(Path(options.files[0]))
    return None if columns is None else avro_schema_of(columns)


def _schema_guard(options: argparse.Namespace, subject: str, *, is_key: bool) -> Encoder | None:
    """If the subject exists, return an encoder that changes nothing, and raises CommandFailed at a record without a schema id."""
    has_schema = False
    part = "key" if is_key else "value"
    # Plain records do not depend on the registry, so its failures must not stop them.
    with suppress(RegistryError, CommandFailed):
        registry = registry_of(options, is_optional=True)
        has_schema = registry is not None and latest_schema(registry, subject) is not None

    def check(data: bytes, record: InputRecord, headers: list[Header]) -> bytes:
        if find_frame(data, headers, is_key=is_key) is None:
            raise CommandFailed(
                f"{subject} has a registered schema, so its consumers would fail on a {part} without one",
                help_line=f"add --{part}s schema, or --{part}s text if this is intended",
                code=ExitCode.WRONG_USAGE,
            )
        return data

    return check if has_schema else None


def _with_all_digits(record: InputRecord) -> Any:
    """The fields of a record, parsed again if floats may have rounded their numbers."""
    if record.value is not None and long_numbers.may_have_long_numbers(record.value):
        with suppress(ValueError):
            if (exact := long_numbers.loads(record.value)) == record.fields:
                return exact
    return record.fields
