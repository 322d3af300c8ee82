"""A view that is stuck in any part of its work delays neither the readers nor the other views of its owner."""

import asyncio
import logging
import shutil
import threading
from contextlib import ExitStack, contextmanager
from types import SimpleNamespace

import pytest

from odradek.sql import connect
from odradek.sql.engines.views.operators.join import Join
from odradek.sql.engines.views.reader import Reader
from odradek.sql.runtime.running import runner
from odradek.sql.runtime.running.lag_log import REPEAT_S, LagLog
from odradek.sql.runtime.running.view_progress import BEHIND_S
from odradek.sql.runtime.server import services
from odradek.streams.processors.task import Task
from odradek.streams.runtime.state.task_state import TaskState
from odradek.streams.runtime.time_sharing import TimeBudgets, TimeSharing
from tests.support.polling import TIMEOUT_S, wait_until
from tests.support.sql_server import sql_server

SOURCES = """
CREATE TABLE {0}orders (id INT PRIMARY KEY, paid BOOLEAN) WITH (KAFKA_TOPIC='{0}orders', VALUE_FORMAT='JSON', PARTITIONS=1);
CREATE STREAM {0}sales (n INT) WITH (KAFKA_TOPIC='{0}sales', VALUE_FORMAT='JSON', PARTITIONS=1);
CREATE MATERIALIZED VIEW careless AS SELECT a.id AS one, b.id AS other FROM {0}orders a JOIN {0}orders b ON a.paid = b.paid;
CREATE MATERIALIZED VIEW quiet AS SELECT n, COUNT(*) AS total FROM {0}sales GROUP BY n;
"""


class Views:
    def __init__(self, sql, prefix):
        self.sql, self._prefix = sql, prefix
        self.order_count = self.sale_count = 0

    def add_order(self):
        self.order_count += 1
        self.sql.execute(f"INSERT INTO {self._prefix}orders VALUES ({self.order_count}, true)")

    def check_quiet(self):
        self.sale_count += 1
        self.sql.execute(f"INSERT INTO {self._prefix}sales VALUES (1); REFRESH MATERIALIZED VIEW quiet")
        assert list(self.sql.execute("SELECT total FROM quiet WHERE n = 1")) == [(self.sale_count,)]

    def check_careless(self):
        self.sql.execute("REFRESH MATERIALIZED VIEW careless")
        ids = range(1, self.order_count + 1)
        assert sorted(self.sql.execute("SELECT one, other FROM careless")) == [(one, other) for one in ids for other in ids]


@contextmanager
def careless_view_stuck_in(owner, method):
    """Yield an event that is set once the view is stuck."""
    is_stuck, may_continue, original = threading.Event(), threading.Event(), getattr(owner, method)

    def stuck(*arguments):
        if "CARELESS" in threading.current_thread().name:
            is_stuck.set()
            may_continue.wait()
        return original(*arguments)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(owner, method, stuck)
        try:
            yield is_stuck
        finally:
            may_continue.set()


def test_a_stuck_view_delays_no_other_view_and_no_reader(broker, service, tmp_path, monkeypatch):
    # Every call continues in the background, and pauses wherever it can.
    monkeypatch.setattr(services, "TimeSharing", lambda: TimeSharing(TimeBudgets(loop_s=0, slice_s=0)))
    prefix = service["ksql.service.id"]
    with sql_server(broker.bootstrap, tmp_path / "state", service) as server, connect(server.url) as sql:
        sql.execute(SOURCES.format(prefix))
        views = Views(sql, prefix)
        views.check_careless()
        for owner, method in ((Reader, "process"), (Join, "work"), (TaskState, "commit")):
            with careless_view_stuck_in(owner, method) as is_stuck:
                views.add_order()
                assert is_stuck.wait(TIMEOUT_S)
                views.check_quiet()
            views.check_careless()
    shutil.rmtree(tmp_path / "state")
    with ExitStack() as stack, careless_view_stuck_in(Task, "restore") as is_stuck:
        server = stack.enter_context(sql_server(broker.bootstrap, tmp_path / "state", service))
        views.sql = stack.enter_context(connect(server.url))
        assert is_stuck.wait(TIMEOUT_S)
        views.check_quiet()
        assert [row[0] for row in views.sql.execute("SHOW VIEWS")] == ["CARELESS", "QUIET"]


