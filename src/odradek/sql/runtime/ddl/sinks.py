"""The sinks of persistent queries: a new stream or table, or the existing stream of INSERT INTO."""

from __future__ import annotations

from dataclasses import replace
from decimal import Decimal
from typing import Final

from odradek.sql.engines.streaming.environment import Facts
from odradek.sql.engines.streaming.preloading import inherits_preload
from odradek.sql.engines.streaming.properties import WithClause, part_name
from odradek.sql.errors import SqlError
from odradek.sql.language.catalog.model import Source
from odradek.sql.language.catalog.plan import Project, QueryPlan, Rekey, Write, first_source
from odradek.sql.language.formats.spec import FormatSpec
from odradek.sql.language.syntax.expressions import Cast, Expression, Literal
from odradek.sql.language.syntax.statements import CreateAsSelect
from odradek.sql.language.types.schema import Column, Schema
from odradek.sql.language.types.sql_types import DecimalType, SqlType, decimal_type_of, is_number

# The default with which a query's Protobuf values have optional fields. A plain field would turn NULL into 0 or ''.
_OPTIONAL_FIELDS: Final = "optional-protobuf-fields"


def new_sink(statement: CreateAsSelect, result: Project, clause: WithClause, text: str, facts: Facts) -> Source:
    shape, parent = result.shape, first_source(result)
    if shape.is_table != (statement.kind == "TABLE"):
        kind = "TABLE" if shape.is_table else "STREAM"
        raise SqlError(f"Invalid result type. Your SELECT query produces a {kind}. Please use CREATE {kind} AS SELECT statement instead.")
    topic = clause.text("KAFKA_TOPIC")
    if topic is None:
        topic = (facts.setting("ksql.output.topic.name.prefix") or "") + statement.name
    key_name = clause.format_name(True)
    if not shape.keys and any(isinstance(step, Rekey) and not step.expressions for step in result.walk()):
        if key_name not in (None, "NONE"):
            raise SqlError("Key format specified for stream without key columns.")
        key_name = "NONE"
    elif key_name is None:
        key_name = facts.default_key_format() if parent.key_format.name == "NONE" and shape.keys else parent.key_format.name
    value_name = clause.format_name(False) or parent.value_format.name
    key_format = _format(statement.name, topic, shape.keys, key_name, parent.key_format, True, clause, facts)
    value_format = _format(statement.name, topic, shape.columns, value_name, parent.value_format, False, clause, facts)
    schema = Schema(shape.keys + shape.columns)
    timestamp = clause.timestamp(schema)
    sink = Source(statement.name, statement.kind, schema, topic, key_format, value_format, shape.window, timestamp, False, True, text)
    if "PRELOAD" in clause:
        return replace(sink, is_preloaded=clause.preload(statement.kind), states_preload=True)
    return replace(sink, is_preloaded=inherits_preload(result))


def _format(
    name: str, topic: str, columns: tuple[Column, ...], format_name: str, parent: FormatSpec, is_key: bool, clause: WithClause, facts: Facts
) -> FormatSpec:
    properties = clause.format_properties(format_name, is_key, name, parent)
    loses_nulls = format_name.startswith("PROTOBUF") and not properties.keys() & {"nullableRepresentation", "schemaId"}
    if loses_nulls and not is_key and facts.adopts(_OPTIONAL_FIELDS, applies=facts.dialect.is_standard):
        properties["nullableRepresentation"] = "optional"
    spec = clause.spec(format_name, properties, len(columns), is_key, facts)
    if clause.schema_id(is_key) is not None:
        registered, properties = facts.infer(spec, topic, is_key)
        if differing := [column for index, column in enumerate(columns) if registered[index : index + 1] != (column,)]:
            raise SqlError(
                f"The following {part_name(is_key).lower()} columns are changed, missing or reordered: "
                f"[{', '.join(map(str, differing))}]. Schema from schema registry is [{', '.join(map(str, registered))}]"
            )
        spec = clause.spec(format_name, properties, len(columns), is_key, facts)
    facts.formats.validate(spec, columns, is_key)
    return spec


def fitted_to(sink: Source, result: Project) -> Project:
    """Check the result of INSERT INTO against its sink, and widen decimals to the sink's types."""
    shape, values = result.shape, sink.schema.values
    if shape.is_table:
        raise SqlError(
            f"Incompatible data sink and query result. Data sink ({sink.name}) type is KSTREAM but select query result is KTABLE."
        )
    if required := [column.standard_name for column in values if column.is_required]:
        message = f"A persistent query cannot insert into {sink.name}, because it would not enforce NOT NULL on {', '.join(required)}."
        raise SqlError(message, hint="Declare the stream without NOT NULL.")
    # A real is also rounded when it is read.
    if narrow := [column.standard_name for column in values if column.narrow_type not in (None, "real")]:
        message = f"A persistent query cannot insert into {sink.name}, because it would not apply the types of {', '.join(narrow)}."
        raise SqlError(message, hint="Declare these columns as text, integer or a time without a precision, and cast in the query.")
    is_compatible = (
        shape.keys == sink.schema.keys
        and len(shape.columns) == len(values)
        and all(
            ours.name == theirs.name and _fits(expression, ours.type, theirs.type)
            for expression, ours, theirs in zip(result.expressions, shape.columns, values, strict=True)
        )
    )
    if not is_compatible:
        raise SqlError(
            "Incompatible schema between results and sink.\n"
            f"Result schema is {Schema(shape.keys + shape.columns)}\nSink schema is {sink.schema}"
        )
    if shape.window != sink.window:
        raise SqlError(f"The query's keys and those of {sink.name} have different windows.")
    expressions = tuple(
        expression if ours.type == theirs.type else Cast(expression, theirs.type)
        for expression, ours, theirs in zip(result.expressions, shape.columns, values, strict=True)
    )
    return replace(result, shape=replace(shape, columns=values), expressions=expressions)


def _fits(expression: Expression, given: SqlType, needed: SqlType) -> bool:
    if not isinstance(needed, DecimalType):
        return given == needed
    if isinstance(expression, Literal) and is_number(given):
        given = decimal_type_of(Decimal(str(expression.value)))
    return (
        isinstance(given, DecimalType) and given.scale <= needed.scale and given.precision - given.scale <= needed.precision - needed.scale
    )


def persistent_plan(result: Project, sink: Source) -> QueryPlan:
    return QueryPlan(Write("Sink", result.shape, result, sink), sink.schema.columns)
