"""Plans the changes to users, ACLs and quotas."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from functools import partial
from itertools import chain
from typing import Final, Literal

from odradek.apply.changes import Batched, Change, Plan, transition
from odradek.apply.cluster import Cluster
from odradek.apply.definitions import User
from odradek.apply.errors import ApplyError
from odradek.apply.folder import Folder
from odradek.apply.roles import plan_roles
from odradek.base.error_codes import ErrorCode
from odradek.client.admin.core.acl_calls import CreateAcls, DeleteAcls, exact_filter
from odradek.client.admin.core.credential_calls import MECHANISM_BY_NAME
from odradek.client.admin.core.quota_calls import QuotaEntity
from odradek.client.admin.role_support import brokers_without_roles
from odradek.client.errors import BrokerError, ClientError, MechanismNotSupported
from odradek.controller.topic_names import topic_name_complaint
from odradek.security.acl import CLUSTER_NAME, WILDCARD, Acl, AclOperation, PatternType, Permission, ResourceKind, principal_mistake
from odradek.security.escalation import escalation_warning
from odradek.security.quota_keys import USER
from odradek.security.quota_sentences import number, subject
from odradek.security.role_changes import creation_order
from odradek.security.roles import ignored_denial_text, is_membership, is_shared_denial
from odradek.security.sentences import sentence
from odradek.security.service_authorizer import ServiceAuthorizer
from odradek.security.sql_grants import belongs_to_sql
from odradek.web.kafka_credentials import Credentials, connector_as, rejection

_AUTHORIZER: Final = "org.apache.kafka.metadata.authorizer.StandardAuthorizer"


def mechanisms_by_user(cluster: Cluster) -> dict[str, list[str]]:
    users = cluster.run(cluster.admin.users.list())
    return {user: [name for name, one in MECHANISM_BY_NAME.items() if one in found] for user, found in sorted(users.items())}


def plan_users(plan: Plan, cluster: Cluster, folder: Folder) -> None:
    existing = mechanisms_by_user(cluster)
    for name, user in folder.users.items():
        cluster.progress.show(f"planning user {name}")
        with plan.checking():
            _plan_user(plan, cluster, name, user, existing.get(name, []))
    for name in plan.pruned("user", [name for name in existing if name not in folder.users and folder.covers("users", name)]):
        if name == cluster.user:
            raise ApplyError(f"pruning would delete {name}, the user of this command", help_line="add the user to the folder")
        plan.changes.append(
            Change("delete", "user", name, partial(_alter_user, cluster, name, "", [], existing[name]), principal=f"User:{name}")
        )


def _plan_user(plan: Plan, cluster: Cluster, name: str, user: User, present: list[str]) -> None:
    password, details = user.password.value, []
    written = [one for one in user.mechanisms if one not in present]
    if written and password is None:
        raise user.node.error(f"{user.password.source} is missing, and {name} has no {written[0]} password to keep")
    if present != user.mechanisms:
        details.append(transition("mechanisms", ", ".join(present) or None, ", ".join(user.mechanisms)))
    if password is not None and (kept := [one for one in user.mechanisms if one in present]):
        accepted = {one: False if cluster.options.reset_passwords else _accepts(cluster, Credentials(one, name, password)) for one in kept}
        if False in accepted.values():
            # The mechanisms that can be checked come last, so that the next run notices an interruption.
            written += sorted(kept, key=lambda one: accepted[one] is not None)
            details.append(f"password: from {user.password.source}")
        elif True not in accepted.values():
            plan.notes.append(f"the password of {name} was not compared, because this listener lacks SCRAM; --reset-passwords sets it")
    if details:
        run = partial(_alter_user, cluster, name, password or "", written, [one for one in present if one not in user.mechanisms])
        plan.changes.append(
            Change(
                "update" if present else "create", "user", name, run, details, affects_caller=name == cluster.user, principal=f"User:{name}"
            )
        )


def _accepts(cluster: Cluster, credentials: Credentials) -> bool | None:
    """Kafka never returns a password's hash, so only authenticating can compare it. None means that the listener cannot."""
    if not cluster.target.config.get("security.protocol", "").upper().startswith("SASL"):
        return None
    broker = next(iter(cluster.run(cluster.admin.describe_topics([])).brokers.values()))
    error = cluster.run(rejection(connector_as(credentials, cluster.target.config), broker.address))
    return None if isinstance(error, MechanismNotSupported) else error is None


