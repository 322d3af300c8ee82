"""Requests a client's principal and groups. Kafka has no such request, but names the requester when it rejects a token's renewer."""

from __future__ import annotations

from collections.abc import Collection, Iterator
from typing import NamedTuple, final

from odradek.client.connection.core.keyed_call import ApiResult, Ask
from odradek.client.connection.core.lookups import each_broker
from odradek.protocol.client_groups import groups_in_text
from odradek.protocol.message import Message
from odradek.protocol.messages.create_delegation_token import CreatableRenewers, CreateDelegationTokenRequest, CreateDelegationTokenResponse


class ReportedIdentity(NamedTuple):
    """`principal` is None for an anonymous client. `groups` is None if the broker does not apply the ACLs of roles and groups."""

    principal: str | None
    groups: frozenset[str] | None


def identity_request() -> CreateDelegationTokenRequest:
    renewers = [CreatableRenewers("Invalid", "renewer")]
    return CreateDelegationTokenRequest(
        owner_principal_type="", owner_principal_name="", renewers=renewers, max_lifetime_ms=1, include_groups=True
    )


def read_identity(response: CreateDelegationTokenResponse) -> ReportedIdentity:
    is_named = response.principal_name not in ("", "ANONYMOUS")
    principal = f"{response.principal_type}:{response.principal_name}" if is_named else None
    return ReportedIdentity(principal, groups_in_text(response.groups))


@final
class DescribeIdentity:
    """The identity that a broker reports. The key is the broker's id."""

    def __init__(self) -> None:
        self.lookup = each_broker()

    def asks(self, keys: Collection[int]) -> Iterator[Ask[int]]:
        yield Ask(identity_request(), CreateDelegationTokenResponse, list(keys))

    def read(self, node_id: int, ask: Ask[int], response: Message) -> ApiResult[int, ReportedIdentity]:
        assert isinstance(response, CreateDelegationTokenResponse)
        return ApiResult(done={node_id: read_identity(response)})
