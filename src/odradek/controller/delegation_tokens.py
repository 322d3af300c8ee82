"""Creates, renews and expires delegation tokens (KIP-48, KIP-900, `DelegationTokenControlManager`).

The metadata log stores no secrets: a client proves that it holds a token by presenting the HMAC of the token id. Timestamps are wall-clock
times.
"""

from __future__ import annotations

import hmac
from dataclasses import replace
from typing import Final, final

from odradek.base.decision import Decision
from odradek.base.error_codes import ErrorCode
from odradek.base.errors import RequestRefused
from odradek.controller.token_lifetime import TokenRules
from odradek.metadata.delegation_tokens import DelegationToken, DelegationTokensImage
from odradek.metadata.image import MetadataImage
from odradek.metadata.record_codec import MetadataRecord
from odradek.protocol.internal_records.metadata import RemoveDelegationTokenRecord
from odradek.protocol.messages.create_delegation_token import CreateDelegationTokenRequest, CreateDelegationTokenResponse
from odradek.protocol.messages.expire_delegation_token import ExpireDelegationTokenRequest, ExpireDelegationTokenResponse
from odradek.protocol.messages.renew_delegation_token import RenewDelegationTokenRequest, RenewDelegationTokenResponse
from odradek.security.client_identity import USER_TYPE
from odradek.security.sasl.tokens import token_hmac

# The first metadata.version that stores tokens in the metadata log.
TOKENS_SINCE: Final = 14


@final
class TokenDecisions:
    """Decides token requests of `principal`, which has already been authorized.

    Every method can raise RequestRefused.
    """

    def __init__(self, image: MetadataImage, rules: TokenRules, principal: str, now_ms: int) -> None:
        self._tokens = image.delegation_tokens.tokens
        self._rules = rules
        self._principal = principal
        self._now_ms = now_ms
        if rules.secret_key is None:
            raise RequestRefused(ErrorCode.DELEGATION_TOKEN_AUTH_DISABLED)
        if image.features.metadata_version_or_minimum < TOKENS_SINCE:
            raise RequestRefused(ErrorCode.UNSUPPORTED_VERSION)
        self._secret_key = rules.secret_key

    def create(self, request: CreateDelegationTokenRequest, token_id: str) -> Decision[MetadataRecord, CreateDelegationTokenResponse]:
        """Create a token for the owner in the request, or else for the requester."""
        if any(renewer.principal_type != USER_TYPE for renewer in request.renewers):
            raise RequestRefused(ErrorCode.INVALID_PRINCIPAL_TYPE)
        lifetime_ms = self._rules.lifetime_ms_max
        if request.max_lifetime_ms > 0:
            lifetime_ms = min(lifetime_ms, request.max_lifetime_ms)
        token = DelegationToken(
            token_id=token_id,
            owner=owner_of(request, self._principal),
            requester=self._principal,
            renewers=tuple(f"{renewer.principal_type}:{renewer.principal_name}" for renewer in request.renewers),
            issue_timestamp_ms=self._now_ms,
            max_timestamp_ms=self._now_ms + lifetime_ms,
            expiration_timestamp_ms=self._now_ms + min(lifetime_ms, self._rules.expiry_ms),
        )
        owner_type, _, owner_name = token.owner.partition(":")
        requester_type, _, requester_name = token.requester.partition(":")
        response = CreateDelegationTokenResponse(
            principal_type=owner_type,
            principal_name=owner_name,
            token_requester_principal_type=requester_type,
            token_requester_principal_name=requester_name,
            issue_timestamp_ms=token.issue_timestamp_ms,
            expiry_timestamp_ms=token.expiration_timestamp_ms,
            max_timestamp_ms=token.max_timestamp_ms,
            token_id=token_id,
            hmac=token_hmac(self._secret_key, token_id),
        )
        return Decision(records=_records(token), response=response)

    def renew(self, request: RenewDelegationTokenRequest) -> Decision[MetadataRecord, RenewDelegationTokenResponse]:
        """Extend a token by the requested period, at most by `delegation.token.expiry.time.ms`, which is also the default."""
        token = self._living(self._of(request.hmac))
        period_ms = self._rules.expiry_ms if request.renew_period_ms <= 0 else min(request.renew_period_ms, self._rules.expiry_ms)
        renewed = self._ending_in(token, period_ms)
        return Decision(_records(renewed), RenewDelegationTokenResponse(expiry_timestamp_ms=renewed.expiration_timestamp_ms))

    def expire(self, request: ExpireDelegationTokenRequest) -> Decision[MetadataRecord, ExpireDelegationTokenResponse]:
        """Change a token's expiry time. A negative period removes the token immediately."""
        token = self._of(request.hmac)
        if request.expiry_time_period_ms < 0:
            removal = RemoveDelegationTokenRecord(token_id=token.token_id)
            return Decision([removal], ExpireDelegationTokenResponse(expiry_timestamp_ms=self._now_ms))
        ending = self._ending_in(self._living(token), request.expiry_time_period_ms)
        return Decision(_records(ending), ExpireDelegationTokenResponse(expiry_timestamp_ms=ending.expiration_timestamp_ms))

    def _of(self, shown: bytes) -> DelegationToken:
        for token in self._tokens.values():
            if hmac.compare_digest(token_hmac(self._secret_key, token.token_id), shown):
                if not token.belongs_to(self._principal):
                    raise RequestRefused(ErrorCode.DELEGATION_TOKEN_OWNER_MISMATCH)
                return token
        raise RequestRefused(ErrorCode.DELEGATION_TOKEN_NOT_FOUND)

    def _living(self, token: DelegationToken) -> DelegationToken:
        if min(token.max_timestamp_ms, token.expiration_timestamp_ms) < self._now_ms:
            raise RequestRefused(ErrorCode.DELEGATION_TOKEN_EXPIRED)
        return token

    def _ending_in(self, token: DelegationToken, period_ms: int) -> DelegationToken:
        return replace(token, expiration_timestamp_ms=min(token.max_timestamp_ms, self._now_ms + period_ms))


def owner_of(request: CreateDelegationTokenRequest, principal: str) -> str:
    """Return the owner of the token that `principal` requests."""
    if not request.owner_principal_type or not request.owner_principal_name:
        return principal
    return f"{request.owner_principal_type}:{request.owner_principal_name}"


def _records(token: DelegationToken) -> list[MetadataRecord]:
    return list(DelegationTokensImage({token.token_id: token}).records())
