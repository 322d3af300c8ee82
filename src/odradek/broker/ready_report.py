"""The report of a node that has started serving. `broker.main` produces it, and `cli` prints it."""

from __future__ import annotations

from odradek.base.quick_dataclass import dataclass


@dataclass(frozen=True, slots=True, kw_only=True)
class ReadyReport:
    """`client_addresses` has the host:port of every client listener, with the bound port in place of port 0.

    `metrics_address` is the metrics URL, if metrics are enabled.
    """

    node_id: int
    cluster_id: str
    client_addresses: tuple[str, ...]
    log_directories: tuple[str, ...]
    metrics_address: str | None = None
