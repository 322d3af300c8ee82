"""`odradek version`: prints the version and whether the mypyc modules are compiled. `-v` lists each module."""

from __future__ import annotations

import argparse
import json
import os
import platform
import sys
from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import Final

from odradek.base.interpreted import compilation_note, hot_modules, is_compiled, stale_modules
from odradek.cli.entry import Entry
from odradek.cli.problems import ExitCode

UNKNOWN_VERSION = "unknown"
# The prefix and suffix around the version in the name of pip's metadata directory.
_INFORMATION = ("odradek-", ".dist-info")

COMMAND: Final = Entry(
    "print the version; -v also lists the compiled modules", __name__, examples=("odradek version", "odradek version -o json")
)


def add_arguments(parser: argparse.ArgumentParser) -> None:
    # Imported here because `odradek --help` loads this module for its entry alone.
    from odradek.cli.output.report import add_output_argument

    add_output_argument(parser)
    parser.add_argument(
        "-v", "--verbose", action="store_true", help="list every module that can run compiled, and the result of the install"
    )


def run(options: argparse.Namespace) -> int:
    compiled = {name: is_compiled(name) for name in hot_modules()}
    if options.output == "json":
        print(json.dumps(_as_data(compiled)))
        return ExitCode.DONE
    stale = stale_modules()
    print(f"odradek {installed_version()} for Kafka 4.3, Python {platform.python_version()}, {_how_it_runs(compiled, stale)}")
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
    print(f"Python at {sys.executable}")
    width = max((len(name) for name in compiled), default=0)
    for name, is_machine_code in compiled.items():
        print(f"  {name:<{width}}  {'compiled' if is_machine_code else 'interpreted'}{', older than its source' if name in stale else ''}")
    if note := compilation_note():
        print(f"install note: {note}")


def installed_version() -> str:
    """Return the installed distribution's version, or `UNKNOWN_VERSION` for a source tree that was never installed."""
    for folder in sys.path:
        with suppress(OSError):
            for name in os.listdir(folder or os.curdir):
                if name.startswith(_INFORMATION[0]) and name.endswith(_INFORMATION[1]):
                    return name.removeprefix(_INFORMATION[0]).removesuffix(_INFORMATION[1])
    # Fallback for a zip file or an old installer. This import loads the email parser and takes half the run time of a short command.
    from importlib.metadata import PackageNotFoundError, version

    try:
        return version("odradek")
    except PackageNotFoundError:
        return UNKNOWN_VERSION


def _as_data(compiled: Mapping[str, bool]) -> dict[str, object]:
    return {
        "version": installed_version(),
        "kafka": "4.3",
        "python": platform.python_version(),
        "compiled": sorted(name for name, is_machine_code in compiled.items() if is_machine_code),
        "interpreted": sorted(name for name, is_machine_code in compiled.items() if not is_machine_code),
        "stale": stale_modules(),
    }
