"""`odradek tier status`: shows which offsets of each topic are remote, which are local, and why some are not yet copied."""

from __future__ import annotations

import argparse
from collections.abc import Mapping, Sequence
from typing import Final

from odradek.base.error_codes import ErrorCode
from odradek.base.identifiers import EARLIEST_LOCAL_TIMESTAMP, TopicPartition
from odradek.base.units import bytes_text
from odradek.cli.common.cluster_command import Report, add_cluster_arguments, add_watch_argument, listing, look
from odradek.cli.common.durations import local_text
from odradek.cli.output.table import JSON, Row
from odradek.cli.tier.metadata import read_remote_logs
from odradek.cli.tier.ownership import read_ownership
from odradek.cli.tier.readability import unreadable_starts
from odradek.cli.topic.arguments import unreadable_settings
from odradek.client.admin.admin_client import AdminClient
from odradek.client.admin.core.topic_calls import TopicSetting
from odradek.config.setting import Setting
from odradek.config.topic.settings import REMOTE_COPY_LAG_BYTES, REMOTE_COPY_LAG_MS, REMOTE_LOG_COPY_DISABLE, REMOTE_STORAGE_ENABLE
from odradek.storage.tiered.remote_log import RemoteLog
from odradek.storage.tiered.remote_segment import RemoteSegment, SegmentState

_COLUMNS: Final = ("topic", "partition", "remote_offsets", "remote_segments", "remote_size", "local_from", "end_offset", "waits")


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("topics", nargs="*", metavar="TOPIC", help="default: all with remote storage")
    add_cluster_arguments(parser)
    add_watch_argument(parser)


def run(options: argparse.Namespace) -> int:
    return look(options, lambda admin: _report(admin, options))


async def _report(admin: AdminClient, options: argparse.Namespace) -> Report:
    remote = await read_remote_logs(admin, options.timeout / 1_000)
    # If a topic name was reused, show the most recent topic.
    logs = {
        partition: max((log for _, log in found), key=_last_event_ms)
        for partition, found in remote.by_partition().items()
        if not options.topics or partition.topic in options.topics
    }
    cluster = await admin.describe_topics(options.topics or None)
    names = [name for name, topic in cluster.topics.items() if topic.error_code == ErrorCode.NONE]
    wanted = (REMOTE_STORAGE_ENABLE, REMOTE_LOG_COPY_DISABLE, REMOTE_COPY_LAG_MS, REMOTE_COPY_LAG_BYTES)
    described = await admin.topic_settings(names, [setting.name for setting in wanted])
    settings = described.done
    for topic, values in settings.items():
        if _is_true(values, REMOTE_STORAGE_ENABLE):
            # Also list partitions without remote segments, such as those of a new topic, to show why they have none.
            for index in cluster.topics[topic].partitions:
                logs.setdefault(TopicPartition(topic, index), RemoteLog())
    ends = await admin.log_end_offsets(logs)
    timeout_s = options.timeout / 1_000
    local = (await admin.offsets_at(ends, EARLIEST_LOCAL_TIMESTAMP, timeout_s=timeout_s)).done if ends else {}
    rows = [
        _row(partition, log, local.get(partition), ends.get(partition), settings.get(partition.topic, {}), is_data=options.output == JSON)
        for partition, log in sorted(logs.items())
    ]
    report = listing(options.output, _COLUMNS, rows, none="no topic has remote storage", dispensable=("local_from",))
    report.notes += unreadable_settings(described.refused)
    if any(segment.state is SegmentState.DELETE_STARTED for segment in remote.segments().values()):
        report.notes += (await read_ownership(admin)).inherited_notes(remote)
    report.failures += await unreadable_starts(admin, local, timeout_s)
    return report


def _is_true(settings: Mapping[str, TopicSetting], flag: Setting[bool]) -> bool:
    text = settings[flag.name].value if flag.name in settings else None
    return text is not None and flag.parse(text)


def _has_copy_lag(settings: Mapping[str, TopicSetting]) -> bool:
    """A lag of 0 in either setting copies immediately. Brokers before Kafka 4.4 have neither."""
    lags = (REMOTE_COPY_LAG_MS.name, REMOTE_COPY_LAG_BYTES.name)
    return all(name in settings and settings[name].value != "0" for name in lags)


def _last_event_ms(log: RemoteLog) -> int:
    return max(segment.event_timestamp_ms for segment in log.segments())


def _row(
    partition: TopicPartition,
    log: RemoteLog,
    local_from: int | None,
    end_offset: int | None,
    settings: Mapping[str, TopicSetting],
    *,
    is_data: bool,
) -> Row:
    segments = log.segments()
    copied = [segment for segment in segments if segment.state is SegmentState.COPY_FINISHED]
    copied_end = max((segment.end_offset for segment in copied), default=-1)
    return {
        "topic": partition.topic,
        "partition": partition.partition,
        "remote_offsets": f"{log.start_offset}-{copied_end}" if copied else None,
        "remote_segments": len(copied),
        "remote_size": log.size if is_data else bytes_text(log.size),
        "local_from": local_from,
        "end_offset": end_offset,
        "waits": _waits(segments, copied_end, end_offset, settings),
    }


def _waits(segments: Sequence[RemoteSegment], copied_end: int, end_offset: int | None, settings: Mapping[str, TopicSetting]) -> str | None:
    """Explain why records are not yet in the remote store, or segments are not yet deleted from it."""
    if end_offset is None:
        return "the topic is deleted; its segments are pending deletion"
    leaving = sum(segment.state is SegmentState.DELETE_STARTED for segment in segments)
    if leaving:
        return f"{leaving} segment{'' if leaving == 1 else 's'} to be deleted"
    waiting = end_offset - copied_end - 1
    if waiting <= 0:
        return None
    under_way = [segment for segment in segments if segment.state is SegmentState.COPY_STARTED and segment.end_offset > copied_end]
    if _is_true(settings, REMOTE_LOG_COPY_DISABLE):
        reason = "remote.log.copy.disable is set"
    elif under_way:
        first = under_way[0]
        reason = f"offsets {first.start_offset}-{first.end_offset} have been copying since {local_text(first.event_timestamp_ms)}"
    elif _has_copy_lag(settings):
        reason = "their segment is active or has not reached remote.copy.lag.ms"
    else:
        reason = "their segment is active or has an open transaction"
    return f"{waiting:,} record{'' if waiting == 1 else 's'}: {reason}"
