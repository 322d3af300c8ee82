"""Checks the stored data at the first start after Apache Kafka, in case the operator has skipped `odradek start --check`."""

from __future__ import annotations

import logging
import os

from odradek.base.clock import SystemClock
from odradek.cli.problems import CommandFailed
from odradek.config.broker.precedence import log_directories
from odradek.config.settings import Settings
from odradek.storage.directories.clean_shutdown import CLEAN_SHUTDOWN_FILE
from odradek.storage.directories.metadata_location import METADATA_LOG
from odradek.storage.files.filesystem import RealFileSystem
from odradek.storage.files.names import parse_log_directory_name
from odradek.storage.recovery.closed_logs import CLOSED_LOGS

log = logging.getLogger("odradek.cli")


def check_first_takeover(settings: Settings) -> None:
    """Log the blockers. Those in the metadata do not stop the node, because it receives their corrections only while it runs.

    Raises:
        CommandFailed: a log has an old message format.
    """
    if not any(_was_closed_by_kafka(path) for path in log_directories(settings)):
        return
    # Every other start is faster without these imports.
    from odradek.cli.output.status_line import status_line
    from odradek.migration.findings import Findings
    from odradek.migration.format_check import FormatCheck
    from odradek.migration.kraft_check import check_stored_logs, check_stored_metadata

    filesystem = RealFileSystem()
    findings = Findings()
    status = status_line()
    old_format_logs = check_stored_logs(settings, filesystem, FormatCheck(show_progress=status.show), findings)
    status.clear()
    check_stored_metadata(settings, filesystem, SystemClock(), findings)
    if old_format_logs:
        raise CommandFailed("the node cannot take over its data", why="\n".join(findings.blockers))
    for blocker in findings.blockers:
        log.error("the takeover has a blocker", extra={"reason": blocker})


def _was_closed_by_kafka(path: str) -> bool:
    """Odradek writes `CLOSED_LOGS` at a clean shutdown, unless it has no partitions."""
    try:
        names = os.listdir(path)
    except OSError:
        # The start reports a missing or failed directory.
        return False
    if CLEAN_SHUTDOWN_FILE not in names or CLOSED_LOGS in names:
        return False
    return any(name != METADATA_LOG and parse_log_directory_name(name) is not None for name in names)
