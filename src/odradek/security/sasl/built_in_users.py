"""Keeps the names of `odradek up --secure`'s super users from identities that an outside system issues.

An identity provider or a Kerberos realm can have its own user `admin`, whom the cluster's operator never made a super user.
"""

from __future__ import annotations

from typing import Final, final

from odradek.security.cluster_secret import ADMIN_USER, NODE_USER
from odradek.security.sasl.exchange import Accepted, Exchange, Rejected, Step

BUILT_IN_USERS: Final = (ADMIN_USER, NODE_USER)


@final
class WithoutBuiltInUsers:
    """An exchange that rejects a client that `exchange` accepts under a built-in name."""

    __slots__ = ("_exchange",)

    def __init__(self, exchange: Exchange) -> None:
        self._exchange = exchange

    def step(self, message: bytes, now_ms: int) -> Step:
        step = self._exchange.step(message, now_ms)
        if not isinstance(step, Accepted) or step.user not in BUILT_IN_USERS:
            return step
        reason = (
            f"Authentication failed: {step.user} is a built-in user of this cluster, and needs its password. "
            "Use an identity with another name, which super.users can list"
        )
        return Rejected(reason=reason, user=step.user)
