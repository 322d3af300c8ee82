"""Binds a lookup once, and runs it for other values without waiting for anything.

A lookup selects plain columns by equalities on a whole key, or on the first columns of an index. A bound lookup never reports an error or
a warning. It declines instead, and the statement then runs in the ordinary way.

The caller is authorized for each run. The health of the table is not derived again: an ordinary read that found nothing to report leaves a
*clearance*, which holds while everything that those checks have read is unchanged, and at most until they would refresh it.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from typing import Any, Final, NamedTuple, final

from odradek.security.acl import AclOperation
from odradek.sql.adhoc.run import picker
from odradek.sql.binder.conditions import conjuncts
from odradek.sql.catalog.model import Source
from odradek.sql.errors import SqlError
from odradek.sql.reads.database_reads import DatabaseReads
from odradek.sql.reads.index_reads import index_layouts
from odradek.sql.reads.local_table import LocalTable
from odradek.sql.reads.pull import TablePulls, is_simple, pull_source
from odradek.sql.reads.query_warnings import QueryWarnings
from odradek.sql.reads.read_check import ReadCheck
from odradek.sql.reads.tables import Tables
from odradek.sql.results import Rows
from odradek.sql.server.permissions import Permissions, check_login
from odradek.sql.server.services import Services
from odradek.sql.server.settings import CATCH_UP_MS, OWN_WRITES, SqlSettings
from odradek.sql.server.state import State
from odradek.sql.server.visibility import allows
from odradek.sql.syntax.expressions import Cast, ColumnRef, Comparison, Expression, Parameter
from odradek.sql.syntax.queries import Query, Select, SourceRef
from odradek.sql.types.schema import Column
from odradek.sql.types.sql_types import BIGINT, DATE, INTEGER, STRING, Row, SqlType
from odradek.sql.views.encoding import END
from odradek.sql.views.indexes import value_encoder
from odradek.streams.errors import StoreError

# A lookup in an index declines if it finds more rows.
ROWS_MAX: Final = 100
_CLEARANCES_MAX: Final = 1_024


class Slot(NamedTuple):
    """A column that must equal the parameter with this number. `cast` is the type to which the statement casts the parameter."""

    column: Column
    number: int
    cast: SqlType | None


@dataclass(frozen=True, slots=True, kw_only=True)
class BoundLookup:
    """The slots are in the order of the key, or of the index with this id."""

    state: State
    settings: SqlSettings
    source: Source
    slots: tuple[Slot, ...]
    index_id: str | None
    columns: tuple[Column, ...]
    project: Callable[[Row], Row]
    # The projected columns.
    names: Sequence[str]
    limit: int | None


class _Clearance(NamedTuple):
    # None for a captured table, which is read from its copy.
    table: LocalTable | None
    health: object
    # A copy may be in the middle of a repair until it has reached these offsets.
    ready_offsets: Sequence[int] = ()


@final
class BoundLookups:
    """`admit` applies the limits on pull queries, and raises SqlError."""

    def __init__(
        self, services: Services, tables: Tables, warnings: QueryWarnings, databases: DatabaseReads, admit: Callable[[Permissions], None]
    ) -> None:
        self.run_count = 0
        self._services = services
        self._tables = tables
        self._warnings = warnings
        self._databases = databases
        self._admit = admit
        self._state = services.state
        # By what the checks depend on: the table, the settings, and whether the user is read-only. None requests a clearance.
        self._clearances: dict[tuple[str, SqlSettings, bool], _Clearance | None] = {}

    @property
    def state(self) -> State:
        return self._services.state

    def bind(self, query: Query, settings: SqlSettings, pulls: TablePulls) -> BoundLookup | None:
        """The query must have succeeded with values for its parameters. Return None if it is not a lookup. Raises SqlError."""
        state = self.state
        if not isinstance(query, Select) or not _may_bind(query, settings):
            return None
        conditions = conjuncts(query.where)
        unfiltered = replace(query, where=None)
        if not conditions or not is_simple(unfiltered):
            return None
        source = pull_source(query, state.catalog, pulls.functions, allows_schema=True)
        if source is None or not source.needs_every_key or source.schema.headers:
            return None
        slots = {slot.column.name: slot for condition in conditions if (slot := _slot_of(condition, source))}
        paths: dict[str | None, Sequence[Column]] = {None: source.schema.keys}
        if source.view is not None and not slots.keys() >= {column.name for column in source.schema.keys}:
            paths = {layout.id: layout.columns[: len(slots)] for layout in index_layouts(source, state.catalog).values()}
        usable = [index_id for index_id, columns in paths.items() if {column.name for column in columns} == slots.keys()]
        if not usable or len(slots) < len(conditions):
            return None
        return self._bound(unfiltered, source, settings, pulls, tuple(slots[column.name] for column in paths[usable[0]]), usable[0])

    def _bound(
        self, query: Select, source: Source, settings: SqlSettings, pulls: TablePulls, slots: tuple[Slot, ...], index_id: str | None
    ) -> BoundLookup | None:
        projection = pulls.projection(query, source)
        stored = [column.name for column in (*source.schema.keys, *source.schema.values)]
        positions = [stored.index(item.name) for item in projection.expressions if isinstance(item, ColumnRef) and item.name in stored]
        if len(positions) < len(projection.expressions):
            return None
        return BoundLookup(
            state=self.state,
            settings=settings,
            source=source,
            slots=slots,
            index_id=index_id,
            columns=projection.columns,
            project=picker(positions),
            names=[stored[position] for position in positions],
            limit=query.limit,
        )

    def run_in_copy(self, query: Query, settings: SqlSettings, pulls: TablePulls, permissions: Permissions) -> Rows | None:
        """Bind and run a lookup of one key in a captured table, which is otherwise an ad hoc query. Return None to decline."""
        if not isinstance(query, Select) or not isinstance(query.source, SourceRef):
            return None
        catalog = self.state.catalog
        source = catalog.sources.get(query.source.full_name)
        if source is None or source.upstream is None or not _may_bind(query, settings) or not is_simple(query):
            return None
        if not allows(permissions.caller, AclOperation.READ, source.topic):
            return None
        try:
            is_lookup = pull_source(query, catalog, pulls.functions, allows_schema=True) is source
            key = pulls.only_key(query, source) if is_lookup else None
            lookup = None if key is None else self._bound(replace(query, where=None), source, settings, pulls, (), None)
        except SqlError:
            return None
        if key is None or lookup is None or not all(map(_is_plain_key, source.schema.keys, key)):
            return None
        rows = self.run(lookup, key, permissions)
        return None if rows is None else Rows.of(lookup.columns, rows)

    def run(self, lookup: BoundLookup, values: Sequence[Any], permissions: Permissions) -> list[Row] | None:
        """`values` has a value of each slot's column, none of which is NULL. Return None to decline."""
        source, caller = lookup.source, permissions.caller
        if lookup.state is not self._services.state or self._services.commands.is_outdated:
            return None
        self.forget_outdated()
        clearance = self._clearances.setdefault((source.name, lookup.settings, permissions.is_read_only), None)
        if clearance is None or clearance.health != self._health(source.name) or not allows(caller, AclOperation.READ, source.topic):
            return None
        try:
            check_login(caller)
            if clearance.table is None:
                rows = self._read_copy(lookup, values, clearance.ready_offsets)
            else:
                rows = _read(lookup, values, clearance.table)
            if rows is None:
                return None
            self._admit(permissions)
        except (SqlError, StoreError):
            return None
        caller.audit("READ", "TOPIC", source.topic)
        self.run_count += 1
        return rows[: lookup.limit]

    def _read_copy(self, lookup: BoundLookup, values: Sequence[Any], ready_offsets: Sequence[int]) -> list[Row] | None:
        lookup.source.check_captured(lookup.names)
        snapshot = self._services.table_copies.for_lookup(lookup.source)
        if snapshot is None or any(snapshot.offsets.get(partition, 0) < offset for partition, offset in enumerate(ready_offsets)):
            return None
        return snapshot.get(tuple(values), lookup.names)

    def forget_outdated(self) -> None:
        if self._state is not self._services.state or len(self._clearances) > _CLEARANCES_MAX:
            self._state, self._clearances = self._services.state, {}

    async def checked(self, rows: Rows, check: ReadCheck, source: Source, settings: SqlSettings, permissions: Permissions) -> Rows:
        """Attach the checks to the result of an ordinary read, and renew the table's clearance if they find nothing."""
        self.forget_outdated()
        clearances, key = self._clearances, (source.name, settings, permissions.is_read_only)
        if key not in clearances or rows.complete is None or source is not self._state.catalog.sources.get(source.name):
            return await check.attach(rows)
        health, renewed = self._health(source.name), None
        try:
            table = await self._tables.local(source)
            await check.attach(rows)
            if table is not None and health is not None and health == self._health(source.name) and not rows.warnings:
                renewed = _Clearance(table, health)
        finally:
            # The previous one stays until now. Otherwise concurrent connections would keep sending each other the ordinary way.
            clearances[key] = renewed
        return rows

    async def checked_copy(
        self, rows: Rows, check: ReadCheck, names: Sequence[str], settings: SqlSettings, permissions: Permissions
    ) -> Rows:
        """Like `checked`, for an ad hoc query of these sources. A captured table is cleared only if all its columns can be read."""
        self.forget_outdated()
        source = self._state.catalog.sources.get(names[0]) if len(names) == 1 else None
        if source is None or source.upstream is None:
            return await check.attach(rows)
        clearances, key = self._clearances, (source.name, settings, permissions.is_read_only)
        if key not in clearances:
            return await check.attach(rows)
        health, renewed = self._health(source.name), None
        try:
            await check.attach(rows)
            watch = self._databases.watch(names, permissions.caller, None)
            is_healthy = watch is not None and not rows.warnings and not await watch.findings(is_push=False)
            if is_healthy and health is not None and health == self._health(source.name):
                ready_offsets = self._databases.readiness(self._databases.lineage(source.name).inputs).get(source.name)
                renewed = None if ready_offsets is None else _Clearance(None, health, ready_offsets)
        except BaseException:
            await rows.close()
            raise
        finally:
            clearances[key] = renewed
        return rows

    def _health(self, name: str) -> object:
        of_queries = self._warnings.evidence(name)
        if of_queries is None or not self._services.state.catalog.databases:
            return of_queries
        return of_queries, self._databases.evidence(name)


