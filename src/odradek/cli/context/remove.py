"""`odradek context remove`: deletes saved contexts. The clusters are not affected."""

from __future__ import annotations

import argparse
import sys

from odradek.cli.context.arguments import found_context, saved_contexts
from odradek.cli.context.store import write_contexts
from odradek.cli.problems import ExitCode


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("names", metavar="CONTEXT", nargs="+")


def run(options: argparse.Namespace) -> int:
    path, contexts = saved_contexts()
    names = [found_context(contexts, name) for name in options.names]
    was_current = contexts.current in names
    for name in dict.fromkeys(names):
        contexts = contexts.without(name)
    write_contexts(path, contexts)
    print(f"forgot {', '.join(dict.fromkeys(names))}" + ("; no context is current now" if was_current else ""), file=sys.stderr)
    return ExitCode.DONE
