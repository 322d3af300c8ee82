"""CREATE STREAM and CREATE TABLE over a topic."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from dataclasses import replace

from odradek.changes.differences import is_same_key
from odradek.sql.engines.streaming.environment import HAS_NEW_FORMAT, HAS_SKIPS, Facts
from odradek.sql.engines.streaming.keys import check_key_types
from odradek.sql.engines.streaming.properties import WithClause, part_name
from odradek.sql.errors import SqlError
from odradek.sql.language.analysis.names import located
from odradek.sql.language.catalog.model import RESERVED_NAMES, Source
from odradek.sql.language.catalog.skips import Skips
from odradek.sql.language.formats.spec import FormatSpec
from odradek.sql.language.syntax.formatting import quoted_if_needed
from odradek.sql.language.syntax.statements import ColumnDefinition, CreateSource
from odradek.sql.language.types.schema import Column, Schema
from odradek.sql.language.types.sql_types import BYTES, HEADERS_TYPE, StructType, backquoted
from odradek.sql.runtime.ddl.key_layout import key_layout


def declared_source(statement: CreateSource, clause: WithClause, text: str, facts: Facts, old: Source | None = None) -> Source:
    """Return the source that a statement declares in place of `old`. Columns that it omits are read from the schema registry."""
    topic, window = clause.text("KAFKA_TOPIC"), clause.window()
    if topic is None:
        raise SqlError('Missing required property "KAFKA_TOPIC" which has no default value.', statement.position)
    declared = _with_reals(declared_schema(statement.columns, statement.kind), statement, clause, facts)
    if statement.has_key_constraint or any(column.is_required for column in statement.columns):
        facts.recorded[HAS_NEW_FORMAT] = True
    value_name = clause.format_name(False) or facts.setting("ksql.persistence.default.format.value")
    if value_name is None:
        raise SqlError(
            "Statement is missing the 'VALUE_FORMAT' property from the WITH clause. "
            "Either provide one or set a default via the 'ksql.persistence.default.format.value' config."
        )
    positions: dict[str, int] = {}
    if clause.choice("ENVELOPE", ("DEBEZIUM",)):
        _check_change_table(statement, clause)
        keys, key_format = _change_part(topic, declared.keys, clause.format_name(True) or value_name.upper(), True, clause, facts)
        values, value_format = _change_part(topic, declared.values, value_name.upper(), False, clause, facts)
        if not declared.values:
            positions = {column.name: position for position, column in enumerate(values)}
        values = declared.values or tuple(one for one in values if all(one.name != key.name.upper() for key in keys))
    else:
        layout = key_layout(topic, declared.keys, value_name.upper(), clause, facts, old, is_table=statement.kind == "TABLE")
        keys, key_format = _part(statement.name, topic, declared.keys, layout.format_name, True, clause, facts)
        key_format = layout.applied(key_format)
        values, value_format = _part(statement.name, topic, declared.values, value_name.upper(), False, clause, facts)
    is_inferred = (keys, values) != (declared.keys, declared.values)
    schema = Schema((*declared.headers, *keys, *values)) if is_inferred else declared
    ordered = Schema(tuple(sorted(schema.columns, key=lambda column: positions.get(column.name.upper(), -1))))
    has_source_order = ordered != schema and facts.keeps_source_order()
    if has_source_order:
        schema = ordered
    if not schema.columns:
        raise SqlError(
            "No columns supplied.", statement.position, f"List the columns: the {value_format.name} format has no schema to read."
        )
    check_column_names(schema.columns)
    if statement.kind == "TABLE" and not keys:
        raise SqlError(
            "Tables require a PRIMARY KEY. Please define the PRIMARY KEY.",
            statement.position,
            "The value columns can still come from the registry: "
            f"CREATE TABLE {quoted_if_needed(statement.name)} (ID INT PRIMARY KEY) WITH (...);"
            if is_inferred
            else None,
        )
    if window is not None and not keys:
        raise SqlError("Windowed sources require a key column.", statement.position)
    check_key_types(keys)
    facts.formats.validate(key_format, keys, True)
    facts.formats.validate(value_format, values, False)
    timestamp = clause.timestamp(schema)
    if "ON_ERROR" in clause:
        facts.recorded[HAS_SKIPS] = True
    partitioner = (clause.choice("PARTITIONER", ("MURMUR2", "CRC32", "FNV1A")) or "murmur2").lower()
    return Source(
        statement.name,
        statement.kind,
        schema,
        topic,
        key_format,
        value_format,
        window,
        timestamp,
        statement.is_source or value_format.is_debezium,
        False,
        text,
        partitioner,
        clause.preload(statement.kind),
        has_source_order=has_source_order,
        skips_errors=bool(clause.skips_errors()),
        skipped=Skips() if old is None else old.skipped,
        states_partitioner="PARTITIONER" in clause,
        states_preload="PRELOAD" in clause,
    )


def _with_reals(declared: Schema, statement: CreateSource, clause: WithClause, facts: Facts) -> Schema:
    """Such a value is rounded when it is read, like that of a captured table."""
    reals = {column.name for column in statement.columns if column.narrow_type == "real" and column.constraint is None}
    if not reals or "ENVELOPE" in clause or not facts.keeps_reals():
        return declared
    return Schema(tuple(replace(column, source_type="real") if column.name in reals else column for column in declared.columns))


def _part(
    name: str, topic: str, columns: tuple[Column, ...], format_name: str, is_key: bool, clause: WithClause, facts: Facts
) -> tuple[tuple[Column, ...], FormatSpec]:
    properties = clause.format_properties(format_name, is_key, name)
    if columns and clause.schema_id(is_key) is not None:
        id_name = f"{part_name(is_key)}_SCHEMA_ID"
        raise clause.error(id_name, f"Table elements and {id_name} cannot both exist for create statement.")
    if not columns and (single := clause.spec(format_name, properties, 1, is_key, None)).can_infer:
        columns, properties = facts.infer(single, topic, is_key)
    return columns, facts.pinned(clause.spec(format_name, properties, len(columns), is_key, facts), topic, is_key)


def _check_change_table(statement: CreateSource, clause: WithClause) -> None:
    if statement.kind != "TABLE" or statement.is_source:
        raise clause.error("ENVELOPE", "ENVELOPE applies only to CREATE TABLE.", "To read the events themselves, query their topic.")
    if required := [column for column in statement.columns if column.is_required and column.constraint is None]:
        raise SqlError("NOT NULL cannot be combined with ENVELOPE, because only the database writes the rows.", required[0].position)
    allowed = {"ENVELOPE", "KAFKA_TOPIC", "PARTITIONS", "REPLICAS", "FORMAT", "KEY_FORMAT", "VALUE_FORMAT", "TIMESTAMP", "TIMESTAMP_FORMAT"}
    if others := sorted(statement.properties.keys() - allowed):
        raise clause.error(others[0], f"{others[0]} cannot be combined with ENVELOPE.")


def _change_part(
    topic: str, columns: tuple[Column, ...], format_name: str, is_key: bool, clause: WithClause, facts: Facts
) -> tuple[tuple[Column, ...], FormatSpec]:
    """Return the key or the row of a Debezium topic."""
    if format_name not in ("JSON", "AVRO"):
        raise clause.error("ENVELOPE", f"ENVELOPE needs the {part_name(is_key)}_FORMAT JSON or AVRO, not {format_name}.")
    spec = FormatSpec(format_name, is_debezium=True)
    # A table that lists its columns can be declared before its connector has registered a schema.
    if spec.can_infer and not (columns and facts.lacks_schema(topic, is_key)):
        struct = next((one.type for one in facts.infer(spec, topic, is_key)[0] if is_key or one.name == "AFTER"), None)
        if not isinstance(struct, StructType):
            raise clause.error("ENVELOPE", f"The {part_name(is_key).lower()} schema of {topic} is not that of Debezium's change events.")
        labels = {name.upper(): name for name, _ in struct.fields if facts.formats.is_standard}
        struct = StructType(tuple(one._replace(name=one.name.upper()) for one in struct.fields))
        found, declared = [one.name for one in struct.fields], [one.name for one in columns]
        if is_key and columns and not is_same_key(found, declared):
            raise SqlError(
                f"The keys of the topic {topic} have the fields ({', '.join(found)}), but the PRIMARY KEY is ({', '.join(declared)}).",
                hint="Declare exactly those fields as PRIMARY KEY columns.",
            )
        columns = columns or tuple(
            Column(one.name, one.type, "key" if is_key else "value", label=labels.get(one.name)) for one in struct.fields
        )
    return columns, facts.pinned(spec, topic, is_key)


def declared_schema(definitions: Sequence[ColumnDefinition], kind: str) -> Schema:
    columns = tuple(
        replace(_column(definition, kind), label=definition.label, is_required=definition.is_required) for definition in definitions
    )
    headers = [column for column in columns if column.part == "headers"]
    for index, column in enumerate(headers):
        for earlier in headers[:index]:
            if earlier.header_key in (None, column.header_key) or column.header_key is None:
                constraint = "HEADERS" if earlier.header_key is None else f"HEADER('{earlier.header_key}')"
                raise SqlError(f"Schema already contains a {constraint} column.")
    return Schema(columns)


def _column(definition: ColumnDefinition, kind: str) -> Column:
    name, sql_type, constraint, position = definition.name, definition.type, definition.constraint, definition.position
    if constraint in ("KEY", "PRIMARY KEY"):
        expected = "KEY" if kind == "STREAM" else "PRIMARY KEY"
        if constraint != expected:
            raise SqlError(
                f"{located(position)}Column {backquoted(name)} is a '{constraint}' column: please use '{expected}' for {kind.lower()}s.",
                position,
            )
        return Column(name, sql_type, "key")
    if constraint is None:
        return Column(name, sql_type)
    shown, needed = ("HEADERS", HEADERS_TYPE) if constraint == "HEADERS" else (f"HEADER('{definition.header_key}')", BYTES)
    if sql_type != needed:
        raise SqlError(f"Invalid type for {shown} column: expected {needed}, got {sql_type}", position)
    return Column(name, sql_type, "headers", definition.header_key)


def check_column_names(columns: Sequence[Column], reserved: frozenset[str] = RESERVED_NAMES) -> None:
    if repeated := [name for name, count in Counter(column.name for column in columns).items() if count > 1]:
        raise SqlError(f"Duplicate column names: {', '.join(map(backquoted, repeated))}")
    for column in columns:
        if column.name in reserved:
            raise SqlError(f"'{column.name}' is a reserved column name. You cannot use it as a name for a column.")
