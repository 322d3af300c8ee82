"""Lists an HTTP request in the server's register while it runs statements."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final, final

from odradek.sql.runtime.server.activity import ClientStatus
from odradek.sql.runtime.server.query_metrics import outcome_of
from odradek.sql.serving.rest.exchange import Disconnected, Exchange
from odradek.sql.serving.sessions.session import EngineSession

# PostgreSQL's limit for `application_name`.
_NAME_LENGTH_MAX: Final = 63


@final
class RequestSession:
    def __init__(self, exchange: Exchange, session: EngineSession) -> None:
        caller = exchange.caller
        self._activity = session.activity
        self._session = session.registered = session.activity.new_session("http", caller, caller.principal.removeprefix("User:"))
        self._session.client_host, self._session.client_port = exchange.scope.get("client") or (None, None)
        self._application_name = exchange.headers.get("user-agent", "")[:_NAME_LENGTH_MAX]
        self._text = ""

    @contextmanager
    def running(self, text: str) -> Iterator[None]:
        """Run one statement. An exception is its outcome, unless `fail` has reported one."""
        self._text = text
        with self._activity.listing(self._session, self):
            self._session.start_statement()
            try:
                yield
            except Disconnected:
                raise
            except Exception as error:
                self.fail(error)
                raise
            self._session.end_statement("succeeded")

    def fail(self, error: Exception) -> None:
        self._session.end_statement(outcome_of(error))

    def status(self) -> ClientStatus:
        return ClientStatus(self._application_name, self._text)

    def cancel(self) -> None:
        for query in self._activity.queries_of(self._session):
            self._activity.stop(query.id, None)

    def terminate(self) -> None:
        """A request ends with its query."""
        self.cancel()
