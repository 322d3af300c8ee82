"""`odradek topic copy`: copies a topic's records to another topic or cluster, preserving keys, headers, timestamps and partitions.

A missing target topic is created with the source's partition count and settings. If the partition counts differ, records are partitioned by
key. Records that arrive during the copy and records of aborted transactions are skipped.
"""

from __future__ import annotations

import argparse
import asyncio
import os
import sys
import time
from collections.abc import Callable, Mapping, Sequence
from typing import Final

from odradek.base.errors import InvalidInput
from odradek.base.identifiers import TopicPartition
from odradek.cli.common.chosen_cluster import BOOTSTRAP_SERVERS, add_bootstrap_arguments, settings_for, settings_of_context
from odradek.cli.common.cluster_command import CLIENT_ID
from odradek.cli.common.cluster_registry import add_registry_argument, registry_of
from odradek.cli.common.offset_argument import offset_argument, print_zone_notes
from odradek.cli.common.where_argument import where_condition
from odradek.cli.output.status_line import status_line
from odradek.cli.problems import CommandFailed, ExitCode
from odradek.cli.records.steady_producer import SHOW_EVERY_S, interruption
from odradek.client.admin.admin import Admin
from odradek.client.admin.core.topic_calls import NewTopic
from odradek.client.consumer.consumer import Consumer
from odradek.client.consumer.core.consumer_record import ConsumerRecord
from odradek.client.producer.delivery import Delivery
from odradek.client.producer.failures import log_failure
from odradek.client.producer.producer import BufferFull, Producer
from odradek.config.client.admin_settings import ADMIN_SETTINGS
from odradek.config.client.consumer_settings import CONSUMER_SETTINGS
from odradek.config.client.producer_settings import PRODUCER_SETTINGS
from odradek.toolkit.selection.offset_finder import OffsetFinder
from odradek.toolkit.selection.position import BEGINNING, END
from odradek.toolkit.selection.record_filter import RecordFilter
from odradek.toolkit.selection.unseen_fields import UnseenFields

TAKEN_MAX: Final = 5_000
LOOK_S: Final = 0.2


class Selection:
    """Applies `--where`. Records are decoded only for the condition. A call may query a registry, and raises InvalidInput."""

    def __init__(self, where: str, decode: Callable[[ConsumerRecord], ConsumerRecord]) -> None:
        self._matches = RecordFilter([where_condition(where)])
        self._decode = decode
        self.unseen_fields = UnseenFields(where)

    def __call__(self, records: Sequence[ConsumerRecord]) -> list[ConsumerRecord]:
        selected = []
        for record in records:
            decoded = self._decode(record)
            self.unseen_fields.observe(decoded)
            if self._matches(decoded):
                selected.append(record)
        return selected


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("source", metavar="TOPIC")
    parser.add_argument("target", metavar="TARGET", help="created like the source if it does not exist")
    parser.add_argument(
        "--from", dest="begin", type=offset_argument, default=BEGINNING, metavar="WHEN", help="an offset, -10, 2h, 'yesterday 14:00'"
    )
    parser.add_argument("--where", metavar="CONDITION", help="copy only these records, as in `consume`")
    parser.add_argument("--require-fields", action="store_true", help="fail if no record has a field of --where")
    add_registry_argument(parser, "decodes records for --where")
    parser.add_argument("--to-context", metavar="CONTEXT", help="the target cluster; default: the same")
    parser.add_argument("--dry-run", action="store_true", help="only show how much there is to copy")
    add_bootstrap_arguments(parser)


def run(options: argparse.Namespace) -> int:
    if options.source == options.target and options.to_context is None:
        raise CommandFailed("source and target are the same topic", code=ExitCode.WRONG_USAGE)
    print_zone_notes(options.begin)
    there = {BOOTSTRAP_SERVERS: options.bootstrap, **options.client_settings}
    if options.to_context is not None:
        there = settings_of_context(options.to_context, os.environ)
    return asyncio.run(_copy(options, there))


def _selection(options: argparse.Namespace) -> Selection | None:
    if options.where is None:
        if options.registry is not None:
            raise InvalidInput("--registry has no effect without --where, because records are copied unchanged")
        if options.require_fields:
            raise InvalidInput("--require-fields has no effect without --where")
        return None
    if (registry := registry_of(options)) is None:
        return Selection(options.where, lambda record: record)
    from odradek.serde.value_decoding import SchemaDecoder

    decoder = SchemaDecoder(
        registry, lambda reason: print(f"note: {reason}", file=sys.stderr), is_expected=options.registry is not None, is_required=True
    )
    return Selection(options.where, decoder.record)


def _of(table: Mapping[str, object], settings: Mapping[str, str]) -> dict[str, str]:
    return {name: value for name, value in settings.items() if name in table}


