"""The report of a node that has started serving. `broker.main` produces it, and `cli` prints it."""

from __future__ import annotations

from typing import TYPE_CHECKING

from odradek.base.quick_dataclass import dataclass

if TYPE_CHECKING:
    from odradek.broker.quorum.metadata_publisher import MetadataPublisher


@dataclass(frozen=True, slots=True, kw_only=True)
class ReadyReport:
    """`client_addresses` has the host:port of every client listener, with the bound port in place of port 0.

    `metrics_address` is the metrics URL, if metrics are enabled. `metadata` may be used only on the node's event loop.
    """

    node_id: int
    cluster_id: str
    client_addresses: tuple[str, ...]
    log_directories: tuple[str, ...]
    metadata: MetadataPublisher
    metrics_address: str | None = None
