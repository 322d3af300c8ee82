"""Finds tiered partitions whose first records cannot be read, although the remote log metadata lists them.

After a restore, the metadata is that of the backup, while retention has since deleted the oldest segments from the store. The broker
cannot tell this from a store that has lost them or is misconfigured, so it keeps the log start, and the operator decides.
"""

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from typing import Final

from odradek.base.error_codes import ErrorCode
from odradek.base.identifiers import EARLIEST_TIMESTAMP, TopicPartition
from odradek.base.name_lists import abbreviated
from odradek.cli.problems import CommandFailed
from odradek.client.admin.admin_client import AdminClient
from odradek.client.connection.requester import Deadline
from odradek.client.consumer.core.fetch_calls import FetchBatches, IsolationLevel, RememberedLeaders
from odradek.client.errors import BrokerError, ClientError

# Each probe downloads a part of a segment.
PROBES_MAX: Final = 100
# A broker rejects remote reads when too many are waiting.
_CONCURRENT_PROBES_MAX: Final = 8
_PROBE_S_MAX: Final = 5.0
_NAMED_MAX: Final = 5


async def unreadable_starts(admin: AdminClient, local_starts: Mapping[TopicPartition, int], timeout_s: float) -> list[CommandFailed]:
    """Fetch the first record of partitions that start in the remote store. Every topic is probed before any gets a second probe."""
    starts = (await admin.offsets_at(list(local_starts), EARLIEST_TIMESTAMP, timeout_s=timeout_s)).done if local_starts else {}
    remote = [partition for partition, start in starts.items() if start < local_starts[partition]]
    probed = sorted(remote, key=lambda partition: (partition.partition, partition.topic))[:PROBES_MAX]
    slots = asyncio.Semaphore(_CONCURRENT_PROBES_MAX)

    async def fails(partition: TopicPartition) -> bool:
        call = FetchBatches({partition: starts[partition]}, RememberedLeaders(), IsolationLevel.READ_UNCOMMITTED, partition_bytes_max=1)
        async with slots:
            try:
                (await admin.requester.ask(call, [partition], Deadline.after(min(timeout_s, _PROBE_S_MAX)))).single()
            except ClientError as error:
                # A slow store, a missing ACL or a log start that has just moved says nothing about the segment.
                return isinstance(error, BrokerError) and error.code == ErrorCode.UNKNOWN_SERVER_ERROR
        return False

    results = await asyncio.gather(*map(fails, probed))
    failed = sorted(partition for partition, has_failed in zip(probed, results, strict=True) if has_failed)
    if not failed:
        return []
    named = abbreviated([f"{partition} at offset {starts[partition]}" for partition in failed], _NAMED_MAX)
    return [
        CommandFailed(
            f"the first records of {named} cannot be read from the remote store",
            why="the store is failing, or the cluster was restored from a backup that lists segments which have since been deleted",
            help_line="`odradek tier check` lists the missing segments; discard them with `odradek topic truncate TOPIC:P --before OFFSET`",
        )
    ]
