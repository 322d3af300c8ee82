"""Answers the repeated small reads of one connection in the socket's callback, without parsing them.

A request of a new shape runs in the ordinary way. If it succeeds, the connection remembers the engine's plan for it, and which literals of
that plan the request's values are. Later requests of that shape get the response that the ordinary way would give, or are declined before
they have any effect. A request that has to wait for the session's own writes leaves the callback, but still needs no parsing.

Only an ordinary request can change the session, so the plans are checked against the session at the end of each one. The catalog, the
ACLs and the health of the sources are checked on every run.
"""

from __future__ import annotations

import re
import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Final, NamedTuple, final

from odradek.sql.errors import SqlError
from odradek.sql.language.syntax.expressions import Expression
from odradek.sql.language.syntax.parameters import with_fixed_clock
from odradek.sql.language.syntax.queries import Query
from odradek.sql.language.syntax.tokens import StatementText
from odradek.sql.language.types.sql_types import Row
from odradek.sql.results import Rows
from odradek.sql.runtime.server.settings import OWN_WRITES, TIME_ZONE
from odradek.sql.serving.postgres.backend import Backend
from odradek.sql.serving.postgres.commands import EngineCommand
from odradek.sql.serving.postgres.portal import Portal, Prepared, each_format, row_description, rows_encoder
from odradek.sql.serving.postgres.request_shapes import REQUEST_BYTES_MAX, Request, split_request
from odradek.sql.serving.postgres.request_values import RequestValue, ValueMap, literal_places, parameter_places
from odradek.sql.serving.postgres.slot_values import literal_reader, parameter_reader
from odradek.sql.serving.postgres.wire import messages
from odradek.sql.serving.postgres.wire.messages import Body, PostgresError, message
from odradek.sql.serving.reads.arguments import Arguments
from odradek.sql.serving.reads.plans import ReadPlan

# The shapes that a connection remembers, including those that are not small reads.
SHAPES_MAX: Final = 128
# The plans of one shape, which differ in a value such as that of LIMIT.
VARIANTS_MAX: Final = 8
# A shape that keeps needing new plans is no longer worth binding twice.
_MISSES_MAX: Final = 32
# A request that is declined after its wait has to wait again. After so many in a row, only a few of that shape still try.
_VAIN_WAITS_MAX: Final = 2
_VAIN_WAIT_INTERVAL: Final = 16
_SELECT: Final = re.compile(rb"(?:\s|/\*.*?\*/|--.*+)*+(?:select|with)\b", re.IGNORECASE)
# What follows Bind: Describe of the portal or not, Execute with its row limit, Flush or not, and Sync.
_ENDING: Final = re.compile(rb"(?P<describe>D\0\0\0\x06P\0)?E\0\0\0\x09\0(?P<limit>....)(?:H\0\0\0\x04)?S\0\0\0\x04", re.DOTALL)
_SUSPENDED: Final = message(b"s")


@dataclass(frozen=True, slots=True, kw_only=True)
class _Exchange:
    """What the messages of a shape ask for. A Query message has the defaults."""

    statement_name: str = ""
    prepared: Prepared | None = None
    # Describe can change those of `prepared`.
    oids: Sequence[int] = ()
    are_binary: Sequence[bool] = ()
    result_formats: Sequence[bool] = ()
    acknowledgements: bytes = b""
    describes: bool = True
    count_max: int = 0


@dataclass(frozen=True, slots=True, kw_only=True)
class _Plan:
    query: Query
    read: ReadPlan
    arguments: Arguments
    values: ValueMap
    exchange: _Exchange
    head: bytes
    encode: Callable[[Sequence[Row]], bytes]
    # The unnamed portal after the request.
    finished: Portal


@dataclass(slots=True)
class _Shape:
    """A shape without plans is not that of a small read. `misses` counts the plans since one of them last fitted."""

    plans: list[_Plan] = field(default_factory=list)
    misses: int = 0
    # The requests with own writes since one was last answered after its wait.
    vain_waits: int = 0


class _Run(NamedTuple):
    request: Request
    shape: _Shape
    plan: _Plan
    literals: Row
    arguments: Row


