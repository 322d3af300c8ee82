"""Stores the generation of the cluster's latest restore (`base.restored_history`) in the metadata.

It is a config of a broker that cannot exist. So it is an ordinary record that survives snapshots, and no request can change it.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from odradek.config.resource_type import ResourceType
from odradek.metadata.image import MetadataImage
from odradek.metadata.record_codec import decode_metadata_record
from odradek.protocol.internal_records.metadata import ConfigRecord

_NO_BROKER: Final = -1
_NAME: Final = "odradek.restore.generation"


def generation_of(image: MetadataImage) -> int:
    """0 if the cluster was never restored, or only by an earlier release."""
    return int(image.configs.of_broker(_NO_BROKER).get(_NAME, 0))


def generation_in(values: Iterable[bytes]) -> int:
    """The last generation that these encoded metadata records store, or 0."""
    generation = 0
    encoded_name = _NAME.encode()
    for value in values:
        if encoded_name not in value:
            continue
        record = decode_metadata_record(value)
        if not isinstance(record, ConfigRecord):
            continue
        if (record.resource_type, record.resource_name, record.name) == (ResourceType.BROKER, str(_NO_BROKER), _NAME):
            generation = int(record.value or 0)
    return generation


def generation_record(generation: int) -> ConfigRecord:
    return ConfigRecord(resource_type=ResourceType.BROKER, resource_name=str(_NO_BROKER), name=_NAME, value=str(generation))
