"""Writes the dead letters of `Consumer.process`, with the consumer's addresses and credentials."""

from __future__ import annotations

import random
from collections.abc import Callable, Collection, Mapping
from functools import partial
from typing import Final, final

from odradek.base.error_codes import ErrorCode
from odradek.client.admin.admin import Admin
from odradek.client.admin.core.topic_calls import NewTopic
from odradek.client.connection.connector import Connector
from odradek.client.consumer.core.consumer_record import ConsumerRecord
from odradek.client.dead_letters.retention import create_dlq_topic
from odradek.client.errors import BrokerError, BufferFull
from odradek.client.grants import DenialWithAdvice, Grant, grant_advice, is_denial
from odradek.client.processing.core.dead_letter import SHORT_TEXT_BYTES_MAX, TEXT_BYTES_MAX, Stage, dead_letter_headers
from odradek.client.producer.failures import log_failure
from odradek.client.producer.producer import Producer
from odradek.config.client.admin_settings import ADMIN_SETTINGS
from odradek.config.client.producer_settings import PRODUCER_SETTINGS
from odradek.config.setting import Setting
from odradek.config.settings import Settings
from odradek.records.record import Header

# Any record that the consumer could fetch must fit, so that only the topic's own limit applies.
_RECORD_BYTES_MAX: Final = 128 << 20
# A topic's limit applies after compression, so the original may have fitted only because of that. Every client reads gzip.
_PRODUCER_SETTINGS: Final = {
    "acks": "all",
    "compression.type": "gzip",
    "max.request.size": _RECORD_BYTES_MAX,
    "buffer.memory": _RECORD_BYTES_MAX,
    "linger.ms": 0,
}


def processing_grants(sources: Collection[str], group_id: str | None, dead_letter_topic: str | None) -> list[Grant]:
    """The ACLs that `Consumer.process` needs."""
    grants = [("--read", topic) for topic in sorted(sources)]
    if group_id is not None:
        grants.append(("--read", f"group:{group_id}"))
    if dead_letter_topic is not None:
        grants += [("--create", dead_letter_topic), ("--write", dead_letter_topic)]
    return grants


@final
class DeadLetterTopic:
    """Implements `DeadLetterWriter`. The producer starts with the first dead letter."""

    def __init__(
        self,
        name: str,
        settings: Settings,
        connector: Connector,
        rng: random.Random,
        time_ns: Callable[[], int],
        group_id: str | None,
        sources: Collection[str] = (),
    ) -> None:
        """`sources` are the consumer's topics, for the command that grants its ACLs."""
        self._sources = sources
        self.name = name
        self._settings = settings
        self._connector = connector
        self._rng = rng
        self._time_ns = time_ns
        self._group_id = group_id
        self._producer: Producer | None = None

    async def ensure_exists(self) -> None:
        """Create the topic, without a retention limit, if it is missing. A wrong name then fails before any record does."""
        async with Admin(settings=self._shared_settings(ADMIN_SETTINGS), connector=self._connector, rng=self._rng) as admin:
            described = (await admin.describe_topics([self.name])).topics.get(self.name)
            code = ErrorCode.UNKNOWN_TOPIC_OR_PARTITION if described is None else described.error_code
            if code == ErrorCode.TOPIC_AUTHORIZATION_FAILED:
                raise self._denied("use")
            if code == ErrorCode.INVALID_TOPIC_EXCEPTION:
                raise BrokerError(code, f"the dead-letter topic {self.name!r} has an invalid name")
            if code != ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
                return
            try:
                await create_dlq_topic(admin, self.name, NewTopic())
            except BrokerError as error:
                if is_denial(error):
                    raise self._denied("create") from error
                problem = f"the dead-letter topic {self.name!r} does not exist, and could not be created; create it: {error.message}"
                raise BrokerError(error.code, problem) from error

    async def send(self, record: ConsumerRecord, error: Exception, stage: Stage, attempts: int) -> None:
        """Return when all in-sync replicas have the dead letter. Raises ClientError."""
        headers = partial(dead_letter_headers, record, error, stage=stage, attempts=attempts, group_id=self._group_id)
        try:
            await self._send(record, headers(text_bytes_max=TEXT_BYTES_MAX))
        except BrokerError as rejection:
            if is_denial(rejection):
                raise self._denied("write to") from rejection
            if rejection.code != ErrorCode.MESSAGE_TOO_LARGE:
                raise
            await self._send_shortened(record, headers(text_bytes_max=SHORT_TEXT_BYTES_MAX))

    def _denied(self, action: str) -> BrokerError:
        advice = grant_advice(self._settings.given, processing_grants(self._sources, self._group_id, self.name))
        return DenialWithAdvice(
            ErrorCode.TOPIC_AUTHORIZATION_FAILED, f"not authorized to {action} the dead-letter topic {self.name!r}; {advice}"
        )

    async def _send_shortened(self, record: ConsumerRecord, headers: list[Header]) -> None:
        try:
            await self._send(record, headers)
        except BrokerError as rejection:
            if rejection.code != ErrorCode.MESSAGE_TOO_LARGE:
                raise
            raise BrokerError(rejection.code, "it is too large; raise max.message.bytes of that topic above the source's") from rejection

    async def _send(self, record: ConsumerRecord, headers: list[Header]) -> None:
        if self._producer is None:
            settings = {**self._shared_settings(PRODUCER_SETTINGS), **_PRODUCER_SETTINGS}
            self._producer = await Producer(
                settings=settings, connector=self._connector, rng=self._rng, time_ns=self._time_ns, on_failure=log_failure
            ).start()
        while True:
            try:
                # It gets the current time, because retention would delete a dead letter from an old backlog immediately.
                delivery = self._producer.send(self.name, record.value, key=record.key, headers=headers)
            except BufferFull:
                await self._producer.wait_for_buffer_space()
            else:
                await delivery
                return

    def _shared_settings(self, table: Mapping[str, Setting[object]]) -> dict[str, str]:
        return {name: text for name, text in self._settings.given.items() if name in table and table[name].acts}

    async def close(self) -> None:
        """The records of dead letters that are still pending were not committed, so this does not wait for them."""
        if self._producer is not None:
            await self._producer.close(timeout_s=0)
