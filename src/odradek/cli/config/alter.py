"""`odradek config alter`: sets or deletes configuration overrides of resources (`kafka-configs --alter`)."""

from __future__ import annotations

import argparse
from typing import Final

from odradek.cli.common.assignments import parse_assignments
from odradek.cli.common.cluster_command import Report, add_change_arguments, add_cluster_arguments, change, failed, is_wanted, not_wanted
from odradek.cli.config.arguments import add_resource_arguments, resources_of, text_of
from odradek.cli.output.table import lines_of
from odradek.cli.problems import CommandFailed, ExitCode
from odradek.cli.topic.arguments import unset_names
from odradek.cli.topic.protection import add_force_argument, check_alteration
from odradek.client.admin.admin_client import AdminClient
from odradek.config.resource_type import ResourceType
from odradek.config.topic.validation_note import validation_notes

_COLUMNS: Final = ("resource", "settings", "result")


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add_resource_arguments(parser)
    parser.add_argument("--set", "--add-config", action="append", default=[], metavar="NAME=VALUE", help="can be repeated")
    parser.add_argument(
        "--unset", "--delete-config", action="extend", type=unset_names, default=[], metavar="NAME,...", help="revert these to the default"
    )
    add_force_argument(parser)
    add_cluster_arguments(parser)
    add_change_arguments(parser)


def run(options: argparse.Namespace) -> int:
    resources = resources_of(options)
    changes: dict[str, str | None] = {**parse_assignments(options.set, option="--set"), **dict.fromkeys(options.unset)}
    if not changes:
        raise CommandFailed("nothing to change: specify --set or --unset", code=ExitCode.WRONG_USAGE)

    async def effect(admin: AdminClient) -> Report:
        topics = [resource.name for resource in resources if resource.kind == ResourceType.TOPIC]
        await check_alteration(admin, options, topics, partitions=None, settings=changes)
        if not options.dry_run and not is_wanted(options, f"Change {', '.join(changes)} of {', '.join(map(text_of, resources))}?"):
            return not_wanted()
        outcomes = await admin.settings.alter(dict.fromkeys(resources, changes), is_dry_run=options.dry_run)
        # Print only the names, because a value may be a secret.
        names = ", ".join(changes)
        result = "would be changed" if options.dry_run else "changed"
        rows = [{"resource": text_of(one), "settings": names, "result": result} for one in resources if one not in outcomes.refused]
        failures = [failed(f"cannot change {text_of(one)}", error) for one, error in outcomes.refused.items()]
        report = Report(lines_of(options.output, _COLUMNS, rows) if rows else [], failures, done_count=len(rows))
        if rows:
            report.notes += [f"note: {note}" for note in validation_notes(changes)]
        return report

    return change(options, effect)
