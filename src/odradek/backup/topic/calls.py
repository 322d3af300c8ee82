"""The requests of a topic's restore that the admin client lacks. The producer cannot serve, because it chooses its own id and sequences."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from typing import Final, final

from odradek.base.error_codes import ErrorCode
from odradek.base.identifiers import TopicPartition, Uuid
from odradek.client.admin.core.offset_calls import AT_LEADER
from odradek.client.admin.core.topic_calls import CreateTopics, NewTopic
from odradek.client.connection.core.keyed_call import ApiResult, Ask
from odradek.client.connection.core.lookups import ControllerLookup, Leader, LeaderLookup
from odradek.protocol.message import Message
from odradek.protocol.messages.create_topics import CreateTopicsResponse
from odradek.protocol.messages.init_producer_id import InitProducerIdRequest, InitProducerIdResponse
from odradek.protocol.messages.produce import PartitionProduceData, ProduceRequest, ProduceResponse, TopicProduceData

ALL_REPLICAS: Final = -1
REPLICATION_TIMEOUT_MS: Final = 20_000


@final
class NewProducerId:
    """The id of an idempotent producer, with epoch 0. The key is arbitrary."""

    def __init__(self) -> None:
        self.lookup: ControllerLookup[str] = ControllerLookup()

    def asks(self, keys: Collection[str]) -> Iterator[Ask[str]]:
        yield Ask(InitProducerIdRequest(transactional_id=None), InitProducerIdResponse, list(keys))

    def read(self, node_id: int, ask: Ask[str], response: Message) -> ApiResult[str, int]:
        assert isinstance(response, InitProducerIdResponse)
        api_result: ApiResult[str, int] = ApiResult()
        for key in ask.keys:
            if response.error_code == ErrorCode.NONE:
                api_result.done[key] = response.producer_id
            else:
                api_result.add_error(key, response.error_code, None, AT_LEADER)
        return api_result


@final
class AppendBatches:
    """Appends one batch to each of some partitions of one topic. The value is the batch's base offset."""

    def __init__(
        self, topic_id: Uuid, batches: Mapping[TopicPartition, bytes], leaders: dict[TopicPartition, Leader] | None = None
    ) -> None:
        """`leaders` carries the lookups from one call to the next."""
        self.lookup = LeaderLookup(leaders)
        self._topic_id = topic_id
        self._batches = batches

    def asks(self, keys: Collection[TopicPartition]) -> Iterator[Ask[TopicPartition]]:
        partitions = sorted(keys)
        batches = [PartitionProduceData(partition.partition, self._batches[partition]) for partition in partitions]
        topic = TopicProduceData(partitions[0].topic, self._topic_id, batches)
        yield Ask(ProduceRequest(acks=ALL_REPLICAS, timeout_ms=REPLICATION_TIMEOUT_MS, topic_data=[topic]), ProduceResponse, partitions)

    def read(self, node_id: int, ask: Ask[TopicPartition], response: Message) -> ApiResult[TopicPartition, int]:
        assert isinstance(response, ProduceResponse)
        api_result: ApiResult[TopicPartition, int] = ApiResult()
        for topic in response.responses:
            for found in topic.partition_responses:
                partition = TopicPartition(ask.keys[0].topic, found.index)
                if found.error_code == ErrorCode.NONE:
                    api_result.done[partition] = found.base_offset
                else:
                    api_result.add_error(partition, found.error_code, found.error_message, AT_LEADER)
        return api_result


@final
class ValidateTopic:
    """Validates the creation of a topic. The value has the effective settings that it would get."""

    def __init__(self, name: str, topic: NewTopic) -> None:
        self._creation = CreateTopics({name: topic}, is_dry_run=True)
        self.lookup = self._creation.lookup

    def asks(self, keys: Collection[str]) -> Iterator[Ask[str]]:
        yield from self._creation.asks(keys)

    def read(self, node_id: int, ask: Ask[str], response: Message) -> ApiResult[str, dict[str, str]]:
        assert isinstance(response, CreateTopicsResponse)
        created = self._creation.read(node_id, ask, response)
        done = {
            topic.name: {setting.name: setting.value for setting in topic.configs or () if setting.value is not None}
            for topic in response.topics
            if topic.name in created.done
        }
        return ApiResult(done, created.refused, created.moved, created.pending, created.is_next_at_once)