def _may_bind(query: Select, settings: SqlSettings) -> bool:
    needs_latest = settings[OWN_WRITES] or settings[CATCH_UP_MS] > 0
    return query.emit is None and not needs_latest and (query.limit or 0) >= 0


def _is_plain_key(column: Column, value: object) -> bool:
    """Whether a stored key equals the value exactly if their bytes are equal."""
    if column.type == STRING:
        return type(value) is str
    return column.type in (INTEGER, BIGINT, DATE) and type(value) is int and abs(value) < 1 << 63


def _slot_of(condition: Expression, source: Source) -> Slot | None:
    match condition:
        case Comparison("=", ColumnRef(name), Parameter(number)) if column := source.schema.column(name):
            return Slot(column, number, None)
        case Comparison("=", ColumnRef(name), Cast(Parameter(number), cast)) if column := source.schema.column(name):
            return Slot(column, number, cast)
    return None


def _read(lookup: BoundLookup, values: Sequence[Any], table: LocalTable) -> list[Row] | None:
    if lookup.index_id is None:
        rows = table.get(tuple(values))
    else:
        prefix = b"".join([value_encoder(slot.column.type)(value) for slot, value in zip(lookup.slots, values, strict=True)])
        rows = table.find(lookup.index_id, [(prefix, prefix + END)], ROWS_MAX)
    return None if rows is None else list(map(lookup.project, rows))
