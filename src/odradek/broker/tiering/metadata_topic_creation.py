"""Creates `__remote_log_metadata` with the `rlmm.config.` settings as soon as a topic needs it.

The topic has `flush.messages=1`, so that a power loss cannot lose the record of a copy whose local segment is gone. Its partition count
determines where each segment is listed, so the controller rejects more partitions. Apache Kafka accepts them, and then fails at its next
start.
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from typing import Final, cast, final

from odradek.base.error_codes import ErrorCode
from odradek.base.errors import RequestRefused
from odradek.broker.quorum.controller_channel import ControllerDoor
from odradek.config.broker.remote_store import MetadataTopicSettings
from odradek.protocol.messages.create_topics import CreatableTopic, CreatableTopicConfig, CreateTopicsRequest, CreateTopicsResponse
from odradek.storage.tiered.metadata_codec import REMOTE_LOG_METADATA_TOPIC

log = logging.getLogger(__name__)

CREATE_TIMEOUT_MS: Final = 30_000


@final
class MetadataTopicCreation:
    """Sends the CreateTopics request to the controller."""

    __slots__ = ("_controller", "_settings", "_told")

    def __init__(self, controller: ControllerDoor, settings: Callable[[], MetadataTopicSettings]) -> None:
        self._controller = controller
        self._settings = settings
        self._told = ""

    async def create(self) -> None:
        """Make one attempt. The topic appears in the metadata shortly afterwards, or the reason is logged."""
        settings = self._settings()
        configs = {
            "cleanup.policy": "delete",
            "retention.ms": str(settings.retention_ms),
            "remote.storage.enable": "false",
            "min.insync.replicas": str(settings.replicas_min_in_sync),
        }
        topic = CreatableTopic(
            name=REMOTE_LOG_METADATA_TOPIC,
            num_partitions=settings.partition_count,
            replication_factor=settings.replication_factor,
            configs=[CreatableTopicConfig(name=name, value=value) for name, value in configs.items()],
        )
        request = CreateTopicsRequest(topics=[topic], timeout_ms=CREATE_TIMEOUT_MS)
        try:
            response = cast(CreateTopicsResponse, await self._controller.decide(request, CreateTopicsRequest.VERSION_MAX))
        except RequestRefused as refused:
            self._report(str(refused))
            return
        result = response.topics[0]
        if result.error_code == ErrorCode.INVALID_REPLICATION_FACTOR:
            self._report(
                f"{result.error_message} Set rlmm.config.remote.log.metadata.topic.replication.factor to the number of brokers or less; "
                "it is 3 unless set."
            )
        elif result.error_code not in (ErrorCode.NONE, ErrorCode.TOPIC_ALREADY_EXISTS):
            self._report(result.error_message or ErrorCode(result.error_code).name)

    def _report(self, reason: str) -> None:
        """Log each reason only once, because the creation is retried continuously."""
        if reason != self._told:
            self._told = reason
            log.warning(
                "nothing is copied to the remote store: the topic __remote_log_metadata cannot be created", extra={"reason": reason}
            )
