"""Debezium's Kafka signal channel: partition 0 of a topic, whose record keys are the `topic.prefix` of the addressed connector."""

from __future__ import annotations

import logging
from collections.abc import Mapping
from typing import Any, final

from odradek.base.identifiers import TopicPartition
from odradek.client.consumer.consumer import Consumer
from odradek.client.errors import ClientError
from odradek.connect.connectors.cdc.settings import CdcSettings
from odradek.connect.connectors.cdc.signals import InvalidSignal, Progress, Signal

log = logging.getLogger("odradek.connect")


@final
class SignalTopic:
    """Uses no consumer group. Its position is part of the source offset, so it is stored together with the effect of each signal."""

    def __init__(self, settings: CdcSettings, offset: Mapping[str, Any]) -> None:
        self._settings = settings
        self._start = Progress.of(offset).topic_offset
        self._consumer: Consumer | None = None
        self._last_error = ""

    async def open(self) -> None:
        """Start reading if the channel is enabled. Raises SettingError."""
        settings = self._settings
        if "kafka" not in settings.signal_channels:
            return
        defaults = {"bootstrap.servers": settings.signal_kafka_bootstrap_servers, "auto.offset.reset": "earliest"}
        given = {name.removeprefix("signal.consumer."): text for name, text in settings.signal_consumer.items()}
        given.pop("group.id", None)
        self._consumer = await Consumer(settings=defaults | given | {"enable.auto.commit": "false"}).start()
        partition = TopicPartition(settings.signal_kafka_topic, 0)
        await self._consumer.assign([partition])
        if self._start:
            self._consumer.seek(partition, self._start)

    async def close(self) -> None:
        """Close the consumer."""
        if self._consumer is not None:
            await self._consumer.close()

    async def read(self) -> list[tuple[int, Signal]]:
        """The signals that have arrived, with their offsets. It does not wait, and an error does not stop the stream of changes."""
        if self._consumer is None:
            return []
        try:
            records = await self._consumer.get_many(timeout_s=0)
        except ClientError as error:
            if str(error) != self._last_error:
                log.warning("the signal topic cannot be read", extra={"topic": self._settings.signal_kafka_topic, "reason": str(error)})
            self._last_error = str(error)
            return []
        found = []
        for record in records:
            if record.key == self._settings.topic_prefix.encode() and record.value:
                try:
                    fields = Signal("", "", record.value).fields()
                except InvalidSignal as error:
                    log.warning("a signal was skipped", extra={"signal": f"offset {record.offset}", "reason": str(error)})
                    continue
                found.append((record.offset, Signal(str(fields.get("id", "")), str(fields.get("type")), fields.get("data"))))
        return found
