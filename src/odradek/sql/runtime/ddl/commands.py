"""Plans the statements that change the catalog. Planning has no side effects."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from dataclasses import replace
from typing import Any, Final

from odradek.sql.engines.streaming.environment import EXACT_PLAN, QUERY_DEFAULTS, Environment, Facts
from odradek.sql.engines.streaming.grouping import LASTING_WINDOWS
from odradek.sql.engines.streaming.placement import PLACED_INPUT, keeps_state
from odradek.sql.engines.streaming.properties import CREATE_AS_PROPERTIES, CREATE_PROPERTIES, WithClause
from odradek.sql.engines.streaming.queries import plan_persistent, plan_source_table
from odradek.sql.errors import NeedsOtherStatement, NotFound, NotSupported, SqlError
from odradek.sql.language.analysis.names import located
from odradek.sql.language.catalog.catalog import Catalog, PersistentQuery
from odradek.sql.language.catalog.model import Source
from odradek.sql.language.catalog.name_cases import check_cases
from odradek.sql.language.catalog.plan import Aggregate, Join, QueryPlan, Write, first_source
from odradek.sql.language.dialect import Dialect
from odradek.sql.language.formats.double_range import DOUBLE_RANGE, has_doubles_as_text
from odradek.sql.language.formats.json_coercion import JSON_TEXT
from odradek.sql.language.formats.protobuf_nulls import PROTOBUF_NULLS, may_lose_nulls
from odradek.sql.language.syntax.statements import (
    AlterSkips,
    AlterSource,
    CreateAsSelect,
    CreateIndex,
    CreatePlainView,
    CreateSource,
    CreateType,
    CreateView,
    DropIndex,
    DropSource,
    DropType,
    InsertSelect,
    RenameView,
    Statement,
)
from odradek.sql.language.types.schema import Column, Schema
from odradek.sql.language.types.sql_types import PRIMITIVES, STRING, backquoted, nested_types
from odradek.sql.runtime.ddl.change_notices import change_notices, known_types, with_source_types
from odradek.sql.runtime.ddl.command import Command, command_id, id_part
from odradek.sql.runtime.ddl.declarations import check_column_names, declared_source
from odradek.sql.runtime.ddl.dropping import drop, listed_ids
from odradek.sql.runtime.ddl.feedback_loops import feedback_notices
from odradek.sql.runtime.ddl.index_commands import create_index, drop_index
from odradek.sql.runtime.ddl.key_layout import key_notices
from odradek.sql.runtime.ddl.plain_views import create_plain_view
from odradek.sql.runtime.ddl.renaming import rename_view
from odradek.sql.runtime.ddl.repeats import repeated
from odradek.sql.runtime.ddl.replacement_rules import added_column_notices, check_plan_upgrade, check_source_upgrade
from odradek.sql.runtime.ddl.replacing import check_rebuildable
from odradek.sql.runtime.ddl.sinks import fitted_to, new_sink, persistent_plan
from odradek.sql.runtime.ddl.skip_commands import alter_skips
from odradek.sql.runtime.ddl.table_inputs import check_table_swap
from odradek.sql.runtime.ddl.table_types import with_narrow_types, with_stored_types
from odradek.sql.runtime.ddl.topics import kept_ms, topic_to_create
from odradek.sql.runtime.ddl.view_commands import create_view, suggesting_view
from odradek.sql.runtime.ddl.view_query import ViewQueryPlan
from odradek.sql.runtime.ddl.view_readers import check_readers_follow, check_used_columns
from odradek.sql.runtime.ddl.watermarks import with_watermark

VIEW_STATEMENTS: Final = (CreateView, CreatePlainView, RenameView, CreateIndex, DropIndex)
COMMAND_STATEMENTS: Final = (
    *(CreateSource, CreateAsSelect, *VIEW_STATEMENTS, InsertSelect),
    *(DropSource, AlterSource, AlterSkips, CreateType, DropType),
)
_RESERVED_ID_PREFIXES: Final = ("INSERTQUERY_", "CTAS_", "CSAS_", "CST_")
_EAGER_JOIN_NOTICE: Final = (
    "This outer join emits a record with NULLs immediately, even if its match arrives later. "
    "To emit only the records that stay unmatched, add GRACE PERIOD after WITHIN."
)


def plan_command(
    statement: Statement, text: str, catalog: Catalog, env: Environment, number: int, facts: Mapping[str, Any] | None = None
) -> Command:
    """Plan one of `COMMAND_STATEMENTS`. `number` ends the id of a new query. `facts` are those of the same statement's first planning."""
    known = Facts(env, facts)
    if facts is None:
        check_cases(statement, catalog, catalog)
    if facts is None and isinstance(statement, CreateView | CreateAsSelect):
        catalog.check_attached(statement.name)
    if facts is None and (message := repeated(statement, catalog, Dialect.of(env.settings))):
        return Command(catalog, "", message, message)
    command = _name_clash(statement, catalog) or _plan(statement, text, catalog, known, number)
    if command.start is not None:
        if command.start.sink is not None:
            command.catalog.check_topic_owner(command.start.sink)
        if not isinstance(command.start.plan, ViewQueryPlan):
            known.adopts(PLACED_INPUT, applies=keeps_state(command.start.plan.root))
        known.adopts(DOUBLE_RANGE, applies=known.dialect.is_standard and _reads_doubles_as_text(command.start.sources, command.catalog))
        known.adopts(JSON_TEXT, applies=known.dialect.is_standard and _reads_json_as_text(command.start.sources, command.catalog))
        defaults = frozenset(known.recorded.get(QUERY_DEFAULTS, ()))
        query = replace(command.start, settings=env.settings, is_exact=EXACT_PLAN in known.recorded, defaults=defaults)
        command = replace(command, catalog=command.catalog.with_query(query), start=query)
    if not known.is_replay:
        check_used_columns(command.catalog)
        if command.start is not None:
            command = replace(command, notices=command.notices + feedback_notices(command.start, command.catalog))
        if command.start is not None and command.start.kind == "REPLACEMENT":
            check_readers_follow(command.start, catalog, env)
        if isinstance(statement, DropSource):
            check_rebuildable(statement, catalog, command, env)
        if isinstance(statement, RenameView):
            check_table_swap(statement, catalog, env)
    return replace(command, facts=known.recorded)


