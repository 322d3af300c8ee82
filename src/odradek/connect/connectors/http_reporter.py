"""Confluent's reporter, which writes the server's response to each record into a result topic or an error topic."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import final

from odradek.base.error_codes import ErrorCode
from odradek.client.admin.admin import Admin
from odradek.client.admin.core.topic_calls import NewTopic
from odradek.client.errors import BrokerError, ClientError
from odradek.client.producer.failures import log_failure
from odradek.client.producer.producer import Producer
from odradek.connect.converters.json_text import json_bytes
from odradek.connect.data.record import ConnectRecord
from odradek.connect.plugin.errors import ConnectError
from odradek.connect.plugin.settings import setting, setting_family
from odradek.records.record import Header


@dataclass(frozen=True, kw_only=True)
class ReporterSettings:
    """In a topic name, `${connector}` is the connector's name, and an empty name disables the topic."""

    reporter_bootstrap_servers: str = setting("The cluster of the reporter's topics. Without it, nothing is reported.", default="")
    reporter_result_topic_name: str = setting("The topic for successful responses; none if empty.", default="${connector}-success")
    reporter_result_topic_partitions: int = setting("Its partitions, if it is created.", default=1, minimum=1)
    reporter_result_topic_replication_factor: int = setting("Its replication factor, if it is created.", default=3, minimum=1)
    reporter_result_topic_value_format: str = setting("The format of a response.", default="json", one_of=("json", "string"))
    reporter_error_topic_name: str = setting("The topic for errors; none if empty.", default="${connector}-error")
    reporter_error_topic_partitions: int = setting("Its partitions, if it is created.", default=1, minimum=1)
    reporter_error_topic_replication_factor: int = setting("Its replication factor, if it is created.", default=3, minimum=1)
    reporter_error_topic_value_format: str = setting("The format of an error.", default="json", one_of=("json", "string"))
    reporter_producer: Mapping[str, str] = setting_family("Settings of the reporter's producer.", name="reporter.producer.*")
    reporter_admin: Mapping[str, str] = setting_family("Settings of the admin client that creates the topics.", name="reporter.admin.*")


@final
class Reporter:
    """Connects when it writes its first report."""

    def __init__(self, settings: ReporterSettings, connector: str) -> None:
        self._settings, self._connector = settings, connector
        self._producer: Producer | None = None
        self._created: set[str] = set()

    async def report(self, records: Sequence[ConnectRecord], text: str, *, is_error: bool) -> None:
        """Write one report per record, with the record's position in its headers. Raises ConnectError."""
        settings = self._settings
        name, partitions, replicas, value_format = (
            getattr(settings, f"reporter_{'error' if is_error else 'result'}_topic_{field}")
            for field in ("name", "partitions", "replication_factor", "value_format")
        )
        if not settings.reporter_bootstrap_servers or not name:
            return
        topic = name.replace("${connector}", self._connector)
        value = json_bytes(text) if value_format.lower() == "json" else text.encode()
        try:
            if topic not in self._created:
                await self._create(topic, NewTopic(partitions, replicas))
            if self._producer is None:
                self._producer = await Producer(settings=self._client_settings(settings.reporter_producer), on_failure=log_failure).start()
            for record in records:
                origin = {
                    "offset": record.offset,
                    "timestamp": record.timestamp,
                    "partition": record.original_partition,
                    "topic": record.original_topic,
                }
                headers = [Header(f"input_record_{field}", str(one).encode()) for field, one in origin.items()]
                await self._producer.send(topic, value, headers=headers)
        except ClientError as error:
            raise ConnectError(f"cannot write to the reporter's topic {topic}: {error}") from error

    async def _create(self, topic: str, plan: NewTopic) -> None:
        async with Admin(settings=self._client_settings(self._settings.reporter_admin)) as admin:
            try:
                (await admin.create_topics({topic: plan})).single()
            except BrokerError as error:
                if error.code != ErrorCode.TOPIC_ALREADY_EXISTS:
                    raise
        self._created.add(topic)

    def _client_settings(self, family: Mapping[str, str]) -> dict[str, str]:
        return {"bootstrap.servers": self._settings.reporter_bootstrap_servers} | {
            name.split(".", 2)[2]: text for name, text in family.items()
        }

    async def close(self) -> None:
        """Close the producer."""
        if self._producer is not None:
            await self._producer.close()
