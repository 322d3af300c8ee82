"""`odradek kafka-scripts`: prints shell aliases for the supported Kafka scripts, or writes them as executable files."""

from __future__ import annotations

import argparse
import sys
from pathlib import Path
from typing import Final

from odradek.base.path_checks import path_exists
from odradek.cli.kafka_scripts.script import SCRIPTS
from odradek.cli.problems import CommandFailed, ExitCode

_EXECUTABLE: Final = 0o755


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--into", type=Path, metavar="DIR", help="write them as executable files, for use by other scripts")


def run(options: argparse.Namespace) -> int:
    if options.into is None:
        width = max(map(len, SCRIPTS))
        for name, entry in SCRIPTS.items():
            print(_alias(name, entry.summary, width))
        return ExitCode.DONE
    directory: Path = options.into
    try:
        directory.mkdir(parents=True, exist_ok=True)
        for name in SCRIPTS:
            file = directory / f"{name}.sh"
            if path_exists(file) and _text(name) != file.read_text(errors="replace"):
                raise CommandFailed(f"{file} already exists and was not written by odradek", help_line="choose another directory")
            file.write_text(_text(name))
            file.chmod(_EXECUTABLE)
    except OSError as error:
        raise CommandFailed(f"cannot write into {directory}: {(error.strerror or str(error)).lower()}") from error
    print(f"{len(SCRIPTS)} scripts written into {directory}", file=sys.stderr)
    return ExitCode.DONE


def _alias(name: str, summary: str, width: int) -> str:
    alias = f"alias {name}.sh='odradek {name}'"
    return f"{alias:<{2 * width + 22}}# {summary}"


def _text(name: str) -> str:
    return f'#!/bin/sh\nexec odradek {name} "$@"\n'
