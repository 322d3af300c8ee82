"""`odradek streams describe`: prints an application's topology. It needs no cluster."""

from __future__ import annotations

import argparse

from odradek.cli.common.program import add_program_arguments
from odradek.cli.problems import ExitCode
from odradek.cli.streams.program import load_application


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add_program_arguments(parser)
    parser.add_argument("-o", "--output", choices=("text", "mermaid", "svg"), default="text", help="default: text, in Java's format")


def run(options: argparse.Namespace) -> int:
    app = load_application(options)
    from odradek.streams.topology.diagram import mermaid, svg

    text = app.describe() if options.output == "text" else (mermaid if options.output == "mermaid" else svg)(app.topology())
    print(text.rstrip())
    return ExitCode.DONE
