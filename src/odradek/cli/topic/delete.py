"""`odradek topic delete`: deletes topics with all their records (`kafka-topics --delete`)."""

from __future__ import annotations

import argparse

from odradek.base.error_codes import ErrorCode
from odradek.cli.common.cluster_command import Report, add_change_arguments, add_cluster_arguments, change, is_wanted, not_wanted
from odradek.cli.topic.arguments import add_topic_arguments, refused, results
from odradek.cli.topic.other_copies import copy_notes
from odradek.cli.topic.protection import add_force_argument, check_removal
from odradek.client.admin.admin_client import AdminClient
from odradek.client.errors import BrokerError, ClientError


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add_topic_arguments(parser)
    parser.add_argument("--if-exists", action="store_true", help="ignore topics that do not exist")
    add_force_argument(parser)
    add_cluster_arguments(parser)
    add_change_arguments(parser)


def run(options: argparse.Namespace) -> int:
    names = list(dict.fromkeys(options.topics))

    async def effect(admin: AdminClient) -> Report:
        topics = (await admin.describe_topics(names)).topics
        errors: dict[str, ClientError] = {
            name: BrokerError(topics[name].error_code if name in topics else ErrorCode.UNKNOWN_TOPIC_OR_PARTITION)
            for name in names
            if name not in topics or topics[name].error_code != ErrorCode.NONE
        }
        existing = [name for name in names if name not in errors]
        await check_removal(admin, options, existing, "delete")
        if existing and not options.dry_run:
            if not is_wanted(options, f"Delete {', '.join(existing)} with all records?"):
                return not_wanted()
            errors |= (await admin.delete_topics(existing)).refused
        if options.if_exists:
            errors = {name: error for name, error in errors.items() if not _is_missing(error)}
        done = "would be deleted" if options.dry_run else "deleted"
        rows = [{"topic": name, "partitions": len(topics[name].partitions), "result": done} for name in existing if name not in errors]
        report = results(options.output, rows, [refused(name, "cannot be deleted", error) for name, error in errors.items()])
        report.notes += await copy_notes(admin, [name for name in existing if name not in errors])
        return report

    return change(options, effect)


def _is_missing(error: ClientError) -> bool:
    return isinstance(error, BrokerError) and error.code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
