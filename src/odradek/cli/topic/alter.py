"""`odradek topic alter`: changes the partition count, replication factor or settings of topics (`kafka-topics --alter`, `kafka-configs
--alter`, `kafka-reassign-partitions`).

The changes are separate requests, ordered so that a rejection leaves the smallest partial change: settings, partitions, replicas. With
`--dry-run`, the controller validates the first two, and the command shows the new replica assignment.
"""

from __future__ import annotations

import argparse
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

from odradek.balancer.replication_factor import highest_replication_factor, place_replicas
from odradek.base.identifiers import TopicPartition
from odradek.cli.common.assignments import parse_assignments
from odradek.cli.common.cluster_command import Report, add_change_arguments, add_cluster_arguments, change, is_wanted, not_wanted
from odradek.cli.problems import CommandFailed
from odradek.cli.topic.arguments import add_topic_arguments, described_topics, nothing_asked, refused, results, unset_names
from odradek.cli.topic.create import count
from odradek.client.admin.admin_client import AdminClient
from odradek.client.admin.replica_layout import described_brokers
from odradek.client.connection.core.cluster import TopicDescription
from odradek.client.errors import ClientError


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add_topic_arguments(parser)
    parser.add_argument("--partitions", type=count, metavar="N", help="the new total number of partitions")
    parser.add_argument("--replication-factor", type=count, metavar="N", help="the number of replicas per partition")
    parser.add_argument("--set", "--add-config", action="append", default=[], metavar="NAME=VALUE", help="a topic setting; can be repeated")
    parser.add_argument(
        "--unset",
        "--delete-config",
        action="extend",
        type=unset_names,
        default=[],
        metavar="NAME,...",
        help="revert to the cluster default",
    )
    add_cluster_arguments(parser)
    add_change_arguments(parser)


@dataclass(slots=True)
class _Outcome:
    """The result for each topic."""

    rows: list[dict[str, object]] = field(default_factory=list)
    failures: list[CommandFailed] = field(default_factory=list)

    def add(self, names: Sequence[str], errors: Mapping[str, ClientError], what: str, result: str) -> None:
        for name in names:
            if name in errors:
                self.failures.append(refused(name, f"does not get {what}", errors[name]))
            else:
                self.rows.append({"topic": name, "change": what, "result": result})


def run(options: argparse.Namespace) -> int:
    settings: dict[str, str | None] = {**parse_assignments(options.set, option="--set"), **dict.fromkeys(options.unset)}
    if not settings and options.partitions is None and options.replication_factor is None:
        raise nothing_asked()
    names = list(dict.fromkeys(options.topics))

    async def effect(admin: AdminClient) -> Report:
        topics = described_topics(await admin.describe_topics(names), names)
        if not options.dry_run and not is_wanted(options, f"Change {', '.join(names)}?"):
            return not_wanted()
        outcome = _Outcome()
        result = "would be done" if options.dry_run else "done"
        if settings:
            what = ", ".join(name if value is None else f"{name}={value}" for name, value in settings.items())
            altered = await admin.alter_topic_settings(names, settings, is_dry_run=options.dry_run)
            outcome.add(names, altered.refused, what, result)
        if options.partitions is not None:
            added = await admin.add_partitions(dict.fromkeys(names, options.partitions), is_dry_run=options.dry_run)
            outcome.add(names, added.refused, f"{options.partitions} partitions", result)
        notes = []
        if options.replication_factor is not None:
            if options.partitions is not None and not options.dry_run:
                topics = described_topics(await admin.describe_topics(names), names)
            await _change_replicas(admin, topics, options, outcome)
            if not options.dry_run and not outcome.failures:
                notes = [f"replication is in progress: odradek topic describe {names[0]} --why shows its state"]
        report = results(options.output, outcome.rows, outcome.failures)
        report.notes += notes
        return report

    return change(options, effect)


async def _change_replicas(
    admin: AdminClient, topics: Mapping[str, TopicDescription], options: argparse.Namespace, outcome: _Outcome
) -> None:
    factor: int = options.replication_factor
    available = await described_brokers(admin, await admin.describe_cluster())
    partitions = {TopicPartition(name, index): found for name, topic in topics.items() for index, found in topic.partitions.items()}
    highest = highest_replication_factor(partitions, available)
    if factor > highest:
        usable = f"{highest} broker{' that is' if highest == 1 else 's that are'} up{' and not cordoned' if available.cordoned else ''}"
        raise CommandFailed(
            f"{', '.join(topics)}: replication factor {factor} is more than the {usable}",
            help_line="start more nodes first; `odradek cluster status` shows the current ones",
        )
    placed = place_replicas(partitions, available, factor)
    errors: dict[str, ClientError] = {}
    if not options.dry_run:
        changed = {partition: brokers for partition, brokers in placed.items() if brokers != partitions[partition].replica_ids}
        refusals = (await admin.reassign_replicas(changed)).refused if changed else {}
        errors = {partition.topic: error for partition, error in refusals.items()}
    outcome.add(list(topics), errors, f"{factor} replica{'' if factor == 1 else 's'}", "would be copied" if options.dry_run else "begun")
    if options.dry_run:
        for partition, broker_ids in placed.items():
            listed = ",".join(map(str, broker_ids))
            outcome.rows.append(
                {"topic": partition.topic, "change": f"partition {partition.partition} on {listed}", "result": "would be done"}
            )
