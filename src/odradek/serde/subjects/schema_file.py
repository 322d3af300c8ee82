"""Reads a schema file and its optional references file.

The references of `orders-value.avsc` are in `orders-value.references.json`: `[{"name": "shop.Customer", "subject": "customers-value"}]`. A
reference without a `version` means the latest. The file extension, never the content, determines the format, because an Avro schema also
parses as a JSON Schema that allows anything.
"""

from __future__ import annotations

import json
from pathlib import Path
from typing import Final

from odradek.base.errors import ExplainedError, UsageError
from odradek.base.path_checks import path_exists
from odradek.schema.parsed_schema import SchemaType
from odradek.serde.registered_schema import Schema, SchemaReference
from odradek.serde.subjects.versions import LATEST
from odradek.toolkit.files.text_file import read_text

TYPE_BY_ENDING: Final = {".avsc": SchemaType.AVRO, ".json": SchemaType.JSON, ".proto": SchemaType.PROTOBUF}
ENDING_BY_TYPE: Final = {kind: ending for ending, kind in TYPE_BY_ENDING.items()}
REFERENCES_ENDING: Final = ".references.json"
# Registries accept less than this, so a larger file is not a schema.
FILE_BYTES_MAX: Final = 16 << 20


def read_schema_file(path: Path, schema_type: SchemaType | None = None) -> Schema:
    """Read a schema file. Unversioned references get the version `LATEST`.

    Raises:
        ExplainedError: the file is unreadable, or its format is unknown.
    """
    kind = schema_type or TYPE_BY_ENDING.get(path.suffix.lower())
    if kind is None:
        raise UsageError(
            f"cannot determine the schema type of {path}",
            help_line=f"name it {path.stem}.avsc, .json or .proto, or pass --type AVRO, JSON or PROTOBUF",
        )
    text = read_schema_text(path)
    if not text.strip():
        raise ExplainedError(f"{path} is empty", help_line="was the file saved?")
    return Schema(text, SchemaType(kind), _references(path.with_suffix(REFERENCES_ENDING)))


def read_schema_text(path: Path) -> str:
    """Read a schema file as text. Raises ExplainedError if it is unreadable."""
    return read_text(path, FILE_BYTES_MAX, "schema")


def _references(path: Path) -> tuple[SchemaReference, ...]:
    if not path_exists(path):
        return ()
    try:
        found = json.loads(read_schema_text(path))
        return tuple(_reference(one) for one in found)
    except (ValueError, TypeError, KeyError, RecursionError) as error:
        raise ExplainedError(
            f"{path} is not a valid references file: {type(error).__name__}: {error}",
            help_line='write them as [{"name": "shop.Customer", "subject": "customers-value", "version": 1}]; the version is optional',
        ) from error


def _reference(one: dict[str, object]) -> SchemaReference:
    name, subject, version = one["name"], one["subject"], one.get("version", LATEST)
    if not isinstance(name, str) or not isinstance(subject, str) or not isinstance(version, int) or isinstance(version, bool):
        raise TypeError("name and subject must be strings, and version a number")
    return SchemaReference(name, subject, version)
