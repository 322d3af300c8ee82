"""Requests that add and remove voters (KIP-853). The leader allows one change at a time."""

from __future__ import annotations

from collections.abc import Collection, Iterator
from typing import Final, final

from odradek.base.identifiers import Uuid
from odradek.base.quick_dataclass import dataclass
from odradek.client.admin.core.cluster_calls import AT_CONTROLLER
from odradek.client.connection.core.address import Address
from odradek.client.connection.core.keyed_call import ApiResult, Ask
from odradek.client.connection.core.lookups import ControllerLookup
from odradek.protocol.message import Message
from odradek.protocol.messages.add_raft_voter import AddRaftVoterRequest, AddRaftVoterResponse, Listener
from odradek.protocol.messages.remove_raft_voter import RemoveRaftVoterRequest, RemoveRaftVoterResponse

# The leader waits until the new voter has caught up, and then for the commit; a client waits no longer for a response.
ADD_TIMEOUT_MS: Final = 25_000


@final
@dataclass(frozen=True, slots=True)
class NewVoter:
    """A controller to add as a voter: its metadata directory id and its endpoint."""

    directory_id: Uuid
    listener_name: str
    address: Address


@final
class AddVoter:
    """Promotes an observer to a voter. The key is its node id."""

    def __init__(self, voter: NewVoter) -> None:
        self.lookup: ControllerLookup[int] = ControllerLookup()
        self._voter = voter

    def asks(self, keys: Collection[int]) -> Iterator[Ask[int]]:
        (node_id,) = keys
        request = AddRaftVoterRequest(
            cluster_id=None,
            timeout_ms=ADD_TIMEOUT_MS,
            voter_id=node_id,
            voter_directory_id=self._voter.directory_id,
            listeners=[Listener(self._voter.listener_name, self._voter.address.host, self._voter.address.port)],
        )
        yield Ask(request, AddRaftVoterResponse, [node_id])

    def read(self, node_id: int, ask: Ask[int], response: Message) -> ApiResult[int, None]:
        assert isinstance(response, AddRaftVoterResponse)
        return _outcome(ask, response.error_code, response.error_message)


@final
class RemoveVoter:
    """Removes a voter. The key is its node id."""

    def __init__(self, directory_id: Uuid) -> None:
        self.lookup: ControllerLookup[int] = ControllerLookup()
        self._directory_id = directory_id

    def asks(self, keys: Collection[int]) -> Iterator[Ask[int]]:
        (node_id,) = keys
        yield Ask(
            RemoveRaftVoterRequest(cluster_id=None, voter_id=node_id, voter_directory_id=self._directory_id),
            RemoveRaftVoterResponse,
            [node_id],
        )

    def read(self, node_id: int, ask: Ask[int], response: Message) -> ApiResult[int, None]:
        assert isinstance(response, RemoveRaftVoterResponse)
        return _outcome(ask, response.error_code, response.error_message)


def _outcome(ask: Ask[int], code: int, message: str | None) -> ApiResult[int, None]:
    api_result: ApiResult[int, None] = ApiResult()
    (voter_id,) = ask.keys
    api_result.add_outcome(voter_id, code, message or None, AT_CONTROLLER)
    return api_result
