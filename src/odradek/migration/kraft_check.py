"""Applies `takeover_check` to the directories of a KRaft node. It changes nothing, and the node may be running."""

from __future__ import annotations

from odradek.base.clock import Clock
from odradek.base.errors import CorruptRecords, StartRefused
from odradek.broker.quorum.stopped_node import read_stored_metadata
from odradek.broker.tiering.missing_store import require_no_tiered_topics
from odradek.config.broker.node_settings import NODE_ID
from odradek.config.broker.precedence import log_directories, metadata_log_directory
from odradek.config.broker.remote_settings import REMOTE_LOG_STORAGE_SYSTEM_ENABLE
from odradek.config.broker.roles import is_broker
from odradek.config.broker.security_settings import AUTHORIZER_CLASS_NAME
from odradek.config.settings import Settings
from odradek.metadata.feature_levels import CIDR_ACLS_SINCE, METADATA_VERSION
from odradek.metadata.image import MetadataImage
from odradek.migration.findings import Findings
from odradek.migration.format_check import FormatCheck, log_names
from odradek.migration.takeover_check import check_broker_configs, check_dormant_acls, check_record_formats, check_resource_configs
from odradek.raft import metadata_log
from odradek.storage.files.filesystem import FileSystem
from odradek.storage.recovery.closed_logs import CLOSED_LOGS


def check_stored_logs(settings: Settings, filesystem: FileSystem, formats: FormatCheck, findings: Findings) -> list[str]:
    """Check the node's partition logs, and return the names of those in an old message format."""
    old_format_logs = []
    for path in log_directories(settings):
        try:
            names = log_names(filesystem, path) if filesystem.is_directory(path) else []
            for number, name in enumerate(names, start=1):
                if formats.finds_old_format(filesystem, f"{path}/{name}", f"log {number:,} of {len(names):,} in {path}"):
                    old_format_logs.append(name)
        except OSError as error:
            findings.blockers.append(f"cannot check the logs in {path}: {error}; run the command as the broker's user, or repair the disk")
    check_record_formats(settings[NODE_ID], old_format_logs, findings)
    findings.notices += formats.notices()
    return old_format_logs


def check_stored_metadata(settings: Settings, filesystem: FileSystem, clock: Clock, findings: Findings) -> None:
    """Check the node's copy of the metadata, which receives corrections only while the node runs."""
    path = metadata_log_directory(settings)
    try:
        if not filesystem.is_directory(metadata_log.metadata_log_directory(path)):
            return
        stored = read_stored_metadata(filesystem, path)
        has_run_odradek = any(filesystem.exists(f"{directory}/{CLOSED_LOGS}") for directory in log_directories(settings))
    except StartRefused:
        # A newer release wrote the metadata, which the check of the directories reports.
        return
    except (CorruptRecords, OSError) as error:
        findings.blockers.append(
            f"cannot check the metadata in {path}: {error}; repeat the command as the broker's user, or restore the metadata log"
        )
        return
    image = stored.image
    if stored.damage is not None:
        findings.notices.append(f"the metadata log was checked only up to offset {image.offset}: {stored.damage}")
    check_resource_configs(image, findings)
    check_broker_configs(settings, image, clock, findings)
    if settings[AUTHORIZER_CLASS_NAME] and not _has_matched_ranges(image, settings[NODE_ID]):
        check_dormant_acls(image, findings)
    if image.acls.entries and not settings.is_given(AUTHORIZER_CLASS_NAME) and not has_run_odradek:
        findings.blockers.append(
            "the cluster has ACLs, but the node has no authorizer, so every client could do everything; pass the old broker's "
            "--override options, or confirm that the ACLs are no longer used with --override authorizer.class.name="
        )
    if is_broker(settings) and not settings[REMOTE_LOG_STORAGE_SYSTEM_ENABLE]:
        try:
            require_no_tiered_topics(image)
        except StartRefused as error:
            findings.blockers.append(f"{error}. If a Java plugin wrote their remote segments, mirror the cluster instead")


def _has_matched_ranges(image: MetadataImage, node_id: int) -> bool:
    """Whether the release that last ran the node enforces CIDR ranges. Such a release does so at every metadata.version."""
    if image.features.metadata_version_or_minimum >= CIDR_ACLS_SINCE:
        return True
    registration = image.cluster.brokers.get(node_id) or image.cluster.controllers.get(node_id)
    supported = None if registration is None else registration.supported_features.get(METADATA_VERSION)
    return supported is not None and supported.allows(CIDR_ACLS_SINCE)
