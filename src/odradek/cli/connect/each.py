"""Applies a command's action to several connectors."""

from __future__ import annotations

import argparse
from collections.abc import Callable, Sequence

from odradek.cli.connect.client import ConnectClient
from odradek.cli.output.report import Report
from odradek.cli.problems import CommandFailed


def each(
    options: argparse.Namespace, act: Callable[[ConnectClient, str], str], notes: Sequence[str] = (), client: ConnectClient | None = None
) -> int:
    """Call `act` for every connector, continuing after failures. `act` returns the line to print, and may add to `notes`."""
    client, report = client or ConnectClient(options), Report()
    for name in options.connectors:
        try:
            report.lines.append(act(client, name))
        except CommandFailed as failure:
            report.failures.append(failure)
            continue
        report.done_count += 1
    report.notes += notes
    return report.show()
