"""Fast paths for EndTxn and AddPartitionsToTxn: parse the frame in place, call the coordinator, and encode the response directly.

`handlers.end_txn` and `handlers.add_partitions_to_txn` serve the remaining cases with the same coordinator: a denied request, a
transactional id that cannot be stored, an unknown partition or internal topic, a new producer id, and a coordinator on another node.

mypyc compiles this module.
"""

from __future__ import annotations

from typing import Final, final

from librt.strings import read_i16_be
from mypy_extensions import i64

from odradek.base.identifiers import NO_PRODUCER_ID
from odradek.broker.access.frame_checks import FrameChecks
from odradek.broker.access.permissions import TOPIC, TRANSACTIONAL_ID, WRITE, Access
from odradek.broker.quorum.metadata_publisher import MetadataPublisher
from odradek.broker.requests.frame_path import FramePath
from odradek.broker.requests.held_response import DeferredResponse
from odradek.broker.transactions.coordinator import TransactionCoordinator
from odradek.broker.transactions.peer_paths import TransactionChecksPath
from odradek.broker.transactions.response import encode_end_response, encode_join_response
from odradek.controller.topic_names import is_internal_topic
from odradek.coordinator.transaction.producer_requests import read_end_request, read_join_request
from odradek.coordinator.transaction.transaction import EPOCH_BUMP_VERSION
from odradek.net.frame_connection import FrameConnection
from odradek.protocol import api_keys
from odradek.protocol.field_versions import ADD_PARTITIONS_TO_TXN_TRANSACTIONS_SINCE, END_TXN_RESPONSE_PRODUCER_ID_SINCE

# The transaction version of producers that send AddPartitionsToTxn and keep their epoch across transactions.
OLD_CLIENT_VERSION: Final = 0


@final
class EndTxnPath(FramePath):
    """Serves the simple EndTxn requests of one node."""

    __slots__ = ("_access", "_transactions")

    def __init__(self, transactions: TransactionCoordinator, access: Access | None) -> None:
        self._access = access
        self._transactions = transactions

    def handle(self, connection: FrameConnection, data: bytes, start: i64, end: i64) -> bool:
        """Serve the frame `data[start:end]`. Returns False, without side effects, if the general handler must serve it.

        Raises:
            ProtocolViolation: the frame is malformed.
        """
        request = read_end_request(data, start, end)
        if request is None:
            return False
        asked = request.producer
        name = asked.transactional_id
        checks = FrameChecks(self._access, connection)
        if not checks.allows(WRITE, TRANSACTIONAL_ID, name):
            return False
        client_version = EPOCH_BUMP_VERSION if asked.version >= END_TXN_RESPONSE_PRODUCER_ID_SINCE else OLD_CLIENT_VERSION
        if client_version >= EPOCH_BUMP_VERSION and self._transactions.ends_with_other_producer_id(name):
            return False
        producer = (int(asked.producer_id), int(asked.producer_epoch))
        response = DeferredResponse(connection, api_keys.END_TXN, lambda response: encode_end_response(request, response))
        is_taken = self._transactions.decide_for_producer(
            name,
            lambda shard, ticket, now: shard.end(
                ticket,
                name,
                producer,
                is_commit=request.is_commit,
                client_version=client_version,
                fresh_producer_id=NO_PRODUCER_ID,
                now=now,
            ),
            response.give,
        )
        if is_taken:
            checks.audit(data, start, end)
        return response.wait_for(is_taken)


@final
class AddPartitionsToTxnPath(FramePath):
    """Serves the simple AddPartitionsToTxn requests of one node. `peer_paths` has the batched form, which only brokers send."""

    __slots__ = ("_access", "_from_brokers", "_metadata", "_transactions")

    def __init__(self, transactions: TransactionCoordinator, metadata: MetadataPublisher, access: Access | None) -> None:
        self._access = access
        self._transactions = transactions
        self._metadata = metadata
        self._from_brokers = TransactionChecksPath(transactions, metadata, access)

    def handle(self, connection: FrameConnection, data: bytes, start: i64, end: i64) -> bool:
        """Serve the frame `data[start:end]`. Returns False, without side effects, if the general handler must serve it.

        Raises:
            ProtocolViolation: the frame is malformed.
        """
        if i64(read_i16_be(data, start + 2)) >= ADD_PARTITIONS_TO_TXN_TRANSACTIONS_SINCE:
            return self._from_brokers.handle(connection, data, start, end)
        request = read_join_request(data, start, end)
        if request is None:
            return False
        asked = request.producer
        checks = FrameChecks(self._access, connection)
        if not checks.allows(WRITE, TRANSACTIONAL_ID, asked.transactional_id):
            return False
        topics = self._metadata.image.topics
        for topic in request.topics:
            found = topics.by_name.get(topic.name)
            if found is None or is_internal_topic(topic.name) or not checks.allows(WRITE, TOPIC, topic.name):
                return False
            for index in topic.indexes:
                if index not in found.partitions:
                    return False
        producer = (int(asked.producer_id), int(asked.producer_epoch))
        partitions = request.partitions()
        self._transactions.expect_next_step()
        response = DeferredResponse(connection, api_keys.ADD_PARTITIONS_TO_TXN, lambda response: encode_join_response(request, response))
        is_taken = self._transactions.decide_for_producer(
            asked.transactional_id,
            lambda shard, ticket, now: shard.add_partitions(ticket, asked.transactional_id, producer, partitions, OLD_CLIENT_VERSION, now),
            response.give,
        )
        if is_taken:
            checks.audit(data, start, end)
        return response.wait_for(is_taken)
