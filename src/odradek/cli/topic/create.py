"""`odradek topic create`: creates topics, using the cluster's defaults for anything not specified (`kafka-topics --create`)."""

from __future__ import annotations

import argparse

from odradek.base.error_codes import ErrorCode
from odradek.cli.common.cluster_command import Report, add_cluster_arguments, perform
from odradek.cli.topic.arguments import add_topic_arguments, refused, results
from odradek.cli.topic.settings import topic_settings_of
from odradek.client.admin.admin_client import AdminClient
from odradek.client.admin.core.topic_calls import DEFAULT, NewTopic
from odradek.client.errors import BrokerError
from odradek.config.topic.validation_note import validation_notes


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add_topic_arguments(parser)
    parser.add_argument("--partitions", type=count, default=DEFAULT, metavar="N", help="default: num.partitions of the cluster")
    parser.add_argument(
        "--replication-factor", type=count, default=DEFAULT, metavar="N", help="default: default.replication.factor of the cluster"
    )
    parser.add_argument("--set", "--config", action="append", default=[], metavar="NAME=VALUE", help="a topic setting; can be repeated")
    parser.add_argument("--if-not-exists", action="store_true", help="skip topics that exist")
    parser.add_argument("--dry-run", action="store_true", help="only validate the request")
    add_cluster_arguments(parser)


def count(text: str) -> int:
    """An argparse type for a positive integer."""
    if not text.isascii() or not text.isdecimal() or int(text) == 0:
        raise argparse.ArgumentTypeError(f"{text!r} is not a positive integer")
    return int(text)


def run(options: argparse.Namespace) -> int:
    settings = topic_settings_of(options.set)
    topic = NewTopic(options.partitions, options.replication_factor, settings)
    names = list(dict.fromkeys(options.topics))

    async def effect(admin: AdminClient) -> Report:
        outcomes = await admin.create_topics(dict.fromkeys(names, topic), is_dry_run=options.dry_run)
        rows, failures = [], []
        for name in names:
            error = outcomes.refused.get(name)
            if error is None:
                created = outcomes.done[name]
                result = "would be created" if options.dry_run else "created"
                rows.append(_row(name, created.partition_count, created.replication_factor, result))
            elif options.if_not_exists and isinstance(error, BrokerError) and error.code == ErrorCode.TOPIC_ALREADY_EXISTS:
                rows.append(_row(name, None, None, "exists"))
            else:
                failures.append(refused(name, "cannot be created", error))
        report = results(options.output, rows, failures)
        if outcomes.done:
            report.notes += [f"note: {note}" for note in validation_notes(settings)]
        return report

    return perform(options, effect)


def _row(name: str, partitions: int | None, replicas: int | None, result: str) -> dict[str, object]:
    return {"topic": name, "partitions": partitions, "replicas": replicas, "result": result}
