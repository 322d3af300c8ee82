"""Executes a plan: throttles it, runs its moves, plans again when a target dies, and restores the throttle settings.

The controller stores the reassignments that have started. If the caller is cancelled they continue, still throttled, and the next
operation waits for them and removes the throttle.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import asynccontextmanager, closing, suppress
from dataclasses import dataclass, field
from typing import Final, final

from odradek.balancer.moves import DiskMove, Move
from odradek.balancer.plan import Plan
from odradek.base.backoff import Backoff
from odradek.base.identifiers import TopicPartition
from odradek.client.admin.admin_client import AdminClient
from odradek.client.admin.core.move_progress import AT_ONCE_MAX, MoveOutdated, MoveProgress, MoveStalled
from odradek.client.admin.core.replica_calls import Replica
from odradek.client.admin.replica_mover import PAUSE_S_MAX, PAUSE_S_MIN, move_replicas
from odradek.client.errors import ClientError
from odradek.reassignment.errors import OperationFailed
from odradek.reassignment.operations import Operation
from odradek.reassignment.throttle import Throttle, live_brokers

CONCURRENCY_DEFAULT: Final = AT_ONCE_MAX
# If there is still something to move after this many plans, new partitions keep arriving or brokers keep failing.
ROUNDS_MAX: Final = 10


@final
@dataclass(frozen=True, slots=True)
class Limits:
    """`concurrency` is the number of partitions that move at a time. The throttle applies to each broker."""

    concurrency: int = CONCURRENCY_DEFAULT
    throttle_bytes_per_s: int | None = None


NO_THROTTLE: Final = Limits()


@final
@dataclass(slots=True)
class Outcome:
    """What an operation has done. `failed` has the partitions that did not move, and `error` is why the operation ended early."""

    moves: list[Move] = field(default_factory=list)
    disk_moves: list[DiskMove] = field(default_factory=list)
    sizes: dict[TopicPartition, int] = field(default_factory=dict)
    failed: dict[TopicPartition, ClientError] = field(default_factory=dict)
    error: OperationFailed | None = None
    notes: list[str] = field(default_factory=list)


async def execute(
    admin: AdminClient,
    operation: Operation,
    plan: Plan,
    limits: Limits = NO_THROTTLE,
    on_progress: Callable[[MoveProgress], None] = lambda _: None,
    on_note: Callable[[str], None] | None = None,
) -> Outcome:
    """Run `plan`, which `operation` made, and wait until it has finished. Progress restarts from zero with each new plan.

    `on_note` receives new plans and warnings as they occur. Without it they are collected in `Outcome.notes`.

    Raises:
        ClientError: a request failed, or the record of an earlier throttle cannot be read.
    """
    outcome = Outcome()
    note = on_note or outcome.notes.append
    obstacle: str | None = None

    def report(progress: MoveProgress) -> None:
        nonlocal obstacle
        if progress.obstacle not in (None, obstacle):
            obstacle = progress.obstacle
            note(f"warning: {obstacle}")
        on_progress(progress)

    with closing(Throttle(admin, (await admin.describe_cluster()).cluster_id, note)) as throttle:
        try:
            await _run_rounds(admin, operation, plan, limits, throttle, report, note, outcome)
            outcome.notes += await throttle.remove()
        except ClientError, asyncio.CancelledError:
            if throttle.is_set:
                note("the throttle stays; repeating the command or `odradek cluster moves cancel` removes it")
            raise
    return outcome


async def _run_rounds(
    admin: AdminClient,
    operation: Operation,
    plan: Plan,
    limits: Limits,
    throttle: Throttle,
    on_progress: Callable[[MoveProgress], None],
    note: Callable[[str], None],
    outcome: Outcome,
) -> None:
    stalled: dict[TopicPartition, ClientError] = {}
    for _ in range(ROUNDS_MAX):
        if plan.is_empty:
            break
        failed = await _run(admin, plan, limits, throttle, on_progress, outcome)
        stalled = {partition: error for partition, error in failed.items() if isinstance(error, MoveStalled)}
        outcome.failed |= {partition: error for partition, error in failed.items() if partition not in stalled}
        # If the operation repeats anyway, its next plan replaces the outdated moves.
        lasting = {partition: error for partition, error in outcome.failed.items() if not isinstance(error, MoveOutdated)}
        if not stalled and (lasting or not operation.repeats):
            break
        previous = plan
        try:
            plan = await operation.plan(admin, stalled)
        except OperationFailed as error:
            outcome.error = error
            break
        repeated = set(previous.moves).intersection(plan.moves)
        if stalled and stalled.keys() <= {move.partition for move in repeated}:
            # No other broker can take these partitions.
            break
        if operation.repeats:
            outcome.failed = lasting
        if stalled:
            note(f"a broker that {len(stalled)} of the moves need is down or cordoned; continuing with a new plan")
        for warning in plan.warnings:
            if warning not in previous.warnings:
                note(f"warning: {warning}")
        stalled = {}
    else:
        if not plan.is_empty:
            outcome.error = OperationFailed(
                f"there is still something to move after {ROUNDS_MAX} plans: new partitions are being assigned, or brokers keep failing",
                help_line="cordon the brokers that are drained (`odradek broker cordon`), then repeat the command",
            )
    outcome.failed |= stalled | {partition: ClientError(reason) for partition, reason in plan.blocked.items()}


async def _run(
    admin: AdminClient, plan: Plan, limits: Limits, throttle: Throttle, on_progress: Callable[[MoveProgress], None], outcome: Outcome
) -> dict[TopicPartition, ClientError]:
    """Run one plan. Disk moves come first, because they free the space that other moves may need."""
    async with _throttled(admin, plan, throttle, limits.throttle_bytes_per_s):
        failed_on_disk = await move_between_disks(admin, plan.disk_moves, limits.concurrency, on_progress)
        failed = await move_replicas(admin, plan.moves, plan.sizes, on_progress, concurrency=limits.concurrency) if plan.moves else {}
    for move in plan.moves:
        if move.partition not in failed:
            outcome.moves.append(move)
            outcome.failed.pop(move.partition, None)
    outcome.disk_moves += [move for move in plan.disk_moves if move not in failed_on_disk]
    outcome.sizes |= {move.partition: plan.sizes[move.partition] for move in plan.moves if move.partition in plan.sizes}
    return {move.partition: error for move, error in failed_on_disk.items()} | failed


@asynccontextmanager
async def _throttled(admin: AdminClient, plan: Plan, throttle: Throttle, bytes_per_s: int | None) -> AsyncIterator[None]:
    if bytes_per_s is None:
        yield
        return
    try:
        await throttle.apply(plan.moves, plan.disk_moves, await live_brokers(admin), bytes_per_s)
    except ClientError:
        # No move of this plan has started, but some of the settings may have changed.
        with suppress(ClientError):
            await throttle.remove()
        raise
    stop = asyncio.Event()
    keeping = asyncio.create_task(throttle.keep(plan.moves, plan.disk_moves, bytes_per_s, stop))
    try:
        yield
        # Cancelling could leave a change in flight, which would arrive after the throttle has been removed.
        stop.set()
        await keeping
    finally:
        keeping.cancel()


async def move_between_disks(
    admin: AdminClient, moves: Sequence[DiskMove], concurrency: int, on_progress: Callable[[MoveProgress], None]
) -> dict[DiskMove, ClientError]:
    """Run moves between log directories, `concurrency` at a time. Returns those that failed, with the reason."""
    clock = asyncio.get_running_loop().time
    started_s, pause_s = clock(), PAUSE_S_MIN
    waiting = list(reversed(moves))
    running: list[DiskMove] = []
    failed: dict[DiskMove, ClientError] = {}
    while waiting or running:
        starting = {
            Replica(move.partition, move.broker_id): move for move in waiting[len(running) - concurrency :] if len(running) < concurrency
        }
        del waiting[len(waiting) - len(starting) :]
        rejected = (await admin.log_directories.move({replica: move.target for replica, move in starting.items()})).refused
        failed |= {starting[replica]: error for replica, error in rejected.items()}
        running += [move for replica, move in starting.items() if replica not in rejected]
        pause_s = PAUSE_S_MIN if starting else Backoff(PAUSE_S_MIN, PAUSE_S_MAX).after(pause_s)
        await asyncio.sleep(pause_s)
        described = await admin.log_directories.describe({move.broker_id for move in running})
        copied = {}
        for move in running:
            directory = described.done.get(move.broker_id, {}).get(move.target)
            files = None if directory is None else directory.replicas.get(move.partition)
            if files is None:
                failed[move] = described.refused.get(move.broker_id) or ClientError(
                    f"broker {move.broker_id} has stopped moving it to {move.target}"
                )
            elif files.is_moving_here:
                copied[move] = min(files.size, move.size_bytes)
        running = list(copied)
        total = sum(move.size_bytes for move in moves)
        progress = MoveProgress(
            partitions_done=len(moves) - len(waiting) - len(running),
            partitions_total=len(moves),
            bytes_done=total - sum(move.size_bytes - copied.get(move, 0) for move in (*waiting, *running)),
            bytes_total=total,
            bytes_before=0,
            elapsed_ms=round((clock() - started_s) * 1_000),
        )
        on_progress(progress)
    return failed
