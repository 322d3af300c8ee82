"""One short history of the comparison with PostgreSQL. `make sql-transactions` runs more, with kills."""

import re
from pathlib import Path

import pytest

from tests.sampling import random_seed
from tests.sql.engines.views.transactions.comparison import History, platform
from tests.support.database_server import missing_reason
from tests.support.polling import eventually, wait_until

pytestmark = [pytest.mark.timeout(900), pytest.mark.skipif(missing_reason("postgresql") is not None, reason="PostgreSQL is not installed")]


@pytest.fixture(scope="module")
def services():
    with platform() as services:
        yield services


def test_views_show_only_commits_through_a_snapshot_and_a_repair(services):
    assert History(services, random_seed(), view_count=2, has_repair=True).run(rounds=15, has_kills=False)["views"] == 2


def test_documented_transfer_changes_the_view_once(services):
    page = (Path(__file__).parents[5] / "docs/reference/views.md").read_text(encoding="utf-8")
    section = page.partition("### Whole transactions")[2]
    script, transfer, *_ = re.findall(r"```\w+\n(.*?)```", section, re.DOTALL)
    services.database.run(["CREATE DATABASE bank"])
    services.database.run(["CREATE TABLE wallets (id int PRIMARY KEY, cents int)", "INSERT INTO wallets VALUES (1, 500), (2, 500)"], "bank")
    config = services.database.connector("bank", "views") | {"topic.repair": "true"}
    services.worker.request("PUT", "/connectors/bank/config", config)
    wait_until(lambda: services.has_topics("bank", ["wallets"]))
    services.execute(script)
    services.database.run([transfer], "bank")
    eventually(lambda: services.execute("SELECT * FROM money")[0], [(1000, 600)])
    assert services.committed_batches("MONEY") == [{(1000, 500): 1}, {(1000, 600): 1}]
