"""`odradek sink compare`: lists the keys in which a sink's target differs from its relation. Exits with 1 if any do."""

from __future__ import annotations

import argparse

from odradek.cli.connect.client import ConnectClient
from odradek.cli.sink.jobs import add_sink_arguments, compare, find_connector


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add_sink_arguments(parser)


def run(options: argparse.Namespace) -> int:
    client = ConnectClient(options)
    return compare(client, find_connector(client, options.sink), options).show()
