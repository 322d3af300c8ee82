"""The SQL editor, on ksqlDB's REST API.

The console parses each script to decide whether it only reads. A script that changes something goes through the same read-only check and
confirmation as any other change. A link can fill the editor, but never runs it.
"""

from __future__ import annotations

import asyncio
import json
import re
from collections.abc import AsyncGenerator, Sequence
from contextlib import aclosing, suppress
from http import HTTPStatus
from typing import Any, Final, NamedTuple

from starlette.responses import Response

from odradek.base.sql_headers import OWN_CLIENT_HEADERS
from odradek.config.redaction import redacted_text
from odradek.console.cluster.services import Service
from odradek.console.cluster.sql_responses import QUERY_HEADERS, parse_columns, parse_message, response_lines
from odradek.console.errors import Failure
from odradek.console.http.effects import fingerprint
from odradek.console.http.page import Change, Page, Routes, command_line
from odradek.console.http.streaming import Event
from odradek.console.pages.sql_catalog import (
    UNKNOWN_CATALOG,
    Catalog,
    dependencies,
    read_catalog,
    read_plain_views,
    read_sources,
    type_name,
)
from odradek.console.pages.sql_charts import DISPLAYS, chart_events
from odradek.console.pages.sql_reviews import has_cascade, names_to_confirm, plan_drops
from odradek.console.pages.sql_secrets import check_sources, connector_secrets
from odradek.console.pages.sql_sharing import is_shareable, shared_parameters, without_comments
from odradek.console.redaction import hiding, redacted_json
from odradek.console.view.formats import counted
from odradek.sql.answers import DIALECT_KEY, answer_of, with_shown_names
from odradek.sql.language.dialect import DIALECT_SETTING, TIME_ZONE_SETTING, Dialect
from odradek.sql.language.syntax import statements as syntax
from odradek.sql.language.syntax.parser import parse
from odradek.sql.language.types.sql_types import backquoted

routes: Final = Routes()

SCRIPT_CHARACTERS_MAX: Final = 100_000
# The rows that a query shows. A push query keeps running, and shows the newest.
ROWS_MAX: Final = 1_000
LIVE_ROWS_MAX: Final = 100
LIVE_PAUSE_S: Final = 0.1
DOWNLOAD_FORMATS: Final = {"csv": "CSV", "jsonl": "JSON Lines", "parquet": "Parquet"}
_QUERIES: Final = (syntax.QueryStatement, syntax.Print)
_READS: Final = (*_QUERIES, syntax.Show, syntax.Describe, syntax.Explain, syntax.RefreshView, syntax.SetProperty, syntax.Define)


def sql_server(page: Page) -> Service:
    if page.cluster.sql is None:
        raise Failure("No SQL server is configured", status=404)
    return page.access.service("The SQL server", page.cluster.sql)


def unconfigured(page: Page) -> Response:
    return page.render(
        "unconfigured.html",
        title="No SQL server is configured",
        detail="A SQL server queries topics and runs continuous queries. The console also works with ksqlDB.",
        line=page.command("console", "--sql", "http://127.0.0.1:8088"),
    )


@routes.get("/sql", safe_query=lambda query: shared_parameters(query.exact("q"), query))
async def editor(page: Page) -> Response:
    if page.cluster.sql is None:
        return unconfigured(page)
    try:
        (listed,) = await sql_server(page).call("POST", "ksql", body={"ksql": "SHOW QUERIES;"}, is_quick=True)
        catalog = await read_catalog(sql_server(page))
    except Failure as failure:
        if failure.status != HTTPStatus.SERVICE_UNAVAILABLE:
            raise
        # The editor has the user's unsent text, so only the two lists wait for the server.
        outage = Failure(failure.title, f"{failure.detail}. Start or restart that server.", status=failure.status)
        return _editor_page(page, UNKNOWN_CATALOG, queries=outage, plain_views=outage)
    # The clients' queries come first, starting with the oldest. Persistent queries have no age.
    queries = sorted(listed["queries"], key=lambda query: -query.get("ageSeconds", -1))
    plain_views = await page.panel("the list of views", read_plain_views(sql_server(page)))
    return _editor_page(page, catalog, queries=queries, plain_views=plain_views)


