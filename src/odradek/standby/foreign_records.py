"""Recognizes a standby that a release without standbys has run as an ordinary cluster.

Suppose a standby is started with Odradek 0.5.0. Its leaders start epoch 2 and accept writes, while the primary is still in epoch 0. After
the next upgrade, the primary cannot say where that log diverges, and retention may have run too. So the standby halts with its point, and
a rejoin saves the records after the point and copies every log again.

If the primary has reached that epoch too, the leader finds the records when it compares its last batch (`standby/log_comparison.py`).
"""

from __future__ import annotations

from dataclasses import replace
from typing import Final

from odradek.metadata.image import MetadataImage
from odradek.metadata.record_codec import MetadataRecord
from odradek.metadata.standby_state import standby_state
from odradek.standby.progress import Progress
from odradek.standby.snapshot import PartitionKey, Snapshot, partition_names

# What a broker reports for such a partition. It may also have reached a deposed leader of the primary, which a later snapshot rules out.
LATER_EPOCH: Final = "its leader in the primary has an earlier leader epoch than this cluster's log"


def halting_records(image: MetadataImage, snapshot: Snapshot, progress: Progress) -> list[MetadataRecord]:
    """The records that halt the standby, if it has such a log. `progress` was reported before the snapshot was requested."""
    keys = [key for key, reported in progress.leaders.items() if reported.error == LATER_EPOCH and _is_foreign(key, snapshot, progress)]
    return halting_records_for(image, keys) if keys and standby_state(image).has_point else []


def halting_records_for(image: MetadataImage, keys: list[PartitionKey]) -> list[MetadataRecord]:
    problem = (
        f"this cluster has records of {partition_names(image, keys)} that the primary never had, as after a start with a release "
        "before 0.6.0; `odradek standby rejoin` saves the records after the point in files, and copies every topic again"
    )
    return [replace(standby_state(image), is_halted=True, has_foreign_records=True, problem=problem).record()]


def _is_foreign(key: PartitionKey, snapshot: Snapshot, progress: Progress) -> bool:
    reported = progress.leaders[key]
    if not reported.epochs or key in snapshot.offline:
        return False
    point = snapshot.point_of(key)
    if point is None or (point.epoch < 0 and point.end > 0):
        return False
    latest_epoch, _ = reported.epochs[-1]
    return latest_epoch > point.epoch
