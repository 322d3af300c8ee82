"""What commands share that have each of several connectors do something."""

from __future__ import annotations

import argparse
from collections.abc import Callable

from odradek.cli.connect.client import ConnectClient
from odradek.cli.output.report import Report
from odradek.cli.problems import CommandFailed


def each(options: argparse.Namespace, act: Callable[[ConnectClient, str], str]) -> int:
    """Do it for all, also behind one that fails; `act` returns the line about it."""
    client, report = ConnectClient(options), Report()
    for name in options.connectors:
        try:
            report.lines.append(act(client, name))
        except CommandFailed as failure:
            report.failures.append(failure)
            continue
        report.done_count += 1
    return report.show()
