"""What a replica may remove, given how far the others have compacted."""

import pytest

from odradek.records.header import parse_header
from odradek.storage.cleaner.rebuilt_batch import emptied_batch
from odradek.storage.cleaner.removal_bounds import RemovalBounds, removal_bounds
from tests.storage.cleaner.hand_cleaning import compacted_shelf, keyed


@pytest.mark.parametrize(
    ("own", "peers", "superseding", "tombstones", "markers"),
    [(50, {2: 60, 3: 70}, 60, 50, 50), (50, {2: 40, 3: 70}, 30, 40, 40), (50, {2: 40, 3: 70}, 41, 40, 0), (50, {2: 0, 3: 70}, 0, 0, 0)],
)
def test_bounds_follow_the_least_compacted_replica(own, peers, superseding, tombstones, markers):
    assert removal_bounds(own, peers, superseding) == RemovalBounds(tombstones_offset=tombstones, markers_offset=markers)


def test_emptied_batch_that_is_copied_without_its_marker_hides_no_records():
    log = compacted_shelf().log
    batch = keyed(("a", "1"), producer_id=7, producer_epoch=0, base_sequence=0, is_transactional=True)

    log.append_as_follower(emptied_batch(parse_header(batch, 0)))
    log.high_watermark = 1

    assert log.last_stable_offset == 1
