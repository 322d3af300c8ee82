"""A mirror between two clusters, for the tests of this room."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress

from odradek.mirror.core.clusters import MirroredCluster
from odradek.mirror.core.flow import Flow
from odradek.mirror.core.topic_names import Naming
from odradek.mirror.running import FlowRun
from odradek.testing import Kafka

# For a busy machine.
WAIT_S = 60.0
Clusters = tuple[Kafka, Kafka]
SMALL = {"transaction.state.log.num.partitions": 1, "offsets.topic.num.partitions": 1, "group.initial.rebalance.delay.ms": 0}


def flow(clusters: Clusters) -> Flow:
    """From the first to the second."""
    east, west = (
        MirroredCluster(alias, {"bootstrap.servers": one.bootstrap}) for alias, one in zip(("east", "west"), clusters, strict=True)
    )
    return Flow(source=east, target=west, naming=Naming("east", "west"), refresh_interval_ms=100)


@asynccontextmanager
async def mirroring(flow: Flow) -> AsyncIterator[FlowRun]:
    """A mirror beside the block; it ends without warning."""
    run = FlowRun(flow)
    task = asyncio.create_task(run.run())
    try:
        yield run
    finally:
        task.cancel()
        with suppress(asyncio.CancelledError):
            await task
