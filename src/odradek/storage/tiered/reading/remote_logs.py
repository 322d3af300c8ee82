"""The interface through which remote readers query the consumer of `__remote_log_metadata`."""

from __future__ import annotations

from typing import Protocol

from odradek.base.identifiers import Uuid
from odradek.storage.tiered.remote_log import RemoteLog


class RemoteLogs(Protocol):
    """The remote segments of each of this node's partitions. Only the thread that owns the logs may call it."""

    def remote_log(self, topic_id: Uuid, index: int) -> RemoteLog | None:
        """Returns None while the metadata is not loaded, which does not mean that the store is empty."""
        ...
