"""What a primary's standbys have reported about their own trouble.

A lease cannot show that. A stale standby keeps renewing its lease, and a halted one may have none left. So a standby repeats a report
for as long as its trouble lasts, and a report expires by itself:

    12:00:00  west reports HALTED     the primary's status has {"west": "halted"}
    12:00:15  west reports HALTED
    12:00:20  west is shut down
    12:01:15                          the report has expired, and only a lease would still tell of west
"""

from __future__ import annotations

import json
from typing import Final

from odradek.metadata.image import MetadataImage
from odradek.metadata.standby_offsets import leases_of
from odradek.metadata.standby_state import standby_values, value_record
from odradek.protocol.internal_records.metadata import ConfigRecord
from odradek.protocol.standby import HALTED

REPORT_INTERVAL_MS: Final = 15_000
REPORT_LIFETIME_MS: Final = 4 * REPORT_INTERVAL_MS
# The oldest reports give way, so that the value fits in a record.
REPORTS_MAX: Final = 16
TROUBLE_LENGTH_MAX: Final = 40
_KEY: Final = "trouble.reports"


def reported_troubles(image: MetadataImage, now_ms: int) -> dict[str, str]:
    """By the cluster id of the standby."""
    return {standby_id: trouble for standby_id, (trouble, _) in _current_reports(image, now_ms).items()}


def trouble_records(image: MetadataImage, standby_id: str, trouble: str, now_ms: int) -> list[ConfigRecord]:
    """An empty `trouble` withdraws the standby's report."""
    reports = _current_reports(image, now_ms)
    reports.pop(standby_id, None)
    if trouble:
        reports[standby_id] = (trouble[:TROUBLE_LENGTH_MAX], now_ms)
    text = json.dumps(dict(list(reports.items())[-REPORTS_MAX:]), ensure_ascii=False) if reports else None
    return [] if text == standby_values(image).get(_KEY) else [value_record(_KEY, text)]


def _current_reports(image: MetadataImage, now_ms: int) -> dict[str, tuple[str, int]]:
    text = standby_values(image).get(_KEY)
    if text is None:
        return {}
    leases, reports = leases_of(image), {}
    for standby_id, (trouble, reported_ms) in json.loads(text).items():
        # A halted standby renews no lease, so this one has rejoined.
        has_rejoined = trouble == HALTED and standby_id in leases and leases[standby_id].renewed_ms > reported_ms
        if now_ms - reported_ms < REPORT_LIFETIME_MS and not has_rejoined:
            reports[standby_id] = (trouble, reported_ms)
    return reports
