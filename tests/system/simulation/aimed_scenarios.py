"""Scenarios in which one thing happens often: a planted bug that needs it shows within a few seeds, and in a scenario of everything rarely.

Node, clients, faults and checkers are those of every other scenario. What differs is the budget of faults, and what topics are made like.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final
from unittest.mock import patch

from tests.simulator.clients import administrator, producers
from tests.simulator.coordinator_simulation import CoordinatedPlan, simulate_coordinators
from tests.simulator.fault_schedule import FaultBudget, FaultKind
from tests.simulator.record_simulation import Outcome, SimulationPlan, simulate

NEVER: Final = "9223372036854775807"
# A batch spans several sectors, so that a power cut can take a part from its middle.
RECORD_BYTES: Final = 1_000
LARGE_SEGMENT_BYTES: Final = 1_000_000
SMALL_SEGMENT_BYTES: Final = 9_000


@contextmanager
def _unflushed_topics(segment_bytes: int) -> Iterator[None]:
    """Topics whose records nobody flushes. What is in them has to survive a crash of the process all the same."""
    choices = {"flush.messages": (NEVER,), "flush.ms": (NEVER,), "segment.ms": (NEVER,), "internal.segment.bytes": (str(segment_bytes),)}
    choices["write.caching"] = ("true",)
    with (
        patch.dict(administrator.CHOICES, choices),
        patch.object(producers, "FILLING_SIZES", (RECORD_BYTES,)),
        patch.object(producers, "SMALL_FILLING_SIZES", (RECORD_BYTES,)),
    ):
        yield


def torn_writes(seed: int) -> Outcome:
    """The machine dies in the middle of what it writes, again and again, and most of that is records."""
    budget = FaultBudget(((FaultKind.CRASH_IN_OPERATION, 60),))
    with _unflushed_topics(LARGE_SEGMENT_BYTES):
        return simulate(seed, SimulationPlan(topics_count=1, producers_per_topic=4, budget=budget))


def power_cuts_in_long_segments(seed: int) -> Outcome:
    """Many batches wait in the page cache when the power goes, and some come back with holes."""
    with _unflushed_topics(LARGE_SEGMENT_BYTES):
        return simulate(seed, SimulationPlan(budget=FaultBudget(((FaultKind.POWER_CUT, 18),))))


def power_cuts_in_short_segments(seed: int) -> Outcome:
    """Segments that are not the last one lose their ends."""
    with _unflushed_topics(SMALL_SEGMENT_BYTES):
        return simulate(seed, SimulationPlan(budget=FaultBudget(((FaultKind.POWER_CUT, 27),))))


def early_stops(seed: int) -> Outcome:
    """The node stops in good order soon after its producers have begun, and they repeat what they sent before."""
    budget = FaultBudget(((FaultKind.CLEAN_RESTART, 30),))
    return simulate(seed, SimulationPlan(seconds=6, topics_count=3, producers_per_topic=1, budget=budget))


def converted_topics(seed: int) -> Outcome:
    """Half of the topics have a codec of their own, so that what producers send is compressed anew, however the node ends meanwhile."""
    with patch.dict(administrator.CHOICES, {"compression.type": ("zstd", "gzip", "uncompressed")}):
        return simulate(seed, SimulationPlan(seconds=4))


def long_calm(seed: int) -> Outcome:
    """Members stall, lose their partitions to others, and go on."""
    return simulate_coordinators(seed, CoordinatedPlan(seconds=40, budget=FaultBudget(())))
