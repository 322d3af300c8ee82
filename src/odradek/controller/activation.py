"""The records that a controller writes when it becomes active (`ActivationRecordsGenerator.java`).

An empty log gets the bootstrap records, wrapped in a metadata transaction so that a crash cannot leave them partly applied. If the log ends
inside a previous controller's transaction, that transaction is aborted.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from types import MappingProxyType

from odradek.base.errors import StartRefused
from odradek.config.broker.log_settings import MIN_INSYNC_REPLICAS
from odradek.config.resource_type import CLUSTER_DEFAULT, ResourceType
from odradek.controller.topic_defaults import TopicDefaults
from odradek.metadata.feature_levels import (
    ELIGIBLE_LEADER_REPLICAS_VERSION,
    KRAFT_VERSION,
    METADATA_TRANSACTIONS_SINCE,
    METADATA_VERSION,
    METADATA_VERSION_LATEST,
    METADATA_VERSION_MINIMUM,
    default_levels,
    require_supported,
)
from odradek.metadata.image import MetadataImage
from odradek.metadata.record_codec import MetadataRecord
from odradek.protocol.internal_records.metadata import (
    AbortTransactionRecord,
    BeginTransactionRecord,
    ConfigRecord,
    EndTransactionRecord,
    FeatureLevelRecord,
)

ABORT_REASON = "Controller failover"
BOOTSTRAP_NAME = "Bootstrap records"
NOTHING_CHOSEN: Mapping[str, int] = MappingProxyType({})


def bootstrap_records(metadata_version: int = METADATA_VERSION_LATEST, chosen: Mapping[str, int] = NOTHING_CHOSEN) -> list[MetadataRecord]:
    """Return the bootstrap records for `metadata_version`: metadata.version first, then the other features by name.

    `chosen` overrides the default feature levels of that version. Level 0 has no record.
    """
    levels = default_levels(metadata_version) | dict(chosen)
    names = [
        METADATA_VERSION,
        *sorted(name for name, level in levels.items() if level > 0 and name not in (METADATA_VERSION, KRAFT_VERSION)),
    ]
    return [FeatureLevelRecord(name=name, feature_level=levels[name]) for name in names]


def activation_records(
    image: MetadataImage, bootstrap: Sequence[MetadataRecord], *, is_transaction_open: bool, defaults: TopicDefaults
) -> list[MetadataRecord]:
    """Return the first records of a newly active controller, which may be none.

    Raises:
        StartRefused: the bootstrap records have no metadata.version, or a level that this release does not support.
    """
    if image.features.metadata_version is not None:
        return [AbortTransactionRecord(reason=ABORT_REASON)] if is_transaction_open else []
    levels = {record.name: record.feature_level for record in bootstrap if isinstance(record, FeatureLevelRecord)}
    metadata_version = levels.get(METADATA_VERSION, 0)
    if not METADATA_VERSION_MINIMUM <= metadata_version <= METADATA_VERSION_LATEST:
        raise StartRefused(
            f"the cluster was formatted with metadata.version {metadata_version}; this release supports {METADATA_VERSION_MINIMUM} to "
            f"{METADATA_VERSION_LATEST}. Run the release that last ran the cluster"
        )
    require_supported(levels)
    records: list[MetadataRecord] = list(bootstrap)
    if levels.get(ELIGIBLE_LEADER_REPLICAS_VERSION, 0) > 0:
        records.append(min_insync_replicas_record(defaults))
    if metadata_version < METADATA_TRANSACTIONS_SINCE:
        return records
    opening: list[MetadataRecord] = [BeginTransactionRecord(name=BOOTSTRAP_NAME)]
    if is_transaction_open:
        opening.insert(0, AbortTransactionRecord(reason=ABORT_REASON))
    return [*opening, *records, EndTransactionRecord()]


def min_insync_replicas_record(defaults: TopicDefaults) -> ConfigRecord:
    """The cluster-wide min.insync.replicas record, which eligible leader replicas (ELR) require."""
    return cluster_default_record(MIN_INSYNC_REPLICAS.name, str(defaults.static_min_insync_replicas))


def cluster_default_record(name: str, value: str) -> ConfigRecord:
    """The record that sets a dynamic default for all brokers."""
    return ConfigRecord(resource_type=ResourceType.BROKER, resource_name=CLUSTER_DEFAULT, name=name, value=value)
