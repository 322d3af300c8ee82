"""Acts on the leader's verdict about this voter's new address (`raft.endpoint_check`)."""

from __future__ import annotations

import logging
from typing import Final, final

from odradek.base.error_codes import ErrorCode
from odradek.base.errors import StartRefused
from odradek.config.broker.quorum_addresses import HostAndPort
from odradek.protocol.node_problems import Problem
from odradek.raft.events import ResponseReceived
from odradek.raft.messages import UpdateVoterRequest, UpdateVoterResponse
from odradek.raft.node import RaftNode
from odradek.raft.voters import Voter

log = logging.getLogger(__name__)

# An update also times out while the leader checks or commits that of another voter.
TIMEOUTS_MIN: Final = 4
_REMEDY: Final = "check the controller listener in its advertised.listeners, and any firewall in between"


@final
class AddressWatch:
    """Stops a voter whose identity another process has, and reports an address that the leader cannot reach."""

    def __init__(self, node: RaftNode) -> None:
        self._node = node
        self._timeouts_count = 0
        self._unreached: Voter | None = None

    def check(self, outcome: ResponseReceived) -> None:
        """Raises StartRefused if the leader has found a second process. The two could vote for different leaders in one epoch."""
        request, response = outcome.request, outcome.response
        if not isinstance(request, UpdateVoterRequest) or not isinstance(response, UpdateVoterResponse):
            return
        stored = self._node.voters.by_node_id.get(self._node.key.node_id)
        if response.error is ErrorCode.DUPLICATE_VOTER:
            where = "" if stored is None else f" at {_address(stored)}"
            raise StartRefused(
                f"another process{where} runs as node {self._node.key.node_id}, so one of the two data directories is a copy. "
                "Stop that process to run the node here, or make this directory a separate cluster with `odradek cluster fork`"
            )
        if response.error is not ErrorCode.REQUEST_TIMED_OUT or stored is None or stored.endpoints == request.voter.endpoints:
            return
        self._timeouts_count += 1
        if self._timeouts_count == TIMEOUTS_MIN:
            self._unreached = request.voter
            details = {"address": _address(request.voter), "help": _REMEDY}
            log.warning("the quorum's leader cannot reach this controller's new address", extra=details)

    def problems(self) -> list[Problem]:
        """An early warning, because the stored address may still work."""
        voter = self._unreached
        if voter is None or not self._node.voters.needs_update(voter):
            return []
        what = f"controller {voter.key.node_id} keeps its old address, because the quorum's leader cannot reach {_address(voter)}"
        return [Problem(what, _REMEDY, is_early_warning=True)]


def _address(voter: Voter) -> str:
    return str(HostAndPort(voter.endpoints[0].host, voter.endpoints[0].port))
