"""The options that the `dlq` commands share, and the records that they select."""

from __future__ import annotations

import argparse
import re
from typing import Final

from odradek.cli.common.cluster_command import add_change_arguments, add_cluster_arguments
from odradek.cli.common.offset_argument import offset_argument, print_zone_notes
from odradek.cli.common.partition_arguments import partition_selection
from odradek.cli.problems import CommandFailed, ExitCode
from odradek.client.dead_letters.core.selection import IdRange, Selection

_ID: Final = re.compile("([0-9]{1,9}):([0-9]{1,18})(?:-([0-9]{1,18}))?")


def add_connection_arguments(parser: argparse.ArgumentParser) -> None:
    add_cluster_arguments(parser)
    parser.add_argument("--connect", dest="url", metavar="URL", help="a Connect worker; default: as for `connect`")
    parser.add_argument("--connect-user", dest="user", metavar="NAME", help="prompts for the password; default: the context's")
    parser.add_argument("--connect-tls-ca", dest="tls_ca", metavar="FILE", help="the CAs of the Connect worker (PEM)")


def add_selection_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("topic", metavar="TOPIC", help="the DLQ")
    parser.add_argument("ids", nargs="*", type=_id_range, metavar="ID", help="PARTITION:OFFSET, such as 0:5 or 0:5-90")
    parser.add_argument("--error", action="append", default=[], help="an exception class, or a kind from `dlq errors`")
    parser.add_argument("--origin", action="append", default=[], type=partition_selection, metavar="TOPIC[:P]", help="where they failed")
    parser.add_argument("--from", dest="from_ms", type=_timestamp_ms, metavar="WHEN", help="such as 2h or 'yesterday 14:00'")
    parser.add_argument("--until", dest="until_ms", type=_timestamp_ms, metavar="WHEN", help="exclusive")
    parser.add_argument("--owner", metavar="NAME", help="the group or connector, if several share the DLQ")


def add_resolving_arguments(parser: argparse.ArgumentParser) -> None:
    add_selection_arguments(parser)
    parser.add_argument("--all", action="store_true", help="all open records")
    add_change_arguments(parser)
    add_connection_arguments(parser)


def selection_of(options: argparse.Namespace) -> Selection:
    origins: dict[str, set[int] | None] = {}
    for origin in options.origin:
        earlier = origins.get(origin.topic, set())
        origins[origin.topic] = None if origin.partitions is None or earlier is None else earlier | set(origin.partitions)
    timestamps_ms = None
    if options.from_ms is not None or options.until_ms is not None:
        timestamps_ms = range(options.from_ms or 0, 2**63 if options.until_ms is None else options.until_ms)
    return Selection(ids=options.ids, errors=options.error, origins=origins, timestamps_ms=timestamps_ms)


def explicit_selection_of(options: argparse.Namespace) -> Selection:
    """A change to all records needs `--all`, so that a missing argument in a script cannot select them."""
    selection = selection_of(options)
    has_criteria = bool(selection.ids or selection.errors or selection.origins) or selection.timestamps_ms is not None
    if options.all and has_criteria:
        raise CommandFailed("--all cannot be combined with a selection", help_line="remove one of them", code=ExitCode.WRONG_USAGE)
    if not options.all and not has_criteria:
        help_line = "specify IDs (0:5), --error, --origin, --from, --until or --all"
        raise CommandFailed("no records are selected", help_line=help_line, code=ExitCode.WRONG_USAGE)
    return selection


def _id_range(text: str) -> IdRange:
    parts = _ID.fullmatch(text)
    offsets = range(0) if parts is None else range(int(parts[2]), int(parts[3] or parts[2]) + 1)
    if parts is None or not offsets:
        raise argparse.ArgumentTypeError(f"{text!r} is not PARTITION:OFFSET or PARTITION:FIRST-LAST")
    return IdRange(int(parts[1]), offsets)


def _timestamp_ms(text: str) -> int:
    position = offset_argument(text)
    if position.timestamp_ms is None:
        raise argparse.ArgumentTypeError(f"{text!r} is not a time, such as 2h or 2026-01-31T12:00; select offsets with IDs, such as 0:5-90")
    print_zone_notes(position)
    return position.timestamp_ms
