"""Debezium's Kafka signal channel: partition 0 of a topic, whose record keys are the `topic.prefix` of the addressed connector."""

from __future__ import annotations

import logging
from collections.abc import Mapping
from typing import Any, final

from odradek.base.identifiers import TopicPartition
from odradek.client.consumer.consumer import Consumer
from odradek.client.errors import ClientError
from odradek.client.history.core.divergence import LogDiverged
from odradek.client.history.core.position import LogPosition
from odradek.connect.cdc.common.settings import CdcSettings
from odradek.connect.cdc.common.signals import InvalidSignal, Progress, Signal, TopicPosition, TopicSignal

log = logging.getLogger("odradek.connect")


@final
class SignalTopic:
    """Uses no consumer group. Its position is part of the source offset, so it is stored together with the effect of each signal."""

    def __init__(self, settings: CdcSettings, offset: Mapping[str, Any]) -> None:
        self._settings = settings
        self._start = Progress.of(offset).topic
        self._rewinds = self._start.rewinds
        self._partition = TopicPartition(settings.signal_kafka_topic, 0)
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
        self._history = self._consumer.track_history()
        await self._consumer.assign([self._partition])
        if any(self._start):
            self._history.seek(self._partition, LogPosition.parse(self._start.offset, self._start.history))

    async def close(self) -> None:
        """Close the consumer."""
        if self._consumer is not None:
            await self._consumer.close()

    async def read(self) -> list[TopicSignal]:
        """The signals that have arrived. It does not wait, and an error does not stop the stream of changes."""
        if self._consumer is None:
            return []
        try:
            records = await self._consumer.get_many(timeout_s=0)
        except LogDiverged as divergence:
            log.warning(
                "the signal topic was rewound",
                extra={"reason": str(divergence), "help": "resend any lost signal that has not taken effect"},
            )
            self._history.seek(self._partition, divergence.resume)
            self._rewinds += 1
            return [(self._position(divergence.resume.offset), None)]
        except ClientError as error:
            if str(error) != self._last_error:
                log.warning("the signal topic cannot be read", extra={"topic": self._settings.signal_kafka_topic, "reason": str(error)})
            self._last_error = str(error)
            return []
        found: list[TopicSignal] = []
        for record in records:
            if record.key == self._settings.topic_prefix.encode() and record.value:
                try:
                    fields = Signal("", "", record.value).fields()
                except InvalidSignal as error:
                    log.warning(
                        "a signal was skipped",
                        extra={
                            "signal": f"offset {record.offset}",
                            "reason": str(error),
                            "help": "send a corrected signal; streaming continues",
                        },
                    )
                    continue
                signal = Signal(str(fields.get("id", "")), str(fields.get("type")), fields.get("data"))
                found.append((self._position(record.offset + 1), signal))
        return found

    def _position(self, offset: int) -> TopicPosition:
        return TopicPosition(self._rewinds, offset, self._history.position(self._partition, offset).history)
