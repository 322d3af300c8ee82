"""Writes failed records to the dead letter queue (DLQ), with their original bytes (KIP-298)."""

from __future__ import annotations

import logging
from collections.abc import Callable
from typing import final

from odradek.base.identifiers import TopicPartition
from odradek.client.admin.admin import Admin
from odradek.client.admin.core.topic_calls import NewTopic
from odradek.client.consumer.core.fetched_part import ConsumerRecord
from odradek.client.dead_letters.retention import create_dlq_topic
from odradek.client.errors import ClientError
from odradek.client.producer.failures import log_failure
from odradek.client.producer.producer import Producer
from odradek.connect.client_settings import ClientSettings
from odradek.connect.core.connector_settings import LETTERS_TOPIC, SinkSettings
from odradek.connect.core.error_handling import Failure
from odradek.connect.plugin.errors import ConnectError
from odradek.connect.tasks.uncommitted_letters import UncommittedLetters

log = logging.getLogger("odradek.connect")


@final
class DeadLetters:
    """Connects when the first record is sent. The caller must `close` it."""

    def __init__(
        self, settings: SinkSettings, client: ClientSettings, redact: Callable[[str], str], uncommitted: UncommittedLetters
    ) -> None:
        self._uncommitted = uncommitted
        self._topic = settings.letters_topic
        self._replicas = settings.letters_replicas
        self._has_context = settings.letters_have_context
        self._client = client
        self._redact = redact
        self._producer: Producer | None = None

    async def send(self, record: ConsumerRecord, failure: Failure) -> None:
        """Write a record to the DLQ and wait for the acknowledgement. Does nothing without a DLQ, or if that has the record.

        Raises:
            ConnectError: the write failed, so the record must not be skipped.
        """
        partition, letter_id = TopicPartition(record.topic, record.partition), self._uncommitted.id_of(record)
        if not self._topic or self._uncommitted.is_written(partition, letter_id):
            return
        id_header = letter_id.header(self._uncommitted.topic_id(partition))
        headers = [*record.headers, id_header, *(failure.headers(self._redact) if self._has_context else ())]
        try:
            if self._producer is None:
                await self._create_topic()
                self._producer = await Producer(settings=self._client.producer({"acks": "all"}), on_failure=log_failure).start()
            await self._uncommitted.before_write(partition)
            timestamp_ms = record.timestamp_ms if record.timestamp_ms >= 0 else None
            await self._producer.send(self._topic, record.value, key=record.key, headers=headers, timestamp_ms=timestamp_ms)
        except ClientError as error:
            raise ConnectError(f"Could not write to the dead letter queue {LETTERS_TOPIC}={self._topic}: {error}") from error
        self._uncommitted.on_written(partition, letter_id)

    async def _create_topic(self) -> None:
        async with Admin(settings=self._client.admin()) as admin:
            brokers = len((await admin.describe_cluster()).brokers)
            if self._replicas > brokers:
                log.warning(
                    "the DLQ topic has fewer replicas than configured",
                    extra={
                        "topic": self._topic,
                        "brokers": brokers,
                        "help": "the cluster has fewer brokers than errors.deadletterqueue.topic.replication.factor",
                    },
                )
            await create_dlq_topic(admin, self._topic, NewTopic(1, min(self._replicas, brokers)))

    async def close(self) -> None:
        if self._producer is not None:
            await self._producer.close()
