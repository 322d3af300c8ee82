"""Requests about the log directories of brokers (`Admin.describeLogDirs`, `alterReplicaLogDirs`; KIP-113)."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass
from typing import Final, final

from odradek.base.error_codes import ErrorCode
from odradek.base.identifiers import TopicPartition
from odradek.client.admin.core.replica_calls import Replica
from odradek.client.connection.core.keyed_call import ApiResult, Ask, RetryRule
from odradek.client.connection.core.lookups import KnownBroker, each_broker
from odradek.client.errors import BrokerError
from odradek.protocol.message import Message
from odradek.protocol.messages.alter_replica_log_dirs import (
    AlterReplicaLogDir,
    AlterReplicaLogDirsRequest,
    AlterReplicaLogDirsResponse,
    AlterReplicaLogDirTopic,
)
from odradek.protocol.messages.describe_log_dirs import DescribeLogDirsRequest, DescribeLogDirsResponse

_NEVER_AGAIN: Final = RetryRule()


@final
@dataclass(frozen=True, slots=True)
class ReplicaFiles:
    """A replica's files in one directory. `is_moving_here` marks a future replica, which will replace the one in another directory."""

    size: int
    offset_lag: int
    is_moving_here: bool


@final
@dataclass(frozen=True, slots=True)
class LogDirectory:
    """A log directory. `error` is set if it is offline. Kafka reports the disk's size from 3.3 on."""

    replicas: Mapping[TopicPartition, ReplicaFiles]
    total_bytes: int | None
    usable_bytes: int | None
    error: BrokerError | None
    # Whether the directory is closed to new replicas (KIP-1066).
    is_cordoned: bool = False


@final
class DescribeLogDirectories:
    """Every log directory of a broker, by its path; the key is the broker's id."""

    def __init__(self, *, with_replicas: bool = True) -> None:
        self._with_replicas = with_replicas
        self.lookup = each_broker()

    def asks(self, keys: Collection[int]) -> Iterator[Ask[int]]:
        yield Ask(DescribeLogDirsRequest(topics=None if self._with_replicas else []), DescribeLogDirsResponse, list(keys))

    def read(self, node_id: int, ask: Ask[int], response: Message) -> ApiResult[int, Mapping[str, LogDirectory]]:
        assert isinstance(response, DescribeLogDirsResponse)
        api_result: ApiResult[int, Mapping[str, LogDirectory]] = ApiResult()
        if response.error_code != ErrorCode.NONE:
            api_result.add_error(node_id, response.error_code, None, _NEVER_AGAIN)
            return api_result
        api_result.done[node_id] = {
            found.log_dir: LogDirectory(
                {
                    TopicPartition(topic.name, one.partition_index): ReplicaFiles(one.partition_size, one.offset_lag, one.is_future_key)
                    for topic in found.topics
                    for one in topic.partitions
                },
                found.total_bytes if found.total_bytes >= 0 else None,
                found.usable_bytes if found.usable_bytes >= 0 else None,
                None if found.error_code == ErrorCode.NONE else BrokerError(found.error_code),
                found.is_cordoned,
            )
            for found in response.results
        }
        return api_result


@final
class MoveReplicas:
    """Moves replicas to other log directories of their brokers. The copy continues after the response.

    A replica that the broker does not have yet fails with REPLICA_NOT_AVAILABLE, but will still be created in that directory.
    """

    def __init__(self, directories: Mapping[Replica, str]) -> None:
        self.lookup: KnownBroker[Replica] = KnownBroker(lambda replica: replica.broker_id)
        self._directories = directories

    def asks(self, keys: Collection[Replica]) -> Iterator[Ask[Replica]]:
        by_path: dict[str, dict[str, list[int]]] = {}
        for replica in keys:
            topics = by_path.setdefault(self._directories[replica], {})
            topics.setdefault(replica.partition.topic, []).append(replica.partition.partition)
        directories = [
            AlterReplicaLogDir(path, [AlterReplicaLogDirTopic(name, partitions) for name, partitions in topics.items()])
            for path, topics in by_path.items()
        ]
        yield Ask(AlterReplicaLogDirsRequest(dirs=directories), AlterReplicaLogDirsResponse, list(keys))

    def read(self, node_id: int, ask: Ask[Replica], response: Message) -> ApiResult[Replica, None]:
        assert isinstance(response, AlterReplicaLogDirsResponse)
        api_result: ApiResult[Replica, None] = ApiResult()
        for topic in response.results:
            for found in topic.partitions:
                replica = Replica(TopicPartition(topic.topic_name, found.partition_index), node_id)
                api_result.add_outcome(replica, found.error_code, None, _NEVER_AGAIN)
        return api_result
