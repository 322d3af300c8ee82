"""`odradek connect plugins`: the plugins that a worker has, or the settings of one."""

from __future__ import annotations

import argparse

from odradek.cli.connect.client import ConnectClient, add_worker_arguments
from odradek.cli.output.report import add_output_argument, listing

PLUGIN_COLUMNS = ("class", "type", "version")
SETTING_COLUMNS = ("name", "type", "required", "default", "description")


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("plugin", nargs="?", metavar="PLUGIN", help="list the settings of this class, with or without its package")
    add_worker_arguments(parser)
    add_output_argument(parser)


def run(options: argparse.Namespace) -> int:
    client = ConnectClient(options)
    if options.plugin is None:
        plugins = client.ask("GET", "connector-plugins", query="connectorsOnly=false")
        rows = [{name: one.get(name) for name in PLUGIN_COLUMNS} for one in plugins]
        return listing(options.output, PLUGIN_COLUMNS, rows, none="the worker has no plugins").show()
    rows = [
        dict(zip(SETTING_COLUMNS, (one["name"], one["type"], one["required"], one["default_value"], one["documentation"]), strict=True))
        for one in client.ask("GET", "connector-plugins", options.plugin, "config")
    ]
    return listing(options.output, SETTING_COLUMNS, rows, none=f"{options.plugin} has no settings").show()
