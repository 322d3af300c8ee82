"""`odradek version`: prints the version and whether the mypyc modules are compiled. `-v` adds the commit and more."""

from __future__ import annotations

import argparse
import json
import platform
import sys
from collections.abc import Mapping, Sequence
from typing import Final

from odradek import __version__
from odradek.base.interpreted import PACKAGE_DIRECTORY, hot_modules, interpreted_notice, is_compiled, stale_modules
from odradek.base.kafka_version import KAFKA_RELEASE
from odradek.cli.entry import Entry
from odradek.cli.problems import ExitCode

COMMAND: Final = Entry(
    "print the version; -v adds the commit and the data format", __name__, examples=("odradek version", "odradek version -o json")
)


def add_arguments(parser: argparse.ArgumentParser) -> None:
    # Imported here because `odradek --help` loads this module for its entry alone.
    from odradek.cli.output.report import add_output_argument

    add_output_argument(parser)
    parser.add_argument("-v", "--verbose", action="store_true", help="add the commit, the data format, and how much is compiled")


def run(options: argparse.Namespace) -> int:
    compiled = {name: is_compiled(name) for name in hot_modules()}
    if options.output == "json":
        print(json.dumps(_as_data(compiled)))
        return ExitCode.DONE
    stale = stale_modules()
    print(f"odradek {__version__} for Kafka {KAFKA_RELEASE}, Python {platform.python_version()}, {_how_it_runs(compiled, stale)}")
    if options.verbose:
        _print_details(compiled, stale)
    return ExitCode.DONE


def _how_it_runs(compiled: Mapping[str, bool], stale: Sequence[str]) -> str:
    """Summarize whether the modules are compiled, stale or interpreted."""
    if stale:
        return f"{len(stale)} compiled modules are older than their source: run `make compile`"
    if all(compiled.values()):
        return "compiled"
    return "interpreted (slower; odradek version -v shows why)"


def _print_details(compiled: Mapping[str, bool], stale: Sequence[str]) -> None:
    print("commit {commit}, data format {data_format}".format_map(_release()))
    print(f"Python at {sys.executable}")
    interpreted = [name for name, is_machine_code in compiled.items() if not is_machine_code]
    print(f"{len(compiled) - len(interpreted)} of {len(compiled)} modules are compiled; -o json lists them")
    for name in interpreted if any(compiled.values()) else ():
        print(f"  {name} is interpreted")
    for name in stale:
        print(f"  {name} is older than its source")
    if note := interpreted_notice():
        print(f"install note: {note}")


def _release() -> dict[str, object]:
    # Imported here because it loads `subprocess`.
    from odradek.base.release import DATA_FORMAT, commit_of

    return {"commit": commit_of(PACKAGE_DIRECTORY), "data_format": DATA_FORMAT}


def _as_data(compiled: Mapping[str, bool]) -> dict[str, object]:
    return {
        "version": __version__,
        **_release(),
        "kafka": KAFKA_RELEASE,
        "python": platform.python_version(),
        "compiled": sorted(name for name, is_machine_code in compiled.items() if is_machine_code),
        "interpreted": sorted(name for name, is_machine_code in compiled.items() if not is_machine_code),
        "stale": stale_modules(),
    }
