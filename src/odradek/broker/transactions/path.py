"""EndTxn and AddPartitionsToTxn, from the frame to the coordinator's log and back: read in place, decided, written in bytes.

`handlers.end_txn` and `handlers.add_partitions_to_txn` ask the same coordinator, for what takes more than its decision: a name that no
record can hold, a partition that does not exist or is nobody's to write to, another producer id, a coordinator that is not here.

mypyc compiles this module; it also runs as it stands.
"""

from __future__ import annotations

from typing import Final, final

from librt.strings import read_i16_be
from mypy_extensions import i64

from odradek.base.identifiers import NO_PRODUCER_ID
from odradek.broker.quorum.metadata_publisher import MetadataPublisher
from odradek.broker.requests.frame_path import FramePath
from odradek.broker.requests.held_response import DeferredResponse
from odradek.broker.transactions.coordinator import TransactionCoordinator
from odradek.broker.transactions.response import encode_end_response, encode_join_response
from odradek.controller.topic_names import is_internal_topic
from odradek.coordinator.transaction.producer_requests import read_end_request, read_join_request
from odradek.coordinator.transaction.transaction import EPOCH_BUMP_VERSION
from odradek.net.frame_connection import FrameConnection
from odradek.protocol.field_versions import ADD_PARTITIONS_TO_TXN_TRANSACTIONS_SINCE, END_TXN_RESPONSE_PRODUCER_ID_SINCE

# The protocol of producers that name their partitions and keep their epoch.
OLD_CLIENT_VERSION: Final = 0


@final
class EndTxnPath(FramePath):
    """Decides plain EndTxn requests for one node."""

    __slots__ = ("_transactions",)

    def __init__(self, transactions: TransactionCoordinator) -> None:
        self._transactions = transactions

    def handle(self, connection: FrameConnection, data: bytes, start: i64, end: i64) -> bool:
        """Decide the frame `data[start:end]`; False, and nothing is done, where that is for the handler.

        Raises:
            ProtocolViolation: the frame cannot be read.
        """
        request = read_end_request(data, start, end)
        if request is None:
            return False
        asked = request.producer
        name = asked.transactional_id
        client_version = EPOCH_BUMP_VERSION if asked.version >= END_TXN_RESPONSE_PRODUCER_ID_SINCE else OLD_CLIENT_VERSION
        if client_version >= EPOCH_BUMP_VERSION and self._transactions.ends_with_other_producer_id(name):
            return False
        producer = (int(asked.producer_id), int(asked.producer_epoch))
        response = DeferredResponse(connection, lambda response: encode_end_response(request, response))
        return response.wait_for(
            self._transactions.decide(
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
        )


@final
class AddPartitionsToTxnPath(FramePath):
    """Decides the plain AddPartitionsToTxn requests of clients for one node."""

    __slots__ = ("_metadata", "_transactions")

    def __init__(self, transactions: TransactionCoordinator, metadata: MetadataPublisher) -> None:
        self._transactions = transactions
        self._metadata = metadata

    def handle(self, connection: FrameConnection, data: bytes, start: i64, end: i64) -> bool:
        """Decide the frame `data[start:end]`; otherwise as above.

        Raises:
            ProtocolViolation: the frame cannot be read.
        """
        # The form in which brokers ask each other, for several transactions.
        if i64(read_i16_be(data, start + 2)) >= ADD_PARTITIONS_TO_TXN_TRANSACTIONS_SINCE:
            return False
        request = read_join_request(data, start, end)
        if request is None:
            return False
        topics = self._metadata.image.topics
        for topic in request.topics:
            found = topics.by_name.get(topic.name)
            if found is None or is_internal_topic(topic.name):
                return False
            for index in topic.indexes:
                if index not in found.partitions:
                    return False
        asked = request.producer
        producer = (int(asked.producer_id), int(asked.producer_epoch))
        partitions = request.partitions()
        self._transactions.expect_next_step()
        response = DeferredResponse(connection, lambda response: encode_join_response(request, response))
        return response.wait_for(
            self._transactions.decide(
                asked.transactional_id,
                lambda shard, ticket, now: shard.add_partitions(
                    ticket, asked.transactional_id, producer, partitions, OLD_CLIENT_VERSION, now
                ),
                response.give,
            )
        )
