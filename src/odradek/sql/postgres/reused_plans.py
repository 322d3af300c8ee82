"""Answers the repeated lookups of one connection from their bound plans, in the socket's callback.

A request of a new shape runs in the ordinary way. If it succeeds without a notice, its statement is bound with parameters in place of its
values. Later requests of that shape get the response that the ordinary way would give, or are declined before they have any effect.

Only an ordinary request can change the session, so the plans are checked against the session at the end of each one. The engine checks
the catalog and the ACLs on every run.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from itertools import count
from typing import Final, final

from odradek.sql.errors import SqlError
from odradek.sql.postgres import messages
from odradek.sql.postgres.backend import Backend
from odradek.sql.postgres.commands import EngineCommand
from odradek.sql.postgres.messages import Body, PostgresError, message
from odradek.sql.postgres.portal import Portal, Prepared, each_format, row_description, values_encoder
from odradek.sql.postgres.request_shapes import LITERAL, REQUEST_BYTES_MAX, Request, split_request
from odradek.sql.postgres.slot_values import Reader, literal_reader, parameter_reader
from odradek.sql.reads.bound_lookups import BoundLookup, Slot
from odradek.sql.results import Rows
from odradek.sql.syntax.tokens import StatementText
from odradek.sql.types.sql_types import Row

# The shapes that a connection remembers, including those that are not lookups.
PLANS_MAX: Final = 128
_SELECT: Final = re.compile(rb"(?:\s|/\*.*?\*/|--.*+)*+select\b", re.IGNORECASE)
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
    lookup: BoundLookup
    exchange: _Exchange
    # The literals of a statement that was prepared earlier. They follow the request's values.
    constants: list[bytes]
    # For each slot, the position of its value and its reader.
    readers: Sequence[tuple[int, Reader]]
    head: bytes
    encode: Callable[[Row], list[bytes | None]]
    # The unnamed portal after the request.
    finished: Portal


@final
class ReusedPlans:
    def __init__(self, backend: Backend) -> None:
        self._backend = backend
        self._lookups = backend.session.lookups
        self._permissions = backend.session.permissions
        self._plans: dict[tuple[bytes, ...], _Plan | None] = {}
        self._context: object = None
        self._is_enabled = False
        self._ready = b""
        # The request that is running in the ordinary way, if it has a new shape.
        self._new_request: Request | None = None
        self._notice_count = 0

    def answer(self, data: bytes) -> bytes | None:
        """Return the whole response, or None to decline. The connection must be idle, and have no other input."""
        request = split_request(data) if self._is_enabled else None
        if request is None:
            return None
        plan = self._plans.get(request.shape)
        if plan is None:
            self._new_request = None if request.shape in self._plans else request
            return None
        exchange = plan.exchange
        if request.text is None:
            prepared = self._backend.statements.get(exchange.statement_name)
            if prepared is None or prepared is not exchange.prepared or prepared.oids != exchange.oids:
                self._new_request = request
                return None
        values = request.values + plan.constants
        try:
            rows = self._lookups.run(plan.lookup, [read(values[position]) for position, read in plan.readers], self._permissions)
            if rows is None or len(rows) > exchange.count_max > 0:
                return None
            encoded = [messages.data_row(plan.encode(row)) for row in rows]
        except (ValueError, PostgresError):
            return None
        self._replace_unnamed(request, plan)
        end = _SUSPENDED if len(rows) == exchange.count_max > 0 else message(b"C", b"SELECT %d\0" % len(rows))
        return b"".join([plan.head, *encoded, end, self._ready])

    def _replace_unnamed(self, request: Request, plan: _Plan) -> None:
        backend = self._backend
        if request.text is not None:
            backend.forget_unnamed()
            if plan.exchange.prepared is not None:
                backend.skipped_parse = request.text.decode(), plan.exchange.prepared
        if backend.transactions.is_in_block:
            backend.portals[""] = plan.finished

    def on_error(self) -> None:
        self._new_request = None

    def on_ready(self) -> None:
        """Call this at the end of each ordinary request."""
        backend = self._backend
        request, self._new_request = self._new_request, None
        context = backend.binding_context()
        if context != self._context:
            self._context, self._plans, request = context, {}, None
        unnamed = backend.portals.get("")
        has_open_portal = unnamed is not None and unnamed.holds_resources
        self._is_enabled = backend.transactions.allows_plain_reads and not has_open_portal
        self._ready = message(b"Z", backend.transactions.status)
        if request is not None and self._is_enabled and backend.notice_count == self._notice_count:
            self._learn(request)
        self._notice_count = backend.notice_count

    def _learn(self, request: Request) -> None:
        self._plans.pop(request.shape, None)
        try:
            plan = self._new_plan(request)
        except (SqlError, PostgresError):
            plan = None
        if len(self._plans) >= PLANS_MAX:
            # Other statements must not displace the lookups.
            others = (shape for shape, known in self._plans.items() if known is None)
            del self._plans[next(others, next(iter(self._plans)))]
        self._plans[request.shape] = plan

    def _new_plan(self, request: Request) -> _Plan | None:
        exchange = self._exchange_of(request)
        if exchange is None:
            return None
        text = request.text if exchange.prepared is None else exchange.prepared.text.encode()
        if text is None or request.text not in (None, text) or len(text) > REQUEST_BYTES_MAX or b"${" in text or not _SELECT.match(text):
            return None
        literals = LITERAL.findall(text)
        value_count = len(exchange.oids) + len(literals)
        numbers = count(len(exchange.oids) + 1)
        template = LITERAL.sub(lambda _: b"= $%d " % next(numbers), text).decode()
        lookup = self._backend.bind_lookup(template) if value_count else None
        # A value without a slot is somewhere else in the statement, or even inside a comment or a string.
        if lookup is None or sorted(slot.number for slot in lookup.slots) != list(range(1, value_count + 1)):
            return None
        readers = [(slot.number - 1, reader) for slot in lookup.slots if (reader := _reader(slot, exchange))]
        if len(readers) < value_count:
            return None
        dialect, formats = self._backend.settings.dialect, exchange.result_formats
        description = row_description(lookup.columns, dialect, formats) if exchange.describes else b""
        statement = Prepared(template, EngineCommand(StatementText(template), frozenset()))
        return _Plan(
            lookup=lookup,
            exchange=exchange,
            constants=literals if request.text is None else [],
            readers=readers,
            head=exchange.acknowledgements + description,
            encode=values_encoder(lookup.columns, dialect, formats),
            finished=Portal(statement, formats=formats, is_started=True, rows=Rows.of(lookup.columns, [])),
        )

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


def _reader(slot: Slot, exchange: _Exchange) -> Reader | None:
    position = slot.number - 1
    if exchange.prepared is None or position >= len(exchange.oids):
        return literal_reader(slot)
    is_typed = slot.number not in exchange.prepared.inferred
    return parameter_reader(slot, exchange.oids[position], is_binary=exchange.are_binary[position], is_typed=is_typed)
