"""`odradek schema check`: checks whether the registry would accept a schema as a subject's next version. Exits with 1 and the reasons if
not.
"""

from __future__ import annotations

import argparse
import json
import re
import shlex
import sys
from dataclasses import asdict
from pathlib import Path
from typing import Final

from odradek.cli.common.chosen_registry import add_registry_arguments, chosen_registry
from odradek.cli.output.junit import TestCase, write_junit
from odradek.cli.output.report import Report, add_output_argument
from odradek.cli.output.table import JSON
from odradek.cli.problems import CommandFailed, ExitCode
from odradek.cli.schema.type_argument import add_type_argument
from odradek.schema.parsed_schema import SchemaType
from odradek.serde.subjects.rejection import refusal_reasons
from odradek.serde.subjects.schema_file import read_schema_file
from odradek.serde.subjects.versions import settings_of_subject, with_versions

# The keywords that registries do not compare. A property of the same name also matches, except for the common `format`.
_UNCHECKED: Final = re.compile(r'"(format(?="\s*:\s*")|contains|propertyNames|if|patternProperties)"\s*:')


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("file", type=Path, metavar="FILE", help="the new schema")
    parser.add_argument("--subject", required=True, help="the subject to check against")
    parser.add_argument("--junit", type=Path, metavar="FILE", help="also write a JUnit report to this file")
    add_type_argument(parser)
    add_registry_arguments(parser)
    add_output_argument(parser)


def run(options: argparse.Namespace) -> int:
    with chosen_registry(options) as registry:
        schema = with_versions(registry, read_schema_file(options.file, options.type))
        level, _ = settings_of_subject(registry, options.subject)
        reasons = refusal_reasons(registry, options.subject, schema, str(options.file))
    if schema.schema_type is SchemaType.JSON and level != "NONE" and (unchecked := sorted(set(_UNCHECKED.findall(schema.text)))):
        print(f"note: the compatibility check ignores changes to {', '.join(unchecked)}", file=sys.stderr)
    if options.junit is not None:
        write_junit(options.junit, "odradek schema check", [TestCase(options.subject, str(options.file), [str(one) for one in reasons])])
    if options.output == JSON:
        row = {"subject": options.subject, "file": str(options.file), "level": level, "is_accepted": not reasons}
        print(json.dumps({**row, "reasons": [asdict(one) for one in reasons]}, ensure_ascii=False))
        return ExitCode.REFUSED if reasons else ExitCode.DONE
    if not reasons:
        return Report([f"{options.subject} would accept {options.file} (level {level})"]).show()
    failure = CommandFailed(
        f"{options.subject} would reject {options.file} (level {level})",
        help_line=f"`odradek schema diff {shlex.quote(str(options.file))} --subject {shlex.quote(options.subject)}` shows what has changed",
    )
    return Report([str(one) for one in reasons], [failure]).show()