def _plan(statement: Statement, text: str, catalog: Catalog, facts: Facts, number: int) -> Command:
    match statement:
        case CreateSource():
            return _create(statement, text, catalog, facts, number)
        case CreateAsSelect():
            return _create_as(statement, text, catalog, facts, number)
        case CreateView():
            return create_view(statement, text, catalog, facts, number)
        case CreatePlainView():
            return create_plain_view(statement, catalog, facts)
        case RenameView():
            return rename_view(statement, catalog, facts.dialect)
        case CreateIndex():
            return create_index(statement, catalog, facts.dialect)
        case DropIndex():
            return drop_index(statement, catalog, facts.dialect)
        case InsertSelect():
            return _insert(statement, text, catalog, facts, number)
        case DropSource():
            return drop(statement, catalog, facts.dialect)
        case AlterSource():
            return _alter(statement, text, catalog, facts)
        case AlterSkips():
            return alter_skips(statement, catalog, facts)
        case CreateType():
            return _create_type(statement, catalog)
        case DropType():
            return _drop_type(statement, catalog)
    raise SqlError("This statement does not change the catalog.", statement.position)


def _name_clash(statement: Statement, catalog: Catalog) -> Command | None:
    """Like `_skipped`, for the names that sources share with plain views."""
    match statement:
        case CreatePlainView(name) if name in catalog.sources or (statement.if_not_exists and name in catalog.plain_views):
            pass
        case CreateSource(name=name) | CreateAsSelect(name=name) | CreateView(name) if name in catalog.plain_views:
            pass
        case _:
            return None
    message = f"Cannot add {backquoted(name)}: A {catalog.noun(name)} with the same name already exists."
    if not statement.if_not_exists:
        raise NeedsOtherStatement(message, statement.position, "Drop it first.")
    return Command(catalog, "", message, message)


def _skipped(statement: CreateSource | CreateAsSelect, catalog: Catalog) -> Command | None:
    """Check that the name is available. Returns a command that does nothing if IF NOT EXISTS applies."""
    kind, name, existing = statement.kind.lower(), statement.name, catalog.sources.get(statement.name)
    is_read_only = (isinstance(statement, CreateSource) and statement.is_source) or (existing is not None and existing.is_read_only)
    if existing is not None and statement.if_not_exists:
        warning = f"Cannot add {kind} {backquoted(name)}: A {existing.kind.lower()} with the same name already exists."
        return Command(catalog, command_id(kind, name, "create"), warning, warning)
    if existing is not None and existing.is_view_or_captured:
        raise NeedsOtherStatement(
            f"Cannot add {kind} '{name}': A {existing.noun} with the same name already exists.", statement.position, "Drop it first."
        )
    if statement.or_replace and is_read_only:
        raise NotSupported(f"Cannot add {kind} '{name}': CREATE OR REPLACE is not supported on source {kind}s.", statement.position)
    if existing is not None and not statement.or_replace:
        raise SqlError(f"Cannot add {kind} '{name}': A {existing.kind.lower()} with the same name already exists", statement.position)
    return None


