"""The `quorum-state` file in the metadata log directory. It must be on disk before an epoch or a vote is announced."""

from __future__ import annotations

from collections.abc import Sequence

from odradek.raft.election_state import ElectionState
from odradek.storage.files.filesystem import FileSystem

QUORUM_STATE = "quorum-state"


class QuorumStateFile:
    """Reads and writes one replica's election state."""

    __slots__ = ("_filesystem", "_path")

    def __init__(self, filesystem: FileSystem, directory: str) -> None:
        self._filesystem = filesystem
        self._path = f"{directory}/{QUORUM_STATE}"

    def read(self) -> ElectionState:
        """Return the stored state, or the initial state if the file does not exist.

        Raises:
            CorruptRecords: the file is not in Kafka's format.
        """
        if not self._filesystem.exists(self._path):
            return ElectionState()
        return ElectionState.from_json(self._filesystem.read_bytes(self._path).decode("utf-8", errors="replace"))

    def write(self, state: ElectionState, kraft_version: int, voter_ids: Sequence[int]) -> None:
        """Replace the stored state atomically and durably, even across power loss."""
        text = state.to_json(kraft_version, voter_ids)
        self._filesystem.replace(self._path, text.encode(), sync=True)
