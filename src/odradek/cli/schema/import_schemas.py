"""`odradek schema import`: imports the schemas of another registry, keeping the ids that existing records refer to.

Only whole subjects are imported. A subject that already exists is compared and left unchanged. Exit codes: 0 if all schemas are present, 1
if none of the missing ones was imported, and 3 if only some were.
"""

from __future__ import annotations

import argparse
import sys
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from graphlib import CycleError, TopologicalSorter
from pathlib import Path
from typing import Final

from odradek.base.json_value import JsonObject
from odradek.base.utf8 import NotUtf8
from odradek.cli.common.chosen_registry import add_registry_arguments, chosen_registry
from odradek.cli.common.cluster_command import add_change_arguments, is_wanted, not_wanted
from odradek.cli.output.report import Report, add_output_argument, listing
from odradek.cli.problems import CommandFailed, ExitCode
from odradek.registry.importing.saved_formats import schemas_in
from odradek.registry.importing.saved_schemas import VERSIONS_MAX, SavedSchemas, SavedVersion
from odradek.serde.registered_schema import Refusal
from odradek.serde.registry_client import RegistryClient, registry_path
from odradek.serde.subjects.versions import NOT_FOUND

IMPORTED, NEW, SAME, REFUSED = "imported", "new", "as it was", "refused"
_COLUMNS: Final = ("subject", "version", "id", "result")
FILE_BYTES_MAX: Final = 1 << 30


@dataclass(slots=True, kw_only=True)
class _Step:
    saved: SavedVersion
    result: str
    id: int | None
    reason: str = ""


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "file",
        type=Path,
        metavar="FILE",
        help="Confluent API responses or _schemas records, a Karapace backup, an Apicurio ZIP file, or Glue responses",
    )
    add_registry_arguments(parser)
    add_change_arguments(parser)
    add_output_argument(parser)


def run(options: argparse.Namespace) -> int:
    if not options.yes and not options.dry_run and not sys.stdin.isatty():
        raise CommandFailed(
            "this changes the registry and needs confirmation, but there is no terminal",
            help_line="add --yes to do it, or --dry-run to see what would be done",
            code=ExitCode.WRONG_USAGE,
        )
    schemas = read_saved_schemas(options.file)
    with chosen_registry(options) as registry:
        steps = list(_planned(registry, schemas))
        coming = [step for step in steps if step.result == NEW]
        if coming and not options.dry_run:
            if not is_wanted(options, f"Import {len(coming)} schemas?"):
                return not_wanted().show()
            _import(registry, coming, schemas.configs)
        return _report(options.output, steps, schemas.skipped).show()


def _planned(registry: RegistryClient, schemas: SavedSchemas) -> Iterator[_Step]:
    """Yield the versions in an order that the registry can accept."""
    there: dict[str, list[int]] = {}
    for saved in _referred_first(schemas.versions):
        if saved.subject not in there:
            there[saved.subject] = _numbers(registry, saved.subject)
        numbers = there[saved.subject]
        if not numbers:
            yield _Step(saved=saved, result=NEW, id=saved.id)
        elif saved.version not in numbers:
            reason = f"{saved.subject} already exists in the registry, without version {saved.version}"
            yield _Step(saved=saved, result=REFUSED, id=saved.id, reason=reason)
        else:
            known = registry.version(saved.subject, saved.version)
            if saved.id in (None, known.id):
                yield _Step(saved=saved, result=SAME, id=known.id)
            else:
                reason = f"version {saved.version} of {saved.subject} has the id {known.id} in the registry, and {saved.id} in the file"
                yield _Step(saved=saved, result=REFUSED, id=saved.id, reason=reason)


def _referred_first(versions: Sequence[SavedVersion]) -> list[SavedVersion]:
    by_key = {(one.subject, one.version): one for one in versions}
    needed: dict[tuple[str, int], set[tuple[str, int]]] = {}
    before: tuple[str, int] | None = None
    for key in sorted(by_key):
        # Keep each subject's versions in order, because the registry numbers them itself when no ids are given.
        earlier = {before} if before is not None and before[0] == key[0] else set()
        needed[key] = {one for one in by_key[key].references if one in by_key} | earlier
        before = key
    try:
        return [by_key[key] for key in TopologicalSorter(needed).static_order()]
    except CycleError as error:
        circle = " - ".join(f"{subject} {version}" for subject, version in error.args[1])
        raise CommandFailed(f"circular schema references: {circle}") from error