def _alter_user(cluster: Cluster, name: str, password: str, written: list[str], removed: list[str]) -> None:
    cluster.run(cluster.admin.users.set_password(name, password, mechanism=[MECHANISM_BY_NAME[one] for one in written]))
    cluster.run(cluster.admin.users.delete_password(name, [MECHANISM_BY_NAME[one] for one in removed]))


def plan_acls(plan: Plan, cluster: Cluster, folder: Folder) -> None:
    """Denials are added first and removed last, so that no step allows what both the old and the new ACLs deny."""
    try:
        existing = set(cluster.run(cluster.admin.acls.list()))
    except BrokerError as error:
        if error.code != ErrorCode.SECURITY_DISABLED:
            raise
        reason = "this cluster has no authorizer, so all operations are allowed"
        if not cluster.options.allow_no_authorizer:
            help_line = f"add --allow-no-authorizer, or enable one with authorizer.class.name={_AUTHORIZER} and super.users"
            raise ApplyError(f"cannot apply ACLs: {reason}", help_line=help_line) from None
        plan.notes.append(f"THE ACLS ARE NOT APPLIED: {reason}")
        return
    plan.existing_acls = existing
    before = ServiceAuthorizer(existing)
    own_principals = before.principals_of(f"User:{cluster.user}")

    def create(batch: dict[Acl, None]) -> Mapping[Acl, ClientError]:
        return cluster.each(CreateAcls(), batch).refused

    def delete(batch: dict[Acl, None]) -> Mapping[Acl, ClientError]:
        acl_by_filter = {exact_filter(acl): acl for acl in batch}
        return {acl_by_filter[key]: error for key, error in cluster.each(DeleteAcls(), acl_by_filter).refused.items()}

    def add(action: Literal["create", "delete"], acl: Acl, send: Callable[[dict[Acl, None]], Mapping[Acl, ClientError]]) -> None:
        restricts = (action == "create") == (acl.permission is Permission.DENY)
        administers = acl.resource is ResourceKind.CLUSTER and acl.operation in (AclOperation.ALTER, AclOperation.ALL)
        if is_membership(acl):
            is_own = (
                restricts
                and acl.principal in own_principals
                and before.allows(acl.name, AclOperation.ALTER, ResourceKind.CLUSTER, CLUSTER_NAME)
            )
        else:
            is_own = restricts and administers and acl.principal in own_principals
        costs = ["unless you are a super user, you may lose the permission to change ACLs"] if is_own else []
        costs += ["other ACLs may then allow this"] if action == "delete" and not restricts else []
        if action == "create" and (warning := escalation_warning(acl)):
            costs.append(warning)
        plan.changes.append(Change(action, "acl", _acl_name(acl), Batched(send, acl), (), costs, affects_caller=is_own, acl=acl))

    user_names = {*folder.users, *mechanisms_by_user(cluster)} if folder.roles else set()
    roles = plan_roles(plan, folder, existing, user_names)
    created = [acl for acl in folder.acls if acl not in existing]
    for acl in created:
        if mistake := acl_mistake(acl):
            plan.problems.append(folder.acls[acl].error(f"this ACL would not match what it names: {mistake}"))
    # An existing denial is checked too, because the folder promises that it applies.
    denials = [acl for acl in folder.acls if is_shared_denial(acl)]
    if denials and (node_ids := cluster.run(brokers_without_roles(cluster.questions))):
        plan.problems += [folder.acls[acl].error(ignored_denial_text(node_ids[0], acl.principal)) for acl in denials]
    for acl in chain.from_iterable(creation_order([*created, *roles.created])):
        add("create", acl, create)
    unlisted = [acl for acl in existing - folder.acls.keys() - set(roles.deleted) if _covers_acl(folder, acl) and not is_membership(acl)]
    unlisted = [acl for acl in unlisted if not belongs_to_sql(acl)]
    deleted = [*plan.pruned("acl", sorted(unlisted, key=sentence), _acl_name), *sorted(roles.deleted, key=sentence)]
    for acl in chain.from_iterable(reversed(creation_order(deleted))):
        add("delete", acl, delete)