def _editor_page(page: Page, catalog: Catalog, *, queries: list[Any] | Failure, plain_views: list[str] | Failure) -> Response:
    # A link that has a script but no dialect means the server's default.
    dialect = "standard" if "standard" in catalog.dialects and not page.query.text("q") else catalog.default_dialect
    return page.render(
        "sql/editor.html", catalog=catalog, plain_views=plain_views, dialect=dialect, displays=DISPLAYS, queries=queries, hide=redacted_text
    )


@routes.action("/sql/cancel")
def cancel_query(page: Page) -> Change:
    """The server's route ends only a client's query, so a persistent query still needs its name confirmed."""
    server, query_id = sql_server(page), page.form.required("id")

    async def run() -> str:
        await server.call("POST", "close-query", body={"queryId": query_id})
        return f"Cancelled {query_id}."

    return Change(
        command=command_line("sql", "--server", server.url, "-e", f"TERMINATE {backquoted(query_id)};"),
        audit=("TERMINATE", "QUERY", query_id),
        run=run,
    )


@routes.get("/sql/query")
async def query_page(page: Page) -> Response:
    query_id = page.query.required("id")
    (found,) = await sql_server(page).call(
        "POST", "ksql", body={"ksql": "SHOW QUERIES EXTENDED;"}, headers=OWN_CLIENT_HEADERS, is_quick=True
    )
    query = next((one for one in found["queryDescriptions"] if one["id"] == query_id), None)
    if query is None:
        raise Failure(f"The query {query_id} does not exist", "It may have been terminated.", status=404)
    related = dependencies(query, await read_sources(sql_server(page)))
    return page.render("sql/query.html", query=redacted_json(query), dependencies=related)


def _script_text(page: Page) -> str:
    return page.form.exact("selection") or page.form.required("sql")


def parse_script(page: Page) -> tuple[list[syntax.Statement], dict[str, str]]:
    """The statements to send, and the properties that the form and the script's SET statements give."""
    text = _script_text(page)
    if len(text) > SCRIPT_CHARACTERS_MAX:
        raise Failure(f"The script is longer than {SCRIPT_CHARACTERS_MAX:,} characters", "Run it with the command line.", status=413)
    properties = {"auto.offset.reset": "earliest"} if page.form.flag("earliest") else {}
    # ksqlDB does not have these properties, so its form sends neither.
    chosen = {DIALECT_SETTING: page.form.text("dialect"), TIME_ZONE_SETTING: page.form.text("zone")}
    properties |= {name: value for name, value in chosen.items() if value}
    statements: list[syntax.Statement] = []
    for one in parse(text, dialect=Dialect.of(properties)):
        if isinstance(one, syntax.SetProperty):
            if statements:
                raise Failure("SET and UNSET must come first", "They apply to the whole script.")
            properties.pop(one.name, None)
            properties |= {} if one.value is None else {one.name: one.value}
        elif not isinstance(one, syntax.Define):
            statements.append(one)
    if not statements:
        raise Failure("There is no statement to run")
    if len(statements) > 1 and any(isinstance(one, _QUERIES) for one in statements):
        raise Failure("Run SELECT and PRINT on their own", "Select the statement in the editor to run only that.")
    if any(isinstance(statement, syntax.CreateAsSelect | syntax.InsertSelect) for statement in statements):
        # A persistent query would start at the earliest offset, although the user has cleared that box.
        properties.setdefault("auto.offset.reset", "latest")
    return statements, properties


