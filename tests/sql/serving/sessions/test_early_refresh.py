"""Steady lookups refresh a view's warnings in the background."""

# ruff: noqa: F811
import asyncio
import threading

import psycopg

from odradek.sql.runtime.running.view_progress import ViewProgress
from odradek.sql.serving.reads import query_warnings
from tests.sql.serving.sessions.test_materialized_views import server, sql, topic  # noqa: F401
from tests.support.polling import eventually

WARNING = "a warning that took long to find"


def test_lookup_does_not_wait_for_a_refresh_and_then_shows_its_warning(server, sql, monkeypatch):
    is_refreshing, may_finish = threading.Event(), threading.Event()

    async def slow_warnings(self, *, is_paused):
        is_refreshing.set()
        await asyncio.to_thread(may_finish.wait, 60)
        return [WARNING]

    def lookup():
        notices.clear()
        return client.execute("SELECT n FROM v WHERE id = %s", [1]).fetchall(), any(WARNING in notice for notice in notices)

    sql.execute("INSERT INTO t VALUES (1, 'a', 7); CREATE MATERIALIZED VIEW v AS SELECT id, n FROM t; REFRESH MATERIALIZED VIEW v")
    monkeypatch.setattr(query_warnings, "_AGE_S_MAX", 3_600)
    notices = []
    with psycopg.connect(host="127.0.0.1", port=server.postgres_port, user="test", dbname="standard", autocommit=True) as client:
        client.add_notice_handler(lambda notice: notices.append(notice.message_primary))
        server.engine.client_queries.warnings._due_s.clear()
        assert lookup() == ([(7,)], False)

        monkeypatch.setattr(ViewProgress, "warnings", slow_warnings)
        monkeypatch.setattr(query_warnings, "_EARLY_REFRESH_S", 3_600)
        eventually(lambda: (lookup(), is_refreshing.is_set()), (([(7,)], False), True))
        may_finish.set()
        eventually(lookup, ([(7,)], True))
