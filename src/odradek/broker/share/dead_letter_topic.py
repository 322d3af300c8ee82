"""Finds or creates the topic for a share group's dead letters: the one that the group names, or its automatic DLQ for the source topic.

The broker produces with its own principal. It therefore writes only to a topic that has opted in with
`errors.deadletterqueue.group.enable`. A named topic must also have the configured prefix, and `handlers/guard.py` authorizes the user who
names it or enables copying. An automatic DLQ has the permissions of its source (`security/authorizer.py`), and is as durable.
"""

from __future__ import annotations

import asyncio
from typing import Final, cast

from odradek.base.error_codes import NO_ERROR, ErrorCode
from odradek.base.errors import RequestRefused
from odradek.base.share_dlq_names import share_dlq_name
from odradek.broker.cluster_view.auto_topic_creation import automatic_topic
from odradek.broker.share.dead_letter_producer import DeadLetterFailure
from odradek.broker.share.parts import ShareParts
from odradek.broker.share.rules import DeliveryRules
from odradek.config.broker.own_settings import AUTO_CREATE_TOPICS_MAX
from odradek.config.broker.share_group_settings import (
    ERRORS_DEADLETTERQUEUE_AUTO_CREATE_TOPICS_ENABLE,
    ERRORS_DEADLETTERQUEUE_TOPIC_NAME_PREFIX,
)
from odradek.config.topic.dead_letter_retention import KEEPING_SETTINGS
from odradek.config.topic.table import (
    ERRORS_DEADLETTERQUEUE_GROUP_ENABLE,
    MAX_MESSAGE_BYTES,
    MESSAGE_TIMESTAMP_TYPE,
    MIN_INSYNC_REPLICAS,
    topic_values,
)
from odradek.metadata.topics import TopicImage
from odradek.protocol.messages.create_topics import CreatableTopic, CreatableTopicConfig, CreateTopicsRequest, CreateTopicsResponse

# How often, and how far apart, the broker checks whether a topic that it has created is in its metadata.
METADATA_CHECKS_MAX: Final = 40
METADATA_CHECK_INTERVAL_S: Final = 0.05


async def dead_letter_topic(parts: ShareParts, rules: DeliveryRules, group_id: str, source_topic: str) -> tuple[TopicImage, int]:
    """Return the DLQ and its `max.message.bytes`. Raises DeadLetterFailure if it cannot be used."""
    name = rules.dead_letter_topic
    if name is None:
        name = share_dlq_name(group_id, source_topic)
        await _prepare_automatic(parts, name, source_topic)
    else:
        await _prepare_named(parts, name, source_topic)
    image = parts.node.metadata.image
    topic = image.topics.by_name.get(name)
    if topic is None:
        raise DeadLetterFailure(f"the topic {name} does not exist; create it with {ERRORS_DEADLETTERQUEUE_GROUP_ENABLE.name}=true")
    values = topic_values(image.configs.of_topic(name), parts.node.configuration.current)
    if not values[ERRORS_DEADLETTERQUEUE_GROUP_ENABLE]:
        raise DeadLetterFailure(f"the topic {name} does not accept dead letters; set {ERRORS_DEADLETTERQUEUE_GROUP_ENABLE.name}=true")
    return topic, values[MAX_MESSAGE_BYTES]


async def _prepare_automatic(parts: ShareParts, name: str, source_topic: str) -> None:
    image = parts.node.metadata.image
    other_id = parts.broker_without_dlq_support()
    if parts.access is not None and other_id is not None:
        raise DeadLetterFailure(
            f"broker {other_id} would not apply the ACLs of {source_topic} to {name}; "
            "upgrade or unregister that broker, or set the group's errors.deadletterqueue.topic.name"
        )
    source = image.topics.by_name.get(source_topic)
    if name in image.topics.by_name or source is None:
        return
    if len(image.topics.by_name) >= parts.node.settings[AUTO_CREATE_TOPICS_MAX]:
        raise DeadLetterFailure(f"the topic {name} cannot be created, because the cluster has reached {AUTO_CREATE_TOPICS_MAX.name}")
    topic = automatic_topic(parts.node.settings, name, len(image.cluster.brokers))
    # A reassignment adds replicas to a partition for a while.
    topic.replication_factor = min(len(partition.replicas) for partition in source.partitions.values())
    min_isr = image.configs.of_topic(source_topic).get(MIN_INSYNC_REPLICAS.name)
    if min_isr is not None:
        topic.configs.append(CreatableTopicConfig(MIN_INSYNC_REPLICAS.name, min_isr))
    await _create(parts, topic)


async def _prepare_named(parts: ShareParts, name: str, source_topic: str) -> None:
    node = parts.node
    prefix = node.configuration[ERRORS_DEADLETTERQUEUE_TOPIC_NAME_PREFIX]
    if not name.startswith(prefix):
        raise DeadLetterFailure(f"the name {name} does not start with {prefix} ({ERRORS_DEADLETTERQUEUE_TOPIC_NAME_PREFIX.name})")
    if name == source_topic:
        raise DeadLetterFailure(f"the group consumes its own dead letter topic {name}, so failed records would loop; use another group")
    if name in node.metadata.image.topics.by_name or not node.configuration[ERRORS_DEADLETTERQUEUE_AUTO_CREATE_TOPICS_ENABLE]:
        return
    topic = automatic_topic(node.settings, name, len(node.metadata.image.cluster.brokers))
    topic.configs.append(CreatableTopicConfig(ERRORS_DEADLETTERQUEUE_GROUP_ENABLE.name, "true"))
    topic.configs.append(CreatableTopicConfig(MESSAGE_TIMESTAMP_TYPE.name, "CreateTime"))
    topic.configs.extend(CreatableTopicConfig(setting, value) for setting, value in KEEPING_SETTINGS.items())
    await _create(parts, topic)


async def _create(parts: ShareParts, topic: CreatableTopic) -> None:
    try:
        response = await parts.controller.decide(CreateTopicsRequest(topics=[topic]), CreateTopicsRequest.VERSION_MAX)
    except RequestRefused as error:
        raise DeadLetterFailure(f"the topic {topic.name} cannot be created: {error}") from error
    result = cast(CreateTopicsResponse, response).topics[0]
    if result.error_code not in (NO_ERROR, ErrorCode.TOPIC_ALREADY_EXISTS):
        raise DeadLetterFailure(f"the topic {topic.name} cannot be created: {result.error_message}")
    for _ in range(METADATA_CHECKS_MAX):
        if topic.name in parts.node.metadata.image.topics.by_name:
            return
        await asyncio.sleep(METADATA_CHECK_INTERVAL_S)
