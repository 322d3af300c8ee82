"""A transactional producer that is its own coordinator, so that a transaction stays open across any events and has a known outcome."""

from __future__ import annotations

from dataclasses import dataclass

from odradek.base.error_codes import ErrorCode
from odradek.protocol.messages import write_txn_markers as markers
from tests.simulator.checkers.record_ledger import RecordLedger
from tests.simulator.clients.client import NoResponse
from tests.simulator.durability.cluster import Cluster
from tests.simulator.durability.writer import Transaction, Writer

PRODUCERS_COUNT = 3
ABORT_RATIO = 0.5


@dataclass(slots=True)
class _Producer:
    ledger: RecordLedger
    producer_id: int
    epoch: int = 0
    open: Transaction | None = None


class Transactions:
    """A few producers for each partition. An unclean election can lose a marker, so topics that allow one get none."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._rng = cluster.scene.rng_for("transactions")
        self._writer = Writer(cluster, "transactional")
        self._client = cluster.client("coordinator")
        ledgers = [ledger for ledger in cluster.ledgers if not ledger.rules.allows_unclean]
        self._producers = [_Producer(ledger, producer_id) for ledger in ledgers for producer_id in range(PRODUCERS_COUNT)]

    async def step(self) -> None:
        """Let about half of the producers open a transaction or end their open one."""
        self._writer.disconnect()
        for producer in self._producers:
            if self._rng.random() < 0.5:
                continue
            if producer.open is not None:
                await self._end(producer)
                continue
            producer.open = Transaction(producer.producer_id, producer.epoch, is_aborted=self._rng.random() < ABORT_RATIO)
            await self._writer.write(producer.ledger, producer.open)

    async def end_all(self) -> None:
        """Raises NoResponse if a transaction is still open."""
        for producer in self._producers:
            if producer.open is not None:
                await self._end(producer)
            if producer.open is not None:
                raise NoResponse(f"{producer.ledger} accepts no transaction marker")

    async def _end(self, producer: _Producer) -> None:
        ledger = producer.ledger
        leader = self._cluster.registration(ledger).leader
        if leader < 0:
            return
        # The marker has its own epoch, which fences a delayed batch. The next transaction's epoch fences a delayed marker.
        marker = markers.WritableTxnMarker(
            producer_id=producer.producer_id,
            producer_epoch=producer.epoch + 1,
            transaction_result=not producer.open.is_aborted,
            topics=[markers.WritableTxnMarkerTopic(ledger.topic, [ledger.index])],
        )
        try:
            response = await self._client.ask_node(leader, markers.WriteTxnMarkersRequest([marker]), markers.WriteTxnMarkersResponse, 1)
        except NoResponse:
            return
        code = ErrorCode(response.markers[0].topics[0].partitions[0].error_code)
        self._cluster.scene.note("coordinator", f"marker to {ledger}", {"transaction": producer.open, "error": code.name})
        if code is ErrorCode.NONE:
            self._cluster.scene.count("transactions")
            producer.open = None
            producer.epoch += 2
