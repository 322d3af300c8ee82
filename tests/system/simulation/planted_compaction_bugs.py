"""Bugs that make the replicas of a compacted topic differ."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from functools import partial
from unittest.mock import patch

from odradek.config.topic.log_configuration import LONG_MAX
from odradek.storage.cleaner.removal_bounds import RemovalBounds, removal_bounds
from tests.simulator.durability.simulation import simulate_compaction
from tests.system.simulation.planted_moments import Plant, Scenario

RULE = "odradek.broker.logs.cleaner_peers.removal_bounds"


@contextmanager
def markers_are_removed_early() -> Iterator[None]:
    """Breaks "no aborted reads" or "no hanging transactions"."""
    with patch(RULE, lambda *offsets: RemovalBounds(tombstones_offset=removal_bounds(*offsets).tombstones_offset, markers_offset=LONG_MAX)):
        yield


@contextmanager
def tombstones_are_removed_early() -> Iterator[None]:
    """Breaks "deleted keys stay deleted"."""
    with patch(RULE, lambda *offsets: RemovalBounds(tombstones_offset=LONG_MAX, markers_offset=removal_bounds(*offsets).markers_offset)):
        yield


PLANTED_COMPACTION_BUGS: Mapping[Plant, Scenario] = dict.fromkeys(
    (markers_are_removed_early, tombstones_are_removed_early), partial(simulate_compaction, seconds=8)
)
