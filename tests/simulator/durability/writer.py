"""A producer of keyed records and tombstones. It uses `acks=all`, never retries, and enters every record into the ledger."""

from __future__ import annotations

import asyncio
from typing import NamedTuple

from odradek.base.error_codes import ErrorCode
from odradek.protocol.messages.produce import PartitionProduceData, ProduceRequest, ProduceResponse, TopicProduceData
from odradek.records.builder import encode_batch
from odradek.records.record import Record
from tests.simulator.checkers.record_ledger import RecordLedger, Write
from tests.simulator.clients.client import NoResponse
from tests.simulator.durability.cluster import Cluster

PRODUCE_VERSION = 9
TIMEOUT_MS = 300
RECORDS_MAX = 4
PADDING_BYTES = 150
REUSED_KEYS_COUNT = 4
KEY_TURNOVER_MS = 1_000
REUSED_KEY_RATIO = 0.7
TOMBSTONE_RATIO = 0.15


class Transaction(NamedTuple):
    """A transaction of one batch. Its outcome is drawn in advance."""

    producer_id: int
    epoch: int
    is_aborted: bool


class Writer:
    """One producer with one request in flight."""

    def __init__(self, cluster: Cluster, name: str) -> None:
        self._cluster = cluster
        self._name = name
        self._rng = cluster.scene.rng_for(name)
        self._client = cluster.client(name)
        self._written_count = 0

    async def run(self, pause_ms_max: int) -> None:
        """Write to random partitions until the scene is over."""
        while not self._cluster.scene.is_over:
            await self.write(self._rng.choice(self._cluster.ledgers))
            await asyncio.sleep(self._rng.randint(1, pause_ms_max) / 1000)

    def disconnect(self) -> None:
        """Close all connections, so that the next write does not fail on one to a node that has restarted."""
        self._client.close()

    async def write(self, ledger: RecordLedger, transaction: Transaction | None = None) -> bool:
        """Send one batch to a broker that considers itself the leader, which may be a deposed one; returns whether it was acknowledged."""
        scene = self._cluster.scene
        leaders = self._self_declared_leaders(ledger)
        if not leaders:
            return False
        node_id, leader_epoch = self._rng.choice(leaders)
        writes = [self._draw_write(leader_epoch) for _ in range(self._rng.randint(1, RECORDS_MAX))]
        for write in writes:
            write.is_aborted = transaction is not None and transaction.is_aborted
            ledger.send(write)
        batch = _batch_of(writes, transaction)
        topic = TopicProduceData(name=ledger.topic, partition_data=[PartitionProduceData(index=ledger.index, records=batch)])
        request = ProduceRequest(acks=-1, timeout_ms=TIMEOUT_MS, topic_data=[topic])
        request.transactional_id = None if transaction is None else self._name
        try:
            response = await self._client.ask_node(node_id, request, ProduceResponse, PRODUCE_VERSION)
        except NoResponse:
            return False
        result = response.responses[0].partition_responses[0]
        code = ErrorCode(result.error_code)
        scene.note(
            self._name, f"produce to {ledger}", {"node": node_id, "error": code.name, "offset": result.base_offset, "n": len(writes)}
        )
        if code is not ErrorCode.NONE:
            return False
        for offset, write in enumerate(writes, result.base_offset):
            ledger.acknowledge(write, offset)
        scene.count("acknowledged", len(writes))
        return True

    def _self_declared_leaders(self, ledger: RecordLedger) -> list[tuple[int, int]]:
        """The node id and leader epoch of each broker that leads the partition according to its own metadata."""
        found = []
        for broker in self._cluster.brokers:
            image = broker.node.image if broker.is_ready else None
            partition = None if image is None else image.topics.partition(ledger.topic, ledger.index)
            if partition is not None and partition.leader == broker.node_id:
                found.append((broker.node_id, partition.leader_epoch))
        return found

    def _draw_key_number(self) -> int:
        """With `retires_keys`, the keys in use change over time. A later write would otherwise repair a key that a replica has wrong."""
        first = self._cluster.scene.now_ms // KEY_TURNOVER_MS if self._cluster.plan.retires_keys else 0
        return first + self._rng.randrange(REUSED_KEYS_COUNT)

    def _draw_write(self, leader_epoch: int) -> Write:
        rng = self._rng
        self._written_count += 1
        unique = f"{self._name}/{self._written_count}".encode()
        key = b"key %d" % self._draw_key_number() if rng.random() < REUSED_KEY_RATIO else unique
        value = None if rng.random() < TOMBSTONE_RATIO else unique + bytes(PADDING_BYTES)
        return Write(key, value, self._cluster.scene.now_ms, leader_epoch)


def _batch_of(writes: list[Write], transaction: Transaction | None) -> bytes:
    records = [Record(timestamp=write.sent_ms, key=write.key, value=write.value) for write in writes]
    if transaction is None:
        return encode_batch(records)
    return encode_batch(
        records, producer_id=transaction.producer_id, producer_epoch=transaction.epoch, base_sequence=0, is_transactional=True
    )
