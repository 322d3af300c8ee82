"""The simple and extended query protocols on one authenticated connection.

Rows are read from a query only as fast as the socket takes them, so a slow client uses no memory. A query stops when the client cancels
it, when `statement_timeout` passes, or when the client disconnects. A change is never interrupted while it is being written.
"""

from __future__ import annotations

import asyncio
import logging
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator, Sequence
from contextlib import asynccontextmanager, contextmanager, suppress
from typing import Final, final

import pyarrow as pa

from odradek.base.errors import OdradekError
from odradek.sql.engines.adhoc.sources import UnknownSource
from odradek.sql.engines.streaming.insert_values import NullKey
from odradek.sql.errors import LimitExceeded, SqlError, SqlSyntaxError
from odradek.sql.language.codegen.compiler import EvaluationError
from odradek.sql.language.syntax.parser import StatementText, split_statements
from odradek.sql.language.types.sql_types import Row
from odradek.sql.runtime.server.activity import ClientStatus, Session, SessionState
from odradek.sql.runtime.server.errors import Forbidden, Interrupted, NotRepeatable, Unauthenticated, Unavailable
from odradek.sql.runtime.server.permissions import check_login
from odradek.sql.runtime.server.query_metrics import outcome_of
from odradek.sql.serving.postgres import commands
from odradek.sql.serving.postgres.backend import Backend
from odradek.sql.serving.postgres.commands import CopyIn, CopyOut, Fetch
from odradek.sql.serving.postgres.idle_timeouts import IdleTimeouts
from odradek.sql.serving.postgres.portal import Portal, Prepared, check_as_described, each_format, row_description, values_encoder
from odradek.sql.serving.postgres.reused_plans import ReusedPlans
from odradek.sql.serving.postgres.wire import messages
from odradek.sql.serving.postgres.wire.channel import Channel
from odradek.sql.serving.postgres.wire.column_rows import data_rows
from odradek.sql.serving.postgres.wire.copy_formats import BINARY_HEADER, BINARY_TRAILER, CopyOptions, CopyWriter
from odradek.sql.serving.postgres.wire.messages import Body, PostgresError, message, violation
from odradek.sql.serving.postgres.wire.result_values import column_name
from odradek.sql.sqlstates import ADMIN_SHUTDOWN, sqlstate_of

log = logging.getLogger(__name__)

MESSAGE_BYTES_MAX: Final = 4 << 20
# ADBC sends the data of COPY in messages of 16 MiB.
COPY_MESSAGE_BYTES_MAX: Final = 32 << 20
_COPY_BATCH_BYTES: Final = 64 << 10
_CODE_BY_ERROR: Final = {
    NullKey: messages.NOT_NULL_VIOLATION,
    NotRepeatable: messages.SERIALIZATION_FAILURE,
    SqlSyntaxError: messages.SYNTAX_ERROR,
    Interrupted: messages.QUERY_CANCELLED,
    Forbidden: messages.INSUFFICIENT_PRIVILEGE,
    Unauthenticated: messages.INVALID_AUTHORIZATION,
    LimitExceeded: messages.LIMIT_EXCEEDED,
    UnknownSource: messages.UNKNOWN_TABLE,
}
_IDLE_STATES: Final = {b"I": SessionState.IDLE, b"T": SessionState.IN_TRANSACTION, b"E": SessionState.IN_FAILED_TRANSACTION}
_DELETIONS: Final = "Rows were deleted from the table, which this protocol cannot show. Follow a materialized view, or use `odradek sql`."


