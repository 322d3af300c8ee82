"""Logs that this node reaches no quorum leader, or that the leader misses a voter, with the addresses and their last errors."""

from __future__ import annotations

import logging
from typing import Final, final

from odradek.broker.quorum.wait_log import Waits

log = logging.getLogger(__name__)

_LEADER: Final = "leader"
_RESPONDS: Final = "responds"


@final
class QuorumWaits:
    """Follows the outcomes of this node's Raft requests. A node without a leader sends such requests continuously."""

    __slots__ = ("_failed_before_election", "_result_by_address", "_waits")

    def __init__(self) -> None:
        self._waits = Waits()
        # The last result from each controller since this node lost its leader.
        self._result_by_address: dict[str, str] = {}
        # If each leader advertises an unreachable address, elections keep succeeding, and no wait for a leader lasts long.
        self._failed_before_election: set[str] = set()

    def note(self, address: str, error: str | None, now_s: float, *, has_leader: bool) -> None:
        """Record the outcome of a request to `address`. `error` is None if the controller responded without an error.

        `has_leader` means that this node leads, or that the response came from the leader.
        """
        if error is None:
            self._waits.end(address)
            self._failed_before_election.discard(address)
        if has_leader:
            self._note_leader(address)
        else:
            self._note_without_leader(address, error, now_s)
        if error is not None and (has_leader or address in self._failed_before_election):
            self._note_unreachable(address, error, now_s)

    def _note_leader(self, address: str) -> None:
        self._waits.end(_LEADER)
        self._result_by_address.pop(address, None)
        self._failed_before_election.update(other for other, result in self._result_by_address.items() if result != _RESPONDS)
        self._result_by_address.clear()

    def _note_unreachable(self, address: str, error: str, now_s: float) -> None:
        waited_s = self._waits.due(address, now_s)
        if waited_s is not None:
            log.warning(
                "waiting for another controller",
                extra={
                    "address": address,
                    "waited_s": waited_s,
                    "reason": error,
                    "help": "if the leader changes every few seconds, correct that controller's advertised.listeners",
                },
            )

    def _note_without_leader(self, address: str, error: str | None, now_s: float) -> None:
        self._result_by_address[address] = error or _RESPONDS
        waited_s = self._waits.due(_LEADER, now_s)
        if waited_s is not None:
            results = "; ".join(f"{controller}: {result}" for controller, result in sorted(self._result_by_address.items()))
            log.warning(
                "waiting for a quorum leader",
                extra={
                    "waited_s": waited_s,
                    "reason": results,
                    "help": "a majority of the voters must run, and must reach each other and this node",
                },
            )
