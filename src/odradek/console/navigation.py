"""The areas of the console, in the order of its sidebar."""

from __future__ import annotations

from typing import Final, NamedTuple

from odradek.console.http.page import Routes
from odradek.console.pages import (
    connect,
    dead_letters,
    drafts,
    flow,
    groups,
    operations,
    overview,
    produce,
    records,
    roles,
    schemas,
    security,
    sql,
    sql_downloads,
    sql_sources,
    streams,
    topic_changes,
    topics,
    trace,
    transfers,
)


class Area(NamedTuple):
    """`path` is the area's first page, `icon` a symbol in static/icons.svg, and `key` the letter that opens it after `g`."""

    title: str
    path: str
    icon: str
    key: str
    routes: tuple[Routes, ...]


AREAS: Final = (
    Area("Overview", "", "overview", "o", (overview.routes, drafts.routes, transfers.routes)),
    Area("Data flow", "flow", "flow", "f", (flow.routes,)),
    Area("Topics", "topics", "topics", "t", (topics.routes, topic_changes.routes, records.routes, produce.routes, dead_letters.routes)),
    Area("Groups", "groups", "groups", "g", (groups.routes,)),
    Area("Schemas", "schemas", "schemas", "s", (schemas.routes,)),
    Area("Connect", "connect", "connect", "c", (connect.routes,)),
    Area("Streams", "streams", "streams", "r", (streams.routes,)),
    Area("SQL", "sql", "sql", "q", (sql.routes, sql_downloads.routes)),
    Area("Sources and views", "sources", "views", "v", (sql_sources.routes,)),
    Area("Security", "security", "security", "a", (security.routes, roles.routes)),
    Area("Operations", "operations", "operations", "p", (operations.routes,)),
    Area("Trace", "trace", "trace", "e", (trace.routes,)),
)
