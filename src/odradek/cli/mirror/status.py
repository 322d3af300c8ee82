"""`odradek mirror status`: shows replication lag in records and seconds. Neither the mirror nor the source has to be running.

Health checks rely on the exit code, so the command fails if a source is unreachable, although it still prints the last known lag.
"""

from __future__ import annotations

import argparse
import asyncio
from collections.abc import Sequence
from typing import TYPE_CHECKING

from odradek.cli.common.durations import local_text
from odradek.cli.mirror.file import add_flow_arguments, chosen_plan
from odradek.cli.output.report import Report, add_output_argument, listing
from odradek.cli.problems import CommandFailed

if TYPE_CHECKING:
    from odradek.mirror.core.flow import Flow
    from odradek.mirror.lag import StoredLag, TopicLag

COLUMNS = ("flow", "topic", "copy", "partitions", "lag", "lag_s")


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add_flow_arguments(parser)
    add_output_argument(parser)


def run(options: argparse.Namespace) -> int:
    return asyncio.run(_status(chosen_plan(options).flows, options.output)).show()


async def _status(flows: Sequence[Flow], output: str) -> Report:
    from odradek.client.errors import ClientError
    from odradek.mirror.lag import is_outage, source_outage

    rows: list[dict[str, object]] = []
    notes: list[str] = []
    failures: list[CommandFailed] = []
    has_lost_source = False
    for flow in flows:
        try:
            outage = await source_outage(flow)
            rows += await _rows(flow, outage, notes)
        except ClientError as error:
            # The lost source of one flow is the target of the opposite one.
            if len(flows) == 1 or not is_outage(error):
                raise
            failures.append(CommandFailed(f"the flow {flow} has no status", why=str(error)))
            continue
        if outage:
            has_lost_source = True
            failures.append(CommandFailed(f"the current lag of {flow} is unknown", why=f"{flow.source.alias} is unreachable"))
    has_outage = any("last_known_lag" in row for row in rows)
    if has_outage:
        rows = [{**row, "last_known_lag": row.get("last_known_lag")} for row in rows]
    columns = (*COLUMNS, "last_known_lag") if has_outage else COLUMNS
    report = listing(output, columns, rows, none="no topic is mirrored", dispensable=("partitions",))
    report.notes += notes
    report.failures = failures
    report.done_count = 0 if has_lost_source else len(flows) - len(failures)
    return report


async def _rows(flow: Flow, outage: str | None, notes: list[str]) -> list[dict[str, object]]:
    """`outage` is the reason why the source is unreachable, or None."""
    from odradek.client.admin.admin import Admin
    from odradek.client.admin.admin_client import wall_clock_ms
    from odradek.mirror.failover_log import FailoverLog
    from odradek.mirror.lag import stored_lags, topic_lags

    async with Admin(settings=flow.target.admin()) as target:
        failovers = FailoverLog(flow, target)
        await failovers.catch_up()
    if failovers.fenced_ms is not None:
        notes.append(f"note: {flow} failed over at {local_text(failovers.fenced_ms)}, and copies nothing until `odradek mirror resume`")
    lags: list[TopicLag | StoredLag] = []
    measured: list[dict[str, object]]
    if outage:
        stored = await stored_lags(flow)
        lags += stored
        notes.append(f"warning: {flow.source.alias} is unreachable ({outage}): {last_contact(stored)}")
        # A script that waits for a lag of 0 must not take the last known lag for the current one.
        measured = [{"lag": None, "lag_s": None, "last_known_lag": entry.lag, "last_known_ms": entry.stored_ms} for entry in stored]
    else:
        current = await topic_lags(flow, wall_clock_ms())
        lags += current
        measured = [{"lag": entry.lag, "lag_s": None if entry.lag_ms is None else round(entry.lag_ms / 1_000, 1)} for entry in current]
    notes += problem_notes(lags)
    return [
        {
            "flow": str(flow),
            "topic": entry.topic,
            "copy": entry.copy,
            "partitions": entry.partition_count,
            **values,
            "problems": entry.problems,
            "failed_over": failovers.fenced_ms is not None,
        }
        for entry, values in zip(lags, measured, strict=True)
    ]


def problem_notes(lags: Sequence[TopicLag | StoredLag]) -> list[str]:
    return [f"warning: {entry.topic}: {problem}" for entry in lags for problem in entry.problems]


def last_contact(lags: Sequence[StoredLag]) -> str:
    if not lags:
        return "the mirror has stored no progress"
    return (
        f"the mirror last stored progress at {local_text(max(entry.stored_ms for entry in lags))}, and did not copy what was written later"
    )
