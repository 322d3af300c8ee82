"""A format with its options, and ksqlDB's rules for which combinations are valid."""

from __future__ import annotations

import json
from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from typing import Final

from odradek.sql.errors import SqlError, nearest

_REGISTRY_PROPERTIES: Final = ("fullSchemaName", "schemaId")
_PROTOBUF_PROPERTIES: Final = ("nullableRepresentation", "unwrapPrimitives")
PROPERTIES: Final[Mapping[str, tuple[str, ...]]] = {
    "AVRO": _REGISTRY_PROPERTIES,
    "DELIMITED": ("delimiter",),
    "JSON": (),
    "JSON_SR": _REGISTRY_PROPERTIES,
    "KAFKA": (),
    "NONE": (),
    "PROTOBUF": _REGISTRY_PROPERTIES + _PROTOBUF_PROPERTIES,
    "PROTOBUF_NOSR": _PROTOBUF_PROPERTIES,
}
# The values of WRAP_SINGLE_VALUE that each format supports.
_WRAPPING: Final[Mapping[str, tuple[bool, ...]]] = {
    **dict.fromkeys(("AVRO", "JSON", "JSON_SR"), (True, False)),
    **dict.fromkeys(("PROTOBUF", "PROTOBUF_NOSR"), (True,)),
    **dict.fromkeys(("DELIMITED", "KAFKA"), (False,)),
    "NONE": (),
}
# The `reader_id` with which each record is read with its own schema.
AS_WRITTEN: Final = 0
# A property of the value format of a database source's table, whose columns come from the database's catalog.
DESCRIBED: Final = "described"
# Another one. It is a JSON object with the text of each column's `MissingValue`.
MISSING_VALUES: Final = "missingValues"
# Properties of a view's formats; see `view_encoding`. The first marks the standard encoding, which the keys of a table can have too.
ENCODING: Final = "encoding"
# A JSON object with the precision of the Avro decimals in each column. A view of release 0.5 lacks it, and keeps its internal precisions.
PRECISIONS: Final = "precisions"
_NAMED_DELIMITERS: Final = {"TAB": "\t", "SPACE": " "}
KAFKA_TYPES: Final = ("INTEGER", "BIGINT", "DOUBLE", "STRING", "BYTES")
CONTAINER_TYPES: Final = ("ARRAY", "MAP", "STRUCT")


@dataclass(frozen=True)
class FormatSpec:
    """With `unwrap`, the only column is serialized bare instead of inside a record."""

    name: str
    properties: Mapping[str, str] = field(default_factory=dict, hash=False)
    unwrap: bool = False
    # The id of the subject's latest schema when the source was declared. Records are resolved to it.
    reader_id: int | None = field(default=None, compare=False)
    # Whether the records are Debezium's change events, which `ChangeRows` reads.
    is_debezium: bool = False
    # Whether a key of another layout than the declared one is an error; see `key_checks`.
    checks_keys: bool = field(default=False, compare=False, repr=False)
    # For a number whose KAFKA format was neither stated nor found in the topic, the format that its keys may have instead.
    likely_format: str = field(default="", compare=False, repr=False)

    @property
    def uses_registry(self) -> bool:
        return "schemaId" in PROPERTIES[self.name]

    @property
    def can_infer(self) -> bool:
        return self.uses_registry

    @property
    def schema_id(self) -> int | None:
        return int(self.properties["schemaId"]) if "schemaId" in self.properties else None

    @property
    def missing_values(self) -> Mapping[str, str]:
        texts: dict[str, str] = json.loads(self.properties.get(MISSING_VALUES, "{}"))
        return texts

    @property
    def has_standard_encoding(self) -> bool:
        return ENCODING in self.properties

    @property
    def precisions(self) -> Mapping[str, int]:
        by_column: dict[str, int] = json.loads(self.properties[PRECISIONS]) if PRECISIONS in self.properties else {}
        return by_column

    def without_key_checks(self) -> FormatSpec:
        return replace(self, checks_keys=False, likely_format="")

    def supports_wrapping(self, wrap: bool) -> bool:
        return wrap in _WRAPPING[self.name]


def format_spec(
    name: str, properties: Mapping[str, str] | None = None, columns: int = 0, is_key: bool = False, wrap: bool | None = None
) -> FormatSpec:
    """Validate a format for `columns` columns (0 if they are still to be inferred). `wrap` is WRAP_SINGLE_VALUE."""
    name, given = name.upper(), dict(properties or {})
    if name not in PROPERTIES:
        raise SqlError(f"Unknown format: {name}", hint=nearest(name, PROPERTIES) or f"The formats are {', '.join(PROPERTIES)}.")
    if unsupported := [key for key in given if key not in PROPERTIES[name]]:
        raise SqlError(f"{name} does not support the following configs: [{', '.join(unsupported)}]")
    if "delimiter" in given:
        given["delimiter"] = _delimiter(given["delimiter"], "KEY_DELIMITER" if is_key else "VALUE_DELIMITER")
    for key, value in given.items():
        if key != "delimiter" and not value.strip():
            listed = ", ".join(f"{each}={text}" for each, text in given.items())
            raise SqlError(f"{key} cannot be empty. Format configuration: {{{listed}}}")
    if "nullableRepresentation" in given:
        given["nullableRepresentation"] = given["nullableRepresentation"].lower()
        if given["nullableRepresentation"] not in ("optional", "wrapper"):
            raise SqlError("PROTOBUF_NULLABLE_REPRESENTATION must be OPTIONAL or WRAPPER.")
    if "schemaId" in given and not (given["schemaId"].isascii() and given["schemaId"].isdigit() and len(given["schemaId"]) <= 10):
        raise SqlError(f"A schema id must be a positive integer. Got: {given['schemaId']}")
    if is_key:
        return FormatSpec(name, given, unwrap=columns <= 1 and len(_WRAPPING[name]) == 2)
    if wrap is not None and wrap not in _WRAPPING[name]:
        raise SqlError(f"Format '{name}' does not support 'WRAP_SINGLE_VALUE' set to '{str(wrap).lower()}'.")
    if wrap is not None and columns > 1:
        raise SqlError("'WRAP_SINGLE_VALUE' is only valid for single-field value schemas")
    return FormatSpec(name, given, unwrap=wrap is False)


def _delimiter(text: str, property_name: str) -> str:
    delimiter = _NAMED_DELIMITERS.get(text, text)
    if len(delimiter) != 1 or delimiter in '"\r\n':
        raise SqlError(
            f"Configuration {property_name} is invalid: Invalid delimiter value: '{text}'. "
            "Delimiter must be a single character or TAB,SPACE\nExample valid value: ';'"
        )
    return delimiter
