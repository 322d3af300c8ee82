"""The report of a node that has started serving. `broker.main` produces it, and `cli` prints it."""

from __future__ import annotations

from typing import TYPE_CHECKING, Protocol

from odradek.base.quick_dataclass import dataclass

if TYPE_CHECKING:
    from odradek.metadata.delta import MetadataDelta
    from odradek.metadata.image import MetadataImage


class MetadataListener(Protocol):
    def on_metadata_update(self, delta: MetadataDelta, image: MetadataImage) -> None: ...


class MetadataSource(Protocol):
    """The part of `MetadataPublisher`, which is in a higher layer, that the program around a node may use."""

    def add(self, subscriber: MetadataListener, *, reads_delta: bool = True) -> None: ...


@dataclass(frozen=True, slots=True, kw_only=True)
class ReadyReport:
    """`client_addresses` has the host:port of every client listener, with the bound port in place of port 0.

    `metrics_address` is the metrics URL, if metrics are enabled. `metadata` may be used only on the node's event loop.
    """

    node_id: int
    cluster_id: str
    client_addresses: tuple[str, ...]
    log_directories: tuple[str, ...]
    metadata: MetadataSource
    metrics_address: str | None = None
