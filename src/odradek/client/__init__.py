"""An asyncio client for any Kafka cluster. `odradek.client.blocking` has the same clients without `await`."""

from typing import TYPE_CHECKING

from odradek.base.lazy_exports import lazy_exports

if TYPE_CHECKING:
    from odradek.base.errors import Misuse, SettingError
    from odradek.base.identifiers import TopicPartition
    from odradek.client.admin.admin import Admin
    from odradek.client.admin.admin_client import AdminClient
    from odradek.client.admin.core.topic_calls import NewTopic
    from odradek.client.connection.streams import Connector, TokenSource
    from odradek.client.consumer.consumer import Consumer
    from odradek.client.consumer.core.fetched_part import ConsumerRecord
    from odradek.client.consumer.core.group_membership import GroupMembership
    from odradek.client.consumer.core.offsets import OffsetAndMetadata
    from odradek.client.consumer.core.partition_assignor import Assignment, PartitionAssignor, Subscriber
    from odradek.client.consumer.errors import CommitFailed, ConsumerClosed, NoOffset, RecordsLost
    from odradek.client.errors import (
        BrokerError,
        BufferFull,
        ClientError,
        ConnectionLost,
        Fenced,
        NoBrokersAvailable,
        OperationTimedOut,
        RequestTimedOut,
        TransactionAborted,
        UnknownBroker,
        UnsupportedByBroker,
    )
    from odradek.client.producer.block_delivery import BlockDelivery
    from odradek.client.producer.core.partitioner import partition_of_key
    from odradek.client.producer.delivery import Delivery, RecordMetadata
    from odradek.client.producer.producer import Producer
    from odradek.client.producer.record_size import record_size
    from odradek.client.runtime.client_tasks import ClientBroken
    from odradek.client.serialization import UnreadableRecord
    from odradek.client.share.consumer import ShareConsumer
    from odradek.client.share.core.locks import AcknowledgeType
    from odradek.client.share.record import AcknowledgementFailed, ShareRecord
    from odradek.client.streams_group.member import StreamsGroupMember
    from odradek.client.streams_group.messages import StreamsAssignment, StreamsStatus, StreamsSubtopology, StreamsTopic
    from odradek.records.record import Header
else:
    __getattr__ = lazy_exports(
        __name__,
        {
            "AcknowledgeType": "odradek.client.share.core.locks",
            "AcknowledgementFailed": "odradek.client.share.record",
            "Admin": "odradek.client.admin.admin",
            "AdminClient": "odradek.client.admin.admin_client",
            "Assignment": "odradek.client.consumer.core.partition_assignor",
            "BlockDelivery": "odradek.client.producer.block_delivery",
            "BrokerError": "odradek.client.errors",
            "BufferFull": "odradek.client.errors",
            "ClientBroken": "odradek.client.runtime.client_tasks",
            "ClientError": "odradek.client.errors",
            "CommitFailed": "odradek.client.consumer.errors",
            "ConnectionLost": "odradek.client.errors",
            "Connector": "odradek.client.connection.streams",
            "Consumer": "odradek.client.consumer.consumer",
            "ConsumerClosed": "odradek.client.consumer.errors",
            "ConsumerRecord": "odradek.client.consumer.core.fetched_part",
            "Delivery": "odradek.client.producer.delivery",
            "Fenced": "odradek.client.errors",
            "GroupMembership": "odradek.client.consumer.core.group_membership",
            "Header": "odradek.records.record",
            "Misuse": "odradek.base.errors",
            "NewTopic": "odradek.client.admin.core.topic_calls",
            "NoBrokersAvailable": "odradek.client.errors",
            "NoOffset": "odradek.client.consumer.errors",
            "OffsetAndMetadata": "odradek.client.consumer.core.offsets",
            "OperationTimedOut": "odradek.client.errors",
            "PartitionAssignor": "odradek.client.consumer.core.partition_assignor",
            "Producer": "odradek.client.producer.producer",
            "RecordMetadata": "odradek.client.producer.delivery",
            "RecordsLost": "odradek.client.consumer.errors",
            "RequestTimedOut": "odradek.client.errors",
            "SettingError": "odradek.base.errors",
            "ShareConsumer": "odradek.client.share.consumer",
            "ShareRecord": "odradek.client.share.record",
            "StreamsAssignment": "odradek.client.streams_group.messages",
            "StreamsGroupMember": "odradek.client.streams_group.member",
            "StreamsStatus": "odradek.client.streams_group.messages",
            "StreamsSubtopology": "odradek.client.streams_group.messages",
            "StreamsTopic": "odradek.client.streams_group.messages",
            "Subscriber": "odradek.client.consumer.core.partition_assignor",
            "TokenSource": "odradek.client.connection.streams",
            "TopicPartition": "odradek.base.identifiers",
            "TransactionAborted": "odradek.client.errors",
            "UnknownBroker": "odradek.client.errors",
            "UnreadableRecord": "odradek.client.serialization",
            "UnsupportedByBroker": "odradek.client.errors",
            "partition_of_key": "odradek.client.producer.core.partitioner",
            "record_size": "odradek.client.producer.record_size",
        },
    )

__all__ = [
    "AcknowledgeType",
    "AcknowledgementFailed",
    "Admin",
    "AdminClient",
    "Assignment",
    "BlockDelivery",
    "BrokerError",
    "BufferFull",
    "ClientBroken",
    "ClientError",
    "CommitFailed",
    "ConnectionLost",
    "Connector",
    "Consumer",
    "ConsumerClosed",
    "ConsumerRecord",
    "Delivery",
    "Fenced",
    "GroupMembership",
    "Header",
    "Misuse",
    "NewTopic",
    "NoBrokersAvailable",
    "NoOffset",
    "OffsetAndMetadata",
    "OperationTimedOut",
    "PartitionAssignor",
    "Producer",
    "RecordMetadata",
    "RecordsLost",
    "RequestTimedOut",
    "SettingError",
    "ShareConsumer",
    "ShareRecord",
    "StreamsAssignment",
    "StreamsGroupMember",
    "StreamsStatus",
    "StreamsSubtopology",
    "StreamsTopic",
    "Subscriber",
    "TokenSource",
    "TopicPartition",
    "TransactionAborted",
    "UnknownBroker",
    "UnreadableRecord",
    "UnsupportedByBroker",
    "partition_of_key",
    "record_size",
]
