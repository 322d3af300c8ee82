"""`odradek storage random-uuid`: prints a new cluster or directory id, like `kafka-storage random-uuid`."""

from __future__ import annotations

import argparse
import random

from odradek.base.identifiers import random_uuid, uuid_to_text
from odradek.cli.problems import ExitCode


def add_arguments(parser: argparse.ArgumentParser) -> None:
    """This command takes no arguments."""


def run(options: argparse.Namespace) -> int:
    print(uuid_to_text(random_uuid(random.SystemRandom())))
    return ExitCode.DONE