@final
class Connection:
    def __init__(self, channel: Channel, backend: Backend, session: Session) -> None:
        self.caller = session.caller
        self.process_id = session.process_id
        self._session = session
        # It expires when the server ends the connection, with the error in `_ending`.
        self._lifetime: asyncio.Timeout | None = None
        self._ending: PostgresError | None = None
        self._idle = IdleTimeouts(session, backend.settings, self._end)
        # Whether the current statement has run, and the loop's time at its first wait.
        self._has_run = False
        self._first_wait_s: float | None = None
        # The last request, if a reused plan has answered it.
        self._answered: bytes | None = None
        # The last request that was offered to the reused plans, and whether they have answered it after a wait.
        self._offered = b""
        self._is_answered_late = False
        self._is_changing = False
        self._channel = channel
        self._backend = backend
        self._plans = ReusedPlans(backend)
        self._timeout: asyncio.Timeout | None = None
        self._is_cancelled = False
        # The text to which the position of an error refers.
        self._text = ""
        self._handlers: dict[bytes, Callable[[Body], Awaitable[None]]] = {
            b"Q": self._query,
            b"P": self._parse,
            b"B": self._bind,
            b"D": self._describe,
            b"E": self._execute,
            b"C": self._close,
        }
        channel.on_end = self.cancel

    def cancel(self) -> None:
        """Interrupt the query that is running, if there is one."""
        if self._timeout is not None and not self._timeout.expired():
            self._is_cancelled = True
            self._timeout.reschedule(0)
        elif self._timeout is None and not self._is_changing:
            # Preparing a statement can also wait for a slot.
            for query in self._backend.session.activity.queries_of(self._session):
                if query.rows is None:
                    query.cancel()

    def terminate(self) -> None:
        self._end(PostgresError(ADMIN_SHUTDOWN, "terminating connection due to administrator command", is_fatal=True))

    def status(self) -> ClientStatus:
        backend = self._backend
        text = self._text if self._answered is None else self._text_of(self._answered)
        idle_state = _IDLE_STATES[backend.transactions.status]
        return ClientStatus(backend.settings.get("application_name"), text, idle_state, backend.transactions.started_us)

    def _text_of(self, request: bytes) -> str:
        """The statement of a request that starts with Query, Parse or Bind."""
        body = Body(request[5:])
        first = body.string()
        if request.startswith(b"Q"):
            return first
        second = body.string()
        return second if request.startswith(b"P") else self._backend.statement(second).text

    def end_if_revoked(self) -> None:
        try:
            with suppress(Unavailable):
                check_login(self.caller)
        except Unauthenticated:
            if self._ending is None:
                self.caller.audit("AUTHENTICATE", "USER", self.caller.principal.removeprefix("User:"), allowed=False)
            message = "terminating connection because its credentials were revoked"
            self._end(PostgresError(messages.INVALID_AUTHORIZATION, message, is_fatal=True))

    def _end(self, error: PostgresError) -> None:
        """Close the connection with a fatal error. A change that is being written finishes first."""
        self._ending = self._ending or error
        if self._is_changing:
            self.cancel()
        elif self._lifetime is not None and not self._lifetime.expired():
            self._lifetime.reschedule(0)

    async def serve(self) -> None:
        """Serve messages until the client terminates. Raises PostgresError if the error is fatal."""
        self._lifetime = lifetime = asyncio.timeout(None)
        try:
            with self._backend.session.activity.listing(self._session, self):
                async with lifetime:
                    await self._serve_messages()
        except TimeoutError:
            if self._ending is None or not lifetime.expired():
                raise
            raise self._ending from None
        finally:
            self._lifetime = None
            self._idle.stop()
            self._backend.transactions.rows.discard()
            self._backend.transactions.rows.forget_reads()
            self._backend.catalog_cache.clear()
            await self._backend.close_portals(keep_held=False)

    async def _serve_messages(self) -> None:
        is_skipping = False
        await self._ready()
        while True:
            kind, data = await self._channel.receive(MESSAGE_BYTES_MAX, COPY_MESSAGE_BYTES_MAX)
            self._idle.stop()
            if kind == b"X":
                return
            # The data of a COPY that has failed is discarded.
            if kind not in self._handlers and kind not in (b"S", b"H", b"d", b"c", b"f"):
                raise violation(f"invalid frontend message type {kind[0]}")
            if kind in self._handlers and not is_skipping:
                # After an error in the extended protocol, everything up to the next Sync is discarded.
                self._is_answered_late = False
                has_failed = not await self._succeeds(self._handle(kind, data))
                is_skipping = (has_failed or self._is_answered_late) and kind != b"Q"
            if kind == b"S" or (kind == b"Q" and not is_skipping):
                is_skipping = False
                await self._ready()
            elif kind == b"H" or self._channel.is_full:
                await self._channel.flush()

    async def _handle(self, kind: bytes, data: bytes) -> None:
        if kind != b"C":
            self._start_statement()
        elif self._answered is not None:
            # Close can remove the statement that the request names.
            self._text, self._answered = self._text_of(self._answered), None
        check_login(self.caller)
        if self._plans.has_waiting_request:
            await self._answer_after_writes()
        if not self._is_answered_late:
            await self._handlers[kind](Body(data))

    async def _answer_after_writes(self) -> None:
        self._text = self._text_of(self._offered)
        async with self._interruptible():
            response = await self._plans.answer_after_writes()
        if response is not None:
            self._has_run = self._is_answered_late = True
            self._channel.send(response)

    def _start_statement(self) -> None:
        """A statement lasts until the next one starts, or until its implicit transaction has committed."""
        if self._ending is not None:
            raise self._ending
        if self._has_run:
            self._end_statement(None)
        self._answered = None
        self._session.start_statement()

    def _end_statement(self, error: Exception | None) -> None:
        self._session.end_statement(outcome_of(error) if error or self._has_run else None)
        self._has_run, self._first_wait_s = False, None

    def _answer(self, request: bytes) -> bytes | None:
        started_s, self._offered = time.monotonic(), request
        response = self._plans.answer(request)
        if response is not None:
            self._answered = request
            self._session.note_answered(started_s)
        return response

    async def _succeeds(self, work: Awaitable[None]) -> bool:
        """Send the error if the work fails."""
        try:
            await work
        except PostgresError as error:
            if error.is_fatal:
                raise
            failure = error
        except SqlError as error:
            self._end_statement(error)
            failure = PostgresError(_sqlstate(error), error.message, hint=error.hint, offset=_offset(self._text, error))
        except OdradekError as error:
            failure = PostgresError(messages.SYSTEM_ERROR, str(error))
        except Exception:
            if self._channel.has_ended:
                raise
            log.exception("PostgreSQL statement failed unexpectedly")
            failure = PostgresError(messages.INTERNAL_ERROR, "internal error; the server's log has the details")
        else:
            return True
        self._end_statement(failure)
        self._plans.on_error()
        self._backend.transactions.fail(failure)
        self._channel.send(failure.encoded())
        await self._channel.flush()
        return False

    async def _ready(self) -> None:
        transactions = self._backend.transactions
        with self._changing():
            if not await self._succeeds(transactions.end_implicit()):
                await transactions.end_implicit()
        if not transactions.is_in_block:
            await self._backend.close_portals(keep_held=True)
        self._end_statement(None)
        self._idle.start(is_in_transaction=transactions.is_in_block)
        self._backend.report_settings()
        self._channel.send(message(b"Z", transactions.status))
        await self._channel.flush()
        self._plans.on_ready()
        self._channel.offer_input(self._answer)

    @contextmanager
    def _changing(self) -> Iterator[None]:
        if self._ending is not None:
            raise self._ending
        self._is_changing = True
        try:
            yield
        finally:
            self._is_changing = False
            if self._ending is not None:
                self._end(self._ending)

    @asynccontextmanager
    async def _interruptible(self) -> AsyncIterator[None]:
        """The waits of one statement share its timeout."""
        self._is_cancelled = False
        enclosing = self._timeout
        deadline_s = None
        if (limit_s := self._backend.settings.timeout_s("statement_timeout")) is not None:
            self._first_wait_s = self._first_wait_s or asyncio.get_running_loop().time()
            deadline_s = self._first_wait_s + limit_s
        timeout = asyncio.timeout_at(deadline_s)
        try:
            async with timeout:
                self._timeout = timeout
                if self._channel.has_ended or self._ending is not None:
                    self.cancel()
                yield
        except TimeoutError:
            if not timeout.expired():
                raise
            cause = "user request" if self._is_cancelled else "statement timeout"
            raise Interrupted(f"canceling statement due to {cause}") from None
        finally:
            self._timeout = enclosing

    # Messages

    async def _split(self) -> list[StatementText]:
        if self._backend.settings.dialect.is_standard:
            self._text = await self._backend.thread.parse(self._text, commands.with_plain_strings, self._text)
        return await self._backend.thread.parse(self._text, split_statements, self._text)

    async def _query(self, body: Body) -> None:
        self._text = body.string()
        body.end()
        self._backend.forget_unnamed()
        pieces = await self._split()
        if not pieces:
            self._channel.send(message(b"I"))
        for piece in pieces:
            if piece is not pieces[0]:
                await asyncio.sleep(0)
                self._start_statement()
            self._backend.transactions.has_several_statements = len(pieces) > 1
            portal = Portal(Prepared(self._text, await self._backend.classify(piece)))
            await self._backend.add_portal("", portal)
            if isinstance(fetch := portal.prepared.command, Fetch):
                portal.formats = self._backend.portal(fetch.name).formats
            async with self._interruptible():
                columns = await self._backend.columns(portal)
            if columns:
                self._channel.send(row_description(columns, self._backend.settings.dialect, portal.formats))
            await self._run(portal, None, ends_request=piece is pieces[-1])
            if self._channel.is_full:
                await self._channel.flush()

    async def _parse(self, body: Body) -> None:
        name, self._text = body.string(), body.string()
        oids = [body.int32() & 0xFFFFFFFF for _ in range(body.count())]
        body.end()
        if not name:
            self._backend.forget_unnamed()
        pieces = await self._split()
        if len(pieces) > 1:
            raise PostgresError(messages.SYNTAX_ERROR, "cannot insert multiple commands into a prepared statement")
        self._backend.add_statement(name, await self._backend.prepare(self._text, pieces[0] if pieces else None, oids))
        self._channel.send(message(b"1"))

    async def _bind(self, body: Body) -> None:
        name, statement_name, formats = body.string(), body.string(), body.formats()
        encoded = [body.sized() for _ in range(body.count())]
        result_formats = body.formats()
        body.end()
        prepared = self._backend.statement(statement_name)
        self._text = prepared.text
        self._backend.transactions.admit(prepared.command)
        if len(encoded) != len(prepared.oids):
            detail = f"the bind message supplies {len(encoded)} parameters, but the statement requires {len(prepared.oids)}"
            raise PostgresError(messages.PROTOCOL_VIOLATION, detail)
        numbered = enumerate(zip(encoded, each_format(formats, len(encoded)), strict=True), 1)
        values = [self._backend.parameter(prepared, number, data, is_binary=is_binary) for number, (data, is_binary) in numbered]
        await self._backend.add_portal(name, Portal(prepared, values, result_formats, sum(len(data or b"") + 64 for data in encoded)))
        self._channel.send(message(b"2"))

    async def _describe(self, body: Body) -> None:
        kind, name = _target(body)
        async with self._interruptible():
            if kind == b"S":
                prepared = self._backend.statement(name)
                self._text = prepared.text
                prepared.described[:] = await self._backend.describe(prepared) or ()
                description = row_description(prepared.described, self._backend.settings.dialect)
                self._channel.send(messages.parameter_description(prepared.oids) + description)
            else:
                portal = self._backend.portal(name)
                self._text = portal.prepared.text
                portal.prepared.described[:] = await self._backend.columns(portal) or ()
                self._channel.send(row_description(portal.prepared.described, self._backend.settings.dialect, portal.formats))

    async def _execute(self, body: Body) -> None:
        name, count_max = body.string(), body.int32()
        body.end()
        portal = self._backend.portal(name)
        self._text = portal.prepared.text
        await self._run(portal, count_max if count_max > 0 else None)

    async def _close(self, body: Body) -> None:
        kind, name = _target(body)
        if kind == b"S" and not name:
            self._backend.forget_unnamed()
        elif kind == b"S":
            self._backend.statements.pop(name, None)
        else:
            await self._backend.close_portal(name)
        self._channel.send(message(b"3"))

    # Results

    async def _run(self, portal: Portal, count_max: int | None, *, ends_request: bool = False) -> None:
        """Run a portal, or continue it, and send at most `count_max` rows."""
        command, self._has_run = portal.prepared.command, True
        if command is None:
            self._channel.send(message(b"I"))
            return
        self._backend.transactions.admit(command)
        if not self._backend.is_query(portal):
            await self._change(portal, ends_request=ends_request)
            return
        source = self._backend.portal(command.name) if isinstance(command, Fetch) else portal
        try:
            async with self._interruptible():
                await self._backend.start(source)
                tag = await self._send_result(portal, source, count_max)
        except BaseException:
            # A portal that failed must not look finished to a client that continues it.
            for name in [name for name, one in self._backend.portals.items() if one is source]:
                await self._backend.close_portal(name)
            raise
        self._channel.send(message(b"s") if tag is None else messages.command_complete(tag))

    async def _change(self, portal: Portal, *, ends_request: bool) -> None:
        command, transactions = portal.prepared.command, self._backend.transactions
        if isinstance(command, CopyOut):
            raise PostgresError(messages.SYNTAX_ERROR, "COPY needs a query")
        if isinstance(command, CopyIn) and not portal.is_started:
            portal.tag, portal.is_started = f"COPY {await self._receive_copy(command)}", True
        self._first_wait_s = asyncio.get_running_loop().time()
        self._backend.interrupt_waits_with(self._interruptible)
        with self._changing():
            await self._backend.start(portal)
            # The client must not see a row count before the error of the commit.
            if (ends_request and not transactions.is_in_block) or (
                isinstance(command, CopyIn) and not self._backend.settings.dialect.is_standard
            ):
                await transactions.write_rows()
        if portal.finish is not None:
            await self._channel.flush()
            async with self._interruptible():
                await portal.finish()
        self._channel.send(messages.command_complete(portal.tag or ""))

    async def _receive_copy(self, command: CopyIn) -> int:
        """Stage the client's rows, and return their number."""
        loader, rows = await self._backend.copy_loader(command), self._backend.transactions.rows
        self._channel.send(messages.copy_response(b"G", len(loader.columns), is_binary=command.options.is_binary))
        await self._channel.flush()
        earlier_count, pending, kind = rows.records, bytearray(), b""
        async with self._interruptible():
            while kind != b"c":
                kind, data = await self._channel.receive(MESSAGE_BYTES_MAX, COPY_MESSAGE_BYTES_MAX)
                if kind == b"f":
                    raise PostgresError(messages.QUERY_CANCELLED, f"COPY from stdin failed and wrote no rows: {Body(data).string()}")
                if kind not in (b"d", b"c", b"S", b"H"):
                    raise violation(f"unexpected message type {kind[0]} during COPY from stdin")
                pending += data
                while len(pending) >= _COPY_BATCH_BYTES:
                    await rows.stage(await self._backend.thread.run(loader.records, bytes(pending[:_COPY_BATCH_BYTES]), is_last=False))
                    del pending[:_COPY_BATCH_BYTES]
            await rows.stage(await self._backend.thread.run(loader.records, bytes(pending), is_last=True))
        return rows.records - earlier_count

    async def _send_copy(self, source: Portal, options: CopyOptions) -> int:
        assert source.rows is not None
        columns, dialect, writer = source.rows.columns, self._backend.settings.dialect, CopyWriter(options)
        values_of = values_encoder(columns, dialect, [options.is_binary])
        # Clients expect the binary header in the same message as the first row.
        header = [BINARY_HEADER] * options.is_binary

        def copy_data(data: bytes) -> bytes:
            return message(b"d", header.pop() + data if header else data)

        self._channel.send(messages.copy_response(b"H", len(columns), is_binary=options.is_binary))
        if options.has_header:
            self._channel.send(copy_data(writer.row([column_name(one, dialect).encode() for one in columns], is_header=True)))
        count = await self._send_rows(source, None, lambda row: copy_data(writer.row(values_of(row))))
        self._channel.send((copy_data(BINARY_TRAILER) if options.is_binary else b"") + message(b"c"))
        return count

    async def _send_result(self, portal: Portal, source: Portal, count_max: int | None) -> str | None:
        """Send the rows of `source` in the format of `portal`. Return the command's tag, or None if the portal is suspended."""
        command = portal.prepared.command
        if source.rows is None:
            return source.tag or ""
        columns = source.rows.columns
        if isinstance(command, CopyOut):
            return f"COPY {await self._send_copy(source, command.options)}"
        check_as_described(portal, columns)
        values_of = values_encoder(columns, self._backend.settings.dialect, portal.formats)
        if isinstance(command, Fetch):
            count = await self._send_rows(source, command.count, lambda row: messages.data_row(values_of(row)), portal.formats)
            return f"FETCH {count}"
        count = await self._send_rows(source, count_max, lambda row: messages.data_row(values_of(row)), portal.formats)
        return None if count == count_max else source.tag or f"SELECT {count}"

    async def _send_rows(
        self, portal: Portal, count_max: int | None, encode: Callable[[Row], bytes], formats: Sequence[bool] | None = None
    ) -> int:
        """With `formats`, `encode` writes DataRow messages, so whole columns can be encoded instead."""
        rows, unread, channel = portal.rows, portal.unread, self._channel
        assert rows is not None
        rows.check()
        rows.tombstone_fault = _DELETIONS
        if formats is not None and count_max is None:
            rows.accept_tables()
        count = 0
        while count != count_max:
            if unread:
                channel.send(encode(unread.popleft()))
                count += 1
                if channel.is_full:
                    await channel.flush()
                continue
            if rows.is_push:
                await channel.flush()
            batch = await anext(rows, None)
            for warning in rows.take_warnings():
                self._backend.notify(warning, is_warning=True)
            if batch is None:
                break
            if batch and isinstance(batch[0], pa.Table):
                for data in data_rows(batch[0], rows.columns, self._backend.settings.dialect, formats or ()):
                    channel.send(data)
                    if channel.is_full:
                        await channel.flush()
                        rows.check()
                count += len(batch[0])
                continue
            unread += batch
        return count


def _sqlstate(error: SqlError) -> str:
    code = next((code for kind, code in _CODE_BY_ERROR.items() if isinstance(error, kind)), None)
    return code or sqlstate_of(error) or _default_sqlstate(error)


def _default_sqlstate(error: SqlError) -> str:
    if isinstance(error, Unavailable):
        # Drivers report class 42 as a bug in the statement, which no application retries.
        return messages.SYSTEM_ERROR
    if isinstance(error, EvaluationError):
        return messages.DATA_EXCEPTION
    return messages.INVALID_STATEMENT


def _target(body: Body) -> tuple[bytes, str]:
    kind, name = body.take(1), body.string()
    body.end()
    if kind not in (b"S", b"P"):
        raise violation(f"invalid message subtype {kind[0]}")
    return kind, name


def _offset(text: str, error: SqlError) -> int | None:
    if error.position is None:
        return None
    return sum(len(line) + 1 for line in text.split("\n")[: error.position.line - 1]) + error.position.column
