"""The cluster secrets that a primary's standbys have reported, so that a rotation leaves none of them behind.

A report has the ids of the secrets that each broker uses and accepts, such as `{"1": ["a1", ["a1", "b2"]], "2": null}`. Broker 2 did not
respond to its controller.
"""

from __future__ import annotations

import json
from collections.abc import Mapping
from typing import Any, Final

from odradek.metadata.image import MetadataImage
from odradek.metadata.standby_offsets import leases_of
from odradek.metadata.standby_state import value_changes, values_under
from odradek.protocol.internal_records.metadata import ConfigRecord

_PREFIX: Final = "standby.secrets."
# A report is one string in a metadata record. This allows about 500 brokers.
REPORT_LENGTH_MAX: Final = 30_000


def report_records(image: MetadataImage, standby_id: str, brokers: Mapping[str, Any]) -> list[ConfigRecord]:
    """The records that store a report, and remove those of former standbys. Raises ValueError or TypeError if it is malformed."""
    report = {int(broker_id): None if ids is None else [ids[0], list(map(str, ids[1]))] for broker_id, ids in brokers.items()}
    text = json.dumps(report, separators=(",", ":"), sort_keys=True)
    if len(text) > REPORT_LENGTH_MAX:
        raise ValueError("brokers")
    reports = {**values_under(image, _PREFIX), standby_id: text}
    leases = leases_of(image)
    return value_changes(image, _PREFIX, {cluster_id: text for cluster_id, text in reports.items() if cluster_id in leases})


def standby_reports(image: MetadataImage) -> dict[str, Any]:
    """The report of every standby, or None if it has sent none."""
    reports = values_under(image, _PREFIX)
    return {cluster_id: json.loads(reports[cluster_id]) if cluster_id in reports else None for cluster_id in leases_of(image)}
