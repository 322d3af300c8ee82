"""`odradek topic grow`: adds partitions to a topic, to allow more parallel consumers. This changes the mapping of keys to partitions."""

from __future__ import annotations

import argparse
import sys

from odradek.cli.common.cluster_command import Report, add_change_arguments, add_cluster_arguments, change, is_wanted, not_wanted
from odradek.cli.problems import CommandFailed
from odradek.cli.topic.arguments import described_topics, refused, results, unreadable_settings
from odradek.cli.topic.create import count
from odradek.cli.topic.protection import add_force_argument, check_alteration
from odradek.client.admin.admin_client import AdminClient
from odradek.services.stateful_readers import growth_warnings


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("topic", metavar="TOPIC")
    parser.add_argument("partitions", metavar="N", type=count, help="the new total number of partitions")
    add_force_argument(parser)
    add_cluster_arguments(parser)
    add_change_arguments(parser)


def run(options: argparse.Namespace) -> int:
    name: str = options.topic

    async def effect(admin: AdminClient) -> Report:
        before = len(described_topics(await admin.describe_topics([name]), [name])[name].partitions)
        if options.partitions <= before:
            raise CommandFailed(
                f'topic "{name}" already has {before} partitions',
                help_line="a topic can only grow; use `odradek topic copy` to copy it to a smaller one",
            )
        await check_alteration(admin, options, [name], partitions=options.partitions, settings={})
        notes = await repartitioning_warnings(admin, name)
        # Show the warnings before the prompt.
        if not options.dry_run and not options.yes:
            print("\n".join(notes), file=sys.stderr)
            notes = []
        if not options.dry_run and not is_wanted(options, f"Permanently grow {name} to {options.partitions} partitions from {before}?"):
            return not_wanted()
        outcomes = await admin.add_partitions({name: options.partitions}, is_dry_run=options.dry_run)
        row = {
            "topic": name,
            "before": before,
            "partitions": options.partitions,
            "result": "would grow" if options.dry_run else "has grown",
        }
        failures = [refused(name, "cannot be grown", error) for error in outcomes.refused.values()]
        report = results(options.output, [] if failures else [row], failures)
        report.notes += notes
        return report

    return change(options, effect)


async def repartitioning_warnings(admin: AdminClient, name: str) -> list[str]:
    """What adding partitions does to the keys and to the readers of a topic."""
    described = await admin.topic_settings([name], ["cleanup.policy"])
    settings = described.done.get(name, {})
    notes = ["warning: new records of a key may go to a different partition, so their order relative to older records is lost"]
    notes += unreadable_settings(described.refused)
    if (policy := settings.get("cleanup.policy")) is not None and "compact" in (policy.value or ""):
        notes.append("warning: the topic is compacted, and will keep a key's last record in both the old and the new partition")
    notes += await growth_warnings(admin, name)
    return notes
