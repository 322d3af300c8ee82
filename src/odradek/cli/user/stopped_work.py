"""Finds the sources, views, queries, sinks and connectors that stop when a user is revoked, in the services of the selected context."""

from __future__ import annotations

import argparse
import threading
from collections.abc import Callable, Sequence
from concurrent.futures import Future
from functools import partial
from typing import Any, Final, NamedTuple

from odradek.base.errors import ExplainedError
from odradek.base.sql_labels import definition_label
from odradek.cli.common.chosen_cluster import CONNECT_URL, SQL_URL
from odradek.cli.common.context_services import ContextServices
from odradek.security.sentences import quoted, who
from odradek.web.clients.connect import WorkerClient

_RETAINS_WAL: Final = "its replication slot retains PostgreSQL's WAL until you transfer or drop it"
_TRANSFER_HINT: Final = "note: --reassign-to ROLE gives all of this to a role, and keeps it running"
# These do not run, so they only lose their owner.
_PASSIVE_KINDS: Final = ("stream", "table", "view", "type")


class Work(NamedTuple):
    """`connector` runs a source or a sink. `owner` is another user if it only reads what stops."""

    kind: str
    name: str
    owner: str | None
    connector: str | None = None
    retains_wal: bool = False

    def __str__(self) -> str:
        return f"the {self.kind} {quoted(definition_label(self.kind, self.name))}"


class StoppedWork(NamedTuple):
    """`unchecked` has a note for each service that could not be queried, and `failures` the reasons of those with a known URL."""

    principal: str
    found: list[Work]
    unchecked: list[str]
    failures: Sequence[str] = ()

    @property
    def rows(self) -> list[dict[str, object]]:
        return [{"kind": work.kind, "name": work.name, "owner": work.owner} for work in self.found if work.kind not in _PASSIVE_KINDS]

    @property
    def lines(self) -> list[str]:
        lines = []
        for work in self.found:
            subject = str(work)
            if work.kind in _PASSIVE_KINDS:
                lines.append(f"leaves {subject}, which only administrators can then change")
            elif work.owner == self.principal:
                lines.append(f"stops {subject}" + f"; {_RETAINS_WAL}" * work.retains_wal)
            else:
                lines.append(f"stops the input of {subject}" + ("" if work.owner is None else f", which belongs to {who(work.owner)}"))
        return [*lines, *[_TRANSFER_HINT] * bool(lines), *self.unchecked]


def stopped_work(options: argparse.Namespace, principal: str) -> StoppedWork:
    """A service that fails must not prevent a revocation, so it only gets a note."""
    services = ContextServices(options)
    found: list[Work] = []
    unchecked, failures = [], []
    searches: list[tuple[str, str, str, Callable[[ContextServices, str, str], list[Work]]]] = [
        (SQL_URL, "--sql", "sources, views, queries and sinks", _of_sql),
        (CONNECT_URL, "--connect", "connectors", connectors_of),
    ]
    for service, option, what, search in searches:
        try:
            if (url := services.url(service)) is None:
                unchecked.append(f"note: any {what} of {who(principal)} stop too; a context with {option} URL lists them")
                continue
            connectors = {work.connector for work in found}
            listed = _within(options.timeout / 1_000, partial(search, services, url, principal))
            found += [work for work in listed if work.kind != "connector" or work.name not in connectors]
        except TimeoutError:
            failures.append(f"the service has not listed its {what} within --timeout")
            unchecked.append(f"warning: any {what} of {who(principal)} stop too, but the service has not listed them within --timeout")
        except Exception as error:
            reason = error.what if isinstance(error, ExplainedError) else str(error).partition("\n")[0]
            failures.append(reason)
            unchecked.append(f"warning: any {what} of {who(principal)} stop too, but they cannot be listed: {reason}")
    return StoppedWork(principal, found, unchecked, failures)


def _within(timeout_s: float, search: Callable[[], list[Work]]) -> list[Work]:
    """Raises TimeoutError. The search then continues in a thread that does not keep the process alive."""
    result: Future[list[Work]] = Future()

    def run() -> None:
        try:
            result.set_result(search())
        except Exception as error:
            result.set_exception(error)

    threading.Thread(target=run, name="odradek-stopped-work", daemon=True).start()
    return result.result(timeout_s)


def connect_worker(services: ContextServices, url: str) -> WorkerClient:
    return WorkerClient(url, services.tls(CONNECT_URL, url), services.login(CONNECT_URL, url))


def connectors_of(services: ContextServices, url: str, principal: str) -> list[Work]:
    owners = connect_worker(services, url).owners()
    return [Work("connector", name, principal) for name, owner in owners.items() if owner == principal]


def sql_entities(services: ContextServices, url: str) -> Callable[[str], Any]:
    """Return a function that runs a statement, and returns its JSON."""
    from odradek.sql.libraries import require_sql_libraries

    require_sql_libraries("that", ["msgspec"])
    from odradek.sql.client.connection import Connection
    from odradek.sql.client.remote import Remote

    user, secret = services.login(SQL_URL, url) or ("", "")
    token = None if user else secret or None
    connection = Connection(Remote(url, {}, user=(user, secret) if user else None, token=token, tls_ca=services.tls(SQL_URL, url)))
    return lambda statement: connection.execute(statement).entity


def definitions_in(reassignment: Any, principal: str) -> list[Work]:
    return [Work(definition["kind"], definition["name"], principal) for definition in reassignment["definitions"]]


def _of_sql(services: ContextServices, url: str, principal: str) -> list[Work]:
    entity = sql_entities(services, url)
    from odradek.sql.language.syntax.formatting import reassign_statement
    from odradek.sql.language.types.sql_types import backquoted

    found, relations = [], set()
    for source in entity("SHOW SOURCES")["sources"]:
        if source["owner"] == principal:
            found.append(Work("source", source["name"], principal, source["connector"], retains_wal=source["kind"] == "postgresql"))
            tables = entity(f"DESCRIBE SOURCE {backquoted(source['name'])}")["source"]["tables"]
            relations |= {source["name"], *(table["name"] for table in tables)}
    queries = [query for query in entity("SHOW QUERIES EXTENDED")["queryDescriptions"] if query["queryType"] == "PERSISTENT"]
    while stopped := [query for query in queries if query.get("owner") == principal or not relations.isdisjoint(query["sources"])]:
        queries = [query for query in queries if query not in stopped]
        for query in stopped:
            relations.update(query["sinks"])
            kind, name = ("materialized view", query["view"]["name"]) if "view" in query else ("query", query["id"])
            found.append(Work(kind, name, query.get("owner")))
    sinks = [sink for sink in entity("SHOW SINKS")["sinks"] if sink["owner"] == principal or sink["relation"] in relations]
    found += [Work("sink", sink["name"], sink["owner"], sink["connector"]) for sink in sinks]
    owned = definitions_in(entity(f"EXPLAIN {reassign_statement(principal, principal)}"), principal)
    found += [work for work in owned if work.kind in _PASSIVE_KINDS]
    # A view that is being replaced has two queries.
    return list(dict.fromkeys(found))
