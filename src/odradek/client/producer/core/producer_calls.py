"""The requests that obtain a producer id and run transactions (`TransactionManager.java`).

A call's key is the transactional id whose coordinator receives it. Without transactions, the key is the id of any broker.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from itertools import groupby
from typing import Final, NamedTuple, final

from odradek.base.error_codes import ErrorCode
from odradek.base.identifiers import ZERO_UUID, TopicPartition
from odradek.client.connection.core.cluster import NO_LEADER_EPOCH
from odradek.client.connection.core.keyed_call import AT_COORDINATOR, ApiResult, Ask, Lookup
from odradek.client.connection.core.lookups import CoordinatorKind, CoordinatorLookup, each_broker
from odradek.client.consumer.core.group_membership import GroupMembership
from odradek.client.consumer.core.offsets import OffsetAndMetadata, as_offset
from odradek.client.errors import OffsetsOfDeletedTopic
from odradek.client.producer.core.accumulator import Identity
from odradek.protocol.field_versions import TXN_OFFSET_COMMIT_NAME_UNTIL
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

# In transaction version 1, the client adds partitions explicitly. In version 2 (KIP-890), newer request versions add them implicitly.
ADD_PARTITIONS_BY_CLIENTS_UNTIL: Final = 3
END_WITH_NEW_EPOCH_SINCE: Final = 5
OFFSETS_ANNOUNCED_UNTIL: Final = 4

# Retry while the previous transaction is completing, or another request for this id is running.
_RULE: Final = AT_COORDINATOR.also_again(ErrorCode.CONCURRENT_TRANSACTIONS, ErrorCode.REQUEST_TIMED_OUT)
_PARTITIONS_RULE: Final = _RULE.also_again(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION)
# Versions without topic ids report these as ILLEGAL_GENERATION (KIP-1319), and callers get that code from every version.
_OUTDATED_MEMBERSHIP: Final = (ErrorCode.GROUP_ID_NOT_FOUND, ErrorCode.STALE_MEMBER_EPOCH)


@final
class InitPlainProducer:
    """Requests a producer id without transactions from any broker."""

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
    """Requests a new epoch for a transactional id, which aborts its open transaction and fences the previous producer."""

    def __init__(self, timeout_ms: int, before: Identity) -> None:
        """If `before` is set, the request fails if another producer has taken over the id since then (KIP-360)."""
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
    """Adds partitions to the open transaction before their first batch is sent."""

    def __init__(self, lookup: CoordinatorLookup, identity: Identity, partitions: Collection[TopicPartition]) -> None:
        self.lookup = lookup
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
        # If one partition fails, the others return OPERATION_NOT_ATTEMPTED, which hides the cause.
        failed = [code for code in codes if code not in (ErrorCode.NONE, ErrorCode.OPERATION_NOT_ATTEMPTED)]
        api_result.add_outcome(key, failed[0] if failed else ErrorCode.NONE, None, _PARTITIONS_RULE)
        return api_result


@final
class AnnounceOffsets:
    """Adds a group's offsets to the open transaction."""

    def __init__(self, lookup: CoordinatorLookup, identity: Identity, group_id: str) -> None:
        self.lookup = lookup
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
    """Commits or aborts, and returns the producer id and epoch for the next transaction. Version 2 bumps the epoch (KIP-890)."""

    def __init__(self, lookup: CoordinatorLookup, identity: Identity, *, is_committed: bool, is_newer: bool) -> None:
        self.lookup = lookup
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


class GroupOffsets(NamedTuple):
    """The offsets that one member commits."""

    member: GroupMembership
    offsets: Mapping[TopicPartition, int | OffsetAndMetadata]

    def topics(self) -> list[TxnOffsetCommitRequestTopic]:
        by_topic: dict[str, list[TxnOffsetCommitRequestPartition]] = {}
        for partition in sorted(self.offsets):
            offset = as_offset(self.offsets[partition])
            entry = TxnOffsetCommitRequestPartition(
                partition_index=partition.partition,
                committed_offset=offset.offset,
                committed_metadata=offset.metadata,
                committed_leader_epoch=NO_LEADER_EPOCH if offset.leader_epoch is None else offset.leader_epoch,
            )
            by_topic.setdefault(partition.topic, []).append(entry)
        topic_ids = self.member.topic_ids or {}
        return [TxnOffsetCommitRequestTopic(name, topic_ids.get(name, ZERO_UUID), partitions) for name, partitions in by_topic.items()]


@final
class CommitInTransaction:
    """Sends offsets that take effect when the transaction commits. The key is the group id, and the group coordinator receives it."""

    def __init__(
        self,
        lookup: CoordinatorLookup,
        identity: Identity,
        transactional_id: str,
        groups: Mapping[str, GroupOffsets],
        *,
        is_newer: bool,
    ) -> None:
        self.lookup = lookup
        self._identity = identity
        self._transactional_id = transactional_id
        self._groups = groups
        self._is_newer = is_newer

    def asks(self, keys: Collection[str]) -> Iterator[Ask[str]]:
        for key in keys:
            group = self._groups[key]
            request = TxnOffsetCommitRequest(
                transactional_id=self._transactional_id,
                group_id=key,
                producer_id=self._identity.producer_id,
                producer_epoch=self._identity.epoch,
                generation_id_or_member_epoch=group.member.generation,
                member_id=group.member.member_id,
                group_instance_id=group.member.instance_id,
                topics=group.topics(),
            )
            yield Ask(request, TxnOffsetCommitResponse, [key], version_max=self._version_max(request))

    def _version_max(self, request: TxnOffsetCommitRequest) -> int | None:
        if not self._is_newer:
            return OFFSETS_ANNOUNCED_UNTIL
        has_topic_ids = all(topic.topic_id != ZERO_UUID for topic in request.topics)
        return None if has_topic_ids else TXN_OFFSET_COMMIT_NAME_UNTIL

    def read(self, node_id: int, ask: Ask[str], response: Message) -> ApiResult[str, None]:
        assert isinstance(response, TxnOffsetCommitResponse)
        (group_id,) = ask.keys
        api_result: ApiResult[str, None] = ApiResult()
        failures = (
            (topic.topic_id, partition.error_code)
            for topic in response.topics
            for partition in topic.partitions
            if partition.error_code != ErrorCode.NONE
        )
        topic_id, code = next(failures, (ZERO_UUID, ErrorCode.NONE))
        if code == ErrorCode.UNKNOWN_TOPIC_ID:
            names = {topic.topic_id: topic.name for topic in self._groups[group_id].topics()}
            api_result.refused[group_id] = OffsetsOfDeletedTopic(names.get(topic_id, topic_id.hex()))
        else:
            code = ErrorCode.ILLEGAL_GENERATION if code in _OUTDATED_MEMBERSHIP else code
            api_result.add_outcome(group_id, code, None, _PARTITIONS_RULE)
        return api_result
