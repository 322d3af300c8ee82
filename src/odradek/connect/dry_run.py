"""What a connector would do with the next records: read, converted and transformed as in earnest, and written nowhere."""

from __future__ import annotations

import re
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any, Final, final

from odradek.base.error_codes import ErrorCode
from odradek.base.identifiers import TopicPartition
from odradek.client.admin.admin import Admin
from odradek.client.consumer.consumer import Consumer
from odradek.client.consumer.core.fetched_part import ConsumerRecord
from odradek.connect.client_settings import ClientSettings
from odradek.connect.core.configs import Config
from odradek.connect.core.connector_settings import SinkSettings
from odradek.connect.data.record import ConnectRecord
from odradek.connect.plugin.connector import SourceConnector
from odradek.connect.plugin.errors import ConnectError
from odradek.connect.plugin.harness import read_from
from odradek.connect.plugin.settings import settings_from
from odradek.connect.tasks.conversion import intake_of, outlet_of
from odradek.connect.tasks.source_writing import Outgoing

# Nobody shall wait for records that are not there.
WAIT_S: Final = 3.0


@final
@dataclass(frozen=True, slots=True)
class SinkTrial:
    """A record of a topic, and what the connector would get: `record`, or nothing, or `error`."""

    original: ConsumerRecord
    record: ConnectRecord | None
    error: Exception | None = None


@final
@dataclass(frozen=True, slots=True)
class SourceTrial:
    """A record of the source, and what would be written: `outgoing`, or nothing, or `error`."""

    original: ConnectRecord
    outgoing: Outgoing | None
    error: Exception | None = None


async def try_sink_config(worker: Config, connector: Config, count: int, *, is_latest: bool = False) -> list[SinkTrial]:
    """The first records of the topics, or the last ones.

    Raises:
        SettingError, ClientError: something is wrong with the configuration, or the cluster.
    """
    client = ClientSettings(worker, connector)
    intake = intake_of(connector, worker)
    partitions = await _partitions(client, settings_from(SinkSettings, connector))
    given = client.consumer({"auto.offset.reset": "earliest", "enable.auto.commit": "false"})
    trials: list[SinkTrial] = []
    async with Consumer(settings=given) as consumer:
        await consumer.assign(partitions)
        if is_latest:
            await consumer.seek_to_end()
            for partition, end in consumer.positions().items():
                consumer.seek(partition, max(end - count, 0))
        while len(trials) < count and (records := await consumer.get_many(count - len(trials), timeout_s=WAIT_S)):
            for record in records:
                try:
                    trials.append(SinkTrial(record, intake.read(record)))
                except Exception as error:  # what a converter or transformation says
                    trials.append(SinkTrial(record, None, error))
    return trials


async def _partitions(client: ClientSettings, settings: SinkSettings) -> list[TopicPartition]:
    async with Admin(settings=client.admin()) as admin:
        described = (await admin.describe_topics(None if settings.topics_regex else settings.topics)).topics
    there = {name: topic for name, topic in described.items() if topic.error_code == ErrorCode.NONE}
    wanted = [name for name in there if not settings.topics_regex or re.fullmatch(settings.topics_regex, name)]
    if not wanted:
        raise ConnectError(f"there is no topic {settings.topics_regex or ', '.join(settings.topics)} yet")
    return [TopicPartition(name, index) for name in sorted(wanted) for index in range(len(there[name].partitions))]


async def try_source_config(connector: type[SourceConnector[Any]], worker: Config, config: Config, count: int) -> Sequence[SourceTrial]:
    """The first records of the source, from its beginning; raises SettingError, and what the connector raises."""
    outlet = outlet_of(config, worker)
    trials = []
    for record in (await read_from(connector, config, count=count)).records[:count]:
        try:
            trials.append(SourceTrial(record, outlet.write(record)))
        except Exception as error:  # what a converter or transformation says
            trials.append(SourceTrial(record, None, error))
    return trials
