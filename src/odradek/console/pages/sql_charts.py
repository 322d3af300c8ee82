"""Streams a chart that follows the result of a query.

A query that ends is repeated, so the chart always shows one whole result, whatever its joins, order and limit. A push query over a stream
only adds rows, and the chart shows the newest.
"""

from __future__ import annotations

import asyncio
import re
import time
from collections import deque
from collections.abc import AsyncGenerator, Mapping
from contextlib import aclosing
from typing import Any, Final, final

from odradek.console.charts.choice import ALL_NUMBERS, NO_SPLIT, Column, choose
from odradek.console.charts.drawing import BarChart, LineChart, Row, bar_chart, line_chart
from odradek.console.cluster.services import Service
from odradek.console.cluster.sql_responses import QUERY_HEADERS, parse_columns, parse_message, response_lines
from odradek.console.errors import Failure
from odradek.console.http.page import Page
from odradek.console.http.streaming import Event
from odradek.console.pages.sql_secrets import check_sources, source_names
from odradek.console.view.formats import as_text, counted
from odradek.sql.language.syntax.queries import Select
from odradek.sql.language.syntax.statements import QueryStatement

DISPLAYS: Final = {"table": "Table", "line": "Line", "bar": "Bar"}
ROWS_MAX: Final = 5_000
LABEL_CHARACTERS_MAX: Final = 200
WARNINGS_MAX: Final = 10
PAUSE_S_MIN: Final = 2
# The pause is this many times the duration of the query, which bounds the load of an open chart.
PAUSE_PER_DURATION: Final = 5
REDRAW_S: Final = 1.0
_EMIT_CHANGES: Final = re.compile(r"\bEMIT\s+CHANGES\s*;?$", re.IGNORECASE)


@final
class _Result:
    """One run of a query. It keeps the first rows, or the newest of a push query."""

    def __init__(self, *, is_push: bool) -> None:
        self.is_push = is_push
        self.columns: list[Column] = []
        self.rows: deque[Row] = deque(maxlen=ROWS_MAX)
        self.count = 0
        self.warnings: deque[str] = deque(maxlen=WARNINGS_MAX)

    async def read(self, server: Service, text: str, properties: Mapping[str, str]) -> None:
        body = {"ksql": text, "streamsProperties": properties}
        async with server.open("POST", "query", body=body, headers=QUERY_HEADERS, wait_s=None) as response:
            async for lines in response_lines(response.aiter_bytes()):
                for line in lines:
                    self._add(parse_message(line))
                if self.count > ROWS_MAX and not self.is_push:
                    return
                await asyncio.sleep(0)

    def _add(self, message: Mapping[str, Any]) -> None:
        if message.get("errorMessage"):
            raise Failure("The query failed", str(message["errorMessage"].get("message")))
        if "header" in message:
            self.columns = [Column(index, *column) for index, column in enumerate(parse_columns(message["header"]["schema"]))]
        if "warning" in message:
            self.warnings.append(message["warning"])
        if message.get("row"):
            self.count += 1
            if self.is_push or self.count <= ROWS_MAX:
                self.rows.append([_shortened(cell) for cell in message["row"]["columns"]])


def _shortened(cell: object) -> object:
    if cell is None or isinstance(cell, int | float):
        return cell
    text = as_text(cell)
    return text if len(text) <= LABEL_CHARACTERS_MAX else f"{text[:LABEL_CHARACTERS_MAX]}…"


async def chart_events(page: Page, server: Service, query: QueryStatement, properties: Mapping[str, str]) -> AsyncGenerator[Event]:
    """A part of the page is sent only if it has changed, which keeps its tooltips and menus open."""
    yield "status", "Running"
    if await _only_adds_rows(server, query):
        results = _growing_result(server, query, properties)
    else:
        results = _repeated_results(page, server, query, properties)
    sent: dict[str, str] = {}
    async with aclosing(results):
        async for result, status in results:
            parts = await asyncio.to_thread(_rendered, page, result, list(result.rows), list(result.warnings))
            parts["status"] = status
            for name, content in parts.items():
                if content != sent.get(name):
                    yield name, content
            sent = parts


async def _only_adds_rows(server: Service, statement: QueryStatement) -> bool:
    query = statement.query
    if query.emit != "CHANGES":
        return query.emit == "FINAL"
    if isinstance(query, Select) and query.group_by:
        return False
    (listed,) = await server.call("POST", "ksql", body={"ksql": "SHOW TABLES;"})
    tables = {table["name"].upper() for table in listed["tables"]}
    return not source_names([statement]) <= tables


async def _growing_result(server: Service, query: QueryStatement, properties: Mapping[str, str]) -> AsyncGenerator[tuple[_Result, str]]:
    result = _Result(is_push=True)
    reading = asyncio.create_task(result.read(server, query.text, properties))
    try:
        while not reading.done():
            if result.columns:
                yield result, f"Live: {counted(result.count, 'row')}"
            await asyncio.wait([reading], timeout=REDRAW_S)
        reading.result()
        yield result, counted(result.count, "row")
    finally:
        reading.cancel()
        await asyncio.gather(reading, return_exceptions=True)


async def _repeated_results(
    page: Page, server: Service, query: QueryStatement, properties: Mapping[str, str]
) -> AsyncGenerator[tuple[_Result, str]]:
    text = query.text.strip()
    if query.query.emit is not None:
        # The changes of a table replace earlier rows, and the response does not name the key that identifies them.
        text, removed = _EMIT_CHANGES.subn(";", text)
        if not removed:
            raise Failure("Remove EMIT CHANGES to chart this query", "The chart follows the result without it.")
    previous_duration_s = 0.0
    while True:
        started_s = time.monotonic()
        result = _Result(is_push=False)
        await result.read(server, text, properties)
        duration_s = time.monotonic() - started_s
        # One slow run, such as the first, does not delay the chart.
        pause_s = max(PAUSE_S_MIN, round(PAUSE_PER_DURATION * min(duration_s, previous_duration_s)))
        previous_duration_s = duration_s
        yield result, f"Live: {counted(len(result.rows), 'row')}, refreshed every {pause_s} s"
        await asyncio.sleep(pause_s)
        # A name can be declared on another topic between two runs.
        await check_sources(page.access, server, [query])


def _rendered(page: Page, result: _Result, rows: list[Row], warnings: list[str]) -> dict[str, str]:
    """This runs in a thread while a push query continues, so it gets copies of the rows and the warnings."""
    form = page.form
    kind = form.choice("show", DISPLAYS)
    choice = choose(result.columns, form.exact("x"), form.exact("y"), form.exact("split"), rows)
    chart: BarChart | LineChart = bar_chart(choice, rows, prefers_newest=result.is_push) if kind == "bar" else line_chart(choice, rows)
    notes = list(chart.notes)
    if result.count > ROWS_MAX:
        notes.insert(
            0, f"Only the {'newest' if result.is_push else 'first'} {ROWS_MAX:,} rows are used. Group or filter the rows to see all."
        )
    title = f"{', '.join(column.name for column in choice.values)} by {choice.x.name}"
    return {
        "axes": page.html("sql/axes.html", kind=kind, columns=result.columns, all_numbers=ALL_NUMBERS, no_split=NO_SPLIT),
        "chart": page.html("sql/chart.html", kind=kind, chart=chart, choice=choice, title=title, notes=notes),
        "notes": page.html("sql/warnings.html", warnings=warnings),
    }
