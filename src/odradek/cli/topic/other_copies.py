"""Names the copies of a topic's records that deleting or compacting it does not reach.

For example, an operator deletes `orders` to erase a customer. A failover has saved some of its records in files, and a standby that is
stopped still has all of them.
"""

from __future__ import annotations

import time
from collections.abc import Collection
from typing import Final

from odradek.base.units import age_text
from odradek.client.admin.admin_client import AdminClient
from odradek.client.admin.requests import Questions
from odradek.client.admin.standby import optional_status
from odradek.client.errors import ClientError
from odradek.protocol.standby import StandbyStatus
from odradek.security.acl import AclOperation
from odradek.services.cluster_permissions import allows_on_cluster

# A running standby renews its lease every ten seconds.
AWAY_MS_MIN: Final = 30_000
QUERY_S_MAX: Final = 2.0
FILES_SHOWN_MAX: Final = 10


async def copy_notes(admin: AdminClient, topics: Collection[str]) -> list[str]:
    """Warnings for the operator. The change is already made, so a failed query does not fail the command."""
    if not topics:
        return []
    # The query would be denied, which the audit log would record as an attempt by this user.
    if await allows_on_cluster(admin, AclOperation.DESCRIBE_CONFIGS) is False:
        return []
    try:
        broker_ids = [broker_id for broker_id, broker in (await admin.describe_cluster()).brokers.items() if not broker.is_fenced]
        status = await optional_status(Questions(admin.requester, QUERY_S_MAX), min(broker_ids)) if broker_ids else None
        if status is None:
            return []
        notes = away_notes(status, time.time_ns() // 1_000_000)
        # Only a promotion or a rejoin saves records, and a cluster that has rejoined accepts changes only after a promotion.
        if status.promoted_ms is not None:
            notes += await _saved_notes(admin, broker_ids, topics)
    except ClientError as error:
        return [f"warning: standbys and saved records were not checked: {error}"]
    return notes


def away_notes(status: StandbyStatus, now_ms: int) -> list[str]:
    away_ms = {cluster_id: now_ms - renewed_ms for cluster_id, renewed_ms in status.renewals_ms.items()}
    return [
        f"warning: standby {cluster_id} has been away for {age_text(age_ms)}, and keeps its records until it has applied this change"
        for cluster_id, age_ms in sorted(away_ms.items())
        if age_ms >= AWAY_MS_MIN
    ]


async def _saved_notes(admin: AdminClient, broker_ids: Collection[int], topics: Collection[str]) -> list[str]:
    outcomes = await admin.standby.saved(broker_ids)
    places = [f"broker {broker_id}: {file.path}" for broker_id, files in outcomes.done.items() for file in files if file.topic in topics]
    notes = [f"warning: broker {broker_id} did not list its saved records: {error}" for broker_id, error in outcomes.refused.items()]
    if places:
        notes.append(
            "warning: a failover has saved records of these topics in files, which stay until you delete them. "
            "`odradek standby saved` lists them all; run it for each standby too"
        )
        notes += [f"  {place}" for place in sorted(places)[:FILES_SHOWN_MAX]]
    return notes
