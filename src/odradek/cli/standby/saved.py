"""`odradek standby saved`: lists the files with the divergent records that a rejoin or a promotion has removed from the topics."""

from __future__ import annotations

import argparse
from dataclasses import asdict
from typing import Final

from odradek.cli.common.cluster_command import Report, add_cluster_arguments, broker_name, failed, perform
from odradek.cli.output.table import JSON, json_lines, table_lines
from odradek.cli.standby.role import required_status
from odradek.client.admin.admin_client import AdminClient

_COLUMNS: Final = ("topic", "partition", "first_offset", "end_offset", "size_bytes", "broker", "path")


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add_cluster_arguments(parser)


def run(options: argparse.Namespace) -> int:
    async def report(admin: AdminClient) -> Report:
        await required_status(admin)
        return await saved_report(admin, options.output)

    return perform(options, report)


async def saved_report(admin: AdminClient, output: str) -> Report:
    brokers = (await admin.describe_cluster()).brokers
    outcomes = await admin.standby.saved(brokers)
    rows = [{**asdict(file), "broker": broker_id} for broker_id, files in outcomes.done.items() for file in files]
    rows.sort(key=lambda row: (row["topic"].startswith("_"), row["topic"], row["partition"], row["first_offset"], row["broker"]))
    failures = [failed(f"cannot list the files of {broker_name(admin, node_id)}", error) for node_id, error in outcomes.refused.items()]
    if output == JSON:
        return Report(json_lines(rows), failures, len(outcomes.done))
    if not rows:
        return Report([] if failures else ["no divergent records are saved"], failures, len(outcomes.done))
    note = "Read a file on its broker's machine with `odradek log dump PATH`, and delete it when you no longer need it."
    # A path is useless if it is shortened, so the table is not fitted to the terminal.
    return Report(
        ["the divergent records of all rejoins and promotions so far are saved in these files:", *table_lines(_COLUMNS, rows)],
        failures,
        len(outcomes.done),
        [note],
    )
