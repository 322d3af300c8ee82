"""One short history of the comparison with PostgreSQL. `make sql-transactions` runs more, with kills."""

import pytest

from tests.sampling import random_seed
from tests.sql.views.transactions.comparison import History, platform
from tests.support.database_server import missing_reason


@pytest.mark.timeout(900)
@pytest.mark.skipif(missing_reason("postgresql") is not None, reason="PostgreSQL is not installed")
def test_views_show_only_commits_through_a_snapshot_and_a_repair():
    with platform() as services:
        assert History(services, random_seed(), view_count=2, has_repair=True).run(rounds=15, has_kills=False)["views"] == 2
