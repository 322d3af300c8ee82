"""`odradek topic export`: writes a topic to Parquet files, which DuckDB, pandas, Spark and others read without a consumer.

This module defines the options. `odradek.cli.topic.export_run` does the work and is imported only if pyarrow is installed.
"""

from __future__ import annotations

import argparse
from importlib.util import find_spec
from typing import Final

from odradek.base.install_hint import install_command
from odradek.cli.common.chosen_registry import add_registry_arguments
from odradek.cli.common.cluster_command import add_cluster_arguments
from odradek.cli.common.offset_argument import print_zone_notes, zoned_offset_argument
from odradek.cli.problems import CommandFailed
from odradek.toolkit.selection.position import BEGINNING, END

LIBRARY: Final = "pyarrow"
ISOLATION_LEVELS: Final = ("read_committed", "read_uncommitted")
NUMBERS: Final = ("short", "int", "long", "float", "double")
OTHER_FORMS: Final = (".csv", ".tsv", ".txt", ".json", ".ndjson", ".jsonl", ".xlsx", ".avro", ".orc")


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.usage = "%(prog)s TOPIC --to FILE.parquet|DIR|s3://BUCKET/PATH|gs://...|az://... [options]"
    parser.add_argument("topic", metavar="TOPIC")
    parser.add_argument(
        "--to", type=_target, required=True, metavar="WHERE", help="one file if the name ends in .parquet, else a directory of files"
    )
    there = parser.add_mutually_exclusive_group()
    there.add_argument("--overwrite", action="store_true", help="replace a file that exists")
    there.add_argument("--resume", action="store_true", help="append the records written since the last export")
    parser.add_argument("--keep-misfits", action="store_true", help="keep a record that fits no column as null and bytes")
    which = parser.add_argument_group("which records")
    which.add_argument("--partition", type=_partitions, metavar="N,...", help="only these partitions")
    which.add_argument(
        "--from",
        dest="begin",
        type=zoned_offset_argument,
        default=BEGINNING,
        metavar="WHEN",
        help="an offset, -10, 2h (ago) or 2026-01-31T12:00Z",
    )
    which.add_argument("--until", dest="end", type=zoned_offset_argument, default=END, metavar="WHEN", help="the same; exclusive")
    which.add_argument("--isolation-level", choices=ISOLATION_LEVELS, default=ISOLATION_LEVELS[0], help=f"default: {ISOLATION_LEVELS[0]}")
    columns = parser.add_argument_group("columns")
    columns.add_argument(
        "--keys",
        choices=("auto", "schema", "text", "bytes", *NUMBERS),
        default="auto",
        metavar="FORMAT",
        help="auto (default), schema, text, bytes, or a number such as long",
    )
    columns.add_argument(
        "--values",
        choices=("auto", "schema", "json", "text", "bytes", *NUMBERS),
        default="auto",
        metavar="FORMAT",
        help="the same, or json; schema keeps the schema's types",
    )
    add_registry_arguments(columns, "decodes values with a schema", adds_context=False)
    add_cluster_arguments(parser)


def run(options: argparse.Namespace) -> int:
    if find_spec(LIBRARY) is None:
        raise CommandFailed(f"this command needs {LIBRARY}, which is not installed", help_line=install_command("tables"))
    from odradek.cli.topic.export_run import export_topic

    print_zone_notes(options.begin, options.end)
    return export_topic(options)


def _target(text: str) -> str:
    """Reject the extensions of other file formats, because such a name would become a directory of Parquet files."""
    if text.lower().endswith(OTHER_FORMS):
        raise argparse.ArgumentTypeError(
            f"{text} would hold Parquet: name it FILE.parquet; `odradek consume TOPIC -e` prints lines and JSON"
        )
    return text


def _partitions(text: str) -> tuple[int, ...]:
    parts = text.split(",")
    if not all(part.isascii() and part.isdigit() for part in parts):
        raise argparse.ArgumentTypeError(f"{text!r} is not a list of partitions, such as 0,1")
    return tuple(dict.fromkeys(map(int, parts)))
