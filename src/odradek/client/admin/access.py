"""The admin client's operations on ACLs, SCRAM credentials, delegation tokens and quotas."""

from __future__ import annotations

import secrets
from collections.abc import Collection, Mapping, Sequence
from typing import Final, final

from odradek.client.admin.core.acl_calls import CreateAcls, DeleteAcls, DescribeAcls, DescribeTopicOperations
from odradek.client.admin.core.cluster_calls import WHOLE_CLUSTER
from odradek.client.admin.core.credential_calls import (
    ITERATIONS_DEFAULT,
    AlterCredentials,
    Credentials,
    DescribeCredentials,
    ScramMechanism,
    ScramPassword,
)
from odradek.client.admin.core.quota_calls import AlterQuotas, DescribeQuotas, QuotaEntity, Quotas
from odradek.client.admin.core.token_calls import DEFAULT_MS, CreateToken, DelegationToken, DescribeTokens, MoveExpiry
from odradek.client.admin.requests import Questions
from odradek.client.admin.role_support import require_enforced_denials
from odradek.client.arguments import as_names
from odradek.client.connection.core.keyed_call import Outcomes
from odradek.security.acl import Acl, AclFilter, AclOperation

SALT_BYTES: Final = 24
EVERYTHING: Final = AclFilter()


@final
class Acls:
    """`admin.acls`: access control lists (ACLs)."""

    __slots__ = ("_questions",)

    def __init__(self, questions: Questions) -> None:
        self._questions = questions

    async def topic_operations(self, topics: Collection[str]) -> dict[str, frozenset[AclOperation]]:
        """The operations that this client may perform on each topic. There are none for a topic that it may not describe.

        >>> AclOperation.READ in (await admin.acls.topic_operations(["orders"]))["orders"]
        True
        """
        return (await self._questions.each(DescribeTopicOperations(), as_names(topics))).all()

    async def create(self, acls: Collection[Acl]) -> None:
        """Create ACLs. Existing ones are kept. Raises the first error.

        >>> from odradek.client import AclOperation, ResourceKind
        >>> await admin.acls.create([Acl(resource=ResourceKind.TOPIC, name="orders", principal="User:alice", operation=AclOperation.READ)])
        """
        await require_enforced_denials(self._questions, acls)
        (await self._questions.each(CreateAcls(), acls)).all()

    async def list(self, matching: AclFilter = EVERYTHING) -> Sequence[Acl]:
        """The ACLs that match a filter.

        >>> entries = await admin.acls.list(AclFilter(principal="User:alice"))
        """
        return await self._questions.one(DescribeAcls(), matching)

    async def delete(self, matching: AclFilter) -> Sequence[Acl]:
        """Delete the ACLs that match a filter, and return them.

        >>> deleted = await admin.acls.delete(AclFilter(principal="User:alice"))
        """
        return await self._questions.one(DeleteAcls(), matching)


@final
class ScramUsers:
    """`admin.users`: SCRAM credentials."""

    __slots__ = ("_questions",)

    def __init__(self, questions: Questions) -> None:
        self._questions = questions

    async def list(self, names: Collection[str] | None = None) -> Mapping[str, Credentials]:
        """These users, or all, with the mechanisms for which they have passwords.

        >>> users = await admin.users.list()
        """
        names = as_names(names)
        return await self._questions.one(DescribeCredentials(names), WHOLE_CLUSTER)

    async def set_password(
        self,
        name: str,
        password: str,
        *,
        mechanism: ScramMechanism | Collection[ScramMechanism] = ScramMechanism.SHA_512,
        iterations: int = ITERATIONS_DEFAULT,
    ) -> None:
        """Set a user's password for one or more mechanisms, creating the user if necessary. Only salted hashes are sent.

        >>> await admin.users.set_password("alice", "a long secret")
        """
        # Apache Kafka's controller treats two mechanisms for one user in a request as a duplicate.
        for one in _several(mechanism):
            salt = secrets.token_bytes(SALT_BYTES)
            new = ScramPassword(user=name, mechanism=one, password=password, salt=salt, iterations=iterations)
            await self._questions.one(AlterCredentials([new], ()), name)

    async def delete_password(self, name: str, mechanism: ScramMechanism | Collection[ScramMechanism]) -> None:
        """Delete a user's password for one or more mechanisms.

        >>> await admin.users.set_password("ben", "a long secret")
        >>> await admin.users.delete_password("ben", ScramMechanism.SHA_512)
        """
        for one in _several(mechanism):
            await self._questions.one(AlterCredentials((), [(name, one)]), name)


def _several(mechanism: ScramMechanism | Collection[ScramMechanism]) -> Collection[ScramMechanism]:
    return [mechanism] if isinstance(mechanism, ScramMechanism) else mechanism


@final
class DelegationTokens:
    """`admin.tokens`: delegation tokens."""

    __slots__ = ("_questions",)

    def __init__(self, questions: Questions) -> None:
        self._questions = questions

    async def create(self, *, owner: str | None = None, renewers: Sequence[str] = (), lifetime_ms: int = DEFAULT_MS) -> DelegationToken:
        """Create a token for the authenticated user, or for `owner`.

        >>> token = await admin.tokens.create(renewers=["User:alice"])
        """
        renewers = as_names(renewers)
        return await self._questions.one(CreateToken(owner=owner, renewers=renewers, lifetime_ms=lifetime_ms), WHOLE_CLUSTER)

    async def list(self, owners: Sequence[str] | None = None) -> Sequence[DelegationToken]:
        """The tokens of these owners, or all that the authenticated user may describe.

        >>> tokens = await admin.tokens.list()
        """
        owners = as_names(owners)
        return await self._questions.one(DescribeTokens(owners), WHOLE_CLUSTER)

    async def renew(self, hmac: bytes, period_ms: int = DEFAULT_MS) -> int:
        """Renew a token. Returns its new expiry time in milliseconds since the epoch.

        >>> token = await admin.tokens.create()
        >>> expires_ms = await admin.tokens.renew(token.hmac)
        """
        return await self._questions.one(MoveExpiry(period_ms, is_renewal=True), hmac)

    async def expire(self, hmac: bytes, period_ms: int = DEFAULT_MS) -> int:
        """Expire a token after `period_ms`, or immediately if that is negative. Returns the expiry time.

        >>> token = await admin.tokens.create()
        >>> expired_ms = await admin.tokens.expire(token.hmac, -1)
        """
        return await self._questions.one(MoveExpiry(period_ms, is_renewal=False), hmac)


@final
class ClientQuotas:
    """`admin.quotas`: quotas for users, client ids and IP addresses. `entity(user="alice")` builds a quota entity."""

    __slots__ = ("_questions",)

    def __init__(self, questions: Questions) -> None:
        self._questions = questions

    async def list(self, of: QuotaEntity = (), *, is_strict: bool = False) -> Mapping[QuotaEntity, Quotas]:
        """The quotas of the entities that have all components of `of`, and with `is_strict` no others. By default, all quotas.

        >>> quotas = await admin.quotas.list()
        """
        return await self._questions.one(DescribeQuotas(is_strict=is_strict), of)

    async def alter(
        self, changes: Mapping[QuotaEntity, Mapping[str, float | None]], *, is_dry_run: bool = False
    ) -> Outcomes[QuotaEntity, None]:
        """Set quotas such as `producer_byte_rate`. None removes a quota.

        >>> from odradek.client import entity
        >>> outcomes = await admin.quotas.alter({entity(user="alice"): {"producer_byte_rate": 1_048_576}})
        """
        return await self._questions.each(AlterQuotas(changes, is_dry_run=is_dry_run), changes)
