"""`odradek schema sync`: syncs a registry with a folder of schemas. If the registry would reject any schema, none is registered.

Exit codes: 0 if the registry matches the folder (with `--dry-run`, would accept it), 1 if a schema is rejected, and 3 if only some were
registered.
"""

from __future__ import annotations

import argparse
import sys
from collections.abc import Sequence
from dataclasses import asdict
from pathlib import Path
from typing import Final

from odradek.base.path_checks import is_directory
from odradek.cli.common.chosen_registry import add_registry_arguments, chosen_registry
from odradek.cli.common.cluster_command import add_change_arguments, is_wanted, not_wanted
from odradek.cli.output.junit import TestCase, write_junit
from odradek.cli.output.report import Report, add_output_argument, listing
from odradek.cli.problems import CommandFailed, ExitCode
from odradek.cli.schema.report import markdown
from odradek.serde.errors import RegistryRefused, SubjectError
from odradek.serde.registered_schema import Refusal
from odradek.serde.registry_client import RegistryClient
from odradek.serde.subjects.plan import CHANGED, NEW, REFUSED, Step, planned
from odradek.serde.subjects.schema_folder import is_written, read_folder, schema_files, texts_of, write_files
from odradek.serde.subjects.versions import versions_of, with_versions

_COLUMNS: Final = ("subject", "file", "result", "version")


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("folder", type=Path, metavar="DIR", help="a folder with one file per subject, such as orders-value.avsc")
    parser.add_argument("--export", action="store_true", help="write the folder from the registry instead")
    parser.add_argument("--report", type=Path, metavar="FILE", help="write the plan to this Markdown file, for a pull request")
    parser.add_argument("--junit", type=Path, metavar="FILE", help="also write a JUnit report to this file")
    add_registry_arguments(parser)
    add_change_arguments(parser)
    add_output_argument(parser)


def run(options: argparse.Namespace) -> int:
    if not options.export and not options.yes and not options.dry_run and not sys.stdin.isatty():
        raise CommandFailed(
            "this changes the registry and needs confirmation, but there is no terminal",
            help_line="add --yes to do it, or --dry-run to see what would be done",
            code=ExitCode.WRONG_USAGE,
        )
    with chosen_registry(options) as registry:
        return (_exported(registry, options) if options.export else _followed(registry, options)).show()


def _followed(registry: RegistryClient, options: argparse.Namespace) -> Report:
    steps = list(planned(registry, read_folder(options.folder)))
    _write_reports(steps, options)
    refused = [step for step in steps if step.result == REFUSED]
    if refused:
        failures = [CommandFailed(f"{step.subject} would reject {step.file}", why="; ".join(map(str, step.reasons))) for step in refused]
        failures[-1].help_line = (
            None if options.dry_run else "nothing was registered; use `odradek schema check` and `diff` to examine one schema"
        )
        return _report(options.output, [_row(step, step.result) for step in steps], failures)
    coming = [step for step in steps if step.result in (NEW, CHANGED)]
    if options.dry_run or not coming:
        return _report(options.output, [_row(step, step.result) for step in steps], [])
    if not is_wanted(options, f"Register {', '.join(step.subject for step in coming)}?"):
        return not_wanted()
    rows, failures = [], []
    for step in steps:
        result, version = step.result, None
        if step in coming:
            try:
                registry.register(step.subject, with_versions(registry, step.schema))
                version = versions_of(registry, step.subject)[-1]
            except (RegistryRefused, SubjectError) as error:
                failures.append(CommandFailed(f"{step.subject} rejected {step.file}", why=str(error)))
                result = REFUSED
        rows.append(_row(step, result, version))
    report = _report(options.output, rows, failures)
    report.done_count = len(coming) - len(failures)
    return report


def _write_reports(steps: Sequence[Step], options: argparse.Namespace) -> None:
    if options.report is not None:
        try:
            options.report.write_text(markdown(steps), encoding="utf-8")
        except OSError as error:
            raise CommandFailed(f"{options.report} cannot be written: {error.strerror}") from error
    if options.junit is not None:
        cases = [TestCase(step.subject, str(step.file), [str(reason) for reason in step.reasons]) for step in steps]
        write_junit(options.junit, "odradek schema sync", cases)


def _row(step: Step, result: str, version: int | None = None) -> dict[str, object]:
    return {
        "subject": step.subject,
        "file": step.file.name,
        "result": result,
        "version": version,
        "waits_for": list(step.waits_for),
        "changes": [asdict(one) for one in step.changes],
        "reasons": [asdict(one) for one in step.reasons],
    }


def _report(output: str, rows: Sequence[dict[str, object]], failures: list[CommandFailed]) -> Report:
    report = listing(output, _COLUMNS, rows, none="the folder has no schema")
    report.failures = failures
    return report


def _exported(registry: RegistryClient, options: argparse.Namespace) -> Report:
    subjects = registry.ask("GET", "/subjects")
    if isinstance(subjects, Refusal):
        raise CommandFailed(f"the subjects cannot be read: {subjects}")
    folder: Path = options.folder
    there = {path.name for path in schema_files(folder)} if is_directory(folder) else set()
    result = "would be written" if options.dry_run else "written"
    rows: list[dict[str, object]] = []
    for subject in sorted(subjects):
        version = versions_of(registry, subject)[-1]
        texts = texts_of(subject, registry.version(subject, version).schema)
        name = next(iter(texts))
        is_same = is_written(folder, texts)
        if not options.dry_run and not is_same:
            write_files(folder, texts)
        there.discard(name)
        rows.append({"subject": subject, "file": name, "result": "as it was" if is_same else result, "version": version})
    report = listing(options.output, _COLUMNS, rows, none="the registry has no subject")
    if there:
        report.notes.append(f"{', '.join(sorted(there))}: not in the registry, left unchanged")
    return report
