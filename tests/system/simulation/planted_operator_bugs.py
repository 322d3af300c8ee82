"""Bugs of a backup's service and status, for the rules of `tests/simulator/backup/operator_checks.py`."""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import AbstractContextManager
from dataclasses import replace
from unittest.mock import patch

from odradek.backup import bases, expiry, histories, incomplete_restore, store, window
from odradek.backup.fetching import Fetcher
from odradek.backup.lacking import LackingPartitions
from odradek.backup.lease import Lease
from odradek.backup.packing import Sizes
from odradek.backup.store import Store
from odradek.backup.trouble import NO_TROUBLE
from odradek.backup.watch import BucketWatch
from odradek.backup.writer import Writer
from odradek.health import backup as health
from tests.simulator.backup import checks
from tests.simulator.backup import operator_checks as rules
from tests.simulator.backup.operator import OperatorPlan
from tests.system.simulation.planted_moments import Plant


def _plan(*steps: str, size: int = 1, services_count: int = 2) -> OperatorPlan:
    """The operator reads the status only at the end."""
    return OperatorPlan(steps=steps, size=size, services_count=services_count, attention_ratio=0)


# Each of these takes time, and changes nothing.
WAITING = ("undeletes",) * 4


def restart_falls_back_to_the_default_window() -> AbstractContextManager[object]:
    return patch.object(Writer, "_requested_window_ms", lambda self, taken: self._settings.window_ms or window.WINDOW_MS_DEFAULT)


def default_point_is_the_first_of_the_listing() -> AbstractContextManager[object]:
    in_order = histories.in_order
    return patch.object(histories, "in_order", lambda points, writers: in_order(points, writers)[::-1])


def status_ignores_a_silent_service() -> AbstractContextManager[object]:
    problem = health.backup_problem
    return patch("tests.simulator.backup.operator_checks.backup_problem", lambda backup: None if backup.point_ms else problem(backup))


def incomplete_points_count_as_complete() -> AbstractContextManager[object]:
    describe = LackingPartitions.describe

    async def unreported(self, *arguments):
        await describe(self, *arguments)
        self.lacks, self.trouble = [], NO_TROUBLE

    return patch.object(LackingPartitions, "describe", unreported)


def one_lost_partition_stops_the_points() -> AbstractContextManager[object]:
    return patch.object(LackingPartitions, "note_failed_round", lambda self: False)


def failing_writer_keeps_its_lease() -> AbstractContextManager[object]:
    return patch.object(Store, "is_failing", False)


def rejected_upload_is_repeated_forever() -> AbstractContextManager[object]:
    return patch.object(store, "put_unique", lambda bucket, *arguments: bucket.put(*arguments))


def last_complete_point_expires() -> AbstractContextManager[object]:
    return patch.object(expiry, "last_complete_point", lambda points: None)


def bases_omit_an_offline_partition() -> AbstractContextManager[object]:
    async def fill(holes, latest, *arguments, original=bases.fill):
        await original({key: ranges for key, ranges in holes.items() if key not in latest().offline}, latest, *arguments)

    return patch.object(bases, "fill", fill)


def objects_are_not_checked() -> AbstractContextManager[object]:
    async def watch_nothing(self):
        return

    return patch.object(BucketWatch, "watch_objects", watch_nothing)


def lost_points_are_not_reported() -> AbstractContextManager[object]:
    return patch.object(Lease, "report_damage", Lease.renew_until_stored)


def restore_accepts_an_incomplete_point() -> AbstractContextManager[object]:
    return patch.object(incomplete_restore, "lack_texts", lambda state, topic: [])


def status_omits_the_cause() -> AbstractContextManager[object]:
    return patch.object(Writer, "trouble", NO_TROUBLE)


def remedy_truncates_too_little() -> AbstractContextManager[object]:
    async def corrupt_offset(self, topic, key, offset, end):
        return offset

    return patch.object(Fetcher, "next_readable_offset", corrupt_offset)


# The first step gives the backup records of the partition.
OFFLINE = _plan("restarts", "lost partitions", *WAITING, size=3)
CORRUPT = _plan("lost partitions", "forced new copies", *WAITING[:2])
BROKEN_BY: Mapping[Plant, tuple[str, OperatorPlan]] = {
    restart_falls_back_to_the_default_window: (rules.OK_HAS_WINDOW, _plan(*["restarts"] * 4)),
    default_point_is_the_first_of_the_listing: (rules.OK_IS_RECENT, _plan("new locations", "restarts")),
    status_ignores_a_silent_service: (rules.OK_IS_RECENT, _plan("lost services", *WAITING, services_count=1)),
    incomplete_points_count_as_complete: (rules.OK_IS_RECENT, CORRUPT),
    one_lost_partition_stops_the_points: (rules.KEEPS_WORKING, OFFLINE),
    failing_writer_keeps_its_lease: (rules.KEEPS_WORKING, _plan("expired keys")),
    rejected_upload_is_repeated_forever: (rules.KEEPS_WORKING, _plan("locked buckets", *WAITING, services_count=1)),
    last_complete_point_expires: (rules.KEEPS_COMPLETE, replace(OFFLINE, steps=("lost partitions", *["other intervals"] * 6))),
    # With small objects, a base would reuse all records of that partition.
    bases_omit_an_offline_partition: (checks.RESTORABLE, replace(OFFLINE, sizes=Sizes())),
    objects_are_not_checked: (rules.OK_IS_RECENT, _plan("restarts", "restarts", "archive rules", *WAITING)),
    lost_points_are_not_reported: (rules.OK_HAS_WINDOW, _plan("restarts", "emptied buckets", "other intervals")),
    restore_accepts_an_incomplete_point: (rules.WHOLE_OR_FAILS, CORRUPT),
    status_omits_the_cause: (rules.NAMES_CAUSE, _plan("store outages", *WAITING)),
    remedy_truncates_too_little: (rules.REMEDIES_WORK, CORRUPT),
}
