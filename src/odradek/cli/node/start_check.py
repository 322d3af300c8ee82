"""`odradek start --check FILE`: whether the node would start now and could form its cluster, and every reason why not. Nothing is written.

A port that a running node uses counts as a reason. So does stored data that the node would not serve as Apache Kafka did.
A locked directory is only a notice, because the check often runs while the node that is to be restarted still holds the lock.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

from odradek.base.clock import SystemClock
from odradek.base.errors import OdradekError
from odradek.base.identifiers import uuid_to_text
from odradek.broker.authentication.start_problems import security_problems
from odradek.broker.formatting import inspect_directories
from odradek.cli.node.cluster_check import cluster_problems
from odradek.cli.node.location import LOCATION_FILE
from odradek.cli.node.run import refuse_ports_in_use
from odradek.cli.output.status_line import status_line
from odradek.cli.problems import CommandFailed, ExitCode
from odradek.config.broker.listeners import advertised_listeners, listeners
from odradek.config.broker.node_settings import NODE_ID, PROCESS_ROLES
from odradek.config.broker.precedence import log_directories, metadata_log_directory
from odradek.config.broker.settings_file import SettingProblems, load_broker_settings, without_effect
from odradek.config.properties_file import PropertiesFile
from odradek.config.settings import Settings
from odradek.migration.findings import Findings
from odradek.migration.format_check import FormatCheck
from odradek.migration.kraft_check import check_stored_logs, check_stored_metadata
from odradek.storage.directories.log_directory import LOCK_FILE
from odradek.storage.directories.meta_properties import MetaProperties, read_meta_properties
from odradek.storage.directories.metadata_location import check_metadata_location
from odradek.storage.files.exclusive_lock import is_locked
from odradek.storage.files.filesystem import FileSystem, RealFileSystem
from odradek.storage.recovery.closed_logs import CLOSED_LOGS

LABEL_WIDTH: Final = 15


@dataclass(slots=True)
class StartReport:
    """The result of the check. `settings` is None if they are invalid, in which case nothing else is checked."""

    settings: Settings | None = None
    directories: dict[str, MetaProperties | None] = field(default_factory=dict)
    problems: list[str] = field(default_factory=list)
    stored: Findings = field(default_factory=Findings)
    locked_directories: list[str] = field(default_factory=list)

    @property
    def all_problems(self) -> list[str]:
        return [*self.problems, *self.stored.blockers]


def check(
    properties: Mapping[str, str],
    file: PropertiesFile,
    plan_format: Callable[[Settings], object] | None = None,
    *,
    reads_all_batches: bool = False,
) -> StartReport:
    """Check everything that a start with `properties` checks before it changes anything.

    A start that formats storage passes `plan_format`, which returns None if the directories are already formatted.
    """
    filesystem = RealFileSystem()
    report = StartReport()
    try:
        settings = report.settings = load_broker_settings(properties, file)
    except SettingProblems as problems:
        report.problems += problems.sentences
        return report
    for endpoint in listeners(settings):
        try:
            refuse_ports_in_use([endpoint])
        except CommandFailed as failure:
            report.problems.append(failure.what)
    report.problems += security_problems(settings, SystemClock())
    report.problems += cluster_problems(settings)
    found = inspect_directories(settings, filesystem)
    report.directories = {path: _identity(filesystem, path) for path in found.directories}
    report.locked_directories = [path for path in found.directories if is_locked(f"{path}/{LOCK_FILE}")]
    for path in report.locked_directories:
        report.stored.notices.append(f"{path} is locked by a running node; stop that node before the start, or use another directory")
    try:
        if plan_format is not None and plan_format(settings) is not None:
            return report
    except OdradekError as error:
        report.problems.append(str(error))
    report.problems += found.problems
    if not found.problems:
        try:
            check_metadata_location(filesystem, metadata_log_directory(settings), found.directories, ())
        except (OdradekError, OSError) as error:
            report.problems.append(str(error))
    status = status_line()
    formats = FormatCheck(reads_all=reads_all_batches, is_takeover=not _has_served(settings, filesystem), show_progress=status.show)
    check_stored_logs(settings, filesystem, formats, report.stored)
    status.clear()
    check_stored_metadata(settings, filesystem, SystemClock(), report.stored)
    return report


def print_report(report: StartReport, *, as_json: bool) -> int:
    """Print the report. Returns a failure exit code if the node would not start."""
    print(json.dumps(_as_data(report)) if as_json else "\n".join(_lines(report)))
    return ExitCode.REFUSED if report.all_problems else ExitCode.DONE


def _has_served(settings: Settings, filesystem: FileSystem) -> bool:
    """Whether Odradek has run on the node's directories. Earlier releases did not record their location."""
    location = Path(metadata_log_directory(settings), LOCATION_FILE)
    closed_logs = [Path(directory, CLOSED_LOGS) for directory in log_directories(settings)]
    try:
        return any(filesystem.exists(str(path)) for path in (location, *closed_logs))
    except OSError:
        # The report already lists an unreadable directory as a problem.
        return False


