"""A test harness that runs a connector without a cluster.

    def test_hits_posts_every_record(server):
        run = try_sink(Hits, {"hits.url": server.url}, [{"page": "/"}, {"page": "/docs"}])
        assert run.reported == []

    def test_ticks_count():
        run = try_source(Ticks, {}, count=3)
        assert [record.value for record in run.records] == [1, 2, 3]

The harness parses settings and retries calls as a worker does. Async tests use `write_to` and `read_from` instead.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Final, final

from odradek.base.identifiers import TopicPartition
from odradek.connect.data.record import ConnectRecord
from odradek.connect.plugin.connector import SinkConnector, SourceConnector, SourceOffset, SourcePartition
from odradek.connect.plugin.errors import RetriableError
from odradek.connect.plugin.settings import settings_from

TOPIC: Final = "topic"
# These limits stop a test whose connector always retries or never returns records.
ATTEMPTS_MAX: Final = 10
EMPTY_POLLS_MAX: Final = 100
# A dry run ends when its source has been idle this long after a record, or before the first one.
DRY_RUN_IDLE_S: Final = 2.0
DRY_RUN_EMPTY_S: Final = 15.0
NAME: Final = "try"


@final
@dataclass(slots=True)
class SinkRun:
    """The result of a sink run. `committed` holds the offsets that a worker would have committed."""

    config: Mapping[str, str]
    reported: list[tuple[ConnectRecord, Exception]] = field(default_factory=list)
    rewound: dict[TopicPartition, int] = field(default_factory=dict)
    retries: list[RetriableError] = field(default_factory=list)
    committed: dict[TopicPartition, int] = field(default_factory=dict)
    connector: str = NAME
    task: int = 0
    # The former name of `is_dlq_retry`.
    tries_letters: bool = False
    is_dlq_retry: bool = False

    def __post_init__(self) -> None:
        self.is_dlq_retry = self.tries_letters = self.is_dlq_retry or self.tries_letters

    async def report(self, record: ConnectRecord, error: Exception) -> None:
        self.reported.append((record, error))

    def rewind(self, offsets: Mapping[TopicPartition, int]) -> None:
        self.rewound.update(offsets)


@final
@dataclass(slots=True)
class SourceRun:
    """The result of a source run. `offsets` are the offsets from which it started."""

    config: Mapping[str, str]
    offsets: Sequence[tuple[SourcePartition, SourceOffset]] = ()
    records: list[ConnectRecord] = field(default_factory=list)
    connector: str = NAME
    task: int = 0
    has_debezium_format: bool = False
    # The offsets that advanced after the last record of their partition.
    idle_offsets: list[tuple[SourcePartition, SourceOffset]] = field(default_factory=list)

    async def offset(self, partition: SourcePartition) -> SourceOffset | None:
        return next((offset for known, offset in self.offsets if known == partition), None)

    @property
    def next_offsets(self) -> list[tuple[SourcePartition, SourceOffset]]:
        """The offsets from which the source would resume. Pass them to another run as `offsets`."""
        last: list[tuple[SourcePartition, SourceOffset]] = list(self.offsets)
        for record in self.records:
            assert record.source_partition is not None, "a source's record needs a source_partition"
            assert record.source_offset is not None, "a source's record needs a source_offset"
            last = [one for one in last if one[0] != record.source_partition] + [(record.source_partition, record.source_offset)]
        for partition, offset in self.idle_offsets:
            last = [one for one in last if one[0] != partition] + [(partition, offset)]
        return last


def records_of(values: Sequence[Any], topic: str = TOPIC) -> list[ConnectRecord]:
    """Wrap values in records of one partition. Existing records are kept unchanged."""
    return [
        value if isinstance(value, ConnectRecord) else ConnectRecord(topic, value, partition=0, offset=offset, timestamp=0)
        for offset, value in enumerate(values)
    ]


async def write_to(connector: type[SinkConnector[Any]], config: Mapping[str, str], *batches: Sequence[Any]) -> SinkRun:
    """Write each batch of values or records to a sink, then flush and close it. The connector's exceptions propagate.

    Raises:
        SettingError: the configuration is invalid.
        RetriableError: a batch failed ten times.
    """
    run = SinkRun(config)
    sink = connector(settings_from(connector.settings_class, config), run)
    try:
        await sink.open()
        offsets: dict[TopicPartition, int] = {}
        for batch in batches:
            records = records_of(batch)
            new = {TopicPartition(one.original_topic, one.original_partition or 0): (one.offset or 0) + 1 for one in records}
            if added := new.keys() - offsets.keys():
                await sink.on_assigned(sorted(added))
            offsets |= new
            await _written(sink, records, run)
        await sink.flush()
        run.committed = dict(sink.safe_offsets(offsets))
        await sink.on_revoked(sorted(offsets))
    finally:
        await sink.close()
    return run


async def _written(sink: SinkConnector[Any], records: Sequence[ConnectRecord], run: SinkRun) -> None:
    for attempt in range(ATTEMPTS_MAX):
        try:
            return await sink.write(records)
        except RetriableError as error:
            run.retries.append(error)
            if attempt == ATTEMPTS_MAX - 1:
                raise
    return None


async def read_from(
    connector: type[SourceConnector[Any]],
    config: Mapping[str, str],
    *,
    count: int,
    offsets: Sequence[tuple[SourcePartition, SourceOffset]] = (),
    is_dry_run: bool = False,
) -> SourceRun:
    """Poll a source until it has returned `count` records, or none in 100 consecutive polls. The connector's exceptions propagate.

    Raises:
        SettingError: the configuration is invalid.
    """
    run = SourceRun(config, offsets)
    source = connector(settings_from(connector.settings_class, config), run)
    source.is_dry_run = is_dry_run
    try:
        await source.open()
        run.has_debezium_format = source.has_debezium_format
        empty, active_s = 0, time.monotonic()
        while len(run.records) < count and empty < EMPTY_POLLS_MAX:
            try:
                found = await source.poll()
            except RetriableError:
                found = []
            empty = 0 if found else empty + 1
            run.records += found
            run.idle_offsets = [one for one in run.idle_offsets if all(one[0] != record.source_partition for record in found)]
            if not found:
                run.idle_offsets += source.idle_offsets()
                if is_dry_run and time.monotonic() - active_s > (DRY_RUN_IDLE_S if run.records else DRY_RUN_EMPTY_S):
                    break
            else:
                active_s = time.monotonic()
        if not is_dry_run:
            await source.on_stored(run.next_offsets)
    finally:
        await source.close()
    return run


def try_sink(connector: type[SinkConnector[Any]], config: Mapping[str, str], *batches: Sequence[Any]) -> SinkRun:
    """The synchronous version of `write_to`."""
    return asyncio.run(write_to(connector, config, *batches))


def try_source(
    connector: type[SourceConnector[Any]],
    config: Mapping[str, str],
    *,
    count: int,
    offsets: Sequence[tuple[SourcePartition, SourceOffset]] = (),
) -> SourceRun:
    """The synchronous version of `read_from`."""
    return asyncio.run(read_from(connector, config, count=count, offsets=offsets))
