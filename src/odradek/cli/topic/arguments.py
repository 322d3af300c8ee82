"""Arguments, results and error hints shared by the `odradek topic` commands."""

from __future__ import annotations

import argparse
from collections.abc import Mapping, Sequence
from typing import Final

from odradek.base.error_codes import ErrorCode
from odradek.cli.common.cluster_command import Report, failed
from odradek.cli.common.partition_arguments import refuse_undescribed
from odradek.cli.output.table import lines_of
from odradek.cli.problems import CommandFailed, ExitCode
from odradek.client.connection.core.cluster import Cluster, TopicDescription
from odradek.client.errors import BrokerError, ClientError

_HELP_BY_CODE: Final[Mapping[int, str]] = {
    ErrorCode.TOPIC_ALREADY_EXISTS: "--if-not-exists skips existing topics",
    ErrorCode.INVALID_REPLICATION_FACTOR: "use --replication-factor 1, or start more nodes; `odradek up --nodes 3` starts three",
    ErrorCode.UNKNOWN_TOPIC_OR_PARTITION: "`odradek topic list` shows the topics",
    ErrorCode.INVALID_PARTITIONS: "the partition count can only be increased; `odradek topic describe` shows it",
}


def unreadable_settings(errors: Mapping[str, ClientError]) -> list[str]:
    """A warning for each topic whose settings are missing from a result."""
    return [f'warning: the settings of topic "{name}" cannot be read: {error}' for name, error in sorted(errors.items())]


def add_topic_arguments(parser: argparse.ArgumentParser, *, nargs: str = "+") -> None:
    parser.add_argument("topics", metavar="TOPIC", nargs=nargs, help="one or more topics")


def described_topics(cluster: Cluster, names: Sequence[str]) -> dict[str, TopicDescription]:
    """Return the descriptions of the named topics, in order.

    Raises:
        CommandFailed: a topic does not exist or cannot be described.
    """
    for name in names:
        topic = cluster.topics.get(name)
        refuse_undescribed(name, ErrorCode.UNKNOWN_TOPIC_OR_PARTITION if topic is None else topic.error_code)
    return {name: cluster.topics[name] for name in names}


def unset_names(text: str) -> list[str]:
    """An argparse type for a comma-separated list of setting names."""
    names = [name.strip() for name in text.split(",") if name.strip()]
    if not names or any("=" in name for name in names):
        raise argparse.ArgumentTypeError(f"{text!r} is not a valid setting name")
    return names


def refused(topic: str, what: str, error: ClientError) -> CommandFailed:
    """Return the failure for one topic, with a hint for its error code."""
    code = error.code if isinstance(error, BrokerError) else None
    return failed(f'topic "{topic}" {what}', error, _HELP_BY_CODE.get(code) if code is not None else None)


def results(output: str, rows: Sequence[Mapping[str, object]], failures: Sequence[CommandFailed]) -> Report:
    """Report the results, one line per row."""
    columns = list(rows[0]) if rows else []
    return Report(lines_of(output, columns, rows) if rows else [], list(failures), done_count=len(rows))


def nothing_asked() -> CommandFailed:
    """Return the error for `topic alter` without any change."""
    return CommandFailed("nothing to change: specify --partitions, --replication-factor, --set or --unset", code=ExitCode.WRONG_USAGE)
