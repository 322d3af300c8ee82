"""Answers the fences of a view with whole transactions. Committed offsets cover the reader tasks of all servers."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from typing import Final, final

from odradek.base.backoff import Backoff
from odradek.changes.commits.fence import Fence
from odradek.changes.readability import is_in_commit_order
from odradek.client import ClientError, TopicPartition
from odradek.services.upstream.source_watch import has_unsettled_topic
from odradek.sql.engines.views.exchange import TOPIC
from odradek.sql.engines.views.plan import ReadStep, ViewPlan
from odradek.sql.runtime.databases.source_catalogs import SourceCatalogs
from odradek.sql.runtime.server.cluster import Cluster

_POLL_S: Final = Backoff(0.05, 1.0)


def read_columns(plan: ViewPlan, topic: str) -> frozenset[str]:
    """The upper-case names of the columns that a view reads from a topic."""
    reads = [step for step in plan.steps if isinstance(step, ReadStep) and step.source.topic == topic]
    return frozenset(column.name.upper() for step in reads for column in step.columns)


@final
class ViewFences:
    def __init__(self, cluster: Cluster, catalogs: SourceCatalogs, application_id: str, plan: ViewPlan) -> None:
        assert plan.transactions is not None, "only such a view has fences"
        self._plan = plan
        self._cluster, self._group, self._log = cluster, application_id, plan.transactions
        self._catalogs = catalogs
        self._loop = asyncio.get_running_loop()
        self._requests: asyncio.Queue[Fence] = asyncio.Queue()

    def request(self, fence: Fence) -> None:
        self._loop.call_soon_threadsafe(self._requests.put_nowait, fence)

    async def run(self) -> None:
        while True:
            fence, delay_s = await self._requests.get(), 0.0
            # A second request comes from a restarted task, which has forgotten the first.
            while fence.ends is None and self._requests.empty():
                await asyncio.sleep(delay_s)
                delay_s = _POLL_S.after(delay_s)
                try:
                    await self._attempt(fence)
                except (ClientError, TimeoutError) as error:
                    fence.obstacle = f"a request to Kafka, which has failed: {str(error) or 'timed out':.200}"

    async def _attempt(self, fence: Fence) -> None:
        log = self._log
        if await self._has_unsettled_table():
            fence.obstacle = "the connector to finish a snapshot or a repair"
            return
        fence.obstacle = ""
        sources = [*log.collections, log.topic]
        await self._read_to_end(sources)
        # Meanwhile, compaction may have replaced some of those records with newer ones.
        ends = await self._read_to_end(sources)
        await self._read_to_end([f"{self._group}-{TOPIC}"])
        fence.ends = ends

    async def _has_unsettled_table(self) -> bool:
        log = self._log
        catalog = self._catalogs.with_transaction_topic(log.topic)
        if catalog is not None:
            await catalog.catch_up()
        if catalog is None or catalog.published.progress is None:
            return await has_unsettled_topic(self._cluster.admin, log.topic, log.collections)
        tables = log.collections.items()
        return not all(is_in_commit_order(catalog.table(collection), read_columns(self._plan, topic)) for topic, collection in tables)

    async def _read_to_end(self, topics: Sequence[str]) -> dict[TopicPartition, int]:
        cluster, delay_s = self._cluster, 0.0
        ends = await cluster.end_offsets(await cluster.partitions(topics))
        while True:
            starts, committed = await cluster.start_offsets(ends), await cluster.committed_offsets(self._group)
            if all(max(committed.get(partition, 0), starts[partition]) >= end for partition, end in ends.items()):
                return ends
            await asyncio.sleep(delay_s := _POLL_S.after(delay_s))
