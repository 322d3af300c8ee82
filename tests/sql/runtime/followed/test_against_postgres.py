"""One short history of the comparison with PostgreSQL. `make sql-followed` runs more, with kills and MariaDB."""

import pytest

from tests.sampling import random_seed
from tests.sql.runtime.followed.comparison import History, platform
from tests.support.database_server import missing_reason

pytestmark = [pytest.mark.timeout(900), pytest.mark.skipif(missing_reason("postgresql") is not None, reason="PostgreSQL is not installed")]


@pytest.mark.slow
def test_every_read_during_writes_equals_the_database_at_one_commit():
    with platform("postgresql") as services:
        counts = History(services, random_seed() % 1_000_000).run(rounds=15, faults=("truncate", "add_column", "new_table"))
    assert counts["own writes"] == 15
