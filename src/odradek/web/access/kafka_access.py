"""Access by Kafka's users and ACLs."""

from __future__ import annotations

import time
from collections.abc import AsyncIterator, Callable, Mapping
from contextlib import aclosing, asynccontextmanager
from dataclasses import replace
from typing import Final, final

from odradek.base.cache_eviction import make_room
from odradek.base.errors import StartRefused
from odradek.client import Admin
from odradek.client.connection.core.address import Address, parse_addresses
from odradek.security.acl import CLUSTER_NAME, GROUP_PREFIX, AclOperation, ResourceKind
from odradek.security.roles import UNKNOWN_GROUPS, is_role
from odradek.security.sentences import sentence, who
from odradek.security.service_authorizer import ServiceAuthorizer
from odradek.web.access.access import LOGINS_MAX, Access, unauthorized
from odradek.web.access.acl_copy import POLL_S, AclCopy
from odradek.web.access.audit import Audit, connection_settings
from odradek.web.access.caller import Caller, Identity, Need
from odradek.web.access.identity import TIMEOUT_S
from odradek.web.access.kafka_logins import VERIFY_S, KafkaLogins, Login
from odradek.web.periodic import repeating
from odradek.web.refusal import HttpRefusal

# No request is served with a login or ACLs that were last confirmed this long ago.
UNCONFIRMED_S_MAX: Final = 30.0
_CLUSTER_OPERATIONS: Final = {Need.MONITOR: AclOperation.DESCRIBE, Need.ADMIN: AclOperation.ALTER}


@final
class KafkaAccess(Access):
    needs_login = True
    has_acls = True

    def __init__(
        self, admin: Admin, client: Mapping[str, str], audit: Audit | None, super_users: frozenset[str] | None, now_s: Callable[[], float]
    ) -> None:
        super().__init__(audit)
        self._admin = admin
        self._bootstrap = parse_addresses(client["bootstrap.servers"])
        self.super_users = super_users
        self._known_owners: dict[str, None] = {}
        self.now_s = now_s
        self.acls = AclCopy(admin, now_s)
        self.logins = KafkaLogins(client, self._addresses, self.acls, super_users, now_s)

    @property
    def scram_users(self) -> frozenset[str]:
        return self.acls.scram_users

    @property
    def authorizer(self) -> ServiceAuthorizer:
        return self.acls.authorizer

    def _addresses(self) -> list[Address]:
        brokers = filter(None, map(self._admin.broker, self._admin.requester.pool.node_ids))
        return list(dict.fromkeys([*(one.address for one in brokers), *self._bootstrap]))

    async def authenticate(self, authorization: str, address: str, owner: str | None = None) -> Caller:
        login = self.logins.cached(authorization, self.now_s()) or await self.logins.log_in(authorization, address)
        await self.acls.refresh()
        caller = _KafkaCaller(self, login.identity, login)
        caller.check_login()
        if owner is None:
            return caller
        identity = self._identity(owner)
        if not caller.allows(AclOperation.CREATE_TOKENS, ResourceKind.USER, identity.principal):
            raise HttpRefusal(403, f"Forbidden: {caller.principal} needs CreateTokens on {identity.principal} to act for that user")
        if self.super_users is None and not login.identity.is_super_user:
            identity = replace(identity, is_super_user=False)
        identity = _with_vouched_groups(identity, caller)
        if owner not in self._known_owners:
            # As at a first login, the user and the ACLs may be newer than the copy.
            await self.acls.read()
            make_room(self._known_owners, LOGINS_MAX)
            self._known_owners[owner] = None
        acting = _KafkaCaller(self, identity, None)
        acting.via = caller.principal
        return acting

    def cached(self, authorization: str) -> Caller | None:
        now_s = self.now_s()
        login = self.logins.cached(authorization, now_s)
        return None if login is None or now_s - self.acls.read_s > UNCONFIRMED_S_MAX else _KafkaCaller(self, login.identity, login)

    def owner(self, stored: str | None) -> Caller:
        return super().owner(None) if stored is None else _KafkaCaller(self, self._identity(stored), None)

    def owner_named(self, principal: str) -> str:
        return Identity(principal, principal in self.acls.scram_users).encode()

    def _identity(self, stored: str) -> Identity:
        identity = Identity.decode(stored)
        return identity if self.super_users is None else replace(identity, is_super_user=identity.principal in self.super_users)

    async def refresh(self) -> None:
        await self.acls.read()

    def problems(self) -> list[str]:
        is_outdated = self.now_s() - self.acls.read_s > UNCONFIRMED_S_MAX
        return [f"the cluster's ACLs cannot be read: {self.acls.failure or 'no broker responds'}"] if is_outdated else []


def _with_vouched_groups(identity: Identity, service: Caller) -> Identity:
    """A service needs CreateTokens on a group to claim its permissions for a user. Any other group counts only for its denials."""
    if not identity.groups:
        return identity
    vouched = {name for name in identity.groups if service.allows(AclOperation.CREATE_TOKENS, ResourceKind.USER, GROUP_PREFIX + name)}
    return identity if vouched == identity.groups else replace(identity, groups=UNKNOWN_GROUPS | vouched)


