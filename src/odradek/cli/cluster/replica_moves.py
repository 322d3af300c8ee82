"""What `odradek broker drain` and `odradek cluster balance` share: showing the plan, throttling it, and reporting its progress."""

from __future__ import annotations

import argparse
import asyncio
import re
import sys
from collections.abc import Mapping, Sequence
from typing import Final

from odradek.balancer.moves import Move
from odradek.base.identifiers import TopicPartition
from odradek.cli.cluster.throttle import CommandThrottle
from odradek.cli.common.cluster_command import Report, add_change_arguments, add_cluster_arguments, failed, is_wanted, not_wanted
from odradek.cli.output.recovery_line import bytes_text, duration_text
from odradek.cli.output.status_line import status_line
from odradek.cli.output.table import JSON, Row, json_lines, table_lines, terminal_width
from odradek.client.admin.admin_client import AdminClient
from odradek.client.admin.core.config_calls import Resource
from odradek.client.admin.core.move_progress import MoveProgress
from odradek.client.admin.replica_layout import ReplicaLayout
from odradek.client.admin.replica_mover import leader_sizes, move_replicas
from odradek.config.broker.automatic_replication import MIN_ISR_NAME
from odradek.config.resource_type import ResourceType

# Keeps a plan on one screen. `-o json` lists every move.
MOVES_SHOWN_MAX: Final = 20
_COLUMNS: Final = ("topic", "partition", "replicas", "new_replicas", "size")
_RATE: Final = re.compile(r"(\d+(?:\.\d+)?)\s*(?:([kmg])(i?))?b?(?:/s)?", re.IGNORECASE | re.ASCII)
_POWERS: Final = {"k": 1, "m": 2, "g": 3}


def add_move_arguments(parser: argparse.ArgumentParser) -> None:
    """The options of a command that moves replicas."""
    parser.add_argument(
        "--throttle",
        type=byte_rate,
        metavar="RATE",
        help="replication limit per broker in bytes per second, such as 50MB or 20MiB; default: none",
    )
    add_cluster_arguments(parser)
    add_change_arguments(parser)


def byte_rate(text: str) -> int:
    """Parse a rate such as `50MB`, `20MiB` or `1000000` into bytes per second, for argparse."""
    found = _RATE.fullmatch(text.strip())
    rate = 0 if found is None else round(float(found[1]) * (1024 if found[3] else 1000) ** _POWERS.get((found[2] or "").lower(), 0))
    if rate < 1:
        raise argparse.ArgumentTypeError(f"{text!r} is not a valid rate; use 50MB, 20MiB or a number of bytes per second")
    return rate


async def carried_out(
    admin: AdminClient, options: argparse.Namespace, layout: ReplicaLayout, moves: Sequence[Move], throttle: CommandThrottle
) -> Report:
    """Show the moves. Unless this is a dry run or the user declines, run them and wait until they have finished."""
    sizes = await leader_sizes(admin, layout.cluster, [move.partition for move in moves])
    if blocked := await _blocked_topics(admin, moves):
        print(
            f"warning: these topics have one replica and reject acks=all writes while it is copied: {', '.join(blocked)}; "
            f"to avoid that: odradek topic alter TOPIC --set {MIN_ISR_NAME}=1",
            file=sys.stderr,
        )
    if options.dry_run:
        return Report(_plan_lines(options.output, moves, sizes), done_count=len(moves))
    if not options.yes:
        print("\n".join(_plan_lines("table", moves, sizes)), file=sys.stderr)
    if not is_wanted(options, "Move them?"):
        return not_wanted()
    if options.throttle is not None:
        await throttle.apply(moves, layout.brokers.live, options.throttle)
    line = status_line()
    try:
        refused = await move_replicas(admin, moves, sizes, lambda progress: line.show(progress_text(progress)))
    except asyncio.CancelledError:
        line.clear()
        print("interrupted: reassignments in progress continue; run the same command to move the rest", file=sys.stderr)
        raise
    line.clear()
    done = [move for move in moves if move.partition not in refused]
    report = Report(_plan_lines(options.output, done, sizes) if options.output == JSON else [moved_text(done, sizes)], done_count=len(done))
    report.failures = [failed(f"cannot move {partition}", error) for partition, error in refused.items()]
    return report


async def _blocked_topics(admin: AdminClient, moves: Sequence[Move]) -> list[str]:
    """The topics that fall below their minimum ISR during the moves. It is capped at the number of replicas, which a move raises."""
    topics = {move.partition.topic for move in moves if len(move.before) == 1 and move.added_ids}
    described = (await admin.settings.describe([Resource(ResourceType.TOPIC, name) for name in topics], [MIN_ISR_NAME])).done
    return sorted(one.name for one, found in described.items() if MIN_ISR_NAME in found and int(found[MIN_ISR_NAME].value or 1) > 1)


def moved_text(moves: Sequence[Move], sizes: Mapping[TopicPartition, int]) -> str:
    """A one-line summary of the completed moves."""
    copies = _counted(sum(len(move.added_ids) for move in moves), "replica")
    return f"moved {copies} of {_counted(len(moves), 'partition')}, {_copied(moves, sizes)}"


def progress_text(progress: MoveProgress) -> str:
    parts = [f"moving: {progress.partitions_done:,} of {progress.partitions_total:,} partitions"]
    if progress.bytes_total:
        parts.append(f"{bytes_text(progress.bytes_done)} of {bytes_text(progress.bytes_total)}")
    if progress.left_ms is not None:
        parts += [f"{bytes_text(progress.bytes_per_s)}/s", f"{duration_text(progress.left_ms)} left"]
    return ", ".join(parts)


def _counted(number: int, noun: str) -> str:
    return f"{number:,} {noun}{'' if number == 1 else 's'}"


def _copied(moves: Sequence[Move], sizes: Mapping[TopicPartition, int]) -> str:
    return bytes_text(sum(sizes.get(move.partition, 0) * len(move.added_ids) for move in moves))


def _plan_lines(output: str, moves: Sequence[Move], sizes: Mapping[TopicPartition, int]) -> list[str]:
    if output == JSON:
        return json_lines(_data(move, sizes) for move in moves)
    lines = table_lines(_COLUMNS, [_row(move, sizes) for move in moves[:MOVES_SHOWN_MAX]], width=terminal_width())
    if len(moves) > MOVES_SHOWN_MAX:
        lines.append(f"and {len(moves) - MOVES_SHOWN_MAX} more")
    return [*lines, f"partitions {len(moves)}, to copy {_copied(moves, sizes)}"]


def _row(move: Move, sizes: Mapping[TopicPartition, int]) -> Row:
    size = sizes.get(move.partition)
    return {
        "topic": move.partition.topic,
        "partition": move.partition.partition,
        "replicas": ",".join(map(str, move.before)),
        "new_replicas": ",".join(map(str, move.after)),
        "size": None if size is None else bytes_text(size),
    }


def _data(move: Move, sizes: Mapping[TopicPartition, int]) -> Row:
    return {
        "topic": move.partition.topic,
        "partition": move.partition.partition,
        "replicas": move.before,
        "new_replicas": move.after,
        "size_bytes": sizes.get(move.partition),
    }
