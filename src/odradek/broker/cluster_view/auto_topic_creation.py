"""Automatic topic creation, for clients' Metadata requests and for the coordinators' internal topics.

The controller handles it as a CreateTopics request. Internal topics use their coordinator's settings (`AutoTopicCreationManager`). The
broker logs which client caused a topic to be created, with a warning if that topic had been deleted.
"""

from __future__ import annotations

import logging
from collections.abc import Awaitable, Callable, Sequence
from typing import TYPE_CHECKING, Final, cast, final

from odradek.base.error_codes import ErrorCode
from odradek.base.errors import RequestRefused
from odradek.base.share_dlq_names import is_share_dlq
from odradek.broker.cluster_view.deleted_topics import DeletedTopics
from odradek.broker.cluster_view.refused_topics import RefusedTopics
from odradek.config.broker.automatic_replication import replication_setting
from odradek.config.broker.group_settings import (
    OFFSETS_TOPIC_NUM_PARTITIONS,
    OFFSETS_TOPIC_REPLICATION_FACTOR,
    OFFSETS_TOPIC_SEGMENT_BYTES,
)
from odradek.config.broker.node_settings import AUTO_CREATE_TOPICS_ENABLE, DEFAULT_REPLICATION_FACTOR, NUM_PARTITIONS
from odradek.config.broker.own_settings import AUTO_CREATE_TOPICS_MAX
from odradek.config.broker.share_group_settings import (
    SHARE_COORDINATOR_STATE_TOPIC_MIN_ISR,
    SHARE_COORDINATOR_STATE_TOPIC_NUM_PARTITIONS,
    SHARE_COORDINATOR_STATE_TOPIC_REPLICATION_FACTOR,
    SHARE_COORDINATOR_STATE_TOPIC_SEGMENT_BYTES,
)
from odradek.config.broker.transaction_settings import (
    TRANSACTION_STATE_LOG_MIN_ISR,
    TRANSACTION_STATE_LOG_NUM_PARTITIONS,
    TRANSACTION_STATE_LOG_REPLICATION_FACTOR,
    TRANSACTION_STATE_LOG_SEGMENT_BYTES,
)
from odradek.config.settings import Settings
from odradek.config.topic.dead_letter_retention import SHARE_DLQ_SETTINGS
from odradek.protocol.messages.create_topics import (
    CreatableTopic,
    CreatableTopicConfig,
    CreatableTopicResult,
    CreateTopicsRequest,
    CreateTopicsResponse,
)

if TYPE_CHECKING:
    from odradek.base.clock import Clock
    from odradek.broker.quorum.controller_channel import ControllerLine
    from odradek.broker.quorum.metadata_publisher import MetadataPublisher
    from odradek.broker.requests.context import RequestContext
    from odradek.metadata.delta import MetadataDelta
    from odradek.metadata.image import MetadataImage
    from odradek.protocol.message import Message

log = logging.getLogger(__name__)

USE_DEFAULT = -1
# The replication factor setting of each internal topic.
FACTOR_SETTINGS: Final = {
    "__consumer_offsets": OFFSETS_TOPIC_REPLICATION_FACTOR,
    "__transaction_state": TRANSACTION_STATE_LOG_REPLICATION_FACTOR,
    "__share_group_state": SHARE_COORDINATOR_STATE_TOPIC_REPLICATION_FACTOR,
}


