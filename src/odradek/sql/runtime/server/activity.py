"""The register of one server's sessions and queries. `pg_stat_activity`, SHOW QUERIES, cancellation and the metrics all use it.

A *session* is a PostgreSQL connection or an HTTP request. A *query* is registered from its start, before it waits for anything, until
its result is closed. A session records only times for each statement, and its client reports the rest on demand, so lookups stay cheap.
"""

from __future__ import annotations

import asyncio
import random
import time
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from contextvars import ContextVar
from enum import Enum
from typing import Final, NamedTuple, Protocol, Self, final

from odradek.base.prometheus import Family, Metric
from odradek.sql.errors import SqlError
from odradek.sql.language.syntax.formatting import format_statement
from odradek.sql.language.syntax.secrets import without_secrets
from odradek.sql.language.syntax.statements import Statement
from odradek.sql.results import Rows
from odradek.sql.runtime.server.errors import Forbidden, Interrupted, Unavailable
from odradek.sql.runtime.server.query_metrics import Outcome, QueryMetrics, StatementCounts
from odradek.sql.sqlstates import ADMIN_SHUTDOWN
from odradek.web.access.caller import Caller

SESSIONS: Final = Metric("odradek_sql_sessions", ("state",), "The PostgreSQL connections and the running HTTP requests.")
_ID_BITS: Final = 63
_PROCESS_ID_MAX: Final = (1 << 31) - 1
_FIRST_PROCESS_IDS: Final = range(1_000_000, 9_000_000)
_CANCELLED: Final = "The query was cancelled, so its result is incomplete."

# The query that the current task is starting.
starting_query: Final[ContextVar[OpenQuery | None]] = ContextVar("starting_query", default=None)


class SessionState(Enum):
    """The values are PostgreSQL's."""

    ACTIVE = "active"
    IDLE = "idle"
    IN_TRANSACTION = "idle in transaction"
    IN_FAILED_TRANSACTION = "idle in transaction (aborted)"


class ClientStatus(NamedTuple):
    """`text` is the current or last statement, including any secrets. `idle_state` applies while no statement runs."""

    application_name: str
    text: str
    idle_state: SessionState = SessionState.IDLE
    transaction_start_us: int | None = None


class Client(Protocol):
    """The front end of a session."""

    def status(self) -> ClientStatus: ...

    def cancel(self) -> None:
        """Interrupt the running statement, if there is one."""

    def terminate(self) -> None:
        """End the session."""


@final
class Session:
    """Times are those of `time.monotonic`. Without authentication, `user` is the name that the client has given."""

    def __init__(self, process_id: int, caller: Caller, user: str, counts: StatementCounts) -> None:
        self.process_id = process_id
        self.caller = caller
        self.user = user
        self.database: str | None = None
        self.client_host: str | None = None
        self.client_port: int | None = None
        self.started_s = self.changed_s = time.monotonic()
        self.statement_started_s: float | None = None
        self.is_active = False
        self.is_timed = True
        self._counts = counts
        self._clock_offset_s = time.time() - self.started_s

    def state(self, status: ClientStatus) -> SessionState:
        return SessionState.ACTIVE if self.is_active else status.idle_state

    def epoch_us(self, time_s: float) -> int:
        return round((time_s + self._clock_offset_s) * 1e6)

    def start_statement(self) -> None:
        """The messages that prepare and run one statement all call this, and the first one counts."""
        if not self.is_active:
            self.is_active = self.is_timed = True
            self.statement_started_s = self.changed_s = time.monotonic()

    def end_statement(self, outcome: Outcome | None) -> None:
        """Without an outcome, the statement was only prepared."""
        if not self.is_active:
            return
        started_s, self.changed_s, self.is_active = self.changed_s, time.monotonic(), False
        if outcome is not None:
            self._counts.add(outcome, self.changed_s - started_s if self.is_timed else None)

    def note_answered(self, started_s: float) -> None:
        """Record a statement that has succeeded without leaving the event loop."""
        self.statement_started_s = started_s
        self.changed_s = now_s = time.monotonic()
        self._counts.add("succeeded", now_s - started_s)


@final
class OpenQuery:
    """A query starts inside its `with` block, where `stop` interrupts the task. After `keep`, `stop` ends its rows."""

    def __init__(self, queries: dict[str, OpenQuery], statement: Statement, caller: Caller, session: Session | None) -> None:
        self.id = f"query_{random.getrandbits(_ID_BITS)}"
        self.caller = caller
        self.session = session
        self.user = caller.principal.removeprefix("User:") if session is None else session.user
        self.started_s = time.monotonic()
        self.rows: Rows | None = None
        self.is_queued = False
        # A subscription has no `rows`, and stays inside the `with` block.
        self.is_subscription = False
        # Whether the rest of the result is stored, so that the query holds no slot.
        self.is_buffered = False
        # Raises SqlError once the user may no longer run the query.
        self.authorize: Callable[[], None] = lambda: None
        self._queries = queries
        self._statement = statement
        self._text: str | None = None
        self._error: SqlError | None = None

    def text(self) -> str:
        """The statement without secrets. The first call is slow for a long statement, and any thread may make it."""
        if self._text is None:
            self._text = without_secrets(self._statement.text or format_statement(self._statement))
        return self._text

    @property
    def is_push(self) -> bool:
        return self.is_subscription or (self.rows is not None and self.rows.is_push)

    def __enter__(self) -> Self:
        task = asyncio.current_task()
        assert task is not None
        self._task, self._earlier_cancellations = task, task.cancelling()
        self._token = starting_query.set(self)
        self._queries[self.id] = self
        return self

    def __exit__(self, kind: type[BaseException] | None, *_: object) -> None:
        starting_query.reset(self._token)
        if self.rows is None:
            del self._queries[self.id]
        if self._error is None:
            return
        is_only_stopped = self._task.uncancel() <= self._earlier_cancellations
        if is_only_stopped and kind is asyncio.CancelledError:
            raise self._error from None
        if self.rows is not None:
            self.rows.stop(self._error)

    def keep(self, rows: Rows) -> None:
        """Stay registered until the result is closed. This must be the last step of the `with` block."""
        if not rows.query_id or rows.query_id.startswith("query_"):
            rows.query_id = self.id
        if rows.complete is not None:
            return
        del self._queries[self.id]
        self.id, self.rows = rows.query_id, rows
        self._queries[self.id] = self
        rows.on_close.append(lambda: self._queries.pop(self.id))
        if rows.is_push and self.session is not None:
            self.session.is_timed = False

    def cancel(self) -> None:
        """A finite result fails, so that a part does not pass for all."""
        if self.rows is not None and self.rows.is_push:
            self.rows.stop()
        else:
            self.stop(Interrupted(_CANCELLED))

    def stop(self, error: SqlError) -> None:
        if self.rows is not None:
            self.rows.stop(error)
        elif self._error is None:
            self._error = error
            self._task.cancel()

    def check(self) -> None:
        """Stop the query if its user has lost access."""
        if self.rows is not None:
            with suppress(SqlError):
                self.rows.check()
            return
        try:
            self.authorize()
        except SqlError as error:
            self.stop(error)