@final
class ReusedPlans:
    def __init__(self, backend: Backend) -> None:
        self._backend = backend
        self._reads = backend.session.reads
        self._permissions = backend.session.permissions
        self._shapes: dict[tuple[bytes, ...], _Shape] = {}
        # What the plans were made for.
        self._context: object = None
        self._state = self._reads.state
        self._settings = backend.session.settings
        self._is_enabled = False
        self._ready = b""
        # The request that is running in the ordinary way, if it has no plan yet.
        self._new_request: Request | None = None
        # The request that `answer` has just declined, if it may only lack the session's own writes.
        self._waiting: _Run | None = None

    def answer(self, data: bytes) -> bytes | None:
        """Return the whole response, or None to decline. The connection must be idle, and have no other input."""
        request = split_request(data) if self._is_enabled and self._state is self._reads.state else None
        if request is None:
            return None
        shape = self._shapes.get(request.shape)
        for plan in () if shape is None else shape.plans:
            if request.text is None and not self._is_same_statement(plan.exchange):
                continue
            literals = plan.values.literals(request.values, self._now_us() if plan.values.clock_indexes else 0)
            arguments = None if literals is None else plan.arguments.values(literals)
            if shape is not None and literals is not None and arguments is not None:
                shape.misses = 0
                return self._answer_now(_Run(request, shape, plan, literals, arguments))
        if shape is None or (shape.plans and shape.misses < _MISSES_MAX):
            self._new_request = request
        return None

    def _answer_now(self, run: _Run) -> bytes | None:
        response = self._response(run, has_waited=False)
        if response is not None:
            return response + self._ready
        if self._settings[OWN_WRITES]:
            run.shape.vain_waits += 1
            if run.shape.vain_waits <= _VAIN_WAITS_MAX or run.shape.vain_waits % _VAIN_WAIT_INTERVAL == 0:
                self._waiting = run
        return None

    @property
    def has_waiting_request(self) -> bool:
        """Whether to call `answer_after_writes` before the first message of a declined request."""
        return self._waiting is not None

    async def answer_after_writes(self) -> bytes | None:
        """Return the response without ReadyForQuery, or None to decline. Raises SqlError."""
        run, self._waiting = self._waiting, None
        assert run is not None, "a request is waiting"
        await self._backend.await_own_writes(run.plan.query, run.plan.read.sources)
        response = self._response(run, has_waited=True) if self._backend.binding_context() == self._context else None
        if response is not None:
            run.shape.vain_waits = 0
        return response

    def _is_same_statement(self, exchange: _Exchange) -> bool:
        prepared = self._backend.statements.get(exchange.statement_name)
        return prepared is not None and prepared is exchange.prepared and prepared.oids == exchange.oids

    def _now_us(self) -> int:
        transactions = self._backend.transactions
        return transactions.start_us() if transactions.is_in_block else time.time_ns() // 1000

    def _response(self, run: _Run, *, has_waited: bool) -> bytes | None:
        request, _, plan, literals, arguments = run
        result = self._reads.answer(plan.read, literals, arguments, self._settings, self._permissions, has_waited=has_waited)
        count_max = plan.exchange.count_max
        if result is None or len(result.rows) > count_max > 0:
            return None
        parts = [plan.head]
        if result.warnings and self._backend.shows_notices(are_warnings=True):
            parts += [messages.notice(warning, is_warning=True) for warning in result.warnings]
        try:
            parts.append(plan.encode(result.rows))
        except PostgresError:
            return None
        self._replace_unnamed(request, plan)
        end = _SUSPENDED if len(result.rows) == count_max > 0 else message(b"C", b"SELECT %d\0" % len(result.rows))
        return b"".join([*parts, end])

    def _replace_unnamed(self, request: Request, plan: _Plan) -> None:
        backend = self._backend
        if request.text is not None:
            backend.forget_unnamed()
            if plan.exchange.prepared is not None:
                backend.skipped_parse = request.text.decode(), plan.exchange.prepared
        if backend.transactions.is_in_block:
            backend.portals[""] = plan.finished

    def on_error(self) -> None:
        self._new_request = self._waiting = None

    def on_ready(self) -> None:
        """Call this at the end of each ordinary request."""
        backend = self._backend
        request, self._new_request = self._new_request, None
        context = backend.binding_context()
        if context != self._context:
            self._context, self._shapes, request = context, {}, None
            self._state, self._settings = self._reads.state, backend.session.settings
        unnamed = backend.portals.get("")
        has_open_portal = unnamed is not None and unnamed.holds_resources
        self._is_enabled = backend.transactions.allows_plain_reads and not has_open_portal
        self._ready = message(b"Z", backend.transactions.status)
        if request is not None and self._is_enabled:
            self._learn(request)

    def _learn(self, request: Request) -> None:
        shape = self._shapes.pop(request.shape, None) or _Shape()
        try:
            plan = self._new_plan(request)
        except SqlError, PostgresError, ValueError:
            plan = None
        if plan is not None:
            shape.plans = [plan, *shape.plans][:VARIANTS_MAX]
        shape.misses += 1
        if len(self._shapes) >= SHAPES_MAX:
            # Other statements must not displace the small reads.
            others = (key for key, known in self._shapes.items() if not known.plans)
            del self._shapes[next(others, next(iter(self._shapes)))]
        self._shapes[request.shape] = shape

    def _new_plan(self, request: Request) -> _Plan | None:
        exchange, dialect = self._exchange_of(request), self._backend.settings.dialect
        if exchange is None or self._settings[TIME_ZONE] != dialect.zone_name:
            return None
        text = request.text if exchange.prepared is None else exchange.prepared.text.encode()
        if text is None or request.text not in (None, text) or len(text) > REQUEST_BYTES_MAX or b"${" in text or not _SELECT.match(text):
            return None
        parameters, values = self._parameters(request, exchange)
        for data, place in literal_places(text) if request.text is not None else ():
            values.append(RequestValue(data, [place], literal_reader(data, is_standard=dialect.is_standard)))
        query, now_us = self._backend.repeatable_query(text.decode(), parameters, exchange.oids), self._now_us()
        if query is None or len(values) != len(request.values):
            return None
        query = with_fixed_clock(query, now_us) if dialect.is_standard else query
        planned = self._reads.reusable_plan(query, self._settings, self._permissions)
        if planned is None or planned.plan.rows is None:
            return None
        value_map = ValueMap(values, query, planned, now_us)
        if not planned.plan.variables.issuperset(value_map.clock_indexes):
            return None
        columns, formats = self._backend.result_columns(query, planned.plan.columns or ()), exchange.result_formats
        statement = Prepared(text.decode(), EngineCommand(StatementText(text.decode()), frozenset()))
        return _Plan(
            query=query,
            read=planned.plan,
            arguments=planned.plan.rows.arguments,
            values=value_map,
            exchange=exchange,
            head=exchange.acknowledgements + (row_description(columns, dialect, formats) if exchange.describes else b""),
            encode=rows_encoder(columns, dialect, formats),
            finished=Portal(statement, formats=formats, is_started=True, rows=Rows.of(columns, [])),
        )

    def _parameters(self, request: Request, exchange: _Exchange) -> tuple[list[Expression], list[RequestValue]]:
        prepared, is_standard = exchange.prepared, self._backend.settings.dialect.is_standard
        if prepared is None:
            return [], []
        places, expressions, values = parameter_places(prepared.text), [], []
        for number, (data, oid, is_binary) in enumerate(zip(request.values, exchange.oids, exchange.are_binary, strict=False), 1):
            decode = partial(self._backend.parameter, prepared, number, is_binary=is_binary)
            expressions.append(decode(data))
            read = parameter_reader(decode, data, oid, is_binary=is_binary, is_standard=is_standard)
            values.append(RequestValue(data, places.get(number, ()), read))
        return expressions, values

    def _exchange_of(self, request: Request) -> _Exchange | None:
        if request.bind is None:
            return _Exchange()
        body = Body(request.bind)
        _, name, formats = body.string(), body.string(), body.formats()
        parameters = [body.sized() for _ in range(body.count())]
        ending, prepared = _ENDING.fullmatch(request.ending), self._backend.statements.get(name)
        has_parse = request.text is not None
        if ending is None or prepared is None or (has_parse and name):
            return None
        oids = list(prepared.oids)
        return _Exchange(
            statement_name=name,
            prepared=replace(prepared, oids=oids, described=list(prepared.described)) if has_parse else prepared,
            oids=oids,
            are_binary=each_format(formats, len(parameters)),
            result_formats=body.formats(),
            acknowledgements=message(b"1") + message(b"2") if has_parse else message(b"2"),
            describes=ending["describe"] is not None,
            count_max=int.from_bytes(ending["limit"], signed=True),
        )
