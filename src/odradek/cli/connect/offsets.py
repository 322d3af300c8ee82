"""`odradek connect offsets`: shows a connector's offsets. `--reset` stops the connector, deletes the offsets and restores its state."""

from __future__ import annotations

import argparse
import time
from typing import Final

from odradek.cli.common.cluster_command import add_change_arguments
from odradek.cli.common.confirmation import confirm
from odradek.cli.connect.client import ConnectClient, add_worker_arguments
from odradek.cli.output.report import add_output_argument, listing
from odradek.cli.problems import CommandFailed
from odradek.web.clients.connect import WorkerConflict

COLUMNS = ("partition", "offset")
STOP_S: Final = 60.0
_PAUSE_S: Final = 0.2
# Parts of Kafka Connect's messages while the tasks are stopping. Its REST API has no code for them, and the worker may be Kafka's.
_STILL_STOPPING: Final = ("must be in the STOPPED state", "haven't stopped completely")


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("connector", metavar="CONNECTOR")
    parser.add_argument("--reset", action="store_true", help="reset them, so that the connector starts from scratch")
    add_change_arguments(parser)
    add_worker_arguments(parser)
    add_output_argument(parser)


def run(options: argparse.Namespace) -> int:
    client = ConnectClient(options)
    if options.reset and not options.dry_run:
        confirm(options, f"reset the offsets of {options.connector}?")
        print(_reset(client, options.connector))
        return 0
    found = client.ask("GET", "connectors", options.connector, "offsets")["offsets"]
    report = listing(options.output, COLUMNS, found, none=f"{options.connector} has stored no offsets")
    if options.reset:
        report.notes.append(f"these offsets would be reset, and {options.connector} would start from scratch")
    return report.show()


def _reset(client: ConnectClient, name: str) -> str:
    state = client.ask("GET", "connectors", name, "status")["connector"]["state"]
    client.ask("PUT", "connectors", name, "stop")
    try:
        message = _delete_offsets(client, name)
    finally:
        if state != "STOPPED":
            client.ask("PUT", "connectors", name, "pause" if state == "PAUSED" else "resume")
    return f"{message}; it is stopped" if state == "STOPPED" else message


def _delete_offsets(client: ConnectClient, name: str) -> str:
    end_s = time.monotonic() + STOP_S
    while True:
        try:
            return str(client.ask("DELETE", "connectors", name, "offsets")["message"])
        except CommandFailed as error:
            is_transient = isinstance(error.__cause__, WorkerConflict) or any(part in error.what for part in _STILL_STOPPING)
            if time.monotonic() > end_s or not is_transient:
                raise
            time.sleep(_PAUSE_S)
