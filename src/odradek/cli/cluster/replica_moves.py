"""What the commands that move replicas share: their options, and showing a plan, its progress and its outcome."""

from __future__ import annotations

import argparse
import asyncio
import sys
from collections.abc import Awaitable, Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from typing import Final

from odradek.balancer.moves import DiskMove, Move
from odradek.balancer.plan import BrokerLoad, Plan
from odradek.base.identifiers import TopicPartition
from odradek.base.units import bytes_text, parse_byte_rate
from odradek.cli.common.cluster_command import Report, add_change_arguments, add_cluster_arguments, failed, is_wanted, not_wanted
from odradek.cli.output.status_line import status_line
from odradek.cli.output.table import JSON, Row, json_lines, table_lines, terminal_width
from odradek.cli.problems import CommandFailed
from odradek.client.admin.admin_client import AdminClient
from odradek.reassignment.descriptions import cost_text, progress_text
from odradek.reassignment.errors import OperationFailed
from odradek.reassignment.execution import CONCURRENCY_DEFAULT, Limits, Outcome, execute
from odradek.reassignment.operations import Operation

# Keeps a plan on one screen. `-o json` lists every move.
MOVES_SHOWN_MAX: Final = 20
_COLUMNS: Final = ("topic", "partition", "replicas", "new_replicas", "size")


def add_move_arguments(parser: argparse.ArgumentParser) -> None:
    """The options of a command that moves replicas."""
    add_limit_arguments(parser)
    parser.add_argument("--why", action="store_true", help="show the reason for each move")
    add_cluster_arguments(parser)
    add_change_arguments(parser)


def add_limit_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--throttle",
        type=byte_rate,
        metavar="RATE",
        help="replication limit per broker in bytes per second, such as 50MB or 20MiB; default: none",
    )
    parser.add_argument(
        "--concurrency", type=_concurrency, metavar="N", help=f"partitions that move at a time; default: {CONCURRENCY_DEFAULT}"
    )


def _concurrency(text: str) -> int:
    if not (text.isascii() and text.isdigit()) or int(text) < 1:
        raise argparse.ArgumentTypeError(f"{text!r} is not a positive number")
    return int(text)


def byte_rate(text: str) -> int:
    """An argparse type for a rate such as `50MB`."""
    try:
        return parse_byte_rate(text)
    except ValueError as error:
        raise argparse.ArgumentTypeError(str(error)) from None


@contextmanager
def as_command_failure() -> Iterator[None]:
    """Report an `OperationFailed` with its cause and remedy."""
    try:
        yield
    except OperationFailed as error:
        raise operation_failure(error) from error


def operation_failure(error: OperationFailed) -> CommandFailed:
    return CommandFailed(str(error), why=error.why, help_line=error.help_line)


async def run_operation(
    admin: AdminClient,
    options: argparse.Namespace,
    operation: Operation,
    *,
    nothing: str,
    prepare: Callable[[], Awaitable[None]] | None = None,
    prepare_question: str | None = None,
) -> Report:
    """Show the plan. Unless this is a dry run or the user declines, call `prepare`, run the plan and wait until it has finished.

    If there is nothing to move, the user confirms `prepare_question` instead.
    """
    with as_command_failure():
        plan = await operation.plan(admin)
        for warning in plan.warnings:
            print(f"warning: {warning}", file=sys.stderr)
        notes = [f"none: {nothing}"] if plan.is_empty else []
        if options.dry_run:
            blocked = [CommandFailed(f"cannot move {partition}: {reason}") for partition, reason in plan.blocked.items()]
            lines = _json_lines(plan.moves, plan.disk_moves, plan.sizes) if options.output == JSON else _plan_lines(plan, options)
            return Report(lines, blocked, len(plan.moves) + len(plan.disk_moves), notes)
        if not options.yes and not plan.is_empty:
            print("\n".join(_plan_lines(plan, options)), file=sys.stderr)
        question = "Move them?" if not plan.is_empty else prepare_question
        if question and not is_wanted(options, question):
            return not_wanted()
        if prepare is not None:
            await prepare()
        if plan.is_empty and prepare_question:
            # The cluster may have changed while the prompt waited. `execute` plans again only after it has moved something.
            plan = await operation.plan(admin)
            notes = notes if plan.is_empty else [f"warning: {warning}" for warning in plan.warnings]
        outcome = await executed(admin, options, operation, plan)
    lines = _json_lines(outcome.moves, outcome.disk_moves, outcome.sizes) if options.output == JSON else []
    if options.output != JSON and not plan.is_empty:
        between_disks = f", and {_counted(len(outcome.disk_moves), 'replica')} between disks" if outcome.disk_moves else ""
        lines = [moved_text(outcome.moves, outcome.sizes) + between_disks]
    failures = [failed(f"cannot move {partition}", error) for partition, error in outcome.failed.items()]
    failures += [] if outcome.error is None else [operation_failure(outcome.error)]
    return Report(lines, failures, len(outcome.moves) + len(outcome.disk_moves), notes + outcome.notes)


