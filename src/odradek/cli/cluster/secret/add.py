"""`odradek cluster secret add`: makes this machine accept the next secret too."""

from __future__ import annotations

import argparse
import datetime
from pathlib import Path

from odradek.cli.cluster.secret import rotation
from odradek.cli.cluster.secret.machine import add_data_argument, opened_folder, show_result
from odradek.cli.node.security_folder import read_secret
from odradek.cli.output.report import add_output_argument


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("file", type=Path, metavar="FILE", help="a copy of next.secret")
    add_data_argument(parser)
    add_output_argument(parser)


def run(options: argparse.Namespace) -> int:
    with opened_folder(options) as folder:
        secret = read_secret(options.file, help_line="pass the file next.secret that `odradek cluster secret create` wrote")
        rotation.add(folder, secret, datetime.datetime.now(datetime.UTC))
    note = "next: when every machine has the secret and every client trusts its CA, run `odradek cluster secret use`"
    return show_result(options, secret, "accepted", note)
