"""`odradek cluster secret create`: generates the next secret, which this machine then accepts too."""

from __future__ import annotations

import argparse
import datetime

from odradek.base.path_checks import path_exists
from odradek.cli.cluster.secret import rotation
from odradek.cli.cluster.secret.machine import add_data_argument, opened_folder, show_result
from odradek.cli.node.security_folder import read_secret
from odradek.cli.output.report import add_output_argument


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add_data_argument(parser)
    add_output_argument(parser)


def run(options: argparse.Namespace) -> int:
    now = datetime.datetime.now(datetime.UTC)
    with opened_folder(options) as folder:
        secret = read_secret(folder.next_secret) if path_exists(folder.next_secret) else rotation.new_secret(now)
        rotation.add(folder, secret, now)
    return show_result(
        options,
        secret,
        "accepted",
        f"next: copy {folder.next_secret} to every other machine, and run `odradek cluster secret add FILE` there",
        f"next: give every client {folder.certificate}, which now has both CAs. Then run `odradek cluster secret use`",
    )
