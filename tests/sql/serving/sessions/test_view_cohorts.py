"""Views that share fetches and transactions on a server. `tests/sql/engines/views/test_cohorts.py` has their failures."""

import pytest

from odradek.sql import connect
from odradek.streams.runtime import shared_commit
from odradek.streams.runtime.worker_input import WorkerInput
from odradek.testing import Kafka
from tests.support.backups import back_up, copy_back
from tests.support.polling import wait_until
from tests.support.sql_server import BROKER_SETTINGS, sql_server

VIEW = "CREATE OR REPLACE MATERIALIZED VIEW {} WITH (PARTITIONS={}) AS SELECT n, COUNT(*) * {} AS total FROM events GROUP BY n"


class Views:
    """The views A, B and C count the stream's records."""

    def __init__(self, sql, monkeypatch):
        self.sql, self.count, self._commit_sizes, self._shared_inputs = sql, 0, set(), set()
        commit, take_shared = shared_commit._commit, WorkerInput.take_shared

        async def observed_commit(shares):
            await commit(shares)
            self._commit_sizes.add(len(shares))

        def observed_take(worker_input):
            records = take_shared(worker_input)
            if records:
                self._shared_inputs.add(worker_input)
            return records

        monkeypatch.setattr(shared_commit, "_commit", observed_commit)
        monkeypatch.setattr(WorkerInput, "take_shared", observed_take)
        sql.execute("CREATE STREAM events (n INT) WITH (KAFKA_TOPIC='events', VALUE_FORMAT='JSON', PARTITIONS=1)")
        for name in "abc":
            sql.execute(VIEW.format(name, 1, 1))

    def insert_until_shared(self):
        self._commit_sizes.clear()
        self._shared_inputs.clear()

        def insert():
            self.sql.execute("INSERT INTO events VALUES (1)")
            self.count += 1
            return 3 in self._commit_sizes and len(self._shared_inputs) >= 3

        wait_until(insert)

    def totals(self):
        for name in "abc":
            self.sql.execute(f"REFRESH MATERIALIZED VIEW {name} TIMEOUT 90 SECONDS")
        return [total for name in "abc" for (total,) in self.sql.execute(f"SELECT total FROM {name}")]


@pytest.fixture
def kafka():
    with Kafka(BROKER_SETTINGS) as started:
        yield started


@pytest.fixture
def views(kafka, tmp_path, monkeypatch):
    with sql_server(kafka.bootstrap, tmp_path) as server, connect(server.url) as sql:
        yield Views(sql, monkeypatch)


def test_views_share_again_after_one_is_recreated_and_one_is_replaced(views):
    views.insert_until_shared()
    views.sql.execute("DROP MATERIALIZED VIEW c")
    views.sql.execute(VIEW.format("c", 3, 3))
    views.sql.execute(VIEW.format("b", 1, 2))
    views.insert_until_shared()
    views.sql.execute("REFRESH MATERIALIZED VIEW b")
    views.insert_until_shared()
    assert views.totals() == [views.count, 2 * views.count, 3 * views.count]


def test_views_forget_the_shared_records_that_a_restore_has_removed(views, kafka):
    views.insert_until_shared()
    saved = views.totals()
    backup = back_up(kafka)
    views.insert_until_shared()
    views.totals()
    copy_back(kafka, backup)
    # The topic grows past the views' positions.
    views.sql.execute("INSERT INTO events VALUES " + ", ".join(["(1)"] * views.count))
    assert views.totals() == [total + views.count for total in saved]
