"""A turn that is ended by hand, over partitions of a node without sockets."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from concurrent.futures import Executor

from odradek.broker.produce.append_turn import AppendTurn
from odradek.broker.replicas.large_writes import LargeWrites
from odradek.net.turn import Turn
from odradek.records.header import parse_header
from tests.broker.small_node import SmallNode, batch_of

TOPICS = ("orders", "prices", "visits")
SMALL = batch_of(b"value")


def in_a_turn(work: Callable[[SmallNode, Turn, AppendTurn], None], threads: Executor | None = None, *, is_disk_busy: bool = True) -> None:
    """Do `work` with a node that has `TOPICS`, of one partition each. Large writes are left to `threads` while the disk is busy."""

    async def scenario() -> None:
        loop = asyncio.get_running_loop()
        node = SmallNode()
        for topic in TOPICS:
            node.create_topic(topic)
        turn = Turn(loop.call_soon)
        node.write_with(threads)
        large_writes = None if threads is None else LargeWrites(loop, lambda: is_disk_busy)
        work(node, turn, AppendTurn(turn, node.purgatory, node.clock, large_writes))

    asyncio.run(scenario())


def stage(node: SmallNode, appends: AppendTurn, topic: str, batch: bytes = SMALL) -> None:
    partition = node.partition(topic)
    partition.log.tail.stage(batch, 0, parse_header(batch, 0), partition.leader_epoch, node.clock.now_ms())
    appends.add_partition(partition)
