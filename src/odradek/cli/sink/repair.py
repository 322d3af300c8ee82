"""`odradek sink repair`: writes the missing and different rows of a sink's target, and deletes the extra ones."""

from __future__ import annotations

import argparse

from odradek.cli.common.cluster_command import add_change_arguments
from odradek.cli.connect.client import ConnectClient
from odradek.cli.sink.jobs import add_sink_arguments, find_connector, repair


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add_sink_arguments(parser)
    add_change_arguments(parser)


def run(options: argparse.Namespace) -> int:
    client = ConnectClient(options)
    return repair(client, find_connector(client, options.sink), options).show()
