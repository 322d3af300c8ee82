"""Gives the SQL definitions and the connectors of a user or a role to a role, in the services of the selected context."""

from __future__ import annotations

import argparse
from collections.abc import Iterator
from contextlib import contextmanager
from typing import final

from odradek.base.errors import ExplainedError, OdradekError
from odradek.cli.common.chosen_cluster import CONNECT_URL, SQL_URL
from odradek.cli.common.context_services import ContextServices
from odradek.cli.problems import CommandFailed
from odradek.cli.user.stopped_work import Work, connect_worker, connectors_of, definitions_in, sql_entities
from odradek.connect.core.owners import ASSIGNED_OWNER
from odradek.security.sentences import who


@final
class Reassignment:
    """The methods block, and raise CommandFailed with `help_line`."""

    def __init__(self, options: argparse.Namespace, principal: str, role: str, help_line: str) -> None:
        self._help_line = help_line
        self._services = ContextServices(options)
        self._principal, self.role = principal, role
        self._sql_url, self._connect_url = self._services.url(SQL_URL), self._services.url(CONNECT_URL)
        self._warnings: list[str] = []
        if self._sql_url is None and self._connect_url is None:
            raise CommandFailed("--reassign-to needs a context with --sql URL or --connect URL", help_line=help_line)

    @property
    def notes(self) -> list[str]:
        services = ((self._sql_url, "--sql", "SQL definitions"), (self._connect_url, "--connect", "connectors"))
        missing = [(option, what) for url, option, what in services if url is None]
        unchecked = [
            f"warning: any {what} of {who(self._principal)} stop, because the context has no {option} URL" for option, what in missing
        ]
        return [*self._warnings, *unchecked]

    def plan(self) -> list[Work]:
        """What the principal owns. The SQL server also checks that the role may run its part."""
        found: list[Work] = []
        with self._reporting():
            managed = set()
            if self._sql_url is not None:
                entity = sql_entities(self._services, self._sql_url)
                explained = entity(f"EXPLAIN {self._statement()}")
                found += definitions_in(explained, self._principal)
                self._warnings = [f"warning: {warning['message']}" for warning in explained["warnings"]]
                managed = {listed["connector"] for listed in (*entity("SHOW SOURCES")["sources"], *entity("SHOW SINKS")["sinks"])}
            if self._connect_url is not None:
                found += [work for work in connectors_of(self._services, self._connect_url, self._principal) if work.name not in managed]
        return found

    def run(self) -> None:
        with self._reporting():
            if self._sql_url is not None:
                sql_entities(self._services, self._sql_url)(self._statement())
            if self._connect_url is not None:
                worker = connect_worker(self._services, self._connect_url)
                for connector in connectors_of(self._services, self._connect_url, self._principal):
                    worker.ask("PATCH", "connectors", connector.name, "config", body={ASSIGNED_OWNER: self.role})

    def _statement(self) -> str:
        from odradek.sql.language.syntax.formatting import reassign_statement

        return reassign_statement(self._principal, self.role)

    @contextmanager
    def _reporting(self) -> Iterator[None]:
        try:
            yield
        except (OdradekError, ExplainedError) as error:
            reason = error.what if isinstance(error, ExplainedError) else str(error).partition("\n")[0]
            raise CommandFailed(f"cannot give everything to {who(self.role)}: {reason}", help_line=self._help_line) from error