@final
class Activity:
    def __init__(self) -> None:
        self.metrics = QueryMetrics()
        self.sessions: dict[int, tuple[Session, Client]] = {}
        self.queries: dict[str, OpenQuery] = {}
        self._closing: dict[str, asyncio.Task[None]] = {}
        # Behind a load balancer, a process id from one server must not name a session of another.
        self._last_process_id = random.choice(_FIRST_PROCESS_IDS)

    def new_session(self, protocol: str, caller: Caller, user: str) -> Session:
        """The session is listed only within `listing`."""
        self._last_process_id = self._last_process_id % _PROCESS_ID_MAX + 1
        while self._last_process_id in self.sessions:
            self._last_process_id = self._last_process_id % _PROCESS_ID_MAX + 1
        return Session(self._last_process_id, caller, user, self.metrics.statements[protocol])

    @contextmanager
    def listing(self, session: Session, client: Client) -> Iterator[None]:
        self.sessions[session.process_id] = session, client
        try:
            yield
        finally:
            del self.sessions[session.process_id]
            session.end_statement("cancelled")

    def visible_sessions(self, caller: Caller) -> list[tuple[Session, ClientStatus]]:
        return [(session, client.status()) for session, client in self.sessions.values() if _may_stop(caller, session.caller)]

    def families(self) -> Iterator[Family]:
        counts = Counter(session.state(client.status()) for session, client in self.sessions.values())
        yield SESSIONS, [([state.value], counts[state]) for state in SessionState]
        yield from self.metrics.families()

    def client_to_signal(self, process_id: int, caller: Caller, *, terminates: bool) -> Client | None:
        """Authorize and audit a signal. Return None if there is no such session. Raises Forbidden."""
        if process_id not in self.sessions:
            return None
        session, client = self.sessions[process_id]
        operation = "TERMINATE" if terminates else "CANCEL"
        if not _may_stop(caller, session.caller):
            what = "end the session of another user" if terminates else "cancel the query of another user"
            raise Forbidden(f"{caller.denial(operation, 'SESSION', str(process_id), what).message}.")
        caller.audit(operation, "SESSION", str(process_id))
        return client

    def new_query(self, statement: Statement, caller: Caller, session: Session | None) -> OpenQuery:
        return OpenQuery(self.queries, statement, caller, session)

    def queries_of(self, session: Session) -> list[OpenQuery]:
        return [query for query in self.queries.values() if query.session is session]

    def visible_queries(self, caller: Caller) -> dict[str, OpenQuery]:
        """With a users file, all users may read the same data, so they see each other's queries."""
        return {name: query for name, query in self.queries.items() if not caller.has_acls or _may_stop(caller, query.caller)}

    def end(self, query_id: str, caller: Caller) -> bool:
        """Stop a query for its user or an administrator. Return whether it exists. Raises Forbidden."""
        if (query := self.queries.get(query_id)) is None:
            return False
        if not _may_stop(caller, query.caller):
            raise Forbidden(f"{caller.denial('TERMINATE', 'QUERY', query_id, 'end the query of another user').message}.")
        caller.audit("TERMINATE", "QUERY", query_id)
        return self.stop(query_id, None)

    def stop(self, query_id: str, principal: str | None) -> bool:
        """Stop a query of this principal, or of any if it is None."""
        if (query := self.queries.get(query_id)) is None or principal not in (None, query.caller.principal):
            return False
        query.cancel()
        self._close_if_stopped(query)
        return True

    def stop_all(self, reason: str = "The server is shutting down") -> None:
        for query in list(self.queries.values()):
            query.stop(Unavailable(f"{reason}, so the result is incomplete.", sqlstate=ADMIN_SHUTDOWN))

    def sweep(self) -> None:
        """Stop the queries whose users have lost their access, and release stopped ones, even if their clients do not read."""
        for query in self.queries.values():
            query.check()
            self._close_if_stopped(query)

    def _close_if_stopped(self, query: OpenQuery) -> None:
        if query.rows is not None and query.rows.is_stopped and query.id not in self._closing:
            self._closing[query.id] = task = asyncio.create_task(query.rows.close(), name=f"close {query.id}")
            task.add_done_callback(lambda _: self._closing.pop(query.id))


def _may_stop(caller: Caller, owner: Caller) -> bool:
    return caller.principal == owner.principal or caller.is_admin
