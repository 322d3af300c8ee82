"""`odradek connect list`: lists connectors and their states."""

from __future__ import annotations

import argparse
from collections import Counter
from typing import Any

from odradek.cli.connect.client import ConnectClient, add_worker_arguments
from odradek.cli.output.report import add_output_argument, listing

COLUMNS = ("connector", "type", "state", "tasks", "class")


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add_worker_arguments(parser)
    add_output_argument(parser)


def run(options: argparse.Namespace) -> int:
    found = ConnectClient(options).ask("GET", "connectors", query="expand=status&expand=info")
    rows = [_row(name, one) for name, one in sorted(found.items())]
    return listing(options.output, COLUMNS, rows, none="there are no connectors", dispensable=("class",)).show()


def _row(name: str, one: dict[str, Any]) -> dict[str, object]:
    info, status = one.get("info", {}), one.get("status", {})
    states = Counter(task["state"] for task in status.get("tasks", ()))
    return {
        "connector": name,
        "type": info.get("type"),
        "state": status.get("connector", {}).get("state"),
        "tasks": ", ".join(f"{count} {state}" for state, count in sorted(states.items())) or "none",
        "class": info.get("config", {}).get("connector.class"),
    }
