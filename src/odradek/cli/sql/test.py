"""`odradek sql test`: runs assertion scripts. It needs no cluster."""

from __future__ import annotations

import argparse
import textwrap
import time
from pathlib import Path

from odradek.base.path_checks import is_directory
from odradek.cli.problems import ExitCode


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("files", nargs="+", type=Path, metavar="FILE", help="a script, or a directory whose .sql files are scripts")
    parser.add_argument("--functions", type=Path, metavar="DIR", help="a directory of Python files that define user functions")
    parser.add_argument("--dialect", choices=("standard", "ksqldb"), default="standard", help="default: standard, which follows PostgreSQL")


def run(options: argparse.Namespace) -> int:
    from odradek.sql.errors import SqlError
    from odradek.sql.language.functions.registry import Functions
    from odradek.sql.testing.scripts import run_file

    functions = None
    if options.functions is not None:
        functions = Functions()
        functions.load_folder(options.functions)
    passed = failed = 0
    for path in (each for given in options.files for each in (sorted(given.rglob("*.sql")) if is_directory(given) else [given])):
        try:
            for outcome in run_file(path, functions, time.time_ns() // 1_000_000, options.dialect):
                if outcome.failure is None:
                    passed += 1
                    print(f"ok      {path}: {outcome.name}")
                else:
                    failed += 1
                    print(f"FAILED  {path}:{outcome.line}: {outcome.name}\n{textwrap.indent(outcome.failure, ' ' * 8)}")
        except (OSError, UnicodeError, SqlError) as error:
            failed += 1
            print(f"FAILED  {path}: {error}")
    print(f"{passed} passed, {failed} failed" if passed or failed else "no tests were found")
    return ExitCode.DONE if passed and not failed else ExitCode.REFUSED
