"""`odradek topic describe`: shows the partitions, leaders, replicas and config overrides of topics (`kafka-topics --describe`).

`--why` explains each replica that is not in the ISR.
"""

from __future__ import annotations

import argparse
import json
from collections.abc import Awaitable, Callable, Mapping, Sequence
from functools import partial
from typing import TYPE_CHECKING, Final

from odradek.base.identifiers import TopicPartition
from odradek.cli.cluster.status import partition_row
from odradek.cli.common.cluster_command import Report, add_cluster_arguments, add_watch_argument, glance, look
from odradek.cli.output.table import JSON, flowing_lines, table_lines, terminal_width
from odradek.cli.problems import CommandFailed, ExitCode
from odradek.cli.topic.arguments import add_topic_arguments, described_topics, unreadable_settings
from odradek.cli.topic.isr_explanation import why_data, why_lines
from odradek.client.admin.consistent_view import agreeing_view
from odradek.client.connection.core.cluster import NO_LEADER, TopicDescription

if TYPE_CHECKING:
    from odradek.client.admin.admin_client import AdminClient
    from odradek.client.admin.cluster_view import ClusterView
    from odradek.client.admin.core.cluster_calls import ClusterListing
    from odradek.client.admin.core.missing_replicas import MissingReplica
    from odradek.client.admin.core.topic_calls import TopicSetting
    from odradek.client.connection.core.cluster import PartitionDescription

    Search = Callable[[ClusterListing, Mapping[TopicPartition, PartitionDescription]], Awaitable[list[MissingReplica]]]

MIN_IN_SYNC: Final = "min.insync.replicas"
_COLUMNS: Final = ("partition", "leader", "replicas", "in_sync", "missing")


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add_topic_arguments(parser, nargs="*")
    parser.add_argument("--all-topics", action="store_true", help="every topic")
    parser.add_argument("--under-replicated", action="store_true", help="only under-replicated or leaderless partitions")
    parser.add_argument("--why", action="store_true", help="explain each out-of-sync replica: since when, its lag, and what it waits for")
    add_cluster_arguments(parser)
    add_watch_argument(parser)


def run(options: argparse.Namespace) -> int:
    if bool(options.topics) == options.all_topics:
        raise CommandFailed("name one or more topics, or use --all-topics", code=ExitCode.WRONG_USAGE)

    async def report(asked: ClusterView | AdminClient, search: Search | None = None) -> Report:
        listing, cluster = await agreeing_view(asked, None if options.all_topics else options.topics)
        topics = cluster.topics if options.all_topics else described_topics(cluster, options.topics)
        described = await asked.topic_settings(topics)
        settings = described.done
        if options.under_replicated:
            topics = {name: short for name, topic in topics.items() if (short := _only_incomplete(topic)).partitions}
        incomplete = {
            TopicPartition(name, index): one for name, topic in topics.items() for index, one in _only_incomplete(topic).partitions.items()
        }
        explained = [] if search is None else await search(listing, incomplete)
        found = Report(notes=unreadable_settings(described.refused))
        for number, (name, topic) in enumerate(sorted(topics.items())):
            missing = [one for one in explained if one.partition.topic == name]
            if options.output == JSON:
                found.lines.append(
                    json.dumps(_as_data(topic, settings.get(name, {}), missing, is_explained=options.why), ensure_ascii=False)
                )
            else:
                found.lines += ([""] if number else []) + _as_lines(topic, settings.get(name, {}))
                found.lines += why_lines(topic, missing, _min_in_sync(settings.get(name, {}))) if options.why else []
        if not topics and options.output != JSON:
            found.notes.append("none: every partition has all its replicas in sync" if options.under_replicated else "none: no topics")
        return found

    async def report_with_reasons(admin: AdminClient) -> Report:
        from odradek.client.admin.replica_search import missing_replicas

        return await report(admin, partial(missing_replicas, admin))

    return look(options, report_with_reasons) if options.why else glance(options, report)


def _only_incomplete(topic: TopicDescription) -> TopicDescription:
    """Return the topic with only its under-replicated or leaderless partitions."""
    partitions = {index: one for index, one in topic.partitions.items() if one.out_of_sync_ids or one.leader_id == NO_LEADER}
    return TopicDescription(topic.name, topic.is_internal, topic.error_code, partitions)


def _as_lines(topic: TopicDescription, settings: Mapping[str, TopicSetting]) -> list[str]:
    width = terminal_width()
    facts = [f"topic {topic.name}", f"partitions {len(topic.partitions)}", f"{MIN_IN_SYNC} {_min_in_sync(settings) or 'unknown'}"]
    facts += [f"{name}={setting.value}" for name, setting in sorted(settings.items()) if setting.is_own and name != MIN_IN_SYNC]
    rows = [partition_row(TopicPartition(topic.name, index), one) for index, one in topic.partitions.items()]
    return [*flowing_lines(facts, width=width), *table_lines(_COLUMNS, rows, width=width)]


def _min_in_sync(settings: Mapping[str, TopicSetting]) -> int | None:
    setting = settings.get(MIN_IN_SYNC)
    return int(setting.value) if setting is not None and setting.value else None


def _as_data(
    topic: TopicDescription, settings: Mapping[str, TopicSetting], missing: Sequence[MissingReplica], *, is_explained: bool
) -> dict[str, object]:
    data: dict[str, object] = {
        "topic": topic.name,
        "internal": topic.is_internal,
        "settings": {name: setting.value for name, setting in sorted(settings.items()) if setting.is_own},
        "min_in_sync": _min_in_sync(settings),
        "partitions": [
            {
                "partition": index,
                "leader": None if one.leader_id == NO_LEADER else one.leader_id,
                "replicas": one.replica_ids,
                "in_sync": one.in_sync_ids,
            }
            for index, one in topic.partitions.items()
        ],
    }
    return data | ({"missing": [why_data(one) for one in missing]} if is_explained else {})
