"""Looks for a planted bug, in a process of its own that runs from the sources.

ODRADEK_PURE=1 python -m tests.system.simulation.planted NAME SEEDS
"""

from __future__ import annotations

import sys
from collections.abc import Mapping
from typing import Final

from odradek.base.interpreted import is_compiled
from tests.simulator.coordinator_simulation import simulate_coordinators
from tests.simulator.record_simulation import simulate
from tests.support.from_sources import output_from_sources
from tests.system.simulation import aimed_scenarios
from tests.system.simulation.planted_backup_bugs import PLANTED_BACKUP_BUGS
from tests.system.simulation.planted_bugs import (
    PLANTED_BUGS,
    log_end_counts_as_recovery_point,
    producer_snapshots_are_not_written,
    recovery_skips_the_checksums,
    truncation_takes_one_batch_too_many,
)
from tests.system.simulation.planted_client_bugs import PLANTED_CLIENT_BUGS, offsets_are_committed_before_records_are_handed_out
from tests.system.simulation.planted_cluster_bugs import (
    PLANTED_CLUSTER_BUGS,
    followers_cut_to_the_high_watermark,
    followers_fetch_before_the_sync,
    followers_join_before_they_have_caught_up,
    proposed_sets_count_at_once,
    replicas_keep_the_holes_of_power_cuts,
)
from tests.system.simulation.planted_compaction_bugs import PLANTED_COMPACTION_BUGS
from tests.system.simulation.planted_coordinator_bugs import PLANTED_COORDINATOR_BUGS, former_members_commit_offsets_in_transactions
from tests.system.simulation.planted_lasting_bugs import PLANTED_LASTING_BUGS
from tests.system.simulation.planted_moments import (
    PLANTED_BUGS_OF_MOMENTS,
    Plant,
    Scenario,
    connections_with_room_send_before_the_turn_ends,
)
from tests.system.simulation.planted_share_bugs import PLANTED_SHARE_BUGS
from tests.system.simulation.planted_standby_bugs import PLANTED_STANDBY_BUGS
from tests.system.simulation.planted_streams_group_bugs import PLANTED_STREAMS_GROUP_BUGS
from tests.system.simulation.planted_tiering_bugs import PLANTED_TIERING_BUGS

SECONDS_MAX: Final = 240


# What shows soon where one thing happens often, and rarely in a scenario of everything.
OWN_SCENARIOS: Final[Mapping[Plant, Scenario]] = {
    recovery_skips_the_checksums: aimed_scenarios.power_cuts_in_long_segments,
    log_end_counts_as_recovery_point: aimed_scenarios.power_cuts_in_short_segments,
    truncation_takes_one_batch_too_many: aimed_scenarios.torn_writes,
    producer_snapshots_are_not_written: aimed_scenarios.early_stops,
    former_members_commit_offsets_in_transactions: aimed_scenarios.long_calm,
}
# Where the search begins: a seed that finds it. When scenarios have changed, one of those behind it will.
FIRST_SEEDS: Final[Mapping[Plant, int]] = {
    connections_with_room_send_before_the_turn_ends: 8,
    recovery_skips_the_checksums: 25,
    log_end_counts_as_recovery_point: 14,
    followers_join_before_they_have_caught_up: 1,
    followers_cut_to_the_high_watermark: 8,
    followers_fetch_before_the_sync: 21,
    proposed_sets_count_at_once: 2,
    replicas_keep_the_holes_of_power_cuts: 28,
    offsets_are_committed_before_records_are_handed_out: 1,
}
SCENARIO_OF: Final[Mapping[Plant, Scenario]] = {
    **{plant: OWN_SCENARIOS.get(plant, simulate) for plant in PLANTED_BUGS},
    **{plant: OWN_SCENARIOS.get(plant, simulate_coordinators) for plant in PLANTED_COORDINATOR_BUGS},
    **PLANTED_BUGS_OF_MOMENTS,
    **PLANTED_CLUSTER_BUGS,
    **PLANTED_CLIENT_BUGS,
    **PLANTED_TIERING_BUGS,
    **PLANTED_STREAMS_GROUP_BUGS,
    **PLANTED_SHARE_BUGS,
    **PLANTED_LASTING_BUGS,
    **PLANTED_COMPACTION_BUGS,
    **PLANTED_STANDBY_BUGS,
    **PLANTED_BACKUP_BUGS,
}


def assert_found(name: str, seeds: int) -> None:
    """The bug of that name shows in one of `seeds` scenarios."""
    reported = output_from_sources("tests.system.simulation.planted", name, seeds, seconds_max=SECONDS_MAX)

    assert reported.startswith("found with seed "), reported


def main(name: str, seeds: int) -> int:
    assert not is_compiled("odradek.broker.coordinators.shard_runner"), "a bug cannot be planted in machine code; set ODRADEK_PURE=1"
    # CI searches for only a few bugs, but still fails here if the code that another one patches is gone.
    for other in SCENARIO_OF:
        with other():
            pass
    ((plant, simulated),) = (pair for pair in SCENARIO_OF.items() if pair[0].__name__ == name)
    first = FIRST_SEEDS.get(plant, 0)
    for seed in range(first, first + seeds):
        with plant():
            outcome = simulated(seed)
        if outcome.failure is None:
            continue
        # The bug has to be what makes the difference.
        failure_without = simulated(seed).failure
        if failure_without is not None:
            print(f"seed {seed} fails without the bug too: {failure_without}")
            return 1
        print(f"found with seed {seed}: {outcome.failure}")
        return 0
    print(f"{seeds} seeds went by without noticing")
    return 1


if __name__ == "__main__":
    sys.exit(main(sys.argv[1], int(sys.argv[2])))
