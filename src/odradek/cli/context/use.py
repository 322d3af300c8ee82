"""`odradek context use`: sets the context that commands use by default."""

from __future__ import annotations

import argparse
import os
import sys

from odradek.cli.common.chosen_cluster import ENVIRONMENT
from odradek.cli.context.arguments import found_context, saved_contexts
from odradek.cli.context.store import write_contexts
from odradek.cli.problems import ExitCode


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("name", metavar="CONTEXT")


def run(options: argparse.Namespace) -> int:
    path, contexts = saved_contexts()
    name = found_context(contexts, options.name)
    write_contexts(path, contexts.with_current(name))
    print(f"{name} is the current context", file=sys.stderr)
    if os.environ.get(ENVIRONMENT):
        print(f"warning: {ENVIRONMENT}={os.environ[ENVIRONMENT]} takes precedence while it is set", file=sys.stderr)
    return ExitCode.DONE
