"""An asyncio client for any Kafka cluster. `odradek.client.blocking` has the same clients without `await`."""

from typing import TYPE_CHECKING

from odradek.base.lazy_exports import lazy_exports

if TYPE_CHECKING:
    from odradek.base.error_codes import ErrorCode
    from odradek.base.errors import CorruptRecords, Misuse, SettingError
    from odradek.base.identifiers import TopicPartition
    from odradek.client.admin.admin import Admin
    from odradek.client.admin.admin_client import AdminClient
    from odradek.client.admin.core.config_calls import Resource
    from odradek.client.admin.core.credential_calls import ScramMechanism
    from odradek.client.admin.core.feature_calls import LevelChange
    from odradek.client.admin.core.offset_plan import ShiftBy, ToCurrent, ToEarliest, ToGiven, ToLatest, ToOffset, ToTimestamp
    from odradek.client.admin.core.quota_calls import entity
    from odradek.client.admin.core.replica_calls import Replica
    from odradek.client.admin.core.streams_group_calls import TopologyDescription, TopologyNode
    from odradek.client.admin.core.topic_calls import NewTopic
    from odradek.client.admin.core.transaction_calls import TransactionFilter
    from odradek.client.admin.core.voter_calls import NewVoter
    from odradek.client.connection.core.address import Address
    from odradek.client.connection.core.keyed_call import Outcomes
    from odradek.client.connection.streams import Connector, TokenSource
    from odradek.client.consumer.consumer import Consumer
    from odradek.client.consumer.core.consumer_record import ConsumerRecord
    from odradek.client.consumer.core.group_membership import GroupMembership
    from odradek.client.consumer.core.malformed_batch import MalformedBatch
    from odradek.client.consumer.core.offsets import OffsetAndMetadata
    from odradek.client.consumer.core.partition_assignor import Assignment, PartitionAssignor, Subscriber
    from odradek.client.consumer.errors import CommitFailed, ConsumerClosed, NoOffset, RecordsLost
    from odradek.client.errors import (
        BrokerError,
        BufferFull,
        ClientError,
        ConnectionLost,
        CredentialsRejected,
        DeliveryFailed,
        Fenced,
        NoBrokersAvailable,
        OperationTimedOut,
        RequestTimedOut,
        TransactionAborted,
        UnknownBroker,
        UnsupportedByBroker,
    )
    from odradek.client.history.consumer_history import ConsumerHistory
    from odradek.client.history.core.divergence import LogDiverged
    from odradek.client.history.core.position import LogPosition
    from odradek.client.metrics.core.statistics import Statistics
    from odradek.client.processing.core.retry import Retry
    from odradek.client.processing.core.statistics import ProcessingStatistics
    from odradek.client.processing.errors import ProcessingFailed, RetryAfter
    from odradek.client.producer.block_delivery import BlockDelivery
    from odradek.client.producer.consumed_batch import ConsumedBatch
    from odradek.client.producer.core.librdkafka_partitioner import librdkafka_partitioner
    from odradek.client.producer.core.partitioner import partition_of_key
    from odradek.client.producer.delivery import Delivery, RecordMetadata
    from odradek.client.producer.interceptors import Interceptor
    from odradek.client.producer.producer import Producer
    from odradek.client.producer.record_size import record_size
    from odradek.client.runtime.client_tasks import ClientBroken
    from odradek.client.serialization import RecordDeserializer, RecordSerializer, UnreadableRecord
    from odradek.client.serializer_forms import called_with
    from odradek.client.share.consumer import ShareConsumer
    from odradek.client.share.core.locks import AcknowledgeType
    from odradek.client.share.record import AcknowledgementFailed, ShareRecord
    from odradek.client.streams_group.member import StreamsGroupMember
    from odradek.client.streams_group.messages import StreamsAssignment, StreamsStatus, StreamsSubtopology, StreamsTopic
    from odradek.config.resource_type import ResourceType
    from odradek.records.record import Header
    from odradek.security.acl import Acl, AclFilter, AclOperation, PatternType, Permission, ResourceKind