def _create(statement: CreateSource, text: str, catalog: Catalog, facts: Facts, number: int) -> Command:
    clause = WithClause(statement.properties, CREATE_PROPERTIES)
    if skipped := _skipped(statement, catalog):
        return skipped
    source = with_stored_types(facts.with_time_units(declared_source(statement, clause, text, facts, catalog.sources.get(statement.name))))
    source = with_narrow_types(source, statement.columns, facts)
    if statement.watermark is not None:
        source = with_watermark(source, statement.watermark, facts)
    topic = topic_to_create(source, clause, facts)
    if source.name in catalog.sources:
        if source.is_view_or_captured:
            error = clause.error("ENVELOPE", f"CREATE OR REPLACE cannot add an ENVELOPE to {source.name}.")
            raise NeedsOtherStatement(error.message, error.position, "Drop it first.")
        check_source_upgrade(catalog.sources[source.name], source)
    query = None
    if statement.is_source and source.kind == "TABLE":
        query_id = f"CST_{id_part(source.name)}_{number}"
        query = PersistentQuery(query_id, "SOURCE_TABLE", text, (source.name,), None, plan_source_table(source))
    message = f"{source.kind.capitalize()} created" if query is None else f"Created query with ID {query.id}"
    identifier = command_id(source.kind, source.name, "create")
    narrowed = {column.name for column in source.schema.columns if column.narrow_type is not None or column.source_type == "real"}
    notices = key_notices(facts) + tuple(
        f"The column {one.label} has the type {one.type}. Unlike in PostgreSQL, its values are not rounded, padded, limited or normalized."
        for one in statement.columns
        if one.narrow_type is not None and one.name not in narrowed
    )
    if source.value_format.is_debezium:
        table = facts.source_table(source.topic)
        source = with_source_types(source, known_types(source, table, facts), [column.name for column in statement.columns])
        notices += change_notices(source, table, is_standard=facts.functions.dialect.is_standard)
    return Command(catalog.with_source(source), identifier, message, create_topic=topic, start=query, created=source, notices=notices)


def _reads_doubles_as_text(names: Iterable[str], catalog: Catalog) -> bool:
    sources = [catalog.sources[name] for name in names if name in catalog.sources]
    return any(
        has_doubles_as_text(source.key_format, source.schema.keys) or has_doubles_as_text(source.value_format, source.schema.values)
        for source in sources
    )


def _reads_json_as_text(names: Iterable[str], catalog: Catalog) -> bool:
    sources = [catalog.sources[name] for name in names if name in catalog.sources]
    declared = [source for source in sources if not (source.view or source.value_format.is_debezium)]
    columns = [column for source in declared if source.value_format.name in ("JSON", "JSON_SR") for column in source.schema.values]
    return any(STRING in nested_types(column.type) for column in columns)


