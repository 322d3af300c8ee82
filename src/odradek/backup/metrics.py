"""The Prometheus metrics of `odradek backup run --metrics-port`. The brokers report the last point's age, also while no service runs."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from odradek.backup.service import BackupService
from odradek.base.prometheus import Family, Metric

WRITING: Final = Metric("odradek_backup_service_writing", (), "1 while this service has the lease, 0 while it waits for it.")
FAILING: Final = Metric("odradek_backup_service_failing", (), "1 while this service retries a request to the cluster or the store.")
LAST_POINT: Final = Metric(
    "odradek_backup_service_last_point_timestamp_seconds", (), "The time of the last point that this service has stored under its lease."
)


def families(service: BackupService) -> Iterator[Family]:
    yield WRITING, [((), int(service.is_writing))]
    yield FAILING, [((), int(bool(service.problem)))]
    if service.point_ms is not None:
        yield LAST_POINT, [((), service.point_ms / 1000)]
