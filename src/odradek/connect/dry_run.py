"""Dry runs of a connector: records are read, converted and transformed as usual, but not written."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Any, Final, final

from odradek.base.error_codes import ErrorCode
from odradek.base.identifiers import TopicPartition
from odradek.base.java.regex import compile_pattern
from odradek.client.admin.admin import Admin
from odradek.client.consumer.consumer import Consumer
from odradek.client.consumer.core.fetched_part import ConsumerRecord
from odradek.connect.client_settings import ClientSettings
from odradek.connect.connectors.files import FileSink, check_writable
from odradek.connect.core.configs import Config
from odradek.connect.core.connector_settings import SinkSettings
from odradek.connect.data.record import ConnectRecord
from odradek.connect.plugin.catalog import ConnectorClass
from odradek.connect.plugin.connector import SinkConnector, SourceConnector
from odradek.connect.plugin.errors import ConnectError
from odradek.connect.plugin.harness import read_from
from odradek.connect.plugin.settings import settings_from
from odradek.connect.tasks.conversion import intake_of, outlet_of
from odradek.connect.tasks.source_writing import Outgoing
from odradek.connect.transforms.lookups import after_lookups
from odradek.serde.registry_client import dry_run_clients

# Limits the wait when the topics have no more records.
WAIT_S: Final = 3.0
DROPPED: Final = "dropped by a transformation"


@final
@dataclass(frozen=True, slots=True)
class SinkTrial:
    """A consumed record and the result for the sink: `record`, or `error`, or neither if it was filtered out."""

    original: ConsumerRecord
    record: ConnectRecord | None
    error: Exception | None = None


@final
@dataclass(frozen=True, slots=True)
class SourceTrial:
    """A source record and the result for Kafka: `outgoing`, or `error`, or neither if it was filtered out."""

    original: ConnectRecord
    outgoing: Outgoing | None
    error: Exception | None = None


async def try_sink_config(
    worker: Config, connector: Config, count: int, *, is_latest: bool = False, readable: Collection[str] | None = None
) -> list[SinkTrial]:
    """Convert and transform the first records of the sink's topics, or the last ones if `is_latest`. `readable` limits the topics.

    Raises:
        SettingError, ClientError: the configuration is invalid, or a request to the cluster failed.
    """
    client = ClientSettings(worker, connector)
    intake = intake_of(connector, worker)
    partitions = await _partitions(client, settings_from(SinkSettings, connector), readable)
    # No override may enable commits, which would make the real connector skip these records.
    given = client.consumer({"auto.offset.reset": "earliest"}) | {"enable.auto.commit": "false"}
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
                except Exception as error:  # any converter or transformation error
                    trials.append(SinkTrial(record, None, error))
    return trials


async def _partitions(client: ClientSettings, settings: SinkSettings, readable: Collection[str] | None) -> list[TopicPartition]:
    async with Admin(settings=client.admin()) as admin:
        described = (await admin.describe_topics(None if settings.topics_regex else settings.topics)).topics
    there = {
        name: topic for name, topic in described.items() if topic.error_code == ErrorCode.NONE and (readable is None or name in readable)
    }
    wanted = [name for name in there if not settings.topics_regex or compile_pattern(settings.topics_regex).fullmatch(name)]
    if not wanted:
        raise ConnectError(f"no topic matches {settings.topics_regex or ', '.join(settings.topics)} yet")
    return [TopicPartition(name, index) for name in sorted(wanted) for index in range(len(there[name].partitions))]


async def try_source_config(connector: type[SourceConnector[Any]], worker: Config, config: Config, count: int) -> Sequence[SourceTrial]:
    """Convert and transform the source's first records, ignoring stored offsets. Raises SettingError and any connector error."""
    with dry_run_clients():
        outlet = outlet_of(config, worker)
    trials = []
    run = await read_from(connector, config, count=count, is_dry_run=True)
    if run.has_debezium_format:
        outlet.use_debezium_format()
    for record in run.records[:count]:
        try:
            trials.append(SourceTrial(record, outlet.write(record)))
        except Exception as error:  # any converter or transformation error
            outcome = await after_lookups(partial(outlet.write, record), error)
            trials.append(SourceTrial(record, None, outcome) if isinstance(outcome, Exception) else SourceTrial(record, outcome))
    return trials


async def preview_rows(
    connector: ConnectorClass,
    worker: Config,
    config: Config,
    count: int,
    *,
    is_latest: bool = False,
    readable: Collection[str] | None = None,
) -> list[dict[str, object]]:
    """Dry-run a sink or a source. Each row has `from` and `problem`, and `topic`, `key` and `value` unless the record was not converted."""
    rows: list[dict[str, object]] = []
    if connector is FileSink and config.get("file"):
        check_writable(config["file"])
    if issubclass(connector, SinkConnector):
        for sunk in await try_sink_config(worker, config, count, is_latest=is_latest, readable=readable):
            place = f"{sunk.original.topic}-{sunk.original.partition}@{sunk.original.offset}"
            shown = (
                {}
                if sunk.record is None
                else {"topic": sunk.record.topic, "key": _shown(sunk.record.key), "value": _shown(sunk.record.value)}
            )
            rows.append({"from": place, **shown, "problem": _problem(sunk.error, is_dropped=sunk.record is None)})
    else:
        for brought in await try_source_config(connector, worker, config, count):
            out = brought.outgoing
            shown = {} if out is None else {"topic": out.topic, "key": _shown(out.key), "value": _shown(out.value)}
            rows.append(
                {"from": _shown(brought.original.source_offset), **shown, "problem": _problem(brought.error, is_dropped=out is None)}
            )
    return rows


def _problem(error: Exception | None, *, is_dropped: bool) -> str | None:
    return str(error) if error is not None else DROPPED if is_dropped else None


def _shown(value: object) -> object:
    """Convert a value to JSON types. Bytes are decoded as text, with invalid sequences escaped."""
    if isinstance(value, bytes):
        return value.decode(errors="backslashreplace")
    if isinstance(value, dict):
        return {str(key): _shown(one) for key, one in value.items()}
    if isinstance(value, list | tuple):
        return [_shown(one) for one in value]
    return value if isinstance(value, str | int | float | bool | None) else str(value)
