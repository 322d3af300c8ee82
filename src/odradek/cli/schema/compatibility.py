"""`odradek schema compatibility`: shows or changes the compatibility level of a subject."""

from __future__ import annotations

import argparse
import json

from odradek.cli.common.chosen_registry import add_registry_arguments, chosen_registry
from odradek.cli.output.report import Report, add_output_argument
from odradek.cli.output.table import JSON
from odradek.schema.compatibility import CompatibilityLevel
from odradek.serde.subjects.levels import change_level, read_level
from odradek.serde.subjects.versions import versions_of


def add_arguments(parser: argparse.ArgumentParser) -> None:
    levels = [level.value for level in CompatibilityLevel]
    parser.add_argument("subject", metavar="SUBJECT", help="the subject, such as orders-value")
    change = parser.add_mutually_exclusive_group()
    change.add_argument("--level", type=str.upper, choices=levels, metavar="LEVEL", help=f"the new level: {', '.join(levels)}")
    change.add_argument("--inherit", action="store_true", help="remove the subject's own level, so that the registry's applies")
    add_registry_arguments(parser)
    add_output_argument(parser)


def run(options: argparse.Namespace) -> int:
    subject, is_change = options.subject, options.level is not None or options.inherit
    with chosen_registry(options) as registry:
        notes = [] if versions_of(registry, subject) else [f"{subject} has no versions; `odradek schema list` shows the subjects"]
        if is_change:
            before, after = change_level(registry, subject, options.level)
        else:
            before = after = read_level(registry, subject)
    if options.output == JSON:
        row = {"subject": subject, "level": after.level, "is_inherited": not after.is_own, "is_changed": before != after}
        return Report([json.dumps(row, ensure_ascii=False)], notes=notes).show()
    if before != after:
        return Report([f"changed the compatibility level of {subject} from {before} to {after}"], notes=notes).show()
    return Report([f"the compatibility level of {subject} is {'already ' if is_change else ''}{after}"], notes=notes).show()
