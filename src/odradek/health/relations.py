"""The lines of the sources, views and sinks, from SHOW SOURCES, SHOW VIEWS and SHOW SINKS.

The SQL server decides the states and words the problems, and lists only what the user may see. For example,

    {"name": "COPY", "state": "FAILED", "problem": "The target rejects the password. ..."}

becomes "Sink copy has failed", with that text and `DESCRIBE SINK`. An entry with any problem is at least a warning, also in a state that
this module does not know.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, Final

from odradek.base.sql_labels import sql_label
from odradek.base.units import age_text
from odradek.health.connectors import Condition, summarize
from odradek.health.readings import Readings
from odradek.health.servers import SQL, Server
from odradek.health.services import query, responding_server, shown_text, url_option
from odradek.health.verdict import Level, Line, Problem

Entry = Mapping[str, Any]

# These replace the state of an entry that runs, but whose rows are old or wrong.
STALE: Final = "STALE"
FAULTY: Final = "FAULTY"

_LEVEL_BY_STATE: Final = {
    **dict.fromkeys(("FAILED", "ERROR", "BLOCKED", "INCOMPLETE", "DETACHED"), Level.FAILING),
    **dict.fromkeys(("PAUSED", "STOPPED", "UNASSIGNED", "DIFFERS", "REPLACEMENT ERROR"), Level.WARNING),
    "UNKNOWN": Level.UNKNOWN,
}
# The threshold of the alert OdradekSinkStale. Sources and views report their own limit, beyond which reads fail.
SINK_STALENESS_S_MAX: Final = 300


async def check_sources(readings: Readings, line: Line) -> None:
    if (server := await responding_server(readings, line, SQL)) is None:
        return
    if (listed := await _show(readings, line, server, "SOURCES")) is None:
        return
    _summarize(line, listed["sources"])
    for source in listed["sources"]:
        prefixes = f"{source['name']}: ", f"{sql_label(source['name'])}: "
        messages = [warning["message"] for warning in listed.get("warnings", ())]
        warnings = [message[len(prefixes[0]) :] for message in messages if message.startswith(prefixes)]
        warned = {**source, "problem": source["problem"] or " ".join(warnings)}
        line.problems += _problems(server, "Source", warned, f"DESCRIBE SOURCE {_identifier(source['name'])}", source["connector"])


async def check_views(readings: Readings, line: Line) -> None:
    """Includes the persistent queries of streams and tables that have failed."""
    if (server := await responding_server(readings, line, SQL)) is None:
        return
    listed = await _show(readings, line, server, "VIEWS")
    # A ksqlDB server has no views, but it has queries.
    if listed is None and line.problems:
        return
    views = [] if listed is None else listed["views"]
    _summarize(line, views)
    for view in views:
        line.problems += _problems(server, "View", view, f"EXPLAIN {view['queryId']}", view["queryId"])
    queries = await query(readings, line, SQL, server, "/ksql", {"ksql": "SHOW QUERIES;"})
    view_ids = {view["queryId"] for view in views}
    for entry in [] if queries is None else queries[0]["queries"]:
        if entry["id"] not in view_ids and entry["queryType"] == "PERSISTENT" and entry.get("state") == "ERROR":
            line.problems += _problems(server, "SQL query", entry, f"EXPLAIN {entry['id']}", entry["id"])


async def check_sinks(readings: Readings, line: Line) -> None:
    if (server := await responding_server(readings, line, SQL)) is None:
        return
    if (listed := await _show(readings, line, server, "SINKS")) is None:
        return
    _summarize(line, listed["sinks"])
    for sink in listed["sinks"]:
        line.problems += _problems(server, "Sink", sink, f"DESCRIBE SINK {_identifier(sink['name'])}", sink["connector"])


async def _show(readings: Readings, line: Line, server: Server, what: str) -> Entry | None:
    entities = await query(readings, line, SQL, server, "/ksql", {"ksql": f"SHOW {what};"}, is_optional=True)
    return None if entities is None else dict(entities[0])


def _summarize(line: Line, entries: Sequence[Entry]) -> None:
    summarize(line, (relation_condition(entry).state for entry in entries))
    stalenesses_s = [entry["stalenessSeconds"] for entry in entries if entry.get("stalenessSeconds") is not None]
    if stalenesses_s:
        line.summary += f", at most {_age(max(stalenesses_s))} behind"


def relation_condition(entry: Entry) -> Condition:
    """The verdict on a source, view, sink or query, for `odradek status` and every page of the console."""
    state, reason = entry["state"], entry.get("problem") or entry.get("detached") or entry.get("fault") or ""
    staleness_s, limit_s = entry.get("stalenessSeconds") or 0, entry.get("stalenessLimitSeconds")
    level = _LEVEL_BY_STATE.get(state)
    if level is not Level.FAILING and limit_s is not None and staleness_s > limit_s:
        # A paused view keeps its state, which is the cause.
        return Condition(state if level else STALE, Level.FAILING, reason or f"Reads wait or fail beyond {_age(limit_s)}.")
    if level is not None:
        return Condition(state, level, reason)
    if entry.get("fault"):
        return Condition(FAULTY, Level.FAILING, reason)
    is_sink = "connector" in entry and "stalenessLimitSeconds" not in entry
    if is_sink and not reason and staleness_s > SINK_STALENESS_S_MAX:
        return Condition(STALE, Level.WARNING, f"Its target is {_age(staleness_s)} behind.")
    return Condition(state, Level.WARNING if reason else Level.OK, reason)


def predicate_of(entry: Entry, condition: Condition) -> str:
    """Continues a title such as `View totals`."""
    if condition.state in ("FAILED", "ERROR"):
        return "has failed"
    if condition.state == FAULTY:
        return "has wrong or incomplete rows"
    if condition.level is Level.FAILING and _LEVEL_BY_STATE.get(condition.state) is not Level.FAILING:
        return f"is {_age(entry['stalenessSeconds'])} behind its database"
    if condition.state in _LEVEL_BY_STATE:
        return f"is in the state {condition.state}"
    return "needs attention"


def _problems(server: Server, noun: str, entry: Entry, statement: str, subject: str) -> list[Problem]:
    """None or one."""
    condition = relation_condition(entry)
    if condition.level is Level.OK:
        return []
    title = f"{noun} {entry.get('id') or sql_label(entry['name'])} {predicate_of(entry, condition)}"
    return [Problem(condition.level, title, shown_text(condition.reason), ("sql", "-e", statement), url_option(SQL, server), subject)]


def _age(seconds: float) -> str:
    return age_text(round(seconds * 1_000))


def _identifier(name: str) -> str:
    """Quoting every name also covers the reserved words."""
    return "`" + name.replace("`", "``") + "`"
