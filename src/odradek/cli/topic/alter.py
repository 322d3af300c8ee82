"""`odradek topic alter`: changes the partition count, replication factor or settings of topics (`kafka-topics --alter`, `kafka-configs
--alter`, `kafka-reassign-partitions`).

The changes are separate requests, ordered so that a rejection leaves the smallest partial change: settings, partitions, replicas. With
`--dry-run`, the controller validates the first two, and the command shows the new replica assignment.
"""

from __future__ import annotations

import argparse
import sys
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

from odradek.base.identifiers import TopicPartition
from odradek.cli.cluster.replica_moves import add_limit_arguments, as_command_failure, executed
from odradek.cli.common.cluster_command import Report, add_change_arguments, add_cluster_arguments, change, is_wanted, not_wanted
from odradek.cli.problems import CommandFailed, ExitCode
from odradek.cli.topic.arguments import (
    add_topic_arguments,
    described_topics,
    nothing_asked,
    refused,
    results,
    unset_names,
)
from odradek.cli.topic.create import count
from odradek.cli.topic.grow import repartitioning_warnings
from odradek.cli.topic.other_copies import copy_notes
from odradek.cli.topic.protection import add_force_argument, check_alteration
from odradek.cli.topic.settings import topic_settings_of
from odradek.client.admin.admin_client import AdminClient
from odradek.client.admin.replica_mover import start_moves
from odradek.client.connection.core.cluster import TopicDescription
from odradek.client.errors import ClientError
from odradek.config.topic.validation_note import validation_notes
from odradek.reassignment.descriptions import cost_text
from odradek.reassignment.operations import ChangeReplicationFactor
from odradek.toolkit.topic_losses import COUNT_TIMEOUT_S, affects_cleanup, alteration_losses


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
    parser.add_argument("--wait", action="store_true", help="wait until the new replicas are in sync; the next two options imply it")
    add_limit_arguments(parser)
    add_force_argument(parser)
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
    settings: dict[str, str | None] = {**topic_settings_of(options.set), **dict.fromkeys(options.unset)}
    if not settings and options.partitions is None and options.replication_factor is None:
        raise nothing_asked()
    if _waits(options) and options.replication_factor is None:
        raise CommandFailed("--wait, --throttle and --concurrency apply only to --replication-factor", code=ExitCode.WRONG_USAGE)
    names = list(dict.fromkeys(options.topics))

    async def effect(admin: AdminClient) -> Report:
        topics = described_topics(await admin.describe_topics(names), names)
        await check_alteration(admin, options, names, partitions=options.partitions, settings=settings)
        for name, topic in topics.items():
            if options.partitions is not None and options.partitions > len(topic.partitions):
                for warning in await repartitioning_warnings(admin, name):
                    print(warning if len(topics) == 1 else f"{warning} ({name})", file=sys.stderr)
        await _warn_of_losses(admin, topics, settings, options.timeout / 1_000)
        if not options.dry_run and not is_wanted(options, f"Change {', '.join(names)}?"):
            return not_wanted()
        outcome = _Outcome()
        result = "would be done" if options.dry_run else "done"
        if settings:
            what = ", ".join(name if value is None else f"{name}={value}" for name, value in settings.items())
            altered = await admin.alter_topic_settings(names, settings, is_dry_run=options.dry_run)
            outcome.add(names, altered.refused, what, result)
        grown: dict[str, int] = {}
        if options.partitions is not None:
            added = await admin.add_partitions(dict.fromkeys(names, options.partitions), is_dry_run=options.dry_run)
            outcome.add(names, added.refused, f"{options.partitions} partitions", result)
            grown = {} if options.dry_run else dict.fromkeys(added.done, options.partitions)
        notes = []
        if options.replication_factor is not None:
            with as_command_failure():
                notes = await _change_replicas(admin, topics, grown, options, outcome)
        if "max.compaction.lag.ms" in settings:
            # An erasure sets and unsets this. A standby that misses both changes does not compact.
            notes += await copy_notes(admin, names)
        report = results(options.output, outcome.rows, outcome.failures)
        report.notes += notes
        if outcome.rows:
            report.notes += [f"note: {note}" for note in validation_notes(settings)]
        return report

    return change(options, effect)


async def _warn_of_losses(
    admin: AdminClient, topics: Mapping[str, TopicDescription], settings: Mapping[str, str | None], timeout_s: float
) -> None:
    """The change itself reports a rejected setting."""
    if not affects_cleanup(settings):
        return
    validated = await admin.alter_topic_settings(list(topics), settings, is_dry_run=True)
    for name in validated.done:
        for loss in await alteration_losses(admin, topics[name], settings, timeout_s=min(timeout_s, COUNT_TIMEOUT_S)):
            print(f'warning: topic "{name}": {loss}', file=sys.stderr)


async def _change_replicas(
    admin: AdminClient, topics: Mapping[str, TopicDescription], grown: Mapping[str, int], options: argparse.Namespace, outcome: _Outcome
) -> list[str]:
    """Change the replication factor, and return notes for the user."""
    factor: int = options.replication_factor
    operation = ChangeReplicationFactor(list(topics), factor, grown)
    plan = await operation.plan(admin)
    notes = [f"warning: {warning}" for warning in plan.warnings]
    failures: dict[TopicPartition, ClientError] = {partition: ClientError(reason) for partition, reason in plan.blocked.items()}
    if options.dry_run:
        result = "would be copied"
        notes.append(cost_text(plan, options.throttle))
    elif _waits(options):
        result = "done"
        done = await executed(admin, options, operation, plan)
        failures, notes = done.failed, notes + done.notes
        if done.error is not None:
            raise done.error
    else:
        result = "begun"
        failures |= await start_moves(admin, {move.partition: move for move in plan.moves}) if plan.moves else {}
        if not failures:
            notes.append(f"replication is in progress: odradek topic describe {next(iter(topics))} --why shows its state")
    errors = {partition.topic: error for partition, error in failures.items()}
    outcome.add(list(topics), errors, f"{factor} replica{'' if factor == 1 else 's'}", result)
    placed = {move.partition: move.after for move in plan.moves}
    for name, topic in sorted(topics.items()) if options.dry_run else ():
        for index, found in topic.partitions.items():
            listed = ",".join(map(str, placed.get(TopicPartition(name, index), found.replica_ids)))
            outcome.rows.append({"topic": name, "change": f"partition {index} on {listed}", "result": "would be done"})
    return notes


def _waits(options: argparse.Namespace) -> bool:
    """A throttle has to be removed and further moves have to be started, so both limits imply `--wait`."""
    return bool(options.wait) or options.throttle is not None or options.concurrency is not None