@final
class AutoTopicCreation:
    """Creates topics for one node's clients, and logs a warning when a client recreates a deleted topic."""

    __slots__ = ("_clock", "_controller", "_deleted_topics", "_metadata", "_refused_topics", "_settings")

    def __init__(self, settings: Settings, metadata: MetadataPublisher, controller: ControllerLine, clock: Clock) -> None:
        self._clock = clock
        self._settings = settings
        self._metadata = metadata
        self._controller = controller
        self._deleted_topics = DeletedTopics()
        self._refused_topics = RefusedTopics()

    def on_metadata_update(self, delta: MetadataDelta, image: MetadataImage) -> None:
        """Remember which topics were deleted."""
        for topic in delta.topics.deleted_topics.values():
            had_settings = bool(delta.before.configs.of_topic(topic.name))
            self._deleted_topics.note(topic.name, self._clock.monotonic_ms(), had_settings=had_settings)

    async def ensure(self, internal_topic: str, context: RequestContext) -> None:
        """Try to create a coordinator's topic if it does not exist. It may appear only after this returns, or not at all.

        The request is sent as the node, because the client may lack the permission to create topics.
        """
        if internal_topic not in self._metadata.image.topics.by_name:
            await self._create([internal_topic], context, lambda request: self._controller.decide(request, request.VERSION_MAX))

    async def create(self, names: Sequence[str], context: RequestContext) -> dict[str, ErrorCode]:
        """Create the topics `names`, which must be valid. Returns the Metadata error code of each topic that failed."""
        topics_max = self._settings[AUTO_CREATE_TOPICS_MAX]
        if len(self._metadata.image.topics.by_name) + len(names) > topics_max:
            if self._refused_topics.is_news(AUTO_CREATE_TOPICS_MAX.name, ""):
                log.warning(
                    "automatic topic creation is suspended: the cluster has reached odradek.auto.create.topics.max",
                    extra={
                        "topic": names[0],
                        "topics_max": topics_max,
                        "client_id": context.client_id,
                        "client_host": context.client_host,
                        "help": "create topics explicitly, or raise the setting",
                    },
                )
            return dict.fromkeys(names, ErrorCode.UNKNOWN_TOPIC_OR_PARTITION)
        errors = {name: ErrorCode.UNKNOWN_TOPIC_OR_PARTITION for name in names if self._is_held(name, context)}
        if allowed := [name for name in names if name not in errors]:
            errors |= await self._create(allowed, context, lambda request: self._controller.request(request, context))
        return errors

    def _is_held(self, name: str, context: RequestContext) -> bool:
        if self._settings.is_given(AUTO_CREATE_TOPICS_ENABLE) or not self._deleted_topics.is_held(name, self._clock.monotonic_ms()):
            return False
        if self._refused_topics.is_news(name, "deleted"):
            log.warning(
                "a topic that was just deleted is not auto-created, because it would lack its former settings",
                extra={"topic": name, "client_id": context.client_id, "help": "stop the client, or create the topic"},
            )
        return True

    async def _create(
        self, names: Sequence[str], context: RequestContext, ask: Callable[[CreateTopicsRequest], Awaitable[Message]]
    ) -> dict[str, ErrorCode]:
        brokers_count = len(self._metadata.image.cluster.brokers)
        request = CreateTopicsRequest(topics=[automatic_topic(self._settings, name, brokers_count) for name in dict.fromkeys(names)])
        try:
            response = cast(CreateTopicsResponse, await ask(request))
        except RequestRefused:
            return {}
        for topic in response.topics:
            if topic.error_code == ErrorCode.NONE:
                self._log_created(topic.name, context)
            elif topic.error_code != ErrorCode.TOPIC_ALREADY_EXISTS:
                self._log_refused(topic, context)
        return {topic.name: _metadata_error(ErrorCode(topic.error_code)) for topic in response.topics if topic.error_code != ErrorCode.NONE}

    def _log_refused(self, refused: CreatableTopicResult, context: RequestContext) -> None:
        """Log the reason, because the client only gets a retriable error and keeps waiting."""
        extra: dict[str, object] = {"topic": refused.name, "error": ErrorCode(refused.error_code).name}
        if refused.error_code == ErrorCode.INVALID_REPLICATION_FACTOR:
            setting = FACTOR_SETTINGS.get(refused.name, DEFAULT_REPLICATION_FACTOR)
            sentence = f"cannot auto-create topic: set {setting.name} to the number of brokers or less"
            brokers_up = sum(not broker.is_fenced for broker in self._metadata.image.cluster.brokers.values())
            factor = replication_setting(self._settings, setting, len(self._metadata.image.cluster.brokers))
            extra |= {"replication_factor": factor, "brokers_up": brokers_up}
        else:
            sentence = "cannot auto-create topic"
            extra["reason"] = refused.error_message
        if self._refused_topics.is_news(refused.name, f"{sentence} {extra}"):
            log.warning(sentence, extra={**extra, "client_id": context.client_id})

    def _log_created(self, name: str, context: RequestContext) -> None:
        self._refused_topics.forget(name)
        extra = {"topic": name, "client_id": context.client_id, "client_host": context.client_host}
        if self._deleted_topics.take_out(name):
            log.warning(
                "deleted topic was recreated because a client requested it (auto.create.topics.enable)",
                extra={**extra, "help": "stop the client, or set auto.create.topics.enable=false"},
            )
        else:
            log.info("topic was auto-created on a client's request", extra=extra)


