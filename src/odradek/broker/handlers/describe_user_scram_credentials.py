"""DescribeUserScramCredentials (key 50): the SCRAM mechanisms and iteration counts of users, from the metadata (KIP-554)."""

from __future__ import annotations

from collections import Counter
from typing import TYPE_CHECKING

from odradek.base.error_codes import ErrorCode
from odradek.protocol.messages.describe_user_scram_credentials import (
    CredentialInfo,
    DescribeUserScramCredentialsRequest,
    DescribeUserScramCredentialsResponse,
    DescribeUserScramCredentialsResult,
)

if TYPE_CHECKING:
    from odradek.broker.node import Node
    from odradek.broker.requests.context import RequestContext


def handle(node: Node, request: DescribeUserScramCredentialsRequest, context: RequestContext) -> DescribeUserScramCredentialsResponse:
    """Return a result for each requested user, or for all users with credentials if none is requested."""
    by_user: dict[str, list[CredentialInfo]] = {}
    for key, credential in node.image.scram.credentials.items():
        by_user.setdefault(key.user, []).append(CredentialInfo(key.mechanism, credential.iterations))
    asked = Counter(user.name for user in request.users) if request.users else Counter(by_user.keys())
    return DescribeUserScramCredentialsResponse(results=[_result(user, count, by_user.get(user)) for user, count in asked.items()])


def _result(user: str, asked_count: int, credentials: list[CredentialInfo] | None) -> DescribeUserScramCredentialsResult:
    if asked_count > 1:
        message = f"Cannot describe SCRAM credentials for the same user twice in a single request: {user}"
        return DescribeUserScramCredentialsResult(user, ErrorCode.DUPLICATE_RESOURCE, message)
    if credentials is None:
        message = f"Attempt to describe a user credential that does not exist: {user}"
        return DescribeUserScramCredentialsResult(user, ErrorCode.RESOURCE_NOT_FOUND, message)
    return DescribeUserScramCredentialsResult(user, credential_infos=credentials)