def _command(page: Page, statements: Sequence[syntax.Statement], properties: dict[str, str]) -> str:
    dialect = Dialect.of({DIALECT_SETTING: page.form.text("dialect")})
    if not is_shareable(_script_text(page), dialect):
        # Secrets belong neither on the page nor in a shell's history.
        return command_line("sql", "--server", sql_server(page).url, "-f", "script.sql")
    # The command line has the standard dialect by default.
    properties = {name: value for name, value in properties.items() if (name, value) != (DIALECT_SETTING, "standard")}
    settings = ["SET '{}'='{}';".format(name.replace("'", "''"), value.replace("'", "''")) for name, value in properties.items()]
    script = " ".join([*settings, *(without_comments(one.text, dialect) for one in statements)])
    line = ("sql", "--server", sql_server(page).url, "-e")
    # Double quotes keep SQL's single quotes readable, but cannot protect `!` from a shell's history expansion.
    if "!" in script:
        return command_line(*line, script)
    escaped = re.sub(r'["$`\\]', r"\\\g<0>", script)
    return f'{command_line(*line)} "{escaped}"'


def _name_to_confirm(page: Page, statements: Sequence[syntax.Statement]) -> str | None:
    """The name of what the script drops or terminates, or the cluster's name if that is several things."""
    names = names_to_confirm(statements)
    return page.cluster.name if len(names) > 1 else next(iter(names), None)


@routes.post("/sql/run")
async def run_script(page: Page) -> Response:
    return page.events(_events(page))


async def _events(page: Page) -> AsyncGenerator[Event]:
    yield "address", page.url("sql", **shared_parameters(page.form.exact("sql"), page.form))
    statements, properties = parse_script(page)
    command, text = _command(page, statements, properties), "\n".join(one.text for one in statements)
    yield "progress", None
    if not all(isinstance(one, _READS) for one in statements):
        page.check_writable()
        yield "status", "Not run yet"
        plan, confirm = await plan_drops(sql_server(page), statements, properties), _name_to_confirm(page, statements)
        yield "footer", page.html("sql/review.html", statements=statements, plan=plan, confirm=confirm, command=command)
    elif isinstance(statements[0], _QUERIES):
        await check_sources(page.access, sql_server(page), statements)
        yield "footer", page.html("sql/entities.html", entities=[], command=command)
        query = statements[0]
        if is_downloadable(query):
            # The buttons download the query whose result is shown, even if the editor has changed since.
            fields = {name: page.form.text(name) for name in ("earliest", "dialect", "zone")} | {"sql": _script_text(page)}
            yield "downloads", page.html("sql/downloads.html", formats=DOWNLOAD_FORMATS, fields=fields)
        if isinstance(query, syntax.QueryStatement) and page.form.choice("show", DISPLAYS) != "table":
            events = chart_events(page, sql_server(page), query, properties)
        else:
            events = _query_events(page, query, properties)
        async with aclosing(events):
            async for event in events:
                yield event
    else:
        await check_sources(page.access, sql_server(page), statements)
        with hiding(secrets := await connector_secrets(page.access, statements)):
            entities = await sql_server(page).call("POST", "ksql", body={"ksql": text, "streamsProperties": properties})
        yield (
            "footer",
            page.html("sql/entities.html", entities=[_shown_entity(one, secrets) for one in entities], rows_max=ROWS_MAX, command=command),
        )
        yield "status", f"Ran {counted(len(statements), 'statement')}"


def is_downloadable(statement: syntax.Statement) -> bool:
    return isinstance(statement, syntax.QueryStatement) and statement.query.emit is None


class _ShownEntity(NamedTuple):
    """The response to a statement: the table or the message that the shell prints, and its JSON, which can have more."""

    columns: list[str]
    rows: Sequence[Sequence[object]]
    message: str
    warnings: list[str]
    json: str