def automatic_topic(settings: Settings, name: str, brokers_count: int = 1) -> CreatableTopic:
    """The request for the topic `name` with its default settings, in a cluster with `brokers_count` registered brokers."""
    if name == "__consumer_offsets":
        configs = {
            "cleanup.policy": "compact",
            "compression.type": "producer",
            "segment.bytes": str(settings[OFFSETS_TOPIC_SEGMENT_BYTES]),
        }
        return _topic(
            name,
            settings[OFFSETS_TOPIC_NUM_PARTITIONS],
            replication_setting(settings, OFFSETS_TOPIC_REPLICATION_FACTOR, brokers_count),
            configs,
        )
    if name == "__transaction_state":
        configs = {
            "unclean.leader.election.enable": "false",
            "compression.type": "uncompressed",
            "cleanup.policy": "compact",
            "min.insync.replicas": str(replication_setting(settings, TRANSACTION_STATE_LOG_MIN_ISR, brokers_count)),
            "segment.bytes": str(settings[TRANSACTION_STATE_LOG_SEGMENT_BYTES]),
        }
        return _topic(
            name,
            settings[TRANSACTION_STATE_LOG_NUM_PARTITIONS],
            replication_setting(settings, TRANSACTION_STATE_LOG_REPLICATION_FACTOR, brokers_count),
            configs,
        )
    if name == "__share_group_state":
        configs = {
            "cleanup.policy": "delete",
            "compression.type": "producer",
            "min.insync.replicas": str(replication_setting(settings, SHARE_COORDINATOR_STATE_TOPIC_MIN_ISR, brokers_count)),
            "segment.bytes": str(settings[SHARE_COORDINATOR_STATE_TOPIC_SEGMENT_BYTES]),
            "retention.ms": "-1",
        }
        partitions = settings[SHARE_COORDINATOR_STATE_TOPIC_NUM_PARTITIONS]
        return _topic(
            name, partitions, replication_setting(settings, SHARE_COORDINATOR_STATE_TOPIC_REPLICATION_FACTOR, brokers_count), configs
        )
    partitions = settings[NUM_PARTITIONS] if settings.is_given(NUM_PARTITIONS) else USE_DEFAULT
    factor = (
        replication_setting(settings, DEFAULT_REPLICATION_FACTOR, brokers_count)
        if settings.is_given(DEFAULT_REPLICATION_FACTOR)
        else USE_DEFAULT
    )
    if is_share_dlq(name):
        return _topic(name, 1, factor, dict(SHARE_DLQ_SETTINGS))
    return _topic(name, partitions, factor, {})


def _topic(name: str, partition_count: int, replication_factor: int, configs: dict[str, str]) -> CreatableTopic:
    return CreatableTopic(
        name=name,
        num_partitions=partition_count,
        replication_factor=replication_factor,
        configs=[CreatableTopicConfig(name=key, value=value) for key, value in configs.items()],
    )


def _metadata_error(code: ErrorCode) -> ErrorCode:
    # A client that lost a race to create the topic just retries. Other errors are mapped to codes that Metadata clients expect.
    if code is ErrorCode.INVALID_TOPIC_EXCEPTION:
        return code
    return ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
