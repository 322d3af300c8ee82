"""The list of database sources, materialized views and sinks, the pages of a source and a sink, and the forms that create those.

All of them run statements on the SQL server.
"""

from __future__ import annotations

import asyncio
from http import HTTPStatus
from typing import Any, Final

from starlette.responses import Response

from odradek.base.errors import SettingError
from odradek.base.sql_headers import OWN_CLIENT_HEADERS
from odradek.changes.database_url import DatabaseUrl, parse_url
from odradek.changes.source_config import SourceScope
from odradek.console.errors import Failure
from odradek.console.http.page import Change, Page, Routes, command_line, option
from odradek.console.pages.sql import sql_server, unconfigured
from odradek.console.redaction import hiding
from odradek.sql.errors import SqlError
from odradek.sql.language.syntax.formatting import format_statement
from odradek.sql.language.syntax.sink_parser import new_sink
from odradek.sql.language.syntax.source_statement import column_names, default_name, describe_source, new_source, table_names
from odradek.sql.language.types.sql_types import backquoted

routes: Final = Routes()

_EXAMPLE_URL: Final = "postgresql://USER@HOST/DATABASE"
# The field of SHOW VIEWS for each order of the list.
_VIEW_ORDERS: Final = {
    "name": "name",
    "lag": "lag",
    "delay": "delaySeconds",
    "staleness": "stalenessSeconds",
    "cpu": "cpuSeconds",
    "size": "stateBytes",
}


@routes.get("/sources")
async def sources_and_views(page: Page) -> Response:
    if page.cluster.sql is None:
        return unconfigured(page)
    order = page.query.choice("sort", _VIEW_ORDERS)
    # The sources and the sinks need Connect too.
    panels = await asyncio.gather(*(page.panel(f"the list of {what}", _listed(page, what)) for what in ("sources", "views", "sinks")))
    failures = [panel for panel in panels if isinstance(panel, Failure) and panel.status != HTTPStatus.ACCEPTED]
    if len(failures) == len(panels):
        raise failures[0]
    databases, listed, sinks = panels
    views = listed if isinstance(listed, list) else []
    if order != "name":
        views.sort(key=lambda view: view.get(_VIEW_ORDERS[order]) or 0, reverse=True)
    return page.render("sql/sources.html", databases=databases, listed_views=listed, sorted_views=page.sliced(views), sinks=sinks)


async def _listed(page: Page, what: str) -> list[dict[str, Any]] | None:
    """None if the server lacks the statement, as ksqlDB and earlier releases do."""
    found = await sql_server(page).call(
        "POST", "ksql", body={"ksql": f"SHOW {what.upper()};"}, headers=OWN_CLIENT_HEADERS, accepted=(400,), is_quick=True
    )
    if not isinstance(found, list):
        return None
    entries: list[dict[str, Any]] = found[0][what]
    return entries


@routes.get("/sql/source")
async def source_page(page: Page) -> Response:
    statement = describe_source(page.query.required("name"))
    (found,) = await sql_server(page).call("POST", "ksql", body={"ksql": statement}, headers=OWN_CLIENT_HEADERS, is_quick=True)
    source = found["source"]
    return page.render("sql/source.html", source=source, tables=page.sliced(source["tables"]), warnings=found.get("warnings", ()))


@routes.get("/sql/sink")
async def sink_page(page: Page) -> Response:
    statement = f"DESCRIBE SINK {backquoted(page.query.required('name').upper())};"
    (found,) = await sql_server(page).call("POST", "ksql", body={"ksql": statement}, headers=OWN_CLIENT_HEADERS, is_quick=True)
    sink = found["sink"]
    connect_url = None if page.cluster.connect is None else page.access.service("Connect", page.cluster.connect).url
    compare_command = command_line("sink", "compare", sink["connector"], *option("--url", connect_url))
    return page.render("sql/sink.html", sink=sink, tables=page.sliced(sink["tables"]), compare_command=compare_command)


@routes.action("/sql/sink")
def create_sink(page: Page) -> Change:
    server, name = sql_server(page), page.form.text("name")
    password, url = page.form.exact("password"), page.form.text("url")

    async def run() -> str:
        try:
            statement = new_sink(name, page.form.text("relation"), url, password or None)
        except SqlError as error:
            raise Failure("The relation is invalid", error.message) from None
        with hiding([secret for secret in (password, url) if secret]):
            (created,) = await server.call("POST", "ksql", body={"ksql": format_statement(statement)})
        return " ".join([f"Created the sink {name}.", *(warning["message"] for warning in created.get("warnings", ()))])

    return Change(
        # The URL can have a secret, which belongs neither on the page nor in a shell's history.
        command=command_line("sql", "--server", server.url, "-f", "create-sink.sql"),
        audit=("EXECUTE", "SQL", f"CreateSink {name}"),
        run=run,
        next_url=page.url("sql", "sink", name=name),
    )


@routes.action("/sql/follow")
def follow(page: Page) -> Change:
    server = sql_server(page)
    url = _database_url(page)
    name = page.form.text("name") or default_name(url)
    tables = table_names(page.form.text("tables"))
    topic_prefix = page.form.text("topic_prefix") or None
    excluded = ",".join(table_names(page.form.text("excluded_columns")))

    async def run() -> str:
        try:
            statement = new_source(name, url, tables, topic_prefix, SourceScope(excluded_columns=column_names(excluded, url)))
        except SettingError as error:
            raise Failure("A name is invalid", str(error)) from None
        with hiding([secret for secret in (url.password, url.key_password) if secret]):
            (created,) = await server.call("POST", "ksql", body={"ksql": format_statement(statement)})
        return " ".join([f"Following the database as {name}.", *(warning["message"] for warning in created.get("warnings", ()))])

    # The URL's text has no password, for which the command prompts.
    options = [*option("--name", name), *option("--tables", ",".join(tables)), *option("--topic-prefix", topic_prefix)]
    options += option("--exclude-columns", excluded)
    return Change(
        command=command_line("follow", url, *options, "--server", server.url),
        audit=("EXECUTE", "SQL", f"CreateDatabaseSource {name}"),
        run=run,
        next_url=page.url("sql", "source", name=name),
    )


def _database_url(page: Page) -> DatabaseUrl:
    try:
        url = parse_url(page.form.text("url"))
    except SettingError as error:
        if page.form.is_draft:
            return parse_url(_EXAMPLE_URL)
        raise Failure("The URL is invalid", str(error)) from None
    password = page.form.exact("password")
    if not password:
        return url
    if url.password is not None and not page.form.is_draft:
        raise Failure("The password is given twice", "Remove it from the URL.")
    return url._replace(password=password)