@final
class _KafkaCaller(Caller):
    """An owner has no `login`. A role that a user has assumed has that `member`."""

    has_acls = True

    def __init__(self, access: KafkaAccess, identity: Identity, login: Login | None, member: _KafkaCaller | None = None) -> None:
        self.principal = identity.principal
        self.groups = identity.effective_groups
        self._member = member
        self._audit = access.audit
        self._access = access
        self._identity = identity
        self._login = login

    @property
    def owner(self) -> str:
        return replace(self._identity, groups=None).encode()

    @property
    def acting(self) -> str:
        return self._identity.encode() if self._member is None else self._member.acting

    def _has_role(self, role: str) -> bool:
        return is_role(role) and not self._is_revoked() and role in self._access.acls.authorizer.principals_of(self.principal, self.groups)

    def may_act_as(self, role: str) -> bool:
        return self._has_role(role) and self._access.acls.authorizer.obstacle_to_acting(self.principal, self.groups, role) is None

    def require_role(self, role: str) -> None:
        if self._may_assume(role):
            return
        reason = "because that role does not exist" if self.is_admin else "because it does not have that role"
        if self._has_role(role) and (denial := self._access.acls.authorizer.obstacle_to_acting(self.principal, self.groups, role)):
            reason = f"because it would escape this denial: {sentence(denial).removesuffix('.')}"
        raise self.denial("ASSUME", "ROLE", role, f"act as {who(role)}, {reason}")

    def as_role(self, role: str) -> Caller:
        if self._member is not None:
            return self._member.as_role(role)
        self.require_role(role)
        assumed = _KafkaCaller(self._access, Identity(role), None, self)
        assumed.authorization, assumed.address, assumed.via = self.authorization, self.address, self.principal
        assumed.request = self.request
        return assumed

    def _may_assume(self, role: str) -> bool:
        return self._access.acls.authorizer.memberships.exists(role) and (self.may_act_as(role) or self.is_admin)

    @property
    def acls(self) -> ServiceAuthorizer | None:
        return None if self._is_revoked() else self._access.acls.authorizer

    @property
    def is_super_user(self) -> bool:
        return self._identity.is_super_user

    def _is_revoked(self) -> bool:
        if self._member is not None:
            return not self._member._may_assume(self.principal)
        if is_role(self.principal):
            return not self._access.acls.authorizer.memberships.exists(self.principal)
        if self._login is not None:
            return self._login.is_revoked or self._login.identity.is_super_user is not self._identity.is_super_user
        return self._identity.is_scram_user and self.principal not in self._access.acls.scram_users

    def check_login(self) -> None:
        if self._member is not None:
            # The session outlasts the role, and is only denied everything.
            self._member.check_login()
            return
        if self._is_revoked():
            raise unauthorized(f"{self.principal} was deleted" if self._login is None else "the password or token is no longer valid")
        access = self._access
        if self._login is not None and access.now_s() - min(self._login.verified_s, access.acls.read_s) > UNCONFIRMED_S_MAX:
            reason = access.acls.failure or "no broker responds"
            raise HttpRefusal(503, f"the credentials and ACLs cannot be confirmed: {reason}", headers={"Retry-After": "1"})

    def meets(self, need: Need) -> bool:
        if need is Need.READ or need is Need.WRITE:
            return not self._is_revoked()
        return self.allows(_CLUSTER_OPERATIONS[need], ResourceKind.CLUSTER, CLUSTER_NAME)

    def allows(self, operation: AclOperation, kind: ResourceKind | None, name: str) -> bool:
        if self._is_revoked():
            return False
        if self._identity.is_super_user or self._access.acls.authorizer.allows(self.principal, operation, kind, name, self.groups):
            return True
        # Kafka also accepts Create on the cluster for a new topic.
        is_new_topic = operation is AclOperation.CREATE and kind is ResourceKind.TOPIC
        return is_new_topic and self.allows(operation, ResourceKind.CLUSTER, CLUSTER_NAME)

    def allows_subject(self, operation: AclOperation, subject: str | None) -> bool:
        if subject is None:
            return self.meets(Need.READ if operation is AclOperation.READ else Need.ADMIN)
        return self.allows(operation, None, subject)

    def may_manage(self, owner: str | None) -> bool:
        if self.is_admin:
            return True
        # An issued OAuth token cannot be withdrawn, so deleting the user's ACLs must end this too.
        is_active = self._access.acls.authorizer.has_grants(self.principal, self.groups) and not self._is_revoked()
        if not is_active or owner is None:
            return False
        principal = Identity.decode(owner).principal
        return principal == self.principal or self.may_act_as(principal)


@asynccontextmanager
async def kafka_access(
    client: Mapping[str, str],
    audit: Audit | None = None,
    super_users: frozenset[str] | None = None,
    now_s: Callable[[], float] = time.monotonic,
) -> AsyncIterator[KafkaAccess]:
    """`client` has the service's own address and credentials. Raises StartRefused, or ClientError if the cluster is unreachable."""
    if not client.get("security.protocol", "").upper().startswith("SASL_"):
        raise StartRefused("--kafka-acls checks passwords and tokens at a broker, so the service must connect to a SASL listener")
    async with Admin(settings={**connection_settings(client), "default.api.timeout.ms": round(TIMEOUT_S * 1_000)}) as admin:
        await admin.describe_cluster()
        access = KafkaAccess(admin, client, audit, super_users, now_s)
        async with aclosing(access.acls):
            await access.acls.read()
            if access.acls.failure is not None:
                raise StartRefused(f"--kafka-acls cannot be enforced: {access.acls.failure}")
            async with repeating(access.acls.refresh, POLL_S), repeating(access.logins.verify_all, VERIFY_S):
                yield access
