"""A renewal extends a delegation token by at most `delegation.token.expiry.time.ms`."""

from dataclasses import replace

import pytest

from odradek.controller.delegation_tokens import TokenDecisions
from odradek.controller.token_lifetime import TokenRules
from odradek.metadata.delegation_tokens import DelegationToken, DelegationTokensImage
from odradek.protocol.messages.renew_delegation_token import RenewDelegationTokenRequest
from odradek.security.sasl.tokens import token_hmac
from tests.controller.a_cluster import Cluster


@pytest.mark.parametrize(("period_ms", "expiry_ms"), [(-1, 1_100), (0, 1_100), (500, 600), (5_000, 1_100)])
def test_renewal_is_limited_by_the_expiry_time(period_ms, expiry_ms):
    token = DelegationToken(
        token_id="id",
        owner="User:anna",
        requester="User:anna",
        renewers=(),
        issue_timestamp_ms=0,
        max_timestamp_ms=7_000,
        expiration_timestamp_ms=1_000,
    )
    image = replace(Cluster().image, delegation_tokens=DelegationTokensImage({"id": token}))
    decisions = TokenDecisions(image, TokenRules("secret", expiry_ms=1_000), "User:anna", now_ms=100)

    decision = decisions.renew(RenewDelegationTokenRequest(token_hmac("secret", "id"), period_ms))

    assert decision.response.expiry_timestamp_ms == expiry_ms