def acl_mistake(acl: Acl) -> str | None:
    """Brokers accept these, and a denial that matches nothing fails open."""
    if mistake := principal_mistake(acl.principal):
        return mistake
    if acl.pattern is PatternType.PREFIXED and acl.name.endswith(WILDCARD):
        return "use either * or `pattern: prefixed`"
    return topic_name_complaint(acl.name) if acl.resource is ResourceKind.TOPIC and acl.name != WILDCARD else None


def _acl_name(acl: Acl) -> str:
    return sentence(acl).removesuffix(".")


def _covers_acl(folder: Folder, acl: Acl) -> bool:
    """A prefix with a colon selects principals, and any other selects resources."""
    resource = "" if acl.resource is ResourceKind.CLUSTER else acl.name
    return any((acl.principal if ":" in prefix else resource).startswith(prefix) for prefix in folder.prefixes["acls"])


def plan_quotas(plan: Plan, cluster: Cluster, folder: Folder) -> None:
    def alter(batch: dict[QuotaEntity, Mapping[str, float | None]]) -> Mapping[QuotaEntity, ClientError]:
        return cluster.run(cluster.admin.quotas.alter(batch)).refused

    existing = cluster.run(cluster.admin.quotas.list())
    wanted: dict[QuotaEntity, Mapping[str, float]] = {entity: quota.limits for entity, quota in folder.quotas.items()}
    unlisted = [one for one in existing if one not in folder.quotas and folder.covers("quotas", dict(one).get(USER, one[0][1]) or "")]
    wanted |= {entity: {} for entity in plan.pruned("quota", sorted(unlisted, key=_quota_name), _quota_name)}
    changes_by_entity = {entity: changes for entity, new in wanted.items() if (changes := _quota_changes(existing.get(entity, {}), new))}
    if not changes_by_entity:
        return
    rejected = cluster.rejections(cluster.run(cluster.admin.quotas.alter(changes_by_entity, is_dry_run=True)))
    for entity, changes in changes_by_entity.items():
        if entity in rejected:
            location = folder.quotas[entity].node.location if entity in folder.quotas else "cannot plan the quotas"
            plan.reject(f"{location}: {rejected[entity]}")
        else:
            plan.changes.append(_quota_change(entity, existing.get(entity, {}), wanted[entity], Batched(alter, entity, changes)))


def _quota_name(entity: QuotaEntity) -> str:
    return subject(dict(entity))


def _quota_changes(old: Mapping[str, float], new: Mapping[str, float]) -> dict[str, float | None]:
    return {key: new.get(key) for key in sorted({*old, *new}) if old.get(key) != new.get(key)}


def _quota_change(entity: QuotaEntity, old: Mapping[str, float], new: Mapping[str, float], run: Batched) -> Change:
    old_texts = {key: number(limit) for key, limit in old.items()}
    new_texts = {key: number(limit) for key, limit in new.items()}
    details = [transition(key, old_texts.get(key), new_texts.get(key)) for key in _quota_changes(old, new)]
    action: Literal["create", "update", "delete"] = "update" if old else "create"
    if not new:
        action = "delete"
    user = dict(entity).get(USER)
    return Change(action, "quota", _quota_name(entity), run, details, principal=f"User:{user}" if user else None)
