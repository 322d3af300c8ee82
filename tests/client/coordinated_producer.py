"""A transactional producer of the client and the broker's own coordinator, without sockets or time between them."""

from __future__ import annotations

from types import SimpleNamespace
from typing import Any

from odradek.base.error_codes import ErrorCode
from odradek.base.identifiers import TopicPartition
from odradek.client.connection.core.keyed_call import Call, K, Outcomes, V
from odradek.client.consumer.core.group_membership import GroupMembership
from odradek.client.producer.core.accumulator import Accumulator
from odradek.client.producer.core.pending_batch import RECORD_OVERHEAD_MAX
from odradek.client.producer.core.producer_calls import GroupOffsets
from odradek.client.producer.limits import limits_of
from odradek.client.producer.transactions import ProducerIdentity
from odradek.config.client.load import load_client_settings
from odradek.config.client.producer_settings import PRODUCER_SETTINGS
from odradek.protocol.message import Message
from odradek.protocol.messages.add_offsets_to_txn import AddOffsetsToTxnRequest, AddOffsetsToTxnResponse
from odradek.protocol.messages.add_partitions_to_txn import (
    AddPartitionsToTxnPartitionResult,
    AddPartitionsToTxnRequest,
    AddPartitionsToTxnResponse,
    AddPartitionsToTxnTopicResult,
)
from odradek.protocol.messages.end_txn import EndTxnRequest, EndTxnResponse
from odradek.protocol.messages.init_producer_id import InitProducerIdRequest, InitProducerIdResponse
from odradek.protocol.messages.txn_offset_commit import (
    TxnOffsetCommitRequest,
    TxnOffsetCommitResponse,
    TxnOffsetCommitResponsePartition,
    TxnOffsetCommitResponseTopic,
)
from tests.coordinator.transaction.transaction_scenario import ID, Producer, TransactionScenario

ORDERS = TopicPartition("orders", 0)
_OFFSETS = ("__consumer_offsets", 0)


class CoordinatedProducer:
    """`refusals` holds by API what brokers say instead of the coordinator of the scenario."""

    def __init__(self, version: int) -> None:
        """`version` is that of the cluster's transactions."""
        self.scenario = TransactionScenario(version=version)
        self.refusals: dict[str, ErrorCode] = {}
        self.asked: list[str] = []
        self._version = version
        self._accumulator = Accumulator(limits_of(load_client_settings(PRODUCER_SETTINGS, {"bootstrap.servers": "127.0.0.1:1"})))
        sender: Any = SimpleNamespace(wake=lambda: None)
        requester: Any = SimpleNamespace(ask=self._ask, pool=SimpleNamespace(to_any=self._connection))
        self.identity = ProducerIdentity(requester, self._accumulator, sender, transactional_id=ID, timeout_ms=60_000, wait_s=1)

    async def begin(self) -> None:
        """Become the producer of the name, and begin a transaction."""
        await self.identity.begin_transactional()
        self.identity.begin()

    async def send(self) -> None:
        """Write a record; raises what its user hears."""
        self.identity.check_may_send()
        intake = self._accumulator.intake
        batch, _ = intake.append(intake.queue_of(ORDERS), lambda: 0, 0, None, b"tea", (), RECORD_OVERHEAD_MAX + 3)
        if self._version < 2:
            self.identity._allowed([ORDERS])
            while (announcing := self.identity._announcing) is not None:
                await announcing
        for sent in self._accumulator.drain([ORDERS], 1_000):
            code = self._join((sent.producer_id, sent.producer_epoch), (ORDERS.topic, ORDERS.partition), "Produce")
            if code is ErrorCode.NONE:
                self._accumulator.written(sent, 0, -1)
            else:
                self._accumulator.refused(sent, code, None, 1_000, 0)
        if batch.error is not None:
            raise batch.error

    async def send_offsets(self) -> None:
        await self.identity.commit_offsets({"readers": GroupOffsets(GroupMembership("readers"), {ORDERS: 1})})

    async def commit(self) -> None:
        await self.identity.end(is_committed=True)

    async def abort(self) -> None:
        await self.identity.end(is_committed=False)

    # The cluster

    async def _connection(self, timeout_s: float) -> SimpleNamespace:
        return SimpleNamespace(level_of=lambda feature: self._version)

    async def _ask(self, call: Call[K, V], keys: list[K], *_: object, **_options: object) -> Outcomes[K, V]:
        """As `Requester.ask`; between two attempts the markers are written."""
        while True:
            (ask,) = call.asks(keys)
            found = call.read(1, ask, self._response(ask.request))
            if found.done or found.refused:
                return Outcomes(found.done, found.refused)
            self.scenario.write_markers()

    def _response(self, request: Message) -> Message:
        api = request.NAME.removesuffix("Request")
        self.asked.append(api)
        match request:
            case InitProducerIdRequest():
                code, (producer_id, epoch) = self.scenario.init(known=(request.producer_id, request.producer_epoch))
                return InitProducerIdResponse(error_code=code, producer_id=producer_id, producer_epoch=epoch)
            case EndTxnRequest() if api in self.refusals:
                return EndTxnResponse(error_code=self.refusals[api])
            case EndTxnRequest():
                producer = (request.producer_id, request.producer_epoch)
                code, (producer_id, epoch) = self.scenario.end(producer, is_commit=request.committed, client_version=self._version)
                return EndTxnResponse(error_code=code, producer_id=producer_id, producer_epoch=epoch)
            case AddPartitionsToTxnRequest():
                producer = (request.v3_and_below_producer_id, request.v3_and_below_producer_epoch)
                results = [AddPartitionsToTxnPartitionResult(0, self.scenario.add(producer, (ORDERS.topic, ORDERS.partition)))]
                return AddPartitionsToTxnResponse(results_by_topic_v3_and_below=[AddPartitionsToTxnTopicResult(ORDERS.topic, results)])
            case AddOffsetsToTxnRequest():
                return AddOffsetsToTxnResponse(error_code=self.scenario.add((request.producer_id, request.producer_epoch), _OFFSETS))
            case TxnOffsetCommitRequest():
                code = self._join((request.producer_id, request.producer_epoch), _OFFSETS, api)
                parts = [TxnOffsetCommitResponsePartition(ORDERS.partition, code)]
                return TxnOffsetCommitResponse(topics=[TxnOffsetCommitResponseTopic(ORDERS.topic, partitions=parts)])
        raise AssertionError(request.NAME)

    def _join(self, producer: Producer, partition: tuple[str, int], api: str) -> ErrorCode:
        """What the leader of a partition says after it has asked the coordinator."""
        if api in self.refusals:
            return self.refusals[api]
        if self._version < 2:
            code = self.scenario.verify(ID, producer, partition)
        else:
            while (code := self.scenario.add(producer, partition, client_version=2)) is ErrorCode.CONCURRENT_TRANSACTIONS:
                self.scenario.write_markers()
        return ErrorCode.INVALID_PRODUCER_EPOCH if code is ErrorCode.PRODUCER_FENCED else code
