"""Finds the brokers that ignore the ACLs of roles and groups. Apache Kafka stores such a denial without an error."""

from __future__ import annotations

from collections.abc import Iterable

from odradek.base.error_codes import ErrorCode
from odradek.client.admin.core.identity_calls import DescribeIdentity
from odradek.client.admin.requests import Questions
from odradek.client.errors import BrokerError, UnsupportedByBroker
from odradek.security.acl import Acl
from odradek.security.roles import ignored_denial_text, is_shared_denial


async def brokers_without_roles(questions: Questions) -> list[int]:
    """Their ids, in order. Every broker is queried, because a change of ACLs goes to an arbitrary one. Raises ClientError."""
    outcomes = await questions.each(DescribeIdentity(), (await questions.cluster([])).brokers)
    for error in outcomes.refused.values():
        if not isinstance(error, UnsupportedByBroker):
            raise error
    node_ids = [node_id for node_id, identity in outcomes.done.items() if identity.groups is None]
    return sorted([*node_ids, *outcomes.refused])


async def require_enforced_denials(questions: Questions, acls: Iterable[Acl]) -> None:
    """Raises BrokerError with POLICY_VIOLATION, as an Odradek broker does, if a broker would ignore one of these ACLs."""
    denial = next(filter(is_shared_denial, acls), None)
    if denial is not None and (node_ids := await brokers_without_roles(questions)):
        raise BrokerError(ErrorCode.POLICY_VIOLATION, ignored_denial_text(node_ids[0], denial.principal))