def _create_as(statement: CreateAsSelect, text: str, catalog: Catalog, facts: Facts, number: int) -> Command:
    clause, name = WithClause(statement.properties, CREATE_AS_PROPERTIES), statement.name
    if skipped := _skipped(statement, catalog):
        return skipped
    facts.may_plan_exactly &= all(one.is_exact for one in catalog.writers(name))
    facts.replaces_query = bool(catalog.writers(name))
    if facts.replaces_query:
        facts.kept_defaults = catalog.writers(name)[0].defaults
    with suggesting_view(statement.query, catalog, facts):
        result = plan_persistent(statement.query, name, catalog, facts)
    sink = new_sink(statement, result, clause, text, facts)
    if (old_sink := catalog.sources.get(name)) is not None:
        sink = replace(sink, skips_errors=old_sink.skips_errors, skipped=old_sink.skipped)
    plan = persistent_plan(result, sink)
    _adopt_null_check(sink, facts)
    if name in plan.sources:
        raise SqlError(f"Source name '{name}' should not be referenced itself.")
    aggregates = [step for step in result.walk() if isinstance(step, Aggregate)]
    windows = [(step.window, step.grace_ms) for step in aggregates if step.window is not None]
    retention_ms = next((window.retention.ms for window, _ in windows if window.retention is not None), None)
    keeps_windows = bool(windows) and sink.window is not None and facts.adopts(LASTING_WINDOWS)
    if keeps_windows and retention_ms is None and "RETENTION_MS" not in clause:
        retention_ms = max(window.size.ms + grace_ms for window, grace_ms in windows)
    parent = facts.existing_topic(first_source(result).topic)
    # The sink of a replaced query keeps its partitions, even if the source has gained some.
    topic = topic_to_create(sink, clause, facts, (name in catalog.sources and facts.topic(sink.topic)) or parent, retention_ms)
    if keeps_windows:
        assert isinstance(plan.root, Write)
        plan = replace(plan, root=replace(plan.root, window_retention_ms=kept_ms(topic, facts.topic(sink.topic))))
    notices = _join_notices(plan)
    if replaced := _replaced_query(sink, plan, catalog, facts):
        old = catalog.queries[replaced].plan
        notices += tuple(added_column_notices(old, plan))
        plan = replace(plan, is_revised=old.is_revised or (old.explain(), old.columns) != (plan.explain(), plan.columns))
    query_id = replaced or f"{'CTAS' if sink.kind == 'TABLE' else 'CSAS'}_{id_part(name)}_{number}"
    return Command(
        catalog.with_source(sink, plan.sources),
        command_id(sink.kind, name, "create"),
        f"Created query with ID {query_id}",
        create_topic=topic,
        start=PersistentQuery(query_id, "CREATE_AS", text, plan.sources, name, plan),
        stop=(replaced,) if replaced else (),
        created=sink,
        notices=notices,
    )


def _adopt_null_check(sink: Source, facts: Facts) -> None:
    if may_lose_nulls(sink.key_format) or may_lose_nulls(sink.value_format):
        facts.adopts(PROTOBUF_NULLS, applies=facts.dialect.is_standard)


def _join_notices(plan: QueryPlan) -> tuple[str, ...]:
    windows = (step.within for step in plan.root.walk() if isinstance(step, Join) and step.kind != "INNER")
    return (_EAGER_JOIN_NOTICE,) if any(one is not None and one.grace is None for one in windows) else ()


def _replaced_query(sink: Source, plan: QueryPlan, catalog: Catalog, facts: Facts) -> str | None:
    if sink.name not in catalog.sources:
        return None
    writers = catalog.writers(sink.name)
    if len(writers) > 1:
        raise NotSupported(
            f"REPLACE for sink {backquoted(sink.name)} is not supported because there are multiple queries writing into it: "
            f"{listed_ids(writers)}"
        )
    check_source_upgrade(catalog.sources[sink.name], sink)
    if not writers:
        return None
    check_plan_upgrade(writers[0].plan, plan, facts.functions)
    return writers[0].id


def _insert(statement: InsertSelect, text: str, catalog: Catalog, facts: Facts, number: int) -> Command:
    name, position, sink = statement.name, statement.position, catalog.sources.get(statement.name)
    if sink is None:
        raise NotFound(name, f"{located(position)}Source {backquoted(name)} does not exist.", position, catalog.suggestion(name))
    if sink.kind == "TABLE":
        raise SqlError(f"INSERT INTO can only be used to insert into a stream. {name} is a {sink.noun}.", position)
    if sink.schema.headers:
        raise SqlError(f"Cannot insert into {name} because it has header columns", position)
    if sink.is_read_only:
        raise SqlError(f"Cannot insert into read-only stream: {name}", position)
    own_id = WithClause(statement.properties, frozenset({"QUERY_ID"})).text("QUERY_ID")
    query_id = f"INSERTQUERY_{number}" if own_id is None else _checked_id(own_id.upper(), catalog)
    # The sink's TIMESTAMP property says how to read it. As in ksqlDB, it does not set the timestamps of inserted records.
    plan = persistent_plan(fitted_to(sink, plan_persistent(statement.query, name, catalog, facts)), replace(sink, timestamp=None))
    _adopt_null_check(sink, facts)
    query = PersistentQuery(query_id, "INSERT", text, plan.sources, name, plan)
    message = f"Created query with ID {query_id}"
    return Command(catalog, command_id("stream", name, "create"), message, start=query, notices=_join_notices(plan))