def _shown_entity(entity: dict[str, Any], secrets: Sequence[str]) -> _ShownEntity:
    redacted: Any = redacted_json(entity, secrets)
    omitted = ("@type", "statementText", "warnings", DIALECT_KEY)
    text = json.dumps({name: value for name, value in with_shown_names(redacted).items() if name not in omitted}, ensure_ascii=False)
    # A response of ksqlDB can lack the fields of our table.
    with suppress(KeyError, TypeError):
        answer = answer_of("", redacted)
        return _ShownEntity([column.name for column in answer.columns], answer.rows, answer.message, answer.warnings, text)
    return _ShownEntity([], [], "", [], text)


async def _query_events(page: Page, query: syntax.Statement, properties: dict[str, str]) -> AsyncGenerator[Event]:
    is_print = isinstance(query, syntax.Print)
    is_live = is_print or (isinstance(query, syntax.QueryStatement) and query.query.emit is not None)
    count = 0
    warnings: list[str] = []
    body = {"ksql": query.text, "streamsProperties": properties}
    async with sql_server(page).open("POST", "query", body=body, headers=QUERY_HEADERS, wait_s=None) as response:
        yield "status", "Live: waiting for rows" if is_live else "Running"
        async for lines in response_lines(response.aiter_bytes()):
            messages: list[dict[str, Any]] = [
                {"row": {"columns": [line.decode(errors="replace")]}} if is_print else parse_message(line) for line in lines
            ]
            if "header" in messages[0]:
                columns = [(name, type_name(kind)) for name, kind in parse_columns(messages[0]["header"]["schema"])]
                yield "head", page.html("sql/rows.html", columns=columns, rows=[])
            if rows := [one["row"] for one in messages if one.get("row")]:
                shown = rows[: -LIVE_ROWS_MAX - 1 : -1] if is_live else rows[: ROWS_MAX - count]
                count += len(rows)
                yield "prepend" if is_live else "append", page.html("sql/rows.html", columns=[], rows=shown)
                if count > ROWS_MAX and not is_live:
                    yield "status", f"The first {ROWS_MAX:,} rows; download the result for all"
                    return
                sampled = "; too fast to show every row" if len(shown) < len(rows) else ""
                yield "status", f"{'Live: ' if is_live else ''}{counted(count, 'row')}{sampled}"
            for message in messages:
                if message.get("errorMessage"):
                    raise Failure("The query failed", str(message["errorMessage"].get("message")))
                if "progress" in message:
                    yield "status", message["progress"]
                if "warning" in message:
                    warnings.append(message["warning"])
                    yield "notes", page.html("sql/warnings.html", warnings=warnings)
            await asyncio.sleep(LIVE_PAUSE_S if is_live else 0)
    yield "status", counted(count, "row")


@routes.action("/sql/execute")
def execute(page: Page) -> Change:
    statements, properties = parse_script(page)

    async def run() -> str:
        body = {"ksql": "\n".join(one.text for one in statements), "streamsProperties": properties}
        await check_sources(page.access, sql_server(page), statements)
        if has_cascade(statements) and page.form.text("plan") != fingerprint(await plan_drops(sql_server(page), statements, properties)):
            raise Failure(
                "The dependents have changed since the review", "Nothing was dropped. Run the script again to review them.", status=409
            )
        with hiding(secrets := await connector_secrets(page.access, statements)):
            entities = await sql_server(page).call("POST", "ksql", body=body)
        return redacted_text(_report(entities or ()), secrets) or f"Ran {counted(len(statements), 'statement')}."

    return Change(
        command=_command(page, statements, properties),
        audit=("EXECUTE", "SQL", ", ".join(f"{type(one).__name__} {getattr(one, 'name', '')}".strip() for one in statements)),
        run=run,
        confirm=_name_to_confirm(page, statements),
    )


def _report(entities: Sequence[dict[str, Any]]) -> str:
    """The server's messages as sentences. Its warnings name what CASCADE has dropped."""
    messages = []
    for entity in entities:
        messages.append(entity.get("commandStatus", entity).get("message"))
        messages += [warning["message"] for warning in entity.get("warnings", ())]
    return " ".join(message if message.endswith(".") else f"{message}." for message in messages if message)
