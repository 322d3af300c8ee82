"""A fixed sample of `make sinks`, and a planted bug that its oracle finds."""

import pytest

from tests.connect import clickhouse_engine
from tests.connect.sinks.statement.comparison import play, running_targets
from tests.connect.sinks.statement.playback import EQUAL, SILENT
from tests.support import database_server, redis_server

pytestmark = [pytest.mark.timeout(1_800), pytest.mark.sampled(one_in=5)]

# The worker forgets to mark a row as deleted.
PLANTED_BUG = """
import sys
if "connect" in sys.orig_argv:
    from odradek.connect.connectors.targets import clickhouse_layout
    row_block = clickhouse_layout.row_block
    clickhouse_layout.row_block = lambda layout, upserts, deletes, version: row_block(layout, upserts, (), version)
"""


@pytest.fixture(autouse=True)
def _servers():
    if reason := database_server.missing_reason("postgresql") or redis_server.missing_reason() or clickhouse_engine.missing_reason():
        pytest.skip(reason)


def test_the_copies_of_generated_histories_end_equal():
    with running_targets(("postgres", "clickhouse", "redis", "iceberg", "webhook")) as (services, destinations):
        played = play(services, destinations, range(2, 4), ["outage"])
    assert (played.faults, played.verdicts["the end", EQUAL]) == ({}, 12)


def test_the_comparison_finds_a_target_that_keeps_deleted_rows(tmp_path, monkeypatch):
    (tmp_path / "sitecustomize.py").write_text(PLANTED_BUG)
    monkeypatch.setenv("PYTHONPATH", str(tmp_path), prepend=":")
    with running_targets(("clickhouse",)) as (services, destinations):
        played = play(services, destinations, range(3, 4), ["restart_tasks"])
    assert played.verdicts["the end", SILENT] == 2
    assert "are extra" in played.faults[3][-1]
