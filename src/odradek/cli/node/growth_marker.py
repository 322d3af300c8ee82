"""The file that a node keeps while it raises the replication of a grown cluster, so that its next start resumes interrupted work."""

from __future__ import annotations

from pathlib import Path

from odradek.config.broker.precedence import log_directories
from odradek.config.settings import Settings


def growth_marker(settings: Settings) -> Path:
    """The path of the file for the node with `settings`."""
    return Path(log_directories(settings)[0], "odradek-growth-pending")