async def _copy(options: argparse.Namespace, there: Mapping[str, str]) -> int:
    select = _selection(options)
    reading = {"isolation.level": "read_committed", "allow.auto.create.topics": "false", "client.id": CLIENT_ID}
    # If the first offset is deleted, the copy starts at the oldest record. It never commits for a group of the context.
    reading |= {"auto.offset.reset": "earliest", "enable.auto.commit": "false"}
    async with Consumer(options.bootstrap, {**settings_for(CONSUMER_SETTINGS, options), **reading}) as consumer:
        count = await consumer.partition_count(options.source)
        partitions = [TopicPartition(options.source, index) for index in range(count)]
        await consumer.assign(partitions)
        finder = OffsetFinder.of_consumer(consumer)
        begins, ends = await finder.offsets(options.begin, partitions), await finder.offsets(END, partitions)
        total = sum(max(0, ends[partition] - begins[partition]) for partition in partitions)
        if options.dry_run:
            print(f"{'up to ' if select else ''}{total:,} offsets of {count} partitions would be copied to {options.target}")
            return ExitCode.DONE
        for partition, offset in begins.items():
            consumer.seek(partition, min(offset, ends[partition]))
        target_count = await _prepared_target(options, there, count)
        async with Producer(None, {"linger.ms": "50", **_of(PRODUCER_SETTINGS, there)}, on_failure=log_failure) as producer:
            return await _pump(options, consumer, producer, ends, total, select, keeps_partitions=target_count == count)


async def _prepared_target(options: argparse.Namespace, there: Mapping[str, str], count: int) -> int:
    """Create the target topic if it is missing, and return its partition count."""
    async with Admin(None, _of(ADMIN_SETTINGS, there)) as target_admin:
        found = (await target_admin.describe_topics([options.target])).topics.get(options.target)
        if found is not None and found.partitions:
            return len(found.partitions)
        async with Admin(options.bootstrap, settings_for(ADMIN_SETTINGS, options)) as source_admin:
            settings = (await source_admin.topic_settings([options.source])).all()[options.source]
        own = {name: setting.value for name, setting in settings.items() if setting.is_own and setting.value is not None}
        (await target_admin.create_topics({options.target: NewTopic(count, settings=own)})).all()
        return count


async def _send(producer: Producer, topic: str, record: ConsumerRecord, *, keeps_partition: bool) -> Delivery:
    partition, headers = record.partition if keeps_partition else None, [(header.key, header.value) for header in record.headers]
    while True:
        try:
            return producer.send(
                topic, record.value, key=record.key, partition=partition, headers=headers, timestamp_ms=record.timestamp_ms
            )
        except BufferFull:
            await producer.wait_for_buffer_space()


async def _pump(
    options: argparse.Namespace,
    consumer: Consumer,
    producer: Producer,
    ends: Mapping[TopicPartition, int],
    total: int,
    select: Selection | None,
    *,
    keeps_partitions: bool,
) -> int:
    line = status_line()
    began_s = shown_s = time.monotonic()
    copied = read = 0
    under_way: list[Delivery] = []
    with interruption() as stopped:
        while not stopped.is_set() and not _has_reached(consumer.positions(), ends):
            polled = await consumer.get_many(TAKEN_MAX, timeout_s=LOOK_S)
            records = [one for one in polled if one.offset < ends[TopicPartition(one.topic, one.partition)]]
            read += len(records)
            for record in records if select is None else await asyncio.to_thread(select, records):
                under_way.append(await _send(producer, options.target, record, keeps_partition=keeps_partitions))
                copied += 1
            under_way = _still_under_way(under_way)
            if (now_s := time.monotonic()) - shown_s > SHOW_EVERY_S and read:
                shown_s = now_s
                rate = read / (now_s - began_s)
                line.show(f"{read:,} of {total:,} records, {rate:,.0f} a second, {max(0, total - read) / rate:,.0f} s left")
        await producer.flush()
        _still_under_way(under_way)
        line.clear()
    if copied and (warning := await producer.retention_warning(options.target, size_bytes=producer.statistics().bytes)):
        print(f"warning: {warning}", file=sys.stderr)
    omitted = "" if select is None else f", {read - copied:,} omitted by --where"
    print(f"{copied:,} record{'s' * (copied != 1)} copied to {options.target}{omitted}", file=sys.stderr)
    if stopped.is_set():
        return ExitCode.INTERRUPTED
    if select is not None:
        _report_unseen_fields(select.unseen_fields.names(), options)
    return ExitCode.DONE


def _report_unseen_fields(unseen: Sequence[str], options: argparse.Namespace) -> None:
    if not unseen:
        return
    problem = f"no record has a value for {', '.join(unseen)}, so {options.target} may have the wrong records"
    if options.require_fields:
        raise CommandFailed(problem, help_line=f"keep {options.source}, correct --where and copy to a new topic")
    print(f"warning: {problem}", file=sys.stderr)


def _has_reached(positions: Mapping[TopicPartition, int], ends: Mapping[TopicPartition, int]) -> bool:
    return all(positions.get(partition, 0) >= end for partition, end in ends.items())


def _still_under_way(deliveries: list[Delivery]) -> list[Delivery]:
    """Return the pending deliveries. Raises the error of the first failed one."""
    for delivery in deliveries:
        if delivery.error is not None:
            raise delivery.error
    return [delivery for delivery in deliveries if not delivery.is_done]
