"""`odradek schema delete`: deletes a subject or one version of it."""

from __future__ import annotations

import argparse
import json
from typing import Final

from odradek.cli.common.chosen_registry import add_registry_arguments, chosen_registry
from odradek.cli.common.confirmation import confirm
from odradek.cli.output.report import Report, add_output_argument
from odradek.cli.output.table import JSON
from odradek.cli.problems import CommandFailed
from odradek.serde.registered_schema import Refusal
from odradek.serde.registry_client import RegistryClient, registry_path
from odradek.serde.subjects.versions import NOT_FOUND, versions_of

_LIST_HINT: Final = "`odradek schema list` shows the subjects"


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("subject", metavar="SUBJECT", help="the subject, such as orders-value")
    parser.add_argument("--version", type=int, metavar="N", help="delete only this version")
    parser.add_argument("--permanent", action="store_true", help="also remove the ids, which makes records that use them unreadable")
    parser.add_argument("--dry-run", action="store_true", help="show what would be deleted")
    parser.add_argument("--yes", action="store_true", help="skip the confirmation; required without a terminal")
    add_registry_arguments(parser)
    add_output_argument(parser)


def run(options: argparse.Namespace) -> int:
    subject, version = options.subject, options.version
    with chosen_registry(options) as registry:
        live = versions_of(registry, subject)
        versions = [one for one in (_all_versions(registry, subject) if options.permanent else live) if version in (None, one)]
        if not versions:
            raise CommandFailed(f"{subject if version is None else f'version {version} of {subject}'} does not exist", help_line=_LIST_HINT)
        what = f"version{'s' * (len(versions) > 1)} {', '.join(map(str, versions))} of {subject}{' permanently' * options.permanent}"
        if not options.dry_run:
            confirm(options, f"Delete {what}?")
            path = registry_path("subjects", subject, *(() if version is None else ("versions", str(version))))
            # A registry deletes permanently only what was soft-deleted before.
            if set(versions) & set(live):
                _delete(registry, path, what)
            if options.permanent:
                _delete(registry, f"{path}?permanent=true", what)
    if options.output == JSON:
        row = {"subject": subject, "versions": versions, "is_permanent": options.permanent, "is_dry_run": options.dry_run}
        return Report([json.dumps(row, ensure_ascii=False)]).show()
    return Report([f"{'would delete' if options.dry_run else 'deleted'} {what}"]).show()


def _all_versions(registry: RegistryClient, subject: str) -> list[int]:
    """Includes soft-deleted versions."""
    answer = registry.ask("GET", registry_path("subjects", subject, "versions") + "?deleted=true")
    if not isinstance(answer, Refusal):
        return sorted(answer)
    if answer.status == NOT_FOUND:
        return []
    raise CommandFailed(f"cannot read the versions of {subject}: {answer}")


def _delete(registry: RegistryClient, path: str, what: str) -> None:
    answer = registry.ask("DELETE", path)
    if isinstance(answer, Refusal):
        raise CommandFailed(f"cannot delete {what}: {answer}")
