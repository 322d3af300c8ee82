"""`odradek schema register`: registers a schema file under a subject."""

from __future__ import annotations

import argparse
import json
import shlex
from pathlib import Path

from odradek.cli.common.chosen_registry import add_registry_arguments, chosen_registry
from odradek.cli.output.report import Report, add_output_argument
from odradek.cli.output.table import JSON
from odradek.cli.problems import CommandFailed
from odradek.cli.schema.type_argument import add_type_argument
from odradek.serde.errors import RegistryRefused
from odradek.serde.subjects.schema_file import read_schema_file
from odradek.serde.subjects.versions import versions_of, with_versions


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("file", type=Path, metavar="FILE", help="the schema; its references are read from NAME.references.json")
    parser.add_argument("--subject", required=True, help="the subject, such as orders-value")
    parser.add_argument("--normalize", action="store_true", help="normalize the schema before it is compared and stored")
    add_type_argument(parser)
    add_registry_arguments(parser)
    add_output_argument(parser)


def run(options: argparse.Namespace) -> int:
    subject = options.subject
    with chosen_registry(options) as registry:
        schema = with_versions(registry, read_schema_file(options.file, options.type))
        before = versions_of(registry, subject)
        try:
            found = registry.register(subject, schema, is_normalized=options.normalize)
            # Karapace and Confluent's registry before 8.0 return only the id.
            version = found.version or registry.lookup(subject, schema, is_normalized=options.normalize).version
        except RegistryRefused as error:
            raise CommandFailed(
                str(error),
                help_line=f"`odradek schema check {shlex.quote(str(options.file))} --subject {shlex.quote(subject)}` lists every reason",
            ) from error
    is_new = version not in before
    if options.output == JSON:
        return Report([json.dumps({"subject": subject, "version": version, "id": found.id, "is_new": is_new}, ensure_ascii=False)]).show()
    return Report([f"{'registered' if is_new else 'already registered'} as version {version} of {subject}, id {found.id}"]).show()