else:
    __getattr__ = lazy_exports(
        __name__,
        {
            "AcknowledgeType": "odradek.client.share.core.locks",
            "AcknowledgementFailed": "odradek.client.share.record",
            "Acl": "odradek.security.acl",
            "AclFilter": "odradek.security.acl",
            "AclOperation": "odradek.security.acl",
            "Address": "odradek.client.connection.core.address",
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
            "CredentialsRejected": "odradek.client.errors",
            "Connector": "odradek.client.connection.streams",
            "ConsumedBatch": "odradek.client.producer.consumed_batch",
            "Consumer": "odradek.client.consumer.consumer",
            "ConsumerClosed": "odradek.client.consumer.errors",
            "ConsumerHistory": "odradek.client.history.consumer_history",
            "ConsumerRecord": "odradek.client.consumer.core.consumer_record",
            "CorruptRecords": "odradek.base.errors",
            "Delivery": "odradek.client.producer.delivery",
            "DeliveryFailed": "odradek.client.errors",
            "ErrorCode": "odradek.base.error_codes",
            "Fenced": "odradek.client.errors",
            "GroupMembership": "odradek.client.consumer.core.group_membership",
            "Header": "odradek.records.record",
            "Interceptor": "odradek.client.producer.interceptors",
            "LevelChange": "odradek.client.admin.core.feature_calls",
            "LogDiverged": "odradek.client.history.core.divergence",
            "LogPosition": "odradek.client.history.core.position",
            "MalformedBatch": "odradek.client.consumer.core.malformed_batch",
            "Misuse": "odradek.base.errors",
            "NewTopic": "odradek.client.admin.core.topic_calls",
            "NewVoter": "odradek.client.admin.core.voter_calls",
            "NoBrokersAvailable": "odradek.client.errors",
            "NoOffset": "odradek.client.consumer.errors",
            "OffsetAndMetadata": "odradek.client.consumer.core.offsets",
            "OperationTimedOut": "odradek.client.errors",
            "Outcomes": "odradek.client.connection.core.keyed_call",
            "PartitionAssignor": "odradek.client.consumer.core.partition_assignor",
            "PatternType": "odradek.security.acl",
            "Permission": "odradek.security.acl",
            "ProcessingFailed": "odradek.client.processing.errors",
            "ProcessingStatistics": "odradek.client.processing.core.statistics",
            "Producer": "odradek.client.producer.producer",
            "RecordDeserializer": "odradek.client.serialization",
            "RecordMetadata": "odradek.client.producer.delivery",
            "RecordSerializer": "odradek.client.serialization",
            "RecordsLost": "odradek.client.consumer.errors",
            "Replica": "odradek.client.admin.core.replica_calls",
            "RequestTimedOut": "odradek.client.errors",
            "Resource": "odradek.client.admin.core.config_calls",
            "ResourceKind": "odradek.security.acl",
            "ResourceType": "odradek.config.resource_type",
            "Retry": "odradek.client.processing.core.retry",
            "RetryAfter": "odradek.client.processing.errors",
            "ScramMechanism": "odradek.client.admin.core.credential_calls",
            "SettingError": "odradek.base.errors",
            "ShareConsumer": "odradek.client.share.consumer",
            "ShareRecord": "odradek.client.share.record",
            "ShiftBy": "odradek.client.admin.core.offset_plan",
            "Statistics": "odradek.client.metrics.core.statistics",
            "StreamsAssignment": "odradek.client.streams_group.messages",
            "StreamsGroupMember": "odradek.client.streams_group.member",
            "StreamsStatus": "odradek.client.streams_group.messages",
            "StreamsSubtopology": "odradek.client.streams_group.messages",
            "StreamsTopic": "odradek.client.streams_group.messages",
            "Subscriber": "odradek.client.consumer.core.partition_assignor",
            "ToCurrent": "odradek.client.admin.core.offset_plan",
            "ToEarliest": "odradek.client.admin.core.offset_plan",
            "ToGiven": "odradek.client.admin.core.offset_plan",
            "ToLatest": "odradek.client.admin.core.offset_plan",
            "ToOffset": "odradek.client.admin.core.offset_plan",
            "ToTimestamp": "odradek.client.admin.core.offset_plan",
            "TokenSource": "odradek.client.connection.streams",
            "TopicPartition": "odradek.base.identifiers",
            "TopologyDescription": "odradek.client.admin.core.streams_group_calls",
            "TopologyNode": "odradek.client.admin.core.streams_group_calls",
            "TransactionAborted": "odradek.client.errors",
            "TransactionFilter": "odradek.client.admin.core.transaction_calls",
            "UnknownBroker": "odradek.client.errors",
            "UnreadableRecord": "odradek.client.serialization",
            "UnsupportedByBroker": "odradek.client.errors",
            "called_with": "odradek.client.serializer_forms",
            "entity": "odradek.client.admin.core.quota_calls",
            "librdkafka_partitioner": "odradek.client.producer.core.librdkafka_partitioner",
            "partition_of_key": "odradek.client.producer.core.partitioner",
            "record_size": "odradek.client.producer.record_size",
        },
    )

__all__ = [
    "AcknowledgeType",
    "AcknowledgementFailed",
    "Acl",
    "AclFilter",
    "AclOperation",
    "Address",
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
    "ConsumedBatch",
    "Consumer",
    "ConsumerClosed",
    "ConsumerHistory",
    "ConsumerRecord",
    "CorruptRecords",
    "CredentialsRejected",
    "Delivery",
    "DeliveryFailed",
    "ErrorCode",
    "Fenced",
    "GroupMembership",
    "Header",
    "Interceptor",
    "LevelChange",
    "LogDiverged",
    "LogPosition",
    "MalformedBatch",
    "Misuse",
    "NewTopic",
    "NewVoter",
    "NoBrokersAvailable",
    "NoOffset",
    "OffsetAndMetadata",
    "OperationTimedOut",
    "Outcomes",
    "PartitionAssignor",
    "PatternType",
    "Permission",
    "ProcessingFailed",
    "ProcessingStatistics",
    "Producer",
    "RecordDeserializer",
    "RecordMetadata",
    "RecordSerializer",
    "RecordsLost",
    "Replica",
    "RequestTimedOut",
    "Resource",
    "ResourceKind",
    "ResourceType",
    "Retry",
    "RetryAfter",
    "ScramMechanism",
    "SettingError",
    "ShareConsumer",
    "ShareRecord",
    "ShiftBy",
    "Statistics",
    "StreamsAssignment",
    "StreamsGroupMember",
    "StreamsStatus",
    "StreamsSubtopology",
    "StreamsTopic",
    "Subscriber",
    "ToCurrent",
    "ToEarliest",
    "ToGiven",
    "ToLatest",
    "ToOffset",
    "ToTimestamp",
    "TokenSource",
    "TopicPartition",
    "TopologyDescription",
    "TopologyNode",
    "TransactionAborted",
    "TransactionFilter",
    "UnknownBroker",
    "UnreadableRecord",
    "UnsupportedByBroker",
    "called_with",
    "entity",
    "librdkafka_partitioner",
    "partition_of_key",
    "record_size",
]
