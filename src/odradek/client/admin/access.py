"""Who may do what: access control lists, passwords, delegation tokens and quotas, as parts of an administrator."""

from __future__ import annotations

import secrets
from collections.abc import Collection, Mapping, Sequence
from typing import Final, final

from odradek.client.admin.core.acl_calls import CreateAcls, DeleteAcls, DescribeAcls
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
from odradek.client.connection.core.keyed_call import Outcomes
from odradek.security.acl import Acl, AclFilter

SALT_BYTES: Final = 24
EVERYTHING: Final = AclFilter()


@final
class Acls:
    """`admin.acls`: what principals may and may not do."""

    __slots__ = ("_questions",)

    def __init__(self, questions: Questions) -> None:
        self._questions = questions

    async def create(self, acls: Collection[Acl]) -> None:
        """Write entries down; those that are there already stay. Raises the first refusal.

        >>> from odradek.security.acl import AclOperation, ResourceKind
        >>> await admin.acls.create([Acl(resource=ResourceKind.TOPIC, name="orders", principal="User:alice", operation=AclOperation.READ)])
        """
        (await self._questions.each(CreateAcls(), acls)).all()

    async def list(self, matching: AclFilter = EVERYTHING) -> Sequence[Acl]:
        """The entries that a filter lets pass.

        >>> entries = await admin.acls.list(AclFilter(principal="User:alice"))
        """
        return await self._questions.one(DescribeAcls(), matching)

    async def delete(self, matching: AclFilter) -> Sequence[Acl]:
        """Delete the entries that a filter lets pass; which they were.

        >>> deleted = await admin.acls.delete(AclFilter(principal="User:alice"))
        """
        return await self._questions.one(DeleteAcls(), matching)


@final
class ScramUsers:
    """`admin.users`: who can log in with SCRAM."""

    __slots__ = ("_questions",)

    def __init__(self, questions: Questions) -> None:
        self._questions = questions

    async def list(self, names: Collection[str] | None = None) -> Mapping[str, Credentials]:
        """These users, or all, with the mechanisms for which they have passwords.

        >>> users = await admin.users.list()
        """
        return await self._questions.one(DescribeCredentials(names), WHOLE_CLUSTER)

    async def set_password(
        self,
        name: str,
        password: str,
        *,
        mechanism: ScramMechanism | Collection[ScramMechanism] = ScramMechanism.SHA_512,
        iterations: int = ITERATIONS_DEFAULT,
    ) -> None:
        """Give a user, who need not exist, this password for one mechanism or several. Only salted hashes are sent.

        >>> await admin.users.set_password("alice", "a long secret")
        """
        # A controller of Apache Kafka takes two mechanisms in one request for the same change twice.
        for one in _several(mechanism):
            salt = secrets.token_bytes(SALT_BYTES)
            new = ScramPassword(user=name, mechanism=one, password=password, salt=salt, iterations=iterations)
            await self._questions.one(AlterCredentials([new], ()), name)

    async def delete_password(self, name: str, mechanism: ScramMechanism | Collection[ScramMechanism]) -> None:
        """Take the password for one mechanism away, or for several.

        >>> await admin.users.set_password("ben", "a long secret")
        >>> await admin.users.delete_password("ben", ScramMechanism.SHA_512)
        """
        for one in _several(mechanism):
            await self._questions.one(AlterCredentials((), [(name, one)]), name)


def _several(mechanism: ScramMechanism | Collection[ScramMechanism]) -> Collection[ScramMechanism]:
    return [mechanism] if isinstance(mechanism, ScramMechanism) else mechanism


@final
class DelegationTokens:
    """`admin.tokens`: logins for a while, which a user lends to others."""

    __slots__ = ("_questions",)

    def __init__(self, questions: Questions) -> None:
        self._questions = questions

    async def create(self, *, owner: str | None = None, renewers: Sequence[str] = (), lifetime_ms: int = DEFAULT_MS) -> DelegationToken:
        """A token for whoever asks, or for `owner`.

        >>> token = await admin.tokens.create(renewers=["User:alice"])
        """
        return await self._questions.one(CreateToken(owner=owner, renewers=renewers, lifetime_ms=lifetime_ms), WHOLE_CLUSTER)

    async def list(self, owners: Sequence[str] | None = None) -> Sequence[DelegationToken]:
        """The tokens of these owners, or all that the asking user may see.

        >>> tokens = await admin.tokens.list()
        """
        return await self._questions.one(DescribeTokens(owners), WHOLE_CLUSTER)

    async def renew(self, hmac: bytes, period_ms: int = DEFAULT_MS) -> int:
        """Let a token live on; when it expires now, in milliseconds since 1970.

        >>> token = await admin.tokens.create()
        >>> expires_ms = await admin.tokens.renew(token.hmac)
        """
        return await self._questions.one(MoveExpiry(period_ms, is_renewal=True), hmac)

    async def expire(self, hmac: bytes, period_ms: int = DEFAULT_MS) -> int:
        """Have a token expire after a while, or at once; when it does.

        >>> token = await admin.tokens.create()
        >>> expired_ms = await admin.tokens.expire(token.hmac, -1)
        """
        return await self._questions.one(MoveExpiry(period_ms, is_renewal=False), hmac)


@final
class ClientQuotas:
    """`admin.quotas`: how much users, clients and addresses may use. `entity(user="alice")` says for whom."""

    __slots__ = ("_questions",)

    def __init__(self, questions: Questions) -> None:
        self._questions = questions

    async def list(self, of: QuotaEntity = (), *, is_strict: bool = False) -> Mapping[QuotaEntity, Quotas]:
        """The quotas of whoever has all these parts, and with `is_strict` no others; all without arguments.

        >>> quotas = await admin.quotas.list()
        """
        return await self._questions.one(DescribeQuotas(is_strict=is_strict), of)

    async def alter(
        self, changes: Mapping[QuotaEntity, Mapping[str, float | None]], *, is_dry_run: bool = False
    ) -> Outcomes[QuotaEntity, None]:
        """Set quotas such as `producer_byte_rate`; None takes one away.

        >>> from odradek.client.admin.core.quota_calls import entity
        >>> outcomes = await admin.quotas.alter({entity(user="alice"): {"producer_byte_rate": 1_048_576}})
        """
        return await self._questions.each(AlterQuotas(changes, is_dry_run=is_dry_run), changes)