async def executed(admin: AdminClient, options: argparse.Namespace, operation: Operation, plan: Plan) -> Outcome:
    """Run a plan with the limits in `options`, and show its progress."""
    line = status_line()

    def show_note(note: str) -> None:
        line.clear()
        print(note, file=sys.stderr)

    limits = Limits(options.concurrency or CONCURRENCY_DEFAULT, options.throttle)
    try:
        return await execute(admin, operation, plan, limits, lambda progress: line.show(progress_text(progress)), show_note)
    except asyncio.CancelledError:
        show_note("interrupted: reassignments in progress continue; run the same command to move the rest")
        raise
    finally:
        line.clear()


def moved_text(moves: Sequence[Move], sizes: Mapping[TopicPartition, int]) -> str:
    """A one-line summary of the completed moves."""
    copies = _counted(sum(len(move.added_ids) for move in moves), "replica")
    return f"moved {copies} of {_counted(len(moves), 'partition')}, {_copied(moves, sizes)}"


def _counted(number: int, noun: str) -> str:
    return f"{number:,} {noun}{'' if number == 1 else 's'}"


def _copied(moves: Sequence[Move], sizes: Mapping[TopicPartition, int]) -> str:
    return bytes_text(sum(sizes.get(move.partition, 0) * len(move.added_ids) for move in moves))


def _plan_lines(plan: Plan, options: argparse.Namespace) -> list[str]:
    if plan.is_empty:
        return []
    shown = None if options.why else MOVES_SHOWN_MAX
    rows = [_row(move, plan.sizes) for move in plan.moves[:shown]] + [_disk_row(move) for move in plan.disk_moves[:shown]]
    lines = table_lines((*_COLUMNS, "reason") if options.why else _COLUMNS, rows, width=None if options.why else terminal_width())
    count = len(plan.moves) + len(plan.disk_moves)
    if count > len(rows):
        lines.append(f"and {count - len(rows)} more")
    if elections_count := sum(move.before == move.after for move in plan.moves):
        lines.append(f"the preferred leader takes over {_counted(elections_count, 'partition')}, without copying")
    return [*lines, "", *_balance_lines(plan), "", f"partitions {count}, {cost_text(plan, options.throttle)}"]


def _balance_lines(plan: Plan) -> list[str]:
    figures: dict[str, Callable[[BrokerLoad], str]] = {
        "replicas": lambda load: str(load.replicas),
        "leaders": lambda load: str(load.leaders),
        "size": lambda load: bytes_text(load.size_bytes),
    }
    if any(load.traffic_bytes_per_s for load in plan.before.values()):
        figures["writes"] = lambda load: f"{bytes_text(load.traffic_bytes_per_s)}/s"
    rows: list[Row] = []
    for broker_id in sorted({*plan.before, *plan.after}):
        loads = (plan.before.get(broker_id, BrokerLoad()), plan.after.get(broker_id, BrokerLoad()))
        rows.append({"broker": broker_id, **{name: " -> ".join(dict.fromkeys(map(text, loads))) for name, text in figures.items()}})
    return table_lines(("broker", *figures), rows, width=terminal_width())


def _row(move: Move, sizes: Mapping[TopicPartition, int]) -> Row:
    size = sizes.get(move.partition)
    return {
        **_data(move, sizes),
        "replicas": ",".join(map(str, move.before)),
        "new_replicas": ",".join(map(str, move.after)),
        "size": None if size is None else bytes_text(size),
    }


def _disk_row(move: DiskMove) -> Row:
    return {
        **_disk_data(move),
        "replicas": f"{move.broker_id}:{move.source}",
        "new_replicas": f"{move.broker_id}:{move.target}",
        "size": bytes_text(move.size_bytes),
    }


def _json_lines(moves: Sequence[Move], disk_moves: Sequence[DiskMove], sizes: Mapping[TopicPartition, int]) -> list[str]:
    return json_lines([*(_data(move, sizes) for move in moves), *map(_disk_data, disk_moves)])


def _data(move: Move, sizes: Mapping[TopicPartition, int]) -> Row:
    return {
        "topic": move.partition.topic,
        "partition": move.partition.partition,
        "replicas": move.before,
        "new_replicas": move.after,
        "size_bytes": sizes.get(move.partition),
        "reason": move.reason,
    }


def _disk_data(move: DiskMove) -> Row:
    """A disk move has the keys of a move too, so that a script can read every line in the same way."""
    on_broker = Move(move.partition, (move.broker_id,), (move.broker_id,), move.reason)
    return {**_data(on_broker, {move.partition: move.size_bytes}), "directory": move.source, "new_directory": move.target}
