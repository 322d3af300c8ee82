"""A view's topic has every change since its last compaction, but a new reader needs only the current rows.

The server that publishes a circuit view knows that its topic, up to some offsets, has exactly the rows of a snapshot. For ten rows and a
topic that ends at 500,000, the reader encodes those rows as the publisher did, treats them as the offsets 0 to 9, and continues at 500,000.
"""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from typing import Final, NamedTuple

from odradek.base.errors import OdradekError
from odradek.client import ConsumerRecord, TopicPartition
from odradek.client.consumer.partition_reader import PartitionReader
from odradek.sql.engines.columnar.differences import difference
from odradek.sql.language.catalog.model import Source
from odradek.sql.runtime.circuits.threads import Cancellation
from odradek.sql.runtime.circuits.view_records import RecordEncoder, Records, Spool
from odradek.sql.runtime.followed.change_feed import HistoryLimit
from odradek.sql.runtime.running.circuit_runner import CircuitRunner
from odradek.sql.runtime.running.persistent import PersistentQueries
from odradek.sql.runtime.server.services import Services

# The brokers write a transaction's markers after they have confirmed its commit.
_MARKER_WAITS_S: Final = (0.0, 0.01, 0.05, 0.2, 1.0)


class PublishedRows(NamedTuple):
    """The records replace those before `ends`. They are the rows of a commit only together with the records up to `floor`."""

    pages: Iterator[list[ConsumerRecord]]
    ends: tuple[int, ...]
    floor: tuple[int, ...]


async def published_rows(
    services: Services, queries: PersistentQueries, view: Source, topic_id: str, partitions: Sequence[TopicPartition], limit: HistoryLimit
) -> PublishedRows | None:
    """Return None if this server does not publish the view, or if the topic is within `limit`. Raises ClientError."""
    query = services.state.catalog.materializing(view.name)
    runner = None if query is None else queries.runners.get(query.id)
    if not isinstance(runner, CircuitRunner) or not runner.publication.is_elected:
        return None
    output, deployment = runner.view_output, runner.deployment
    published, shape = output.published, output.shape
    # A publisher has a shape once it has compared the mark with the topic.
    if published is None or shape is None or output.omitted:
        return None
    snapshot, ends = published.snapshot, tuple(published.mark.ends)
    if (published.mark.topic, published.mark.topic_id, len(ends)) != (view.topic, topic_id, len(partitions)):
        return None
    if not limit.is_exceeded(sum(ends), sum(block.live_count for block in snapshot.blocks)):
        return None
    formats = services.formats_of(services.access.owner(deployment.record.owner), deployment.application_id)
    plan, sink, cancellation = output.view.plan, output.view.sink, Cancellation()

    def encode() -> Records:
        return RecordEncoder(plan, sink, formats, lambda failure: None).changes(difference(None, snapshot), shape, cancellation)

    try:
        records = await asyncio.to_thread(encode)
    except OdradekError:
        # The topic has the same rows.
        return None
    finally:
        cancellation.cancel()
    if records.omitted or not await become_stable(services, partitions, ends):
        return None
    return PublishedRows(pages_of(view.topic, records.spools), ends, ends)


async def stable_ends(services: Services, partitions: Sequence[TopicPartition]) -> tuple[int, ...]:
    """The current last stable offsets. Raises ClientError."""
    ends = await PartitionReader(services.cluster.admin.requester, services.cluster.timeout_s).ends(partitions)
    return tuple(ends[partition] for partition in partitions)


async def become_stable(services: Services, partitions: Sequence[TopicPartition], offsets: Sequence[int]) -> bool:
    """Whether the last stable offsets reach these within about a second. Raises ClientError."""
    for wait_s in _MARKER_WAITS_S:
        await asyncio.sleep(wait_s)
        ends = await stable_ends(services, partitions)
        if all(end >= offset for end, offset in zip(ends, offsets, strict=True)):
            return True
    return False


def pages_of(topic: str, spools: Iterable[Spool]) -> Iterator[list[ConsumerRecord]]:
    next_offsets = Counter[int]()
    for spool in spools:
        for encoded in spool.pages():
            page = []
            for key, value, partition in encoded:
                page.append(ConsumerRecord(topic, partition, next_offsets[partition], 0, key, value))
                next_offsets[partition] += 1
            yield page
