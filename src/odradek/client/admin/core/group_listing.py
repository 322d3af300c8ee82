"""Lists the groups of each coordinator. This is a separate module so that listing groups imports little."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence
from typing import Final, final

from odradek.base.error_codes import ErrorCode
from odradek.base.quick_dataclass import dataclass
from odradek.client.connection.core.keyed_call import ApiResult, Ask, RetryRule
from odradek.client.connection.core.lookups import each_broker
from odradek.protocol.message import Message
from odradek.protocol.messages.list_groups import ListGroupsRequest, ListGroupsResponse

CLASSIC: Final = "Classic"
LISTING_RULE: Final = RetryRule(again=frozenset({ErrorCode.COORDINATOR_LOAD_IN_PROGRESS, ErrorCode.COORDINATOR_NOT_AVAILABLE}))


@final
@dataclass(frozen=True, slots=True)
class GroupListing:
    """A group as its coordinator lists it. `type` is empty for an old broker, which has only classic groups."""

    group_id: str
    type: str
    protocol_type: str
    state: str
    coordinator_id: int

    def passes(self, states: Collection[str], types: Collection[str]) -> bool:
        """Whether it is in one of the states and of one of the types; empty means any, the case does not matter."""
        return all(
            not wanted or value.lower() in {word.lower() for word in wanted}
            for value, wanted in ((self.state, states), (self.type or CLASSIC, types))
        )


@final
class ListGroups:
    """The groups of each broker. Older brokers do not filter and list all of them (before Kafka 2.6 by state, before 3.8 by type)."""

    def __init__(self, states: Sequence[str] = (), types: Sequence[str] = ()) -> None:
        """Empty means any; the case does not matter."""
        self.lookup = each_broker()
        self._states = list(states)
        self._types = list(types)

    def asks(self, keys: Collection[int]) -> Iterator[Ask[int]]:
        request = ListGroupsRequest(states_filter=self._states, types_filter=self._types)
        everything: Ask[int] = Ask(ListGroupsRequest(), ListGroupsResponse, list(keys))
        yield Ask(request, ListGroupsResponse, list(keys), instead=lambda: [everything])

    def read(self, node_id: int, ask: Ask[int], response: Message) -> ApiResult[int, list[GroupListing]]:
        assert isinstance(response, ListGroupsResponse)
        api_result: ApiResult[int, list[GroupListing]] = ApiResult()
        if response.error_code != ErrorCode.NONE:
            # Retry on the same broker, whose coordinator is still starting.
            api_result.add_error(node_id, response.error_code, None, LISTING_RULE)
            return api_result
        api_result.done[node_id] = [
            GroupListing(group.group_id, group.group_type.capitalize(), group.protocol_type, group.group_state, node_id)
            for group in response.groups
        ]
        return api_result
