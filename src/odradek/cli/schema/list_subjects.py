"""`odradek schema list`: lists subjects with their versions."""

from __future__ import annotations

import argparse
from urllib.parse import urlencode

from odradek.cli.common.chosen_registry import add_registry_arguments, chosen_registry
from odradek.cli.output.report import add_output_argument, listing
from odradek.cli.problems import CommandFailed
from odradek.serde.registered_schema import Refusal
from odradek.serde.registry_client import registry_path
from odradek.serde.subjects.versions import NOT_FOUND, versions_of

COLUMNS = ("subject", "type", "versions", "latest", "id")


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("prefix", nargs="?", default="", metavar="PREFIX", help="list only the subjects that start with this")
    add_registry_arguments(parser)
    add_output_argument(parser)


def run(options: argparse.Namespace) -> int:
    rows: list[dict[str, object]] = []
    with chosen_registry(options) as registry:
        subjects = registry.ask("GET", "/subjects" + (f"?{urlencode({'subjectPrefix': options.prefix})}" if options.prefix else ""))
        if isinstance(subjects, Refusal):
            raise CommandFailed(f"cannot list the subjects: {subjects}")
        # Karapace ignores the prefix.
        for subject in sorted(one for one in subjects if options.prefix.startswith(":") or one.startswith(options.prefix)):
            latest = registry.ask("GET", registry_path("subjects", subject, "versions", "latest"))
            if isinstance(latest, Refusal):
                if latest.status == NOT_FOUND:  # deleted since it was listed
                    continue
                raise CommandFailed(f"cannot read {subject}: {latest}")
            values = (subject, latest.get("schemaType", "AVRO"), len(versions_of(registry, subject)), latest["version"], latest["id"])
            rows.append(dict(zip(COLUMNS, values, strict=True)))
    return listing(options.output, COLUMNS, rows, none="no subject matches" if options.prefix else "the registry has no subjects").show()
