"""Requests of a producer beside its batches: an identity, and what a transaction consists of (`TransactionManager.java`).

The key of each call is the transactional id, whose coordinator is asked; for an identity without transactions it is the id of any broker.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from itertools import groupby
from typing import Final, final

from odradek.base.error_codes import ErrorCode
from odradek.base.identifiers import TopicPartition
from odradek.client.connection.core.cluster import NO_LEADER_EPOCH
from odradek.client.connection.core.keyed_call import AT_COORDINATOR, ApiResult, Ask, Lookup
from odradek.client.connection.core.lookups import CoordinatorKind, CoordinatorLookup, each_broker
from odradek.client.consumer.core.group_membership import GroupMembership
from odradek.client.consumer.core.offsets import OffsetAndMetadata, as_offset
from odradek.client.producer.core.accumulator import Identity
from odradek.protocol.message import Message
from odradek.protocol.messages.add_offsets_to_txn import AddOffsetsToTxnRequest, AddOffsetsToTxnResponse
from odradek.protocol.messages.add_partitions_to_txn import (
    AddPartitionsToTxnRequest,
    AddPartitionsToTxnResponse,
    AddPartitionsToTxnTopic,
)
from odradek.protocol.messages.end_txn import EndTxnRequest, EndTxnResponse
from odradek.protocol.messages.init_producer_id import InitProducerIdRequest, InitProducerIdResponse
from odradek.protocol.messages.txn_offset_commit import (
    TxnOffsetCommitRequest,
    TxnOffsetCommitRequestPartition,
    TxnOffsetCommitRequestTopic,
    TxnOffsetCommitResponse,
)

# Older transactions have their partitions announced; the newer ones (KIP-890) say so in the version of what they send.
ADD_PARTITIONS_BY_CLIENTS_UNTIL: Final = 3
END_WITH_NEW_EPOCH_SINCE: Final = 5
OFFSETS_ANNOUNCED_UNTIL: Final = 4

# The last transaction is still being ended, or another request for this id is.
_RULE: Final = AT_COORDINATOR.also_again(ErrorCode.CONCURRENT_TRANSACTIONS, ErrorCode.REQUEST_TIMED_OUT)
_PARTITIONS_RULE: Final = _RULE.also_again(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION)


@final
class InitPlainProducer:
    """An identity for a producer without transactions, from any broker."""

    def __init__(self) -> None:
        self.lookup: Lookup[int] = each_broker()

    def asks(self, keys: Collection[int]) -> Iterator[Ask[int]]:
        for key in keys:
            yield Ask(InitProducerIdRequest(transactional_id=None, transaction_timeout_ms=-1), InitProducerIdResponse, [key])

    def read(self, node_id: int, ask: Ask[int], response: Message) -> ApiResult[int, Identity]:
        assert isinstance(response, InitProducerIdResponse)
        api_result: ApiResult[int, Identity] = ApiResult()
        if response.error_code == ErrorCode.NONE:
            api_result.done[node_id] = Identity(response.producer_id, response.producer_epoch)
        else:
            api_result.add_error(node_id, response.error_code, None, _RULE)
        return api_result


@final
class InitTransactionalProducer:
    """The identity of a transactional id, in a new epoch: what was open is aborted, and whoever had it before is fenced."""

    def __init__(self, timeout_ms: int, before: Identity) -> None:
        """With an identity from `before`, nobody else can have come in between unnoticed (KIP-360)."""
        self.lookup = CoordinatorLookup(CoordinatorKind.TRANSACTION)
        self._timeout_ms = timeout_ms
        self._before = before

    def asks(self, keys: Collection[str]) -> Iterator[Ask[str]]:
        (key,) = keys
        plain: Ask[str] = Ask(
            InitProducerIdRequest(transactional_id=key, transaction_timeout_ms=self._timeout_ms), InitProducerIdResponse, [key]
        )
        request = InitProducerIdRequest(
            transactional_id=key,
            transaction_timeout_ms=self._timeout_ms,
            producer_id=self._before.producer_id,
            producer_epoch=self._before.epoch,
        )
        yield Ask(request, InitProducerIdResponse, [key], instead=lambda: [plain])

    def read(self, node_id: int, ask: Ask[str], response: Message) -> ApiResult[str, Identity]:
        assert isinstance(response, InitProducerIdResponse)
        (key,) = ask.keys
        api_result: ApiResult[str, Identity] = ApiResult()
        if response.error_code == ErrorCode.NONE:
            api_result.done[key] = Identity(response.producer_id, response.producer_epoch)
        else:
            api_result.add_error(key, response.error_code, None, _RULE)
        return api_result


@final
class AnnouncePartitions:
    """Make partitions part of the open transaction, before the first batch goes there."""

    def __init__(self, identity: Identity, partitions: Collection[TopicPartition]) -> None:
        self.lookup = CoordinatorLookup(CoordinatorKind.TRANSACTION)
        self._identity = identity
        self._partitions = sorted(partitions)

    def asks(self, keys: Collection[str]) -> Iterator[Ask[str]]:
        topics = [
            AddPartitionsToTxnTopic(name=name, partitions=[partition.partition for partition in partitions])
            for name, partitions in groupby(self._partitions, key=lambda partition: partition.topic)
        ]
        for key in keys:
            request = AddPartitionsToTxnRequest(
                v3_and_below_transactional_id=key,
                v3_and_below_producer_id=self._identity.producer_id,
                v3_and_below_producer_epoch=self._identity.epoch,
                v3_and_below_topics=topics,
            )
            yield Ask(request, AddPartitionsToTxnResponse, [key], version_max=ADD_PARTITIONS_BY_CLIENTS_UNTIL)

    def read(self, node_id: int, ask: Ask[str], response: Message) -> ApiResult[str, None]:
        assert isinstance(response, AddPartitionsToTxnResponse)
        (key,) = ask.keys
        api_result: ApiResult[str, None] = ApiResult()
        codes = [one.partition_error_code for topic in response.results_by_topic_v3_and_below for one in topic.results_by_partition]
        # One partition that is refused has the others refused with OPERATION_NOT_ATTEMPTED, which says nothing.
        failed = [code for code in codes if code not in (ErrorCode.NONE, ErrorCode.OPERATION_NOT_ATTEMPTED)]
        api_result.add_outcome(key, failed[0] if failed else ErrorCode.NONE, None, _PARTITIONS_RULE)
        return api_result


@final
class AnnounceOffsets:
    """Make the committed offsets of a group part of the open transaction."""

    def __init__(self, identity: Identity, group_id: str) -> None:
        self.lookup = CoordinatorLookup(CoordinatorKind.TRANSACTION)
        self._identity = identity
        self._group_id = group_id

    def asks(self, keys: Collection[str]) -> Iterator[Ask[str]]:
        for key in keys:
            request = AddOffsetsToTxnRequest(
                transactional_id=key, producer_id=self._identity.producer_id, producer_epoch=self._identity.epoch, group_id=self._group_id
            )
            yield Ask(request, AddOffsetsToTxnResponse, [key])

    def read(self, node_id: int, ask: Ask[str], response: Message) -> ApiResult[str, None]:
        assert isinstance(response, AddOffsetsToTxnResponse)
        api_result: ApiResult[str, None] = ApiResult()
        api_result.add_outcome(ask.keys[0], response.error_code, None, _RULE)
        return api_result


@final
class EndTransaction:
    """Commit or abort; the identity for the next transaction, which is a new one since KIP-890."""

    def __init__(self, identity: Identity, *, is_committed: bool, is_newer: bool) -> None:
        self.lookup = CoordinatorLookup(CoordinatorKind.TRANSACTION)
        self._identity = identity
        self._is_committed = is_committed
        self._is_newer = is_newer

    def asks(self, keys: Collection[str]) -> Iterator[Ask[str]]:
        for key in keys:
            request = EndTxnRequest(
                transactional_id=key,
                producer_id=self._identity.producer_id,
                producer_epoch=self._identity.epoch,
                committed=self._is_committed,
            )
            yield Ask(request, EndTxnResponse, [key], version_max=None if self._is_newer else END_WITH_NEW_EPOCH_SINCE - 1)

    def read(self, node_id: int, ask: Ask[str], response: Message) -> ApiResult[str, Identity]:
        assert isinstance(response, EndTxnResponse)
        (key,) = ask.keys
        api_result: ApiResult[str, Identity] = ApiResult()
        if response.error_code == ErrorCode.NONE:
            is_new = response.producer_id >= 0 and response.producer_epoch >= 0
            api_result.done[key] = Identity(response.producer_id, response.producer_epoch) if is_new else self._identity
        else:
            api_result.add_error(key, response.error_code, None, _RULE)
        return api_result


@final
class CommitInTransaction:
    """Offsets of a group that count when the transaction does; asked of the group's coordinator, by group id."""

    def __init__(
        self,
        identity: Identity,
        transactional_id: str,
        member: GroupMembership,
        offsets: Mapping[TopicPartition, int | OffsetAndMetadata],
        *,
        is_newer: bool,
    ) -> None:
        self.lookup = CoordinatorLookup(CoordinatorKind.GROUP)
        self._identity = identity
        self._transactional_id = transactional_id
        self._member = member
        self._offsets = {partition: as_offset(offsets[partition]) for partition in sorted(offsets)}
        self._is_newer = is_newer

    def asks(self, keys: Collection[str]) -> Iterator[Ask[str]]:
        topics = [
            TxnOffsetCommitRequestTopic(
                name=name,
                partitions=[
                    TxnOffsetCommitRequestPartition(
                        partition_index=partition.partition,
                        committed_offset=offset.offset,
                        committed_metadata=offset.metadata,
                        committed_leader_epoch=NO_LEADER_EPOCH if offset.leader_epoch is None else offset.leader_epoch,
                    )
                    for partition, offset in offsets
                ],
            )
            for name, offsets in groupby(self._offsets.items(), key=lambda item: item[0].topic)
        ]
        for key in keys:
            request = TxnOffsetCommitRequest(
                transactional_id=self._transactional_id,
                group_id=key,
                producer_id=self._identity.producer_id,
                producer_epoch=self._identity.epoch,
                generation_id=self._member.generation,
                member_id=self._member.member_id,
                group_instance_id=self._member.instance_id,
                topics=topics,
            )
            yield Ask(request, TxnOffsetCommitResponse, [key], version_max=None if self._is_newer else OFFSETS_ANNOUNCED_UNTIL)

    def read(self, node_id: int, ask: Ask[str], response: Message) -> ApiResult[str, None]:
        assert isinstance(response, TxnOffsetCommitResponse)
        api_result: ApiResult[str, None] = ApiResult()
        failed = [one.error_code for topic in response.topics for one in topic.partitions if one.error_code != ErrorCode.NONE]
        api_result.add_outcome(ask.keys[0], failed[0] if failed else ErrorCode.NONE, None, _PARTITIONS_RULE)
        return api_result
