"""`odradek topic compact`: triggers log compaction now and reports the disk space freed.

The protocol has no request for this. The command temporarily overrides the topic's compaction settings so that the log cleaner has no
reason to wait, and then restores them. This also works with Apache Kafka, except for the active segment, which rolls only when another
record arrives. `--dry-run` reads the topics and counts the records that a later record with the same key supersedes.
"""

from __future__ import annotations

import argparse
import asyncio
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final

from odradek.base.errors import CorruptRecords
from odradek.base.identifiers import TopicPartition
from odradek.cli.common.cluster_command import Report, add_change_arguments, add_cluster_arguments, change, is_wanted, not_wanted
from odradek.cli.problems import CommandFailed, ExitCode
from odradek.cli.topic.arguments import add_topic_arguments, described_topics, refused, results
from odradek.client.admin.admin_client import AdminClient
from odradek.client.admin.core.replica_calls import Replica
from odradek.client.connection.core.cluster import TopicDescription

POLICY: Final = "cleanup.policy"
# Settings that make every record old enough, and any dirty ratio high enough, for compaction.
HURRIED: Final[Mapping[str, str]] = {"min.cleanable.dirty.ratio": "0", "min.compaction.lag.ms": "0", "max.compaction.lag.ms": "1"}
LOOK_INTERVAL_S: Final = 0.5
# Compaction counts as finished once the size has been stable for this long, and for at least as long as it took to get there.
SETTLED_AFTER_S: Final = 3.0
# A topic that does not shrink is read to check whether it has superseded records. Reading a larger one would cause too much load.
LOOKED_INTO_BYTES_MAX: Final = 64 << 20


@dataclass(frozen=True, slots=True, kw_only=True)
class _Count:
    """A topic's record count, and how much of it is superseded."""

    records: int
    superseded: int
    ratio: float
    is_complete: bool


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add_topic_arguments(parser)
    add_cluster_arguments(parser)
    add_change_arguments(parser)


def run(options: argparse.Namespace) -> int:
    names = list(dict.fromkeys(options.topics))

    async def effect(admin: AdminClient) -> Report:
        topics = described_topics(await admin.describe_topics(names), names)
        settings = (await admin.topic_settings(names)).all()
        for name in names:
            if "compact" not in (settings[name][POLICY].value or "").split(","):
                raise _not_compacted(name, settings[name][POLICY].value)
        if not options.dry_run and not is_wanted(options, f"Compact {', '.join(names)}?"):
            return not_wanted()
        rows: list[dict[str, object]] = []
        failures: list[CommandFailed] = []
        for name in names:
            before = await _size_of(admin, topics[name], options)
            if options.dry_run:
                rows.append(_prospect(name, before, await _counted(admin, topics[name])))
                continue
            own = {setting: settings[name][setting].value if settings[name][setting].is_own else None for setting in HURRIED}
            after = await _compacted(admin, topics[name], own, before, options)
            if after is None:
                failures.append(_nothing_happened(name))
            else:
                rows.append({"topic": name, "bytes_before": before, "bytes_after": after, "freed_bytes": before - after})
        return results(options.output, rows, failures)

    return change(options, effect)


def _prospect(name: str, size: int, count: _Count) -> dict[str, object]:
    return {
        "topic": name,
        "records": count.records,
        "superseded_records": count.superseded,
        "bytes": size,
        # An estimate that assumes superseded records compress as well as the others.
        "freed_bytes": int(size * count.ratio),
        "result": "would be compacted" if count.is_complete else "would be compacted, and more would go",
    }


async def _counted(admin: AdminClient, topic: TopicDescription) -> _Count:
    try:
        counts = [await admin.superseded_records(TopicPartition(topic.name, index)) for index in sorted(topic.partitions)]
    except CorruptRecords as error:
        raise CommandFailed(f'topic "{topic.name}" cannot be read: {error}') from error
    total = sum(count.bytes for count in counts)
    return _Count(
        records=sum(count.records for count in counts),
        superseded=sum(count.superseded for count in counts),
        ratio=sum(count.superseded_bytes for count in counts) / total if total else 0.0,
        is_complete=all(count.is_complete for count in counts),
    )


async def _size_of(admin: AdminClient, topic: TopicDescription, options: argparse.Namespace) -> int:
    """Return the total size of all replicas in bytes."""
    replicas = [Replica(TopicPartition(topic.name, index), node) for index, one in topic.partitions.items() for node in one.replica_ids]
    total = 0
    for broker_id in sorted({replica.broker_id for replica in replicas}):
        partitions = [replica.partition for replica in replicas if replica.broker_id == broker_id]
        total += sum((await admin.replica_sizes(broker_id, partitions, timeout_s=options.timeout / 1000)).values())
    return total


async def _compacted(
    admin: AdminClient, topic: TopicDescription, own: Mapping[str, str | None], before: int, options: argparse.Namespace
) -> int | None:
    """Compact the topic and return its new size, or None if it did not shrink in time although it may have superseded records."""
    altered = await admin.alter_topic_settings([topic.name], HURRIED)
    for error in altered.refused.values():
        raise refused(topic.name, "cannot be compacted", error)
    try:
        return await _settled(admin, topic, before, options)
    finally:
        (await admin.alter_topic_settings([topic.name], own)).all()


async def _settled(admin: AdminClient, topic: TopicDescription, before: int, options: argparse.Namespace) -> int | None:
    loop = asyncio.get_running_loop()
    begun_s = since_s = loop.time()
    size = before
    is_looked_into = before > LOOKED_INTO_BYTES_MAX
    while size < before or loop.time() < begun_s + options.timeout / 1000:
        await asyncio.sleep(LOOK_INTERVAL_S)
        found = await _size_of(admin, topic, options)
        if found != size:
            size, since_s = found, loop.time()
        elif size < before and loop.time() - since_s >= max(SETTLED_AFTER_S, since_s - begun_s):
            return size
        elif size == before and loop.time() - begun_s >= SETTLED_AFTER_S and not is_looked_into:
            is_looked_into = True
            count = await _counted(admin, topic)
            if count.is_complete and not count.superseded:
                return size
    return None


def _not_compacted(name: str, policy: str | None) -> CommandFailed:
    return CommandFailed(
        f'topic "{name}" is not compacted: its {POLICY} is {policy or "empty"}',
        help_line=f"odradek topic alter {name} --set {POLICY}=compact keeps only the last record of each key from then on",
        code=ExitCode.WRONG_USAGE,
    )


def _nothing_happened(name: str) -> CommandFailed:
    return CommandFailed(
        f'topic "{name}" did not shrink before the timeout',
        help_line=(
            f"`odradek topic compact {name} --dry-run` shows whether there is anything to remove; Apache Kafka does not compact the "
            "active segment until another record arrives, and runs the cleaner every log.cleaner.backoff.ms"
        ),
        code=ExitCode.TIMED_OUT,
    )
