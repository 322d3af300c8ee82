"""`odradek transaction list`: lists the cluster's transactional ids (`kafka-transactions list`)."""

from __future__ import annotations

import argparse
from typing import Final

from odradek.cli.common.cluster_command import Report, add_cluster_arguments, add_watch_argument, listing, look
from odradek.cli.common.durations import duration_ms, span_type
from odradek.cli.common.one_of import OneOf
from odradek.client.admin.admin_client import AdminClient
from odradek.client.admin.core.transaction_calls import ANY_DURATION, TRANSACTION_STATES, TransactionFilter

_filter_ms: Final = span_type(unit="ms")
_COLUMNS: Final = ("transactional_id", "coordinator_id", "producer_id", "state")


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--state",
        type=OneOf(TRANSACTION_STATES),
        action="extend",
        default=[],
        metavar="STATE,...",
        help=f"of {', '.join(TRANSACTION_STATES)}",
    )
    parser.add_argument("--producer-id", action="append", default=[], type=int, metavar="ID", help="can be repeated")
    parser.add_argument(
        "--running-longer-than",
        type=duration_ms,
        default=ANY_DURATION,
        metavar="TIME",
        help="only transactions open for longer: 90s, 15m; default unit: seconds",
    )
    parser.add_argument(
        "--duration-filter",
        dest="running_longer_than",
        type=_duration_filter,
        default=ANY_DURATION,
        metavar="MS",
        help="the same, as in Kafka's tool; default unit: milliseconds",
    )
    parser.add_argument("--transactional-id-pattern", metavar="REGEX", help="only ids that fully match this RE2 regular expression")
    add_cluster_arguments(parser)
    add_watch_argument(parser)


def _duration_filter(text: str) -> int:
    """As in Kafka's tool, any negative number disables the filter."""
    return ANY_DURATION if text.startswith("-") and text[1:].isdecimal() else _filter_ms(text)


def run(options: argparse.Namespace) -> int:
    wanted = TransactionFilter(
        tuple(options.state), tuple(options.producer_id), options.running_longer_than, options.transactional_id_pattern
    )

    async def report(admin: AdminClient) -> Report:
        rows = [
            {
                "transactional_id": found.transactional_id,
                "coordinator_id": found.coordinator_id,
                "producer_id": found.producer_id,
                "state": found.state,
            }
            for found in await admin.list_transactions(wanted)
        ]
        none = "no producer has a transactional id" if wanted == TransactionFilter() else "no transactional id matches"
        return listing(options.output, _COLUMNS, rows, none=none)

    return look(options, report)