def _numbers(registry: RegistryClient, subject: str) -> list[int]:
    """Return a subject's version numbers, including soft-deleted ones."""
    answer = registry.ask("GET", registry_path("subjects", subject, "versions") + "?deleted=true")
    if isinstance(answer, Refusal):
        if answer.status == NOT_FOUND:
            return []
        raise CommandFailed(f"the versions of {subject} cannot be read: {answer}")
    return list(answer)


def _import(registry: RegistryClient, steps: Sequence[_Step], configs: Mapping[str | None, JsonObject]) -> None:
    subjects = sorted({step.saved.subject for step in steps})
    with _import_mode(registry, sorted({step.saved.subject for step in steps if step.saved.id is not None})):
        for step in steps:
            saved = step.saved
            numbers: JsonObject = {} if saved.id is None else {"id": saved.id, "version": saved.version}
            answer = registry.ask("POST", registry_path("subjects", saved.subject, "versions"), saved.body | numbers)
            if isinstance(answer, Refusal):
                step.result, step.reason = REFUSED, f"version {saved.version} of {saved.subject} was rejected: {answer}"
            else:
                step.result, step.id = IMPORTED, answer["id"]
    # Delete in reverse order, so that a version is deleted after those that reference it.
    for step in reversed(steps):
        if step.saved.is_deleted and step.result == IMPORTED:
            _must(registry, "DELETE", registry_path("subjects", step.saved.subject, "versions", str(step.saved.version)))
    for subject in subjects:
        config = configs.get(subject)
        if config:
            _must(registry, "PUT", registry_path("config", subject), config | {"compatibility": config.get("compatibilityLevel")})


@contextmanager
def _import_mode(registry: RegistryClient, subjects: Sequence[str]) -> Iterator[None]:
    """Put these subjects in IMPORT mode, which allows explicit ids, for the duration of the block."""
    begun: list[str] = []
    try:
        for subject in subjects:
            _must(registry, "PUT", registry_path("mode", subject), {"mode": "IMPORT"})
            begun.append(subject)
        yield
    finally:
        for subject in begun:
            _must(registry, "DELETE", registry_path("mode", subject))


def _must(registry: RegistryClient, method: str, path: str, body: JsonObject | None = None) -> None:
    answer = registry.ask(method, path, body)
    if isinstance(answer, Refusal):
        raise CommandFailed(f"the registry rejected {method} {path}: {answer}", help_line="fix the cause and run the command again")


def _report(output: str, steps: Sequence[_Step], skipped: Sequence[str]) -> Report:
    rows = [
        {"subject": one.saved.subject, "version": one.saved.version, "id": one.id, "result": "deleted" if _is_gone(one) else one.result}
        for one in steps
    ]
    report = listing(output, _COLUMNS, rows, none="the file has no schema")
    report.failures = [CommandFailed(step.reason) for step in steps if step.result == REFUSED]
    report.done_count = sum(step.result == IMPORTED for step in steps)
    report.notes += [f"skipped: {one}" for one in skipped]
    if any(step.saved.id is None and step.result == IMPORTED for step in steps):
        report.notes.append("the ids are new: Glue uses UUIDs, which other registries do not support")
    return report


def _is_gone(step: _Step) -> bool:
    return step.saved.is_deleted and step.result == IMPORTED


def read_saved_schemas(path: Path) -> SavedSchemas:
    """Raises CommandFailed if the file is unreadable or its format is unknown."""
    try:
        if path.stat().st_size > FILE_BYTES_MAX:
            raise CommandFailed(f"{path} is larger than {FILE_BYTES_MAX >> 20} MiB", help_line="is it a schema export?")
        data = path.read_bytes()
    except OSError as error:
        raise CommandFailed(f"{path} cannot be read: {error.strerror}", code=ExitCode.WRONG_USAGE) from error
    try:
        found = schemas_in(path, data)
    except NotUtf8 as error:
        raise CommandFailed(f"{path} cannot be read: {error}") from error
    except (ValueError, KeyError, TypeError, RecursionError) as error:
        raise CommandFailed(
            f"{path} is not in a supported export format: {type(error).__name__}: {error}",
            help_line="supported: Confluent and Glue API responses, _schemas records, Karapace backups and Apicurio ZIP files",
        ) from error
    if len(found.versions) > VERSIONS_MAX:
        raise CommandFailed(f"{path} has more than {VERSIONS_MAX} schemas")
    return found
