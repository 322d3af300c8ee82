"""Reports the controllers that are on the other side of a restore (`raft.restores`), and stops this node if they are a majority.

A minority stops no other node here, whether it missed the restore or was the only one to be restored; `history_guard` handles one that has
a leader. Only responses count, so a request cannot stop a node.
"""

from __future__ import annotations

import logging
from typing import final

from odradek.base.errors import StartRefused
from odradek.raft.events import RequestFailed, ResponseReceived
from odradek.raft.messages import BeginQuorumEpochRequest, VersionsResponse
from odradek.raft.node import RaftNode
from odradek.raft.restores import is_later_history

log = logging.getLogger(__name__)


@final
class RestoreWatch:
    def __init__(self, node: RaftNode) -> None:
        self._node = node
        # The epoch in each peer's latest response.
        self._epochs: dict[int, int] = {}
        self._reported: set[tuple[int, int]] = set()

    def check(self, outcome: ResponseReceived | RequestFailed) -> None:
        """Raises StartRefused if this node cannot join the majority."""
        node, peer = self._node, outcome.node_id
        if isinstance(outcome, RequestFailed) or isinstance(outcome.response, VersionsResponse) or outcome.response.leader.epoch <= 0:
            self._epochs.pop(peer, None)
            return
        epoch = self._epochs[peer] = outcome.response.leader.epoch
        if node.has_missed_restore(epoch):
            if self._is_new(peer, epoch):
                log.warning("another controller was restored, but this node was not", extra={"controller": peer, "epoch": epoch})
            if majority := self._majority([one for one, found in self._epochs.items() if node.has_missed_restore(found)]):
                raise StartRefused(
                    f"this node missed the restore of its cluster: the controllers {majority} were restored from a backup; "
                    "run `odradek storage restore` with this node's backup, or replace its disks"
                )
        elif self._is_abandoned(epoch) or (
            isinstance(outcome.request, BeginQuorumEpochRequest) and is_later_history(outcome.request.leader.epoch, epoch)
        ):
            if self._is_new(peer, epoch):
                log.warning("a controller missed the restore and is ignored", extra={"controller": peer, "epoch": epoch})
            if majority := self._majority([one for one, found in self._epochs.items() if self._is_abandoned(found)]):
                raise StartRefused(
                    f"this node was restored without its cluster: the controllers {majority} still have the history that it left; "
                    "stop and restore the other nodes too, or replace this node's disks to keep their data"
                )

    def _is_abandoned(self, epoch: int) -> bool:
        restore = self._node.pending_restore
        return restore is not None and restore.is_abandoned(epoch)

    def _is_new(self, peer: int, epoch: int) -> bool:
        is_new = (peer, epoch) not in self._reported
        self._reported.add((peer, epoch))
        return is_new

    def _majority(self, peers: list[int]) -> list[int]:
        """The voters among `peers` if they are a majority, and otherwise none."""
        voters = [one for one in self._node.voter_ids if one in peers]
        return voters if 2 * len(voters) > len(self._node.voter_ids) else []
