"""What an idle sink hands to its worker, which then watches Kafka for it (`copying/resting_sinks.py`), and what it gets back."""

from __future__ import annotations

from collections.abc import Mapping
from typing import NamedTuple

from odradek.base.identifiers import TopicPartition
from odradek.changes.catalog import CatalogProgress, CatalogSource
from odradek.changes.copy_status import CopyStatus
from odradek.changes.view_description import ViewDescription
from odradek.client.connection.core.cluster import TopicDescription


class KnownCatalog(NamedTuple):
    """The sink has read the source's catalog up to `offset`."""

    partition: TopicPartition
    offset: int
    source: CatalogSource
    progress: CatalogProgress | None


class SinkInput(NamedTuple):
    """The target has all records before `ends`. `topics` describes their topics and the catalog's."""

    ends: Mapping[TopicPartition, int]
    topics: Mapping[str, TopicDescription]
    origin: KnownCatalog | ViewDescription


class Rest(NamedTuple):
    """`request_id` is that of the last job request that the sink has seen. The rest ends after `duration_s` at the latest."""

    copy_id: str
    status: CopyStatus
    request_id: str
    client_settings: Mapping[str, str]
    input: SinkInput
    duration_s: float


class Rested(NamedTuple):
    """The input was unchanged at `listed_ms`, and had every commit up to `complete_ms` then. Both are None if that was never confirmed."""

    must_wake: bool
    listed_ms: int | None = None
    complete_ms: int | None = None
