"""Decides where a new view with whole transactions starts to read its transaction topic. It need not count the earlier transactions."""

from __future__ import annotations

from typing import Final

from odradek.client import TopicPartition
from odradek.client.consumer.newest_records import newest_records
from odradek.sql.engines.views.plan import TransactionLog
from odradek.sql.runtime.server.cluster import Cluster

# The topic is read from this long before the view's history ends, because an END record can be slightly older than its events.
_OVERLAP_MS: Final = 5_000


async def transaction_start(cluster: Cluster, group: str, log: TransactionLog) -> dict[TopicPartition, int]:
    """The newest record is always read, because it shows that earlier snapshots have ended. Raises ClientError and TimeoutError."""
    if TopicPartition(log.topic, 0) in await cluster.committed_offsets(group):
        return {}
    ends = await cluster.end_offsets(await cluster.partitions([log.topic]))
    if not ends:
        return {}
    times_ms = [record.timestamp_ms async for record in newest_records(cluster.admin, [log.topic], cluster.timeout_s)]
    from_ms = min(log.history_ms, max(times_ms, default=0)) - _OVERLAP_MS
    found = (await cluster.admin.offsets_at(list(ends), max(from_ms, 0), timeout_s=cluster.timeout_s)).all()
    starts = {partition: end if found[partition] < 0 else min(end, found[partition]) for partition, end in ends.items()}
    return {partition: offset for partition, offset in starts.items() if offset > 0}
