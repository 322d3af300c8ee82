"""What a materialized view costs."""

from __future__ import annotations

import os
from collections.abc import Iterable, Mapping
from contextlib import suppress
from pathlib import Path

import msgspec

from odradek.sql.engines.columnar.block_files import LINK_SUFFIX


class ViewUsage(msgspec.Struct, frozen=True):
    """`cpu_s` covers decoding, the steps, the stores and restorations since the server started the view, but not the Kafka clients.

    `state_bytes` is the size of the view's files, which have its state, its rows and its indexes.
    """

    cpu_s: float = 0.0
    state_bytes: int = 0


def total_usage(servers: Iterable[Mapping[str, ViewUsage]]) -> dict[str, ViewUsage]:
    """Add up the usage of several servers, by query id."""
    totals: dict[str, ViewUsage] = {}
    for server in servers:
        for query_id, usage in server.items():
            earlier = totals.get(query_id, ViewUsage())
            totals[query_id] = ViewUsage(earlier.cpu_s + usage.cpu_s, earlier.state_bytes + usage.state_bytes)
    return totals


def directory_bytes(path: Path) -> int:
    """This blocks. Files may be deleted meanwhile."""
    size_bytes = 0
    for directory, _, names in os.walk(path):
        # The checkpoint of a view shares the files of its inputs.
        for name in (name for name in names if not name.endswith(LINK_SUFFIX)):
            with suppress(OSError):
                size_bytes += Path(directory, name).stat().st_size
    return size_bytes
