"""Share consumers that accept, release and reject records, outlast their locks, crash, and sometimes follow outdated metadata."""

from __future__ import annotations

import asyncio
from contextlib import suppress

from odradek.base.identifiers import Uuid
from odradek.protocol.messages import share_acknowledge, share_fetch
from odradek.records.batch import decode_records, iterate_batches
from tests.simulator.checkers.history import BrokenPromise
from tests.simulator.checkers.share_history import ACCEPT, REJECT, RELEASE, Delivery, ShareHistory
from tests.simulator.clients.client import NoResponse, SimulatedClient
from tests.simulator.cluster_scene import ClusterScene
from tests.simulator.machine.node import SimulatedNode

GROUP = "workers"
TOPIC = "jobs"
LOCK_MS = 2_000
# Timers are not exact to the millisecond.
LOCK_MARGIN_MS = 50
VERSION = 2


class ShareConsumer:
    """Consumes one partition, with a new member id and session after each failure."""

    def __init__(self, scene: ClusterScene, name: str, topic_id: Uuid, partition: int, history: ShareHistory) -> None:
        self._scene = scene
        self._name = name
        self._topic_id = topic_id
        self._partition = partition
        self._history = history
        self._rng = scene.rng_for(name)
        self._member = name
        self._epoch = 0

    def _now_ms(self) -> int:
        return self._scene.around.clock.monotonic_ms()

    async def run(self) -> None:
        """Consume until cancelled."""
        scene, around = self._scene, self._scene.around
        for life in range(1 << 30):
            await asyncio.sleep(self._rng.uniform(0.02, 0.3))
            image = self._rng.choice(scene.nodes).image
            registration = None if image is None else image.topics.partition(TOPIC, self._partition)
            if registration is None or registration.leader < 0:
                continue
            node = scene.nodes[registration.leader - 1]
            client = SimulatedClient(around.loop, around.network.host(self._name), node.address)
            self._member, self._epoch = f"{self._name}/{life}", 0
            try:
                with suppress(NoResponse):
                    await self._consume(client, node)
            finally:
                client.close()

    def _leadership(self, node: SimulatedNode) -> tuple[str, int, int]:
        registration = None if node.image is None else node.image.topics.partition(TOPIC, self._partition)
        return node.name, node.lives_count, -1 if registration is None else registration.leader_epoch

    async def _consume(self, client: SimulatedClient, node: SimulatedNode) -> None:
        rng, scene = self._rng, self._scene
        held: dict[int, Delivery] = {}
        while True:
            if held and not scene.is_over and rng.random() < 0.06:
                scene.note(self._name, "crashes", {"holding": len(held)})
                scene.counts["consumer crashes"] = scene.counts.get("consumer crashes", 0) + 1
                if rng.random() < 0.5:
                    client.vanish()
                return
            if held:
                await asyncio.sleep(LOCK_MS / 800 if not scene.is_over and rng.random() < 0.04 else rng.uniform(0, 0.4))
            for offset, delivery in held.items():
                delivery.acknowledge_type = self._verdict(offset)
            if held and rng.random() < 0.5:
                await self._acknowledge(client, node, held)
                held = {}
            held = await self._fetch(client, node, held)

    def _verdict(self, offset: int) -> int:
        if offset % 17 == 3:
            return RELEASE
        if offset % 19 == 5:
            return REJECT
        return RELEASE if self._rng.random() < 0.1 else ACCEPT

    def _next_epoch(self) -> int:
        self._epoch += 1
        return self._epoch - 1

    async def _acknowledge(self, client: SimulatedClient, node: SimulatedNode, held: dict[int, Delivery]) -> None:
        batches = [share_acknowledge.AcknowledgementBatch(offset, offset, [it.acknowledge_type or 0]) for offset, it in held.items()]
        topic = share_acknowledge.AcknowledgeTopic(self._topic_id, [share_acknowledge.AcknowledgePartition(self._partition, batches)])
        request = share_acknowledge.ShareAcknowledgeRequest(GROUP, self._member, self._next_epoch(), topics=[topic])
        sent_ms = self._now_ms()
        response = await client.request(request, share_acknowledge.ShareAcknowledgeResponse, VERSION)
        if response.error_code:
            raise NoResponse(str(response.error_code))
        self._on_acknowledged(node, held, sent_ms, response.responses[0].partitions[0].error_code)

    def _on_acknowledged(self, node: SimulatedNode, held: dict[int, Delivery], sent_ms: int, error: int) -> None:
        leadership = self._leadership(node)
        self._scene.note(
            self._name, "acknowledged", {"error": error, "types": {offset: it.acknowledge_type for offset, it in held.items()}}
        )
        for delivery in held.values():
            if leadership == delivery.leadership:
                delivery.held_until_ms = min(sent_ms, delivery.sent_ms + LOCK_MS - LOCK_MARGIN_MS)
            if not error:
                delivery.confirmed_ms, delivery.confirmed_epoch = self._now_ms(), max(leadership[2], delivery.leadership[2])

    async def _fetch(self, client: SimulatedClient, node: SimulatedNode, held: dict[int, Delivery]) -> dict[int, Delivery]:
        rng = self._rng
        batches = [share_fetch.AcknowledgementBatch(offset, offset, [it.acknowledge_type or 0]) for offset, it in held.items()]
        request = share_fetch.ShareFetchRequest(
            GROUP,
            self._member,
            self._next_epoch(),
            max_wait_ms=400,
            min_bytes=1,
            max_records=rng.choice((1, 5, 40)),
            batch_size=rng.choice((2, 100)),
            share_acquire_mode=rng.randrange(2),
            topics=[share_fetch.FetchTopic(self._topic_id, [share_fetch.FetchPartition(self._partition, batches)])],
        )
        leadership, sent_ms = self._leadership(node), self._now_ms()
        response = await client.request(request, share_fetch.ShareFetchResponse, VERSION)
        if response.error_code:
            raise NoResponse(str(response.error_code))
        if not response.responses:
            return {}
        (partition,) = response.responses[0].partitions
        if held:
            self._on_acknowledged(node, held, sent_ms, partition.acknowledge_error_code)
        if partition.error_code:
            raise NoResponse(str(partition.error_code))
        data = bytes(partition.records or b"")
        values = {record.offset: record.value for position, _ in iterate_batches(data) for record in decode_records(data, position)}
        acquired = {}
        for it in partition.acquired_records:
            self._scene.note(
                self._name, "acquired", {"node": node.name, "offsets": (it.first_offset, it.last_offset), "count": it.delivery_count}
            )
            for offset in range(it.first_offset, it.last_offset + 1):
                position = (self._partition, offset)
                if offset not in values or self._history.produced.get(position, values[offset]) != values[offset]:
                    raise BrokenPromise("acquired records are in the response", f"{position} is {values.get(offset)!r}")
                acquired[offset] = Delivery(
                    member=self._member, count=it.delivery_count, leadership=leadership, sent_ms=sent_ms, received_ms=self._now_ms()
                )
                self._history.deliveries[position].append(acquired[offset])
        return acquired