def _identity(filesystem: FileSystem, path: str) -> MetaProperties | None:
    try:
        return read_meta_properties(filesystem, path)
    except OdradekError, OSError:
        # The report already lists the reason as a problem.
        return None


def _lines(report: StartReport) -> Iterator[str]:
    settings = report.settings
    who = "the node" if settings is None else f"node {settings[NODE_ID]} ({', '.join(settings[PROCESS_ROLES])})"
    if report.problems:
        yield f"{who} would not start"
    elif report.stored.blockers:
        yield f"{who} is not ready to take over its data"
    elif report.locked_directories:
        yield f"{who} would start once the running node has stopped"
    else:
        yield f"{who} would start"
    if settings is not None:
        yield from _block("listens on", [str(endpoint) for endpoint in listeners(settings)])
        yield from _block("advertises", [str(endpoint) for endpoint in advertised_listeners(settings)])
        yield from _block("directories", [f"{path}  {_owner(meta)}" for path, meta in report.directories.items()])
        without = [f"{', '.join(names)} ({reason})" for reason, names in without_effect(settings).items()]
        yield from _block("without effect", without)
    yield from _block("notices", report.stored.notices)
    yield from _block("wrong", report.all_problems)


def _block(label: str, lines: list[str]) -> Iterator[str]:
    """Indent `lines`, with the label before the first."""
    for position, line in enumerate(lines):
        yield f"  {label if position == 0 else '':<{LABEL_WIDTH}} {line}"


def _owner(meta: MetaProperties | None) -> str:
    return "not formatted" if meta is None else f"formatted for node {meta.node_id} of cluster {meta.cluster_id}"


def _as_data(report: StartReport) -> dict[str, object]:
    settings = report.settings
    return {
        "would_start": not report.all_problems,
        "node_id": None if settings is None else settings[NODE_ID],
        "roles": [] if settings is None else list(settings[PROCESS_ROLES]),
        "listeners": [] if settings is None else [str(endpoint) for endpoint in listeners(settings)],
        "advertised_listeners": [] if settings is None else [str(endpoint) for endpoint in advertised_listeners(settings)],
        "directories": [{"path": path, **_identity_data(meta)} for path, meta in report.directories.items()],
        "without_effect": {} if settings is None else without_effect(settings),
        "problems": report.all_problems,
        "notices": report.stored.notices,
    }


def _identity_data(meta: MetaProperties | None) -> dict[str, object]:
    if meta is None:
        return {"cluster_id": None, "node_id": None, "directory_id": None}
    directory_id = None if meta.directory_id is None else uuid_to_text(meta.directory_id)
    return {"cluster_id": meta.cluster_id, "node_id": meta.node_id, "directory_id": directory_id}
