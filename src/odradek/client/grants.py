"""Finds the ACL denial that has caused an error, and builds the `odradek acl create` command that an error prints as its remedy."""

from __future__ import annotations

import shlex
from collections.abc import Collection, Iterable, Mapping
from typing import Final, final

from odradek.base.error_codes import ErrorCode
from odradek.client.errors import BrokerError

# An idempotent producer gets the cluster's error if its user may not write to any topic.
_DENIALS: Final = (ErrorCode.TOPIC_AUTHORIZATION_FAILED, ErrorCode.GROUP_AUTHORIZATION_FAILED, ErrorCode.CLUSTER_AUTHORIZATION_FAILED)

# An option of `odradek acl create` and its resource, such as `("--read", "group:mail")`.
Grant = tuple[str, str]


@final
class DenialWithAdvice(BrokerError):
    """A denial whose message already has the command that grants the ACLs."""


def is_denial(error: BaseException, codes: Collection[int] = _DENIALS) -> bool:
    """Whether a missing ACL has caused `error`. By default, that is an ACL of a topic or a group."""
    cause: BaseException | None = error
    while cause is not None:
        if isinstance(cause, BrokerError) and cause.code in codes:
            return True
        cause = cause.__cause__
    return False


def grant_command(settings: Mapping[str, object], grants: Iterable[Grant], *, principal: str = "") -> str:
    """Without a `principal`, the command has USER unless the SASL settings name the user."""
    grantee = ("--principal", principal) if principal else ("--user", str(settings.get("sasl.username") or "USER"))
    words = [word for grant in dict.fromkeys(grants) for word in grant]
    return shlex.join(["odradek", "acl", "create", *grantee, *words])


def grant_advice(settings: Mapping[str, object], grants: Iterable[Grant], *, principal: str = "") -> str:
    return f"an administrator can grant the ACLs with `{grant_command(settings, grants, principal=principal)}`"
