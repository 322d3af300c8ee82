"""The WITH clause of CREATE statements."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from typing import Final, cast

from odradek.base.java.date_time_formatter import timestamp_parser
from odradek.sql.engines.streaming.environment import Facts, is_true
from odradek.sql.errors import SqlError, nearest
from odradek.sql.language.catalog.model import TimestampColumn, WindowInfo, WindowType
from odradek.sql.language.formats.generated_schemas import avro_key_name
from odradek.sql.language.formats.spec import FormatSpec, format_spec
from odradek.sql.language.syntax.queries import UNIT_MS
from odradek.sql.language.syntax.statements import Properties
from odradek.sql.language.types.schema import Column, Schema
from odradek.sql.language.types.sql_types import BIGINT, STRING, TIMESTAMP, TIMESTAMP_TZ, TIMESTAMP_US, backquoted

# Maps a WITH property, without its KEY_ or VALUE_ prefix, to the property of the format.
_FORMAT_PROPERTIES: Final = {
    "DELIMITER": "delimiter",
    "SCHEMA_ID": "schemaId",
    "SCHEMA_FULL_NAME": "fullSchemaName",
    "PROTOBUF_NULLABLE_REPRESENTATION": "nullableRepresentation",
}
CREATE_AS_PROPERTIES: Final = frozenset(
    {"KAFKA_TOPIC", "PARTITIONS", "REPLICAS", "RETENTION_MS", "CLEANUP_POLICY", "TIMESTAMP", "TIMESTAMP_FORMAT", "WRAP_SINGLE_VALUE"}
    | {"FORMAT", "PRELOAD", "VALUE_AVRO_SCHEMA_FULL_NAME"}
    | {f"{part}_{name}" for part in ("KEY", "VALUE") for name in ("FORMAT", *_FORMAT_PROPERTIES)}
)
CREATE_PROPERTIES: Final = CREATE_AS_PROPERTIES | {
    *("WINDOW_TYPE", "WINDOW_SIZE", "SOURCED_BY_CONNECTOR", "PARTITIONER", "ENVELOPE", "WRAP_SINGLE_KEY", "ON_ERROR")
}
VIEW_PROPERTIES: Final = frozenset(
    {"KAFKA_TOPIC", "PARTITIONS", "REPLICAS", "FORMAT", "KEY_FORMAT", "VALUE_FORMAT", "RETENTION", "FORCE"}
    | {"CONSISTENCY", "TRANSACTION_TOPIC", "ENCODING"}
)
_INHERITED: Final = ("delimiter", "nullableRepresentation")


def part_name(is_key: bool) -> str:
    return "KEY" if is_key else "VALUE"


class WithClause:
    """Checks the names of the properties, and converts their values."""

    def __init__(self, properties: Properties, known: frozenset[str]) -> None:
        self._literals = {name.upper(): literal for name, literal in properties.items()}
        if unknown := [name for name in self._literals if name not in known]:
            raise self.error(unknown[0], f"Invalid config variable(s) in the WITH clause: {','.join(unknown)}", nearest(unknown[0], known))
        for name in ("KEY_FORMAT", "VALUE_FORMAT"):
            if name in self and "FORMAT" in self:
                raise self.error(
                    name,
                    f"Cannot supply both '{name}' and 'FORMAT' properties, as 'FORMAT' sets both key and value formats. "
                    "Either use just 'FORMAT', or use 'KEY_FORMAT' and 'VALUE_FORMAT'.",
                )
        if "VALUE_AVRO_SCHEMA_FULL_NAME" in self and "VALUE_SCHEMA_FULL_NAME" in self:
            raise SqlError(
                "Cannot supply both 'VALUE_AVRO_SCHEMA_FULL_NAME' and 'VALUE_SCHEMA_FULL_NAME' properties. "
                "Please only set 'VALUE_SCHEMA_FULL_NAME'."
            )

    def __contains__(self, name: str) -> bool:
        return self.text(name) is not None

    def error(self, name: str, message: str, hint: str | None = None) -> SqlError:
        return SqlError(message, self._literals[name].position, hint)

    def _invalid(self, name: str, reason: str) -> SqlError:
        return self.error(name, f"Invalid value {self.text(name)} for property {name}: {reason}")

    def text(self, name: str) -> str | None:
        literal = self._literals.get(name)
        return None if literal is None or literal.value is None else str(literal.value)

    def integer(self, name: str, least: int, most: int = 2**31 - 1) -> int | None:
        if (text := self.text(name)) is None:
            return None
        if not re.fullmatch(r"-?[0-9]{1,19}", text.strip()) or not least <= int(text) <= most:
            raise self._invalid(name, f"expected an integer from {least} to {most}")
        return int(text)

    def choice(self, name: str, choices: Sequence[str]) -> str | None:
        if (text := self.text(name)) is None:
            return None
        if text.strip().upper() not in choices:
            raise self._invalid(name, f"expected one of {', '.join(choices)}")
        return text.strip().upper()

    def format_name(self, is_key: bool) -> str | None:
        name = self.text("FORMAT" if "FORMAT" in self else f"{part_name(is_key)}_FORMAT")
        return None if name is None else name.strip().upper()

    def schema_id(self, is_key: bool) -> int | None:
        return self.integer(f"{part_name(is_key)}_SCHEMA_ID", 0)

    def format_properties(self, format_name: str, is_key: bool, source_name: str, parent: FormatSpec | None = None) -> dict[str, str]:
        """Return the properties of the key or value format. Some are inherited from the format of a query's first source."""
        part, found = part_name(is_key), {}
        if parent is not None and parent.name == format_name:
            found = {name: value for name, value in parent.properties.items() if name in _INHERITED}
        if is_key and format_name == "AVRO" and self.schema_id(is_key) is None:
            found["fullSchemaName"] = avro_key_name(source_name)
        if not is_key and (full_name := self.text("VALUE_AVRO_SCHEMA_FULL_NAME")) is not None:
            found["fullSchemaName"] = full_name
        for suffix, name in _FORMAT_PROPERTIES.items():
            if (value := self.text(f"{part}_{suffix}")) is not None:
                found[name] = value
        if f"{part}_DELIMITER" in self:
            self._check_delimiter(f"{part}_DELIMITER")
        name = f"{part}_PROTOBUF_NULLABLE_REPRESENTATION"
        if (representation := self.choice(name, ("OPTIONAL", "WRAPPER"))) is not None:
            if not format_name.startswith("PROTOBUF"):
                raise self.error(name, f"Property {name} can only be enabled with protobuf format")
            found["nullableRepresentation"] = representation.lower()
        if self.schema_id(is_key) is not None and not format_spec(format_name, {}, columns=1, is_key=is_key).uses_registry:
            raise self.error(
                f"{part}_SCHEMA_ID",
                f"{part}_FORMAT should support schema inference when {part}_SCHEMA_ID is provided. Current format is {format_name}.",
            )
        return found

    def _check_delimiter(self, name: str) -> None:
        delimiter = self.text(name) or ""
        if not delimiter.strip():
            reason = (
                "Delimiter cannot be empty, if you meant to have a tab or space for delimiter, "
                "please use the special values 'TAB' or 'SPACE'"
            )
        elif len(delimiter) > 1 and delimiter not in ("TAB", "SPACE"):
            reason = f"Invalid delimiter value: '{delimiter}'. Delimiter must be a single character or TAB,SPACE"
        else:
            return
        raise self.error(name, f"Failed to prepare statement: Configuration {name} is invalid: {reason}", "Example valid value: ';'")

    def spec(self, name: str, properties: Mapping[str, str], column_count: int, is_key: bool, facts: Facts | None) -> FormatSpec:
        """Return the format with its wrapping. The server's default wrapping applies if `facts` is given and the format supports it."""
        explicit = None if is_key else self.choice("WRAP_SINGLE_VALUE", ("TRUE", "FALSE"))
        spec = format_spec(name, properties, columns=column_count, is_key=is_key, wrap=None if explicit is None else explicit == "TRUE")
        if facts is not None and not is_key and explicit is None and column_count == 1 and name in ("JSON", "JSON_SR", "AVRO"):
            default = facts.setting("ksql.persistence.wrap.single.values")
            if default is not None:
                return format_spec(name, properties, columns=1, is_key=False, wrap=is_true(default))
        return spec

    def preload(self, kind: str) -> bool:
        if "PRELOAD" in self and kind != "TABLE":
            raise self.error("PRELOAD", "PRELOAD applies only to a table.")
        return self.choice("PRELOAD", ("TRUE", "FALSE")) == "TRUE"

    def skips_errors(self) -> bool | None:
        choice = self.choice("ON_ERROR", ("SKIP", "FAIL"))
        return None if choice is None else choice == "SKIP"

    def window(self) -> WindowInfo | None:
        kind, size = self.choice("WINDOW_TYPE", ("TUMBLING", "HOPPING", "SESSION")), self.text("WINDOW_SIZE")
        size_ms = self.duration_ms("WINDOW_SIZE")
        if kind in ("TUMBLING", "HOPPING") and size is None:
            raise self.error(
                "WINDOW_TYPE",
                f"{kind} windows require 'WINDOW_SIZE' to be provided in the WITH clause. For example: 'WINDOW_SIZE'='10 SECONDS'",
            )
        if size is not None and kind == "SESSION":
            raise self.error("WINDOW_SIZE", "'WINDOW_SIZE' should not be set for SESSION windows.")
        if size is not None and kind is None:
            raise self.error("WINDOW_SIZE", "'WINDOW_SIZE' requires 'WINDOW_TYPE' to be provided in the WITH clause.")
        return None if kind is None else WindowInfo(cast(WindowType, kind), size_ms)

    def duration_ms(self, name: str) -> int | None:
        if (text := self.text(name)) is None:
            return None
        match = re.fullmatch(r"\s*([0-9]{1,15})\s+(\S+)\s*", text)
        if match is not None and (unit := match[2].upper().removesuffix("S") + "S") in UNIT_MS:
            return int(match[1]) * UNIT_MS[unit]
        reason = "Expected a number and a time unit" if match is None else f"Unknown time unit: '{match[2].upper()}'"
        raise self.error(
            name,
            f"Configuration {name} is invalid: Invalid duration: '{text}'. {reason}",
            "Example valid value: '10 SECONDS'",
        )

    def timestamp_column(self) -> TimestampColumn | None:
        name, pattern = self.text("TIMESTAMP"), self.text("TIMESTAMP_FORMAT")
        if pattern is not None:
            if name is None:
                raise self.error("TIMESTAMP_FORMAT", "'TIMESTAMP_FORMAT' requires 'TIMESTAMP' to be provided in the WITH clause.")
            try:
                timestamp_parser(pattern)
            except ValueError as error:
                raise self.error("TIMESTAMP_FORMAT", f"Invalid datetime format for config:TIMESTAMP_FORMAT, reason:{error}") from None
        if name is None:
            return None
        name = name.strip()
        is_quoted = len(name) > 1 and name[0] == name[-1] and name[0] in '`"'
        return TimestampColumn(name[1:-1] if is_quoted else name.upper(), pattern)

    def timestamp(self, schema: Schema) -> TimestampColumn | None:
        """Return the timestamp column after checking it against the schema."""
        if (timestamp := self.timestamp_column()) is None:
            return None
        column = schema.column(timestamp.column)
        if column is None or column.part == "headers":
            raise self.error(
                "TIMESTAMP",
                f"The TIMESTAMP column set in the WITH clause does not exist in the schema: '{timestamp.column}'",
                nearest(timestamp.column, (each.name for each in schema.columns)),
            )
        if problem := _timestamp_problem(column, timestamp.format):
            raise self.error("TIMESTAMP", problem)
        return timestamp


def _timestamp_problem(column: Column, pattern: str | None) -> str | None:
    if column.type == STRING:
        return "A String timestamp field has been specified without also specifying the timestamp_format" if pattern is None else None
    if pattern is not None:
        return "'TIMESTAMP_FORMAT' set in the WITH clause can only be used when the timestamp column is of type STRING."
    if column.type not in (BIGINT, TIMESTAMP, TIMESTAMP_US, TIMESTAMP_TZ):
        return (
            f"Timestamp column, {backquoted(column.name)}, should be LONG(INT64), TIMESTAMP, or a String with a timestamp_format specified."
            " LONG is the SQL type BIGINT."
        )
    return None