def test_dropping_a_view_ends_its_batch(broker, service, tmp_path, monkeypatch):
    has_started, has_ended = threading.Event(), threading.Event()

    def endless_work(join, job):
        has_started.set()
        try:
            while not has_ended.wait(0.01):
                join._pacer.offer_pause()
        finally:
            has_ended.set()

    monkeypatch.setattr(Join, "work", endless_work)
    monkeypatch.setattr(runner, "_DROPPED_CLOSE_S", 0)
    prefix = service["ksql.service.id"]
    with sql_server(broker.bootstrap, tmp_path, service) as server, connect(server.url) as sql:
        sql.execute(SOURCES.format(prefix))
        Views(sql, prefix).add_order()
        assert has_started.wait(TIMEOUT_S)
        sql.execute("DROP MATERIALIZED VIEW careless")
        assert has_ended.wait(TIMEOUT_S)


def test_views_spread_over_the_servers_and_each_server_reports_the_usage_of_all(broker, service, tmp_path):
    prefix = service["ksql.service.id"]

    def on_loop(server, function):
        return asyncio.run_coroutine_threadsafe(function(server.engine.queries), server.engine.services.loop).result(TIMEOUT_S)

    async def task_counts(queries):
        instances = [query.running.instance for query in queries.runners.values() if query.running]
        return sorted([len(worker.assignment.active) for instance in instances for worker in await instance.status()])

    with sql_server(broker.bootstrap, tmp_path / "first", service) as first, connect(first.url) as sql:
        sql.execute(SOURCES.format(prefix))
        views = Views(sql, prefix)
        views.add_order()
        with sql_server(broker.bootstrap, tmp_path / "second", service) as second:
            # Each server has the reader task and the compute task of one view.
            wait_until(lambda: on_loop(first, task_counts) == on_loop(second, task_counts) == [0, 2])
            views.check_quiet()
            views.check_careless()
            local = [on_loop(server, lambda queries: queries.local_view_usage()) for server in (first, second)]
            total = on_loop(second, lambda queries: queries.view_usage())
    assert len(total) == 2
    for query_id, usage in total.items():
        assert usage.cpu_s >= local[0][query_id].cpu_s + local[1][query_id].cpu_s > 0
        assert usage.state_bytes > 4_096


def test_a_view_that_stays_behind_is_logged_until_a_check_is_short_again(caplog):
    now_s, account = [0.0], SimpleNamespace(cpu_s=5.0)
    view = SimpleNamespace(name="PAIRS", is_backfilling=False, measure=lambda: asyncio.sleep(0, (3_000, 100)))
    lag_log = LagLog(view, account, lambda: now_s[0])

    def check(duration_s):
        caplog.clear()
        lag_log.start_check()
        now_s[0] += duration_s
        account.cpu_s += duration_s / 2
        asyncio.run(lag_log.note_waiting())
        lag_log.end_check()
        return [
            (record.levelname, record.view, getattr(record, "lag", 0), getattr(record, "cpu_s", 0))
            for record in caplog.records
            if hasattr(record, "view")
        ]

    caplog.set_level(logging.INFO, "odradek.sql")
    assert check(BEHIND_S) == []
    assert check(2 * BEHIND_S) == [("WARNING", "PAIRS", 3_000, BEHIND_S)]
    assert check(2 * BEHIND_S) == []
    assert check(REPEAT_S) == [("WARNING", "PAIRS", 3_000, REPEAT_S / 2)]
    assert check(1) == [("INFO", "PAIRS", 0, 0)]
