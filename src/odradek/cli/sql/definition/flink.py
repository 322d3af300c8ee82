"""Writes the Flink SQL that reads a relation: an `upsert-kafka` table of its records, and a view that decodes its rows.

The table's primary key is the record key's bytes. Flink then keeps the latest record of each key, as compaction does, so repeated and
compacted events count once. That also covers composite, hidden and NULL keys. Flink's formats would misread microseconds and most
other encodings, so the table declares what is stored, and the view converts it. No conversion depends on the session's time zone.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from odradek.changes.event_values import INFINITE_DATES, INFINITE_TIMESTAMPS, NEWER_INFINITE_DATES
from odradek.changes.record_layout import Encoding, LayoutColumn, RecordLayout
from odradek.changes.rows import RowType
from odradek.cli.problems import CommandFailed, ExitCode
from odradek.cli.sql.definition.access import ClusterAccess, RegistryAccess, placeholders
from odradek.cli.sql.definition.columns import (
    EARLIEST_DAY,
    LATEST_DAY,
    PRECISION,
    UTC_SUFFIX,
    notes,
    parts_of,
    scale_of,
    stored_type,
    unreadable,
    unused_name,
)

# flink-sql-connector-kafka relocates Kafka's classes.
_KAFKA_PACKAGE: Final = "org.apache.kafka."
_SHADED_PREFIX: Final = "org.apache.flink.kafka.shaded."
_REGISTRY_PREFIX: Final = "value.avro-confluent."
_SIMPLE_TYPES: Final = {
    "boolean": "BOOLEAN", "bytes": "BYTES", "date": "DATE", "timestamp": "TIMESTAMP(6)", "timestamptz": "TIMESTAMP_LTZ(6)",
}  # fmt: skip
# An instant is this local time, plus the seconds between the two. No time zone has changed its offset on that day.
_LOCAL_BASE: Final = "2001-01-10 00:00:00"
_FRACTION: Final = "([.][0-9]+)"


def flink_definition(layout: RecordLayout, access: ClusterAccess, name: str) -> str:
    """Raises CommandFailed."""
    if not name or _has_line_break(name):
        raise CommandFailed(f"Flink does not accept the name {name!r}", help_line="add --name NAME", code=ExitCode.WRONG_USAGE)
    columns = [_as_read(column, is_json=not layout.avro_schema) for column in layout.columns]
    records, key = _quoted(f"{name}_records"), _quoted(unused_name("record_key", [column.field for column in columns]))
    fields = [f"{_quoted(column.field)} {_type(stored_type(column))}" for column in columns]
    if layout.has_events:
        fields = ["`after` ROW<\n    " + ",\n    ".join(fields) + "\n  >"]
    declarations = ",\n  ".join([f"{key} BYTES", *fields, f"PRIMARY KEY ({key}) NOT ENFORCED"])
    options = ",\n  ".join(f"{_literal(option)} = {_literal(value)}" for option, value in _options(layout, access).items())
    row = "r.`after`." if layout.has_events else "r."
    selected = ",\n  ".join(f"{_decoded(column, row + _quoted(column.field))} AS {_quoted(column.name)}" for column in columns)
    condition = "\nWHERE r.`after` IS NOT NULL" if layout.has_events else ""
    return (
        f"{_comments(layout, options)}\n"
        f"CREATE TEMPORARY TABLE {records} (\n  {declarations}\n) WITH (\n  {options}\n);\n\n"
        f"CREATE TEMPORARY VIEW {_quoted(name)} AS SELECT\n  {selected}\nFROM {records} AS r{condition};\n"
    )


def _comments(layout: RecordLayout, options: str) -> str:
    """They have no text of a user, apart from the topic, whose characters Kafka limits."""
    jars = "flink-sql-connector-kafka" + " and flink-sql-avro-confluent-registry" * bool(layout.avro_schema)
    lines = [f"The current rows of the topic {layout.topic}. It needs {jars}.", *notes(layout)]
    lines.append("Print it again when a column is added, renamed or retyped, and start the job without its state if a type has changed.")
    lines.append("Until then, Flink reads a renamed column as NULL, and misreads a decimal or a timestamp with another scale.")
    if names := placeholders(options):
        lines.append(f"Replace the placeholders {', '.join(names)}, for example with envsubst.")
    return "\n".join(f"-- {line}" for line in lines)


def _has_line_break(name: str) -> bool:
    return "\n" in name or "\r" in name


def _as_read(column: LayoutColumn, *, is_json: bool) -> LayoutColumn:
    if any(map(_has_line_break, [column.name, column.field, *(field.field for part in parts_of(column.type) for field in part.fields)])):
        raise unreadable(column, "Flink does not accept a line break in a name")
    if column.type.item is not None and column.encoding is not Encoding.PLAIN:
        raise unreadable(column, "Flink SQL cannot convert the items of an array. A view can cast it to text[]")
    if is_json and column.type.kind == "decimal":
        # The format would read a number that does not fit as NULL, but a cast fails.
        return LayoutColumn(column.name, column.field, column.type, Encoding.TEXT)
    return column


def _options(layout: RecordLayout, access: ClusterAccess) -> dict[str, str]:
    options = {"connector": "upsert-kafka", "topic": layout.topic}
    for name, value in access.kafka.items():
        options[f"properties.{name}"] = _SHADED_PREFIX + value if value.startswith(_KAFKA_PACKAGE) else value
    options |= {
        "key.format": "raw",
        "value.fields-include": "EXCEPT_KEY",
        "value.format": "avro-confluent" if layout.avro_schema else "json",
    }
    if layout.avro_schema:
        options |= {_REGISTRY_PREFIX + name: value for name, value in _registry_options(access.registry).items()}
    return options


def _registry_options(registry: RegistryAccess) -> Mapping[str, str]:
    options = {"url": registry.url}
    if registry.user_info:
        options |= {"basic-auth.credentials-source": "USER_INFO", "basic-auth.user-info": registry.user_info}
    if registry.token:
        options |= {"bearer-auth.credentials-source": "STATIC_TOKEN", "bearer-auth.token": registry.token}
    for store, file in (("truststore", registry.ca_file), ("keystore", registry.key_file)):
        if file:
            options |= {f"ssl.{store}.location": file, f"properties.schema.registry.ssl.{store}.type": "PEM"}
    return options


def _quoted(name: str) -> str:
    return "`" + name.replace("`", "``") + "`"


def _literal(text: str) -> str:
    return "'" + text.replace("'", "''") + "'"


def _type(declared: RowType) -> str:
    if declared.item is not None:
        return f"ARRAY<{_type(declared.item)}>" if declared.kind == "list" else f"MAP<STRING, {_type(declared.item)}>"
    match declared.kind:
        case "struct":
            return f"ROW<{', '.join(f'{_quoted(field.field)} {_type(field.type)}' for field in declared.fields)}>"
        case "int":
            # A smaller type would silently cut off the values of a column that MySQL has widened.
            return "BIGINT" if declared.bits == 64 else "INT"
        case "float":
            return "DOUBLE" if declared.bits == 64 else "FLOAT"
        case "decimal":
            return f"DECIMAL({PRECISION}, {scale_of(declared)})"
    return _SIMPLE_TYPES.get(declared.kind, "STRING")


def _decoded(column: LayoutColumn, field: str) -> str:
    declared, encoding = column.type, column.encoding
    if encoding is Encoding.PLAIN:
        return field
    if encoding is Encoding.SCALED:
        # The format reads an unscaled value that does not fit as NULL, which must fail the cast.
        digits = f"COALESCE(CAST({field}.`value` AS STRING), 'more than {PRECISION} digits')"
        return f"CAST({digits} || 'E' || CAST(-{field}.`scale` AS STRING) AS {_type(declared)})"
    if declared.kind == "decimal":
        return f"CAST({field} AS {_type(declared)})"
    if declared.kind == "time":
        return _time_of_text(field) if encoding is Encoding.TEXT else _time_of_count(_microseconds(field, encoding))
    if encoding is Encoding.TEXT:
        is_infinite = f"{field} = 'infinity'", f"{field} = '-infinity'"
        finite = _moment_of_text(declared, field)
    elif encoding is Encoding.DAYS:
        is_infinite = (
            f"{field} IN ({INFINITE_DATES['infinity']}, {NEWER_INFINITE_DATES['infinity']})",
            f"{field} = {INFINITE_DATES['-infinity']}",
        )
        finite = f"TIMESTAMPADD(DAY, {field}, DATE '1970-01-01')"
    else:
        is_infinite = f"{field} >= {INFINITE_TIMESTAMPS['infinity']}", f"{field} <= -{INFINITE_TIMESTAMPS['infinity']}"
        finite = _timestamp_of_count(declared, field, encoding)
    latest, earliest = (_start_of_day(declared, day) for day in (LATEST_DAY, EARLIEST_DAY))
    return f"CASE\n    WHEN {is_infinite[0]} THEN {latest}\n    WHEN {is_infinite[1]} THEN {earliest}\n    ELSE {finite}\n  END"


def _microseconds(count: str, encoding: Encoding) -> str:
    return count if encoding is Encoding.MICROSECONDS else f"({count} * 1000)"


def _padded(number: str, digits: int) -> str:
    return f"LPAD(CAST({number} AS STRING), {digits}, '0')"


def _time_of_count(count: str) -> str:
    """MySQL's times can be negative, and have up to 838 hours."""
    size = f"ABS({count})"
    hours = f"{size} / 3600000000"
    sign = f"CASE WHEN {count} < 0 THEN '-' ELSE '' END || CASE WHEN {hours} < 10 THEN '0' ELSE '' END"
    minutes, seconds = _padded(f"MOD({size} / 60000000, 60)", 2), _padded(f"MOD({size} / 1000000, 60)", 2)
    fraction = _padded(f"MOD({size}, 1000000)", 6)
    return f"{sign} || CAST({hours} AS STRING)\n    || ':' || {minutes} || ':' || {seconds}\n    || '.' || {fraction}"


