"""Updates a standby's marks when an operator changes the marked broker default or user.

Suppose a promoted cluster warns that it has inherited `log.retention.ms`. Once an operator sets that default, even to the same value, it
is an ordinary dynamic default, and the warning ends (`standby/inherited_defaults.py`, `standby/separate_users.py`).
"""

from __future__ import annotations

from collections.abc import Sequence

from odradek.config.resource_type import CLUSTER_DEFAULT, ResourceType
from odradek.metadata import standby_state as stored
from odradek.metadata.image import MetadataImage
from odradek.metadata.record_codec import MetadataRecord
from odradek.protocol.internal_records.metadata import ConfigRecord, RemoveUserScramCredentialRecord, UserScramCredentialRecord


def mark_records(image: MetadataImage, changes: Sequence[MetadataRecord]) -> list[MetadataRecord]:
    """The records to commit together with the `changes` of an operator's request."""
    values = stored.standby_values(image)
    wanted: dict[str, str | None] = {}
    for change in changes:
        if isinstance(change, ConfigRecord) and (change.resource_type, change.resource_name) == (ResourceType.BROKER, CLUSTER_DEFAULT):
            wanted[f"{stored.INHERITED_DEFAULT}{change.name}"] = None
            wanted[f"{stored.FROZEN_DEFAULT}{change.name}"] = None
        elif isinstance(change, UserScramCredentialRecord | RemoveUserScramCredentialRecord):
            wanted[f"{stored.OUTDATED_USER}{change.name}"] = None
            local_key = f"{stored.LOCAL_USER}{change.name}"
            if values.get(local_key) != stored.CONFIRMED:
                # A password that is set on the primary is meant for both clusters.
                wanted[local_key] = None if stored.standby_state(image).role == stored.PRIMARY else stored.CONFIRMED
    return [stored.value_record(name, value) for name, value in wanted.items() if name in values]
