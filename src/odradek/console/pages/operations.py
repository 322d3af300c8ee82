"""Drain and rebalance plans with their progress, open transactions, and tiered storage."""

from __future__ import annotations

import asyncio
import time
from dataclasses import replace
from typing import Final

from starlette.responses import Response

from odradek.base.identifiers import EARLIEST_LOCAL_TIMESTAMP, EARLIEST_TIMESTAMP, LATEST_TIERED_TIMESTAMP
from odradek.client import TopicPartition
from odradek.client.admin.core.transaction_calls import TransactionFilter
from odradek.client.admin.replica_layout import replica_layout
from odradek.console.cluster.job import Job
from odradek.console.errors import Failure
from odradek.console.http.fields import Fields
from odradek.console.http.page import Change, Page, Routes, option
from odradek.console.pages.overview import broker_rows
from odradek.console.pages.topics import offsets_at
from odradek.reassignment.execution import Limits
from odradek.reassignment.joining import layout_after_joins
from odradek.reassignment.ongoing import list_moves
from odradek.reassignment.operations import Balance, Drain, Operation
from odradek.reassignment.votes import plan_handover

routes: Final = Routes()

OPEN_STATES: Final = ("Ongoing", "PrepareCommit", "PrepareAbort", "PrepareEpochFence")
TIERING_SETTINGS: Final = ("remote.storage.enable", "remote.log.copy.disable")


@routes.get("/operations")
async def replicas(page: Page) -> Response:
    sample, moves = await page.access.monitor.recent(), await list_moves(page.admin)
    return page.render("operations/replicas.html", brokers=broker_rows(sample), moves=page.sliced(moves), job=page.access.job)


def _operation(query: Fields) -> tuple[str, Operation, list[object]]:
    """The title, the operation and its command. Traffic is not measured, so that a plan appears immediately and is repeatable."""
    broker_id = query.integer("drain")
    if broker_id is None:
        return "Rebalance", Balance(sample_ms=0), ["cluster", "balance", "--sample", 0]
    return f"Drain broker {broker_id}", Drain([broker_id]), ["broker", "drain", broker_id]


@routes.get("/operations/plan")
async def plan_page(page: Page) -> Response:
    title, operation, words = _operation(page.query)
    layout = await layout_after_joins(page.access.patient_admin)
    plan = await operation.plan(page.access.patient_admin)
    plan_id = page.access.plans.add(operation, plan, layout, time.monotonic())
    if isinstance(operation, Drain):
        handover = await plan_handover(page.admin, operation.leaving)
        plan = replace(plan, warnings=[*plan.warnings, *handover.notes(is_done=False)])
    moves = page.sliced([*plan.moves, *plan.disk_moves])
    command = page.command(*words, "--dry-run")
    return page.render("operations/plan.html", heading=title, plan=plan, plan_id=plan_id, moves=moves, command=command)


@routes.action("/operations/start")
def start(page: Page) -> Change:
    title, operation, words = _operation(page.query)
    megabytes = page.form.integer("throttle", 1)
    command = page.command(*words, *option("--throttle", megabytes and f"{megabytes}MB"))

    async def run() -> str:
        layout = await replica_layout(page.admin)
        if (job := page.access.job) is not None and job.result is None:
            raise Failure(f"{job.title} is still running", "Wait for it, or stop it.", status=409)
        plan = page.access.plans.current(page.form.text("plan"), operation, layout, time.monotonic())
        limits = Limits(throttle_bytes_per_s=megabytes and megabytes * 1_000_000)
        page.access.job = Job(title, command, page.admin, operation, plan, limits)
        return f"Started: {title.lower()}."

    return Change(
        command=command, audit=("ALTER", "CLUSTER", page.cluster.name), run=run, confirm=page.cluster.name, next_url=page.url("operations")
    )


@routes.action("/operations/stop")
def stop(page: Page) -> Change:
    async def run() -> str:
        if page.access.job is not None:
            await page.access.job.stop()
        return "Stopped starting new moves."

    return Change(command="", audit=("ALTER", "CLUSTER", page.cluster.name), run=run)


@routes.get("/operations/transactions")
async def transactions(page: Page) -> Response:
    listed = page.sliced(await page.admin.list_transactions(TransactionFilter(states=OPEN_STATES)))
    described = (await page.admin.describe_transactions([one.transactional_id for one in listed.rows])).done
    return page.render("operations/transactions.html", listed=listed, described=described, now_ms=time.time_ns() // 1_000_000)


@routes.action("/operations/transactions/abort")
def abort(page: Page) -> Change:
    name = page.form.required("id")

    async def run() -> str:
        # Fencing an unknown id would create it.
        (await page.admin.describe_transactions([name])).single()
        await page.admin.fence_producer(name)
        return f"Fenced the producer of {name} and ended its transaction."

    return Change(
        command=page.command("transaction", "force-terminate", *option("--transactional-id", name)),
        audit=("ABORT", "TRANSACTIONAL_ID", name),
        run=run,
        confirm=name,
    )


@routes.get("/operations/tiering")
async def tiering(page: Page) -> Response:
    sample = await page.access.monitor.recent()
    settings = (await page.admin.topic_settings(list(sample.cluster.topics), TIERING_SETTINGS)).done
    tiered, stopped = (
        {name for name, one in settings.items() if flag in one and (one[flag].value or "").lower() == "true"} for flag in TIERING_SETTINGS
    )
    shown = page.sliced(
        [TopicPartition(name, index) for name in sorted(tiered) for index in sorted(sample.cluster.topics[name].partitions)]
    )
    led = [one for one in shown.rows if one in sample.ends]
    starts, local, remote = await asyncio.gather(
        *(offsets_at(page, led, one) for one in (EARLIEST_TIMESTAMP, EARLIEST_LOCAL_TIMESTAMP, LATEST_TIERED_TIMESTAMP))
    )
    return page.render(
        "operations/tiering.html", partitions=shown, sample=sample, starts=starts, local=local, remote=remote, stopped=stopped
    )