def _checked_id(query_id: str, catalog: Catalog) -> str:
    if query_id.startswith(_RESERVED_ID_PREFIXES):
        raise SqlError(f"Query IDs must not start with a reserved query ID prefix ({', '.join(_RESERVED_ID_PREFIXES)}). Got '{query_id}'.")
    if not re.fullmatch(r"[A-Z0-9_]+", query_id):
        raise SqlError(f"Query IDs may contain only alphanumeric characters and '_'. Got: '{query_id}'")
    if query_id in catalog.queries:
        raise SqlError(f"Query ID '{query_id}' already exists.")
    return query_id


def _alter(statement: AlterSource, text: str, catalog: Catalog, facts: Facts) -> Command:
    name, kind, source = statement.name, statement.kind.lower(), catalog.sources.get(statement.name)
    if source is None:
        raise NotFound(name, f"Source {name} does not exist.", statement.position, catalog.suggestion(name))
    if source.view:
        raise SqlError(f"Cannot alter the materialized view {name}.", hint="Use CREATE OR REPLACE MATERIALIZED VIEW.")
    if source.is_read_only and not source.value_format.is_debezium:
        raise NotSupported(f"Cannot alter {kind} '{name}': ALTER operations are not supported on source {kind}s.")
    # A table without a primary key is stored as a stream.
    if source.kind != statement.kind and not (source.is_plain_table and statement.kind == "TABLE"):
        message = f"Incompatible data source type is {source.kind}, but statement was ALTER {statement.kind}"
        raise SqlError(message, hint=f"Use ALTER {source.kind}.")
    if source.is_derived:
        raise NotSupported("ALTER command is not supported for CREATE ... AS statements.", hint="Use CREATE OR REPLACE.")
    if not statement.columns:
        altered = with_watermark(replace(source, statement=f"{source.statement}\n{text}"), statement.watermark, facts)
        views = [query.sink for query in catalog.readers(name) if query.kind == "VIEW" and altered.watermark != source.watermark]
        notices = ("Existing views keep their plans. To apply the change to one, run its statement again with CREATE OR REPLACE.",)
        message = f"{kind.capitalize()} {name} altered."
        return Command(catalog.with_source(altered), command_id(kind, name, "alter"), message, notices=notices if views else ())
    schema = source.schema
    for added in statement.columns:
        if schema.column(added.name) is not None:
            raise SqlError(
                f"Cannot add column {backquoted(added.name)} to schema. A column with the same name already exists.", added.position
            )
        schema = Schema((*schema.columns, Column(added.name, added.type)))
    check_column_names(schema.columns)
    if source.value_format.unwrap and source.value_format.name not in ("DELIMITED", "KAFKA"):
        raise SqlError(f"Cannot add a column to {name}, because its value is a single unwrapped column.")
    facts.formats.validate(source.value_format, schema.values, False)
    altered = facts.with_time_units(replace(source, schema=schema, statement=f"{source.statement}\n{text}"))
    altered = with_narrow_types(altered, statement.columns, facts)
    if source.value_format.is_debezium:
        types = known_types(altered, facts.source_table(source.topic), facts)
        altered = with_source_types(altered, types, [column.name for column in schema.columns])
    return Command(catalog.with_source(altered), command_id(kind, name, "alter"), f"{kind.capitalize()} {name} altered.")


def _create_type(statement: CreateType, catalog: Catalog) -> Command:
    name, identifier = statement.name, f"type/{statement.name}/create"
    existing = catalog.types.get(name) or PRIMITIVES.get(name)
    if existing is None:
        message = f"Registered custom type with name '{name}' and SQL type {statement.type}"
        return Command(catalog.with_type(name, statement.type), identifier, message)
    if not statement.if_not_exists:
        raise SqlError(f"Cannot register custom type '{name}' since it is already registered with type: {existing}", statement.position)
    warning = f"{name} is already registered with type {existing}"
    return Command(catalog, identifier, warning, warning)


def _drop_type(statement: DropType, catalog: Catalog) -> Command:
    name, identifier = statement.name, f"type/{statement.name}/drop"
    if name in catalog.types:
        return Command(catalog.without_type(name), identifier, f"Dropped type '{name}'")
    if not statement.if_exists:
        raise SqlError(f"Type {name} does not exist.", statement.position)
    warning = f"Type '{name}' does not exist"
    return Command(catalog, identifier, warning, warning)
