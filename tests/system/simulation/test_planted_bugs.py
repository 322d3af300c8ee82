"""The simulator finds what it is there to find: some bugs of each kind here, and every one with `make planted-bugs`.

That it is silent without them is what `test_seeds`, `test_coordinators` and `test_clusters` show.
"""

from __future__ import annotations

import os

import pytest

from tests.system.simulation.planted import SCENARIO_OF, SECONDS_MAX, assert_found

# Nearly all show in one of the first five.
SEEDS_MAX = 16
# Those that show soonest, each by another promise that is broken.
SAMPLE = (
    "torn_tail_is_not_cut",
    "leaders_respond_before_the_sync",
    "followers_fetch_before_the_sync",
    "coordinators_respond_before_the_sync",
    "fenced_producers_are_believed",
    "members_get_partitions_before_they_are_released",
    "offsets_of_aborted_transactions_are_committed",
    "waiters_of_the_controller_share_a_future",
    "high_watermark_is_one_ahead",
    "votes_are_not_waited_for",
    "segments_go_without_a_copy",
    "markers_are_removed_early",
    "full_replicas_keep_their_leadership",
    "offsets_are_committed_before_records_are_handed_out",
)
NOT_FOUND = {
    "new_leaders_do_not_open_their_epoch": pytest.mark.xfail(
        reason="no scenario fails with it; test_leader_opens_its_epoch_in_the_log does", strict=True
    )
}
EVERY_NAME = tuple(pytest.param(plant.__name__, marks=NOT_FOUND.get(plant.__name__, ())) for plant in SCENARIO_OF)


@pytest.mark.slow
@pytest.mark.timeout(SECONDS_MAX + 30)
@pytest.mark.parametrize("name", EVERY_NAME if os.environ.get("ODRADEK_PLANTED") == "all" else SAMPLE)
def test_simulator_finds_the_bug(name: str) -> None:
    assert_found(name, SEEDS_MAX)
