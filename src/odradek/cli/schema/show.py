"""`odradek schema show`: prints one schema, chosen by subject and version or by id."""

from __future__ import annotations

import argparse
import json

from odradek.cli.common.chosen_registry import add_registry_arguments, chosen_registry
from odradek.cli.output.report import Report, add_output_argument
from odradek.cli.output.table import JSON
from odradek.cli.problems import CommandFailed, ExitCode
from odradek.serde.registered_schema import Refusal
from odradek.serde.registry_client import registry_path


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("subject", nargs="?", metavar="SUBJECT", help="the subject, such as orders-value")
    parser.add_argument("--version", type=int, metavar="N", help="default: the latest")
    parser.add_argument("--id", type=int, metavar="ID", help="show the schema with this id instead")
    add_registry_arguments(parser)
    add_output_argument(parser)


def run(options: argparse.Namespace) -> int:
    if (options.subject is None) == (options.id is None) or (options.id is not None and options.version is not None):
        raise CommandFailed("specify either SUBJECT, optionally with --version, or --id", code=ExitCode.WRONG_USAGE)
    version = "latest" if options.version is None else str(options.version)
    segments = ("subjects", options.subject, "versions", version) if options.id is None else ("schemas", "ids", str(options.id))
    with chosen_registry(options) as registry:
        answer = registry.ask("GET", registry_path(*segments))
    if isinstance(answer, Refusal):
        raise CommandFailed(f"cannot read the schema: {answer}", help_line="`odradek schema list` shows the subjects")
    found = {"id": options.id, "schemaType": "AVRO", **answer}
    if options.output == JSON:
        return Report([json.dumps(found, ensure_ascii=False)]).show()
    # The text alone goes to stdout, unchanged, so that it can be saved and registered again.
    notes = [", ".join(f"{name} {found[name]}" for name in ("subject", "version", "id", "schemaType") if name in found)]
    notes += [f"references {one['name']}: version {one['version']} of {one['subject']}" for one in found.get("references") or ()]
    return Report([found["schema"].rstrip("\n")], notes=notes).show()