def _time_of_text(text: str) -> str:
    return f"SPLIT_INDEX({text}, '.', 0) || '.' || RPAD(COALESCE(SPLIT_INDEX({text}, '.', 1), '0'), 6, '0')"


def _start_of_day(declared: RowType, day: str) -> str:
    if declared.kind == "timestamptz":
        return f"CAST(TO_TIMESTAMP_LTZ(EXTRACT(EPOCH FROM TIMESTAMP '{day} 00:00:00') * 1000, 3) AS TIMESTAMP_LTZ(6))"
    return f"DATE '{day}'" if declared.kind == "date" else f"TIMESTAMP '{day} 00:00:00.000000'"


def _timestamp(declared: RowType, epoch_seconds: str, fraction: str) -> str:
    """Only a cast from text keeps microseconds. `fraction` is empty, or starts with its point."""
    if declared.kind == "timestamp":
        return f"TIMESTAMPADD(SECOND, {epoch_seconds},\n      CAST('1970-01-01 00:00:00' || {fraction} AS TIMESTAMP(6)))"
    seconds = f"{epoch_seconds} - UNIX_TIMESTAMP('{_LOCAL_BASE}')"
    return f"TIMESTAMPADD(SECOND, {seconds},\n      CAST('{_LOCAL_BASE}' || {fraction} AS TIMESTAMP_LTZ(6)))"


def _timestamp_of_count(declared: RowType, count: str, encoding: Encoding) -> str:
    digits = 6 if encoding is Encoding.MICROSECONDS else 3
    per_second = 10**digits
    fraction = f"MOD(MOD({count}, {per_second}) + {per_second}, {per_second})"
    return _timestamp(declared, f"({count} - {fraction}) / {per_second}", f"'.' || {_padded(fraction, digits)}")


def _moment_of_text(declared: RowType, text: str) -> str:
    if declared.kind == "date":
        return f"CAST({text} AS DATE)"
    whole = f"CAST(REPLACE(REGEXP_REPLACE({text}, '{_FRACTION}?{UTC_SUFFIX.replace(')', '|)')}', ''), 'T', ' ') AS TIMESTAMP(0))"
    return _timestamp(declared, f"EXTRACT(EPOCH FROM {whole})", f"COALESCE(REGEXP_EXTRACT({text}, '{_FRACTION}', 1), '')")
