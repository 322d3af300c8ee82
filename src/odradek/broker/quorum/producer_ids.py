"""Producer ids for idempotent producers, taken from blocks that the controller allocates (KIP-730; `RPCProducerIdManager`).

Ids are assigned from memory. The first request that finds the block exhausted fetches the next one, and concurrent requests wait for it.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import cast

from odradek.broker.quorum.controller_channel import ControllerDoor
from odradek.protocol.messages.allocate_producer_ids import AllocateProducerIdsRequest, AllocateProducerIdsResponse


class ProducerIdSource:
    """Assigns unique producer ids."""

    __slots__ = ("_broker_epoch", "_controller", "_end", "_fetching", "_next", "_node_id", "_substitute")

    def __init__(self, controller: ControllerDoor, node_id: int, broker_epoch: Callable[[], int]) -> None:
        self._controller = controller
        self._node_id = node_id
        self._broker_epoch = broker_epoch
        self._next = 0
        self._end = 0
        self._fetching: asyncio.Lock | None = None
        self._substitute: Callable[[], int] | None = None

    def substitute(self, source: Callable[[], int] | None) -> None:
        """Take the ids from `source` while the cluster is read-only, or from a new block again if it is None.

        A standby's own blocks would overlap its primary's, and a block from before a promotion belongs to the earlier history.
        """
        self._substitute = source
        self._next = self._end

    async def next_id(self) -> int:
        """Return a producer id that is unique in the cluster.

        Raises:
            RequestRefused: the controller cannot allocate a block now.
        """
        if self._substitute is not None:
            return self._substitute()
        while self._next == self._end:
            if self._fetching is None:
                self._fetching = asyncio.Lock()
            async with self._fetching:
                if self._next == self._end:
                    await self._fetch_block()
        producer_id = self._next
        self._next += 1
        return producer_id

    async def _fetch_block(self) -> None:
        request = AllocateProducerIdsRequest(broker_id=self._node_id, broker_epoch=self._broker_epoch())
        response = cast(AllocateProducerIdsResponse, await self._controller.decide(request, 0))
        self._next = response.producer_id_start
        self._end = response.producer_id_start + response.producer_id_len
