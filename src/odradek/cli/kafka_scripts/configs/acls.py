"""`kafka-acls`: lists, adds and removes ACLs (`AclCommand`)."""

from __future__ import annotations

import sys
from collections.abc import Collection, Iterable, Mapping
from itertools import chain, product
from typing import Final

from odradek.cli.kafka_scripts.common.cluster_access import BOOTSTRAP, ClusterAccess, on_cluster
from odradek.cli.kafka_scripts.common.kafka_wording import exception
from odradek.cli.kafka_scripts.common.script_options import OptionMistake, Options, OptionTable
from odradek.cli.kafka_scripts.script import FAILED, Script
from odradek.client.admin.core.acl_calls import CreateAcls, DeleteAcls, DescribeAcls
from odradek.client.admin.requests import Questions
from odradek.client.admin.role_support import require_enforced_denials
from odradek.client.errors import ClientError
from odradek.security.acl import (
    CLUSTER_NAME,
    OPERATIONS,
    WILDCARD,
    Acl,
    AclFilter,
    AclOperation,
    PatternType,
    Permission,
    ResourceKind,
    principal_mistake,
)
from odradek.security.escalation import escalation_warning

TABLE: Final = OptionTable("""
--bootstrap-server HOST:PORT,...  the brokers to connect to
--command-config FILE  client settings, such as security.protocol

--list  list ACLs
--principal TYPE:NAME  with --list: only this principal; can be repeated

--add  add ACLs
--remove  remove ACLs; without a principal, all ACLs of the resources
--force  remove without confirmation
--allow-principal TYPE:NAME  the principal to allow, such as User:alice; this and the following can be repeated
--deny-principal TYPE:NAME  the principal to deny; overrides any allow
--allow-host ADDRESS  only from this host
--deny-host ADDRESS  only from this host
--operation NAME  Read, Write, Describe and so on; default: All
--producer  what a producer needs: write, create and describe topics
--idempotent  with --producer: also without a transactional id, on brokers before 3.0
--consumer  what a consumer needs: read and describe topics, read groups

--topic NAME  this topic, or '*' for all
--group NAME  this group
--transactional-id ID  this transactional id
--delegation-token ID  this token
--user-principal TYPE:NAME  the tokens of this user
--cluster  the cluster
--resource-pattern-type KIND  how names match: literal (default), prefixed; to list and remove also any and match
""")
_ACTIONS: Final = ("list", "add", "remove")
_KINDS: Final[Mapping[str, ResourceKind]] = {
    "topic": ResourceKind.TOPIC,
    "group": ResourceKind.GROUP,
    "transactional-id": ResourceKind.TRANSACTIONAL_ID,
    "delegation-token": ResourceKind.DELEGATION_TOKEN,
    "user-principal": ResourceKind.USER,
}
_PRODUCER: Final[Mapping[ResourceKind, Collection[AclOperation]]] = {
    ResourceKind.TOPIC: (AclOperation.WRITE, AclOperation.CREATE, AclOperation.DESCRIBE),
    ResourceKind.TRANSACTIONAL_ID: (AclOperation.WRITE, AclOperation.DESCRIBE),
}
_CONSUMER: Final[Mapping[ResourceKind, Collection[AclOperation]]] = {
    ResourceKind.TOPIC: (AclOperation.READ, AclOperation.DESCRIBE),
    ResourceKind.GROUP: (AclOperation.READ,),
}
_ERROR: Final = "Error while executing ACL command: "

# A resource pattern: resource type, name and pattern type.
Resource = tuple[ResourceKind, str, PatternType]


def run(options: Options) -> int:
    _check(options)
    try:
        resources = _resources(options)
        principals = [_principal(text) for text in options.values("principal")]
        wanted = {} if options.has("list") else _entries(options, resources)
        if options.has("add"):
            _check_principals(wanted)

        async def work(cluster: ClusterAccess) -> int:
            if options.has("list"):
                await _list(cluster, resources, principals)
            elif options.has("add"):
                await _add(cluster, wanted)
            else:
                await _remove(cluster, wanted, is_forced=options.has("force"))
            return 0

        return on_cluster(options, work)
    except ValueError as error:
        print(f"{_ERROR}{error}")
    except ClientError as error:
        print(f"{_ERROR}{exception(error)}")
    return FAILED


def _check(options: Options) -> None:
    """Raise OptionMistake if options are missing or conflict."""
    if not options.has(BOOTSTRAP):
        raise OptionMistake("One of --bootstrap-server or --bootstrap-controller must be specified")
    if len(options.given(_ACTIONS)) != 1:
        raise OptionMistake("Command must include exactly one action: --list, --add, --remove. ")
    options.refuse_with("list", ("producer", "consumer", "allow-host", "allow-principal", "deny-host", "deny-principal"))
    for role in ("producer", "consumer"):
        options.refuse_with(role, ("operation", "deny-principal", "deny-host"))
    if options.has("principal") and not options.has("list"):
        raise OptionMistake("The --principal option is only available if --list is set")
    if options.has("producer") and not options.has("topic"):
        raise OptionMistake("With --producer you must specify a --topic")
    if options.has("idempotent") and not options.has("producer"):
        raise OptionMistake("The --idempotent option is only available if --producer is set")
    is_mixed = not options.has("producer") and bool(options.given(("cluster", "transactional-id")))
    if options.has("consumer") and (len(options.given(("topic", "group"))) < 2 or is_mixed):
        raise OptionMistake(
            "With --consumer you must specify a --topic and a --group and no --cluster or --transactional-id option should be specified."
        )


def _resources(options: Options) -> list[Resource]:
    text = options.value("resource-pattern-type") or PatternType.LITERAL.name
    if text.upper() not in PatternType.__members__:
        raise ValueError(f"Cannot parse argument '{text}' of option resource-pattern-type")
    pattern = PatternType[text.upper()]
    if options.has("add") and pattern not in (PatternType.LITERAL, PatternType.PREFIXED):
        raise OptionMistake(f"A '--resource-pattern-type' value of '{pattern.name}' is not valid when adding acls.")
    found = [(kind, name.strip(), pattern) for option, kind in _KINDS.items() for name in options.values(option)]
    if pattern is PatternType.LITERAL and options.given(("cluster", "idempotent")):
        found.append((ResourceKind.CLUSTER, CLUSTER_NAME, pattern))
    if not found and not options.has("list"):
        raise OptionMistake(
            "You must provide at least one resource: --topic <topic> or --cluster or --group <group> or --delegation-token "
            "<Delegation Token ID>"
        )
    return list(dict.fromkeys(found))


def _entries(options: Options, resources: Iterable[Resource]) -> dict[Resource, list[Acl]]:
    """Return the ACLs to add or remove, by resource. Raises OptionMistake."""
    found: dict[Resource, list[Acl]] = {}
    for resource in resources:
        operations = _operations(options, resource[0])
        if operations is None:
            continue
        if not operations <= OPERATIONS[resource[0]] and options.given(("allow-principal", "deny-principal")):
            names = ", ".join(one.name for one in sorted(OPERATIONS[resource[0]]))
            raise OptionMistake(f"ResourceType {resource[0].name} only supports operations [{names}]")
        found[resource] = [
            Acl(
                resource=resource[0],
                name=resource[1],
                pattern=resource[2],
                principal=_principal(principal),
                host=host.strip(),
                operation=operation,
                permission=permission,
            )
            for permission in (Permission.ALLOW, Permission.DENY)
            for principal, operation, host in product(
                options.values(f"{permission.name.lower()}-principal"),
                sorted(operations),
                options.values(f"{permission.name.lower()}-host") or (WILDCARD,),
            )
        ]
    if options.has("add") and not all(found.values()):
        raise OptionMistake("You must specify one of: --allow-principal, --deny-principal when trying to add ACLs.")
    return found


def _operations(options: Options, kind: ResourceKind) -> set[AclOperation] | None:
    """Return the operations for a resource type, or None if `--producer` or `--consumer` needs none on it."""
    roles = [role for name, role in (("producer", _PRODUCER), ("consumer", _CONSUMER)) if options.has(name)]
    if not roles:
        by_name = {one.name.replace("_", "").lower(): one for one in AclOperation}
        given = [name.strip().replace("_", "").lower() for name in options.values("operation")] or ["all"]
        unknown = next((name for name in given if name not in by_name), None)
        if unknown is not None:
            raise OptionMistake(f"Unknown operation {unknown}", f"choose from {', '.join(one.name for one in AclOperation)}")
        return {by_name[name] for name in given}
    if kind is ResourceKind.CLUSTER and options.has("idempotent"):
        return {AclOperation.IDEMPOTENT_WRITE}
    return {one for role in roles for one in role.get(kind, ())} or None


def _check_principals(wanted: dict[Resource, list[Acl]]) -> None:
    """Raise ValueError for an ACL that would have no effect."""
    for entries in wanted.values():
        for entry in entries:
            if mistake := principal_mistake(entry.principal):
                raise ValueError(f"an ACL for {entry.principal} would match no client: {mistake}")


def _principal(text: str) -> str:
    kind, colon, _ = text.strip().partition(":")
    if not kind or not colon:
        raise ValueError(f"expected a string in format principalType:principalName but got {text.strip()}")
    return text.strip()


async def _list(cluster: ClusterAccess, resources: Collection[Resource], principals: Collection[str]) -> None:
    filters = [_filter(one) for one in resources] or [AclFilter()]
    entries = [entry for found in (await cluster.ask(DescribeAcls(), filters)).all().values() for entry in found]
    for principal in principals or (None,):
        if principal is not None:
            print(f"ACLs for principal `{principal}`")
        by_resource: dict[Resource, list[Acl]] = {}
        for one in dict.fromkeys(entries):
            if principal in (None, one.principal):
                by_resource.setdefault((one.resource, one.name, one.pattern), []).append(one)
        for resource in sorted(by_resource):
            print(f"Current ACLs for resource `{_pattern_text(resource)}`:\n{_lines(by_resource[resource])}\n")


async def _add(cluster: ClusterAccess, wanted: Mapping[Resource, Collection[Acl]]) -> None:
    await require_enforced_denials(Questions(cluster.requester, cluster.timeout_s), chain.from_iterable(wanted.values()))
    for resource, entries in wanted.items():
        present = (await cluster.ask(DescribeAcls(), [_filter(resource)])).single()
        for one in entries:
            if one in present:
                print(f"Acl (pattern={_pattern_text(resource)}, entry={_entry_text(one)}) already exists.")
        new = [one for one in entries if one not in present]
        if new:
            print(f"Adding ACLs for resource `{_pattern_text(resource)}`: \n {_lines(new)}\n")
            (await cluster.ask(CreateAcls(), new)).all()
        for warning in dict.fromkeys(filter(None, map(escalation_warning, new))):
            print(f"Warning: {warning}", file=sys.stderr)


async def _remove(cluster: ClusterAccess, wanted: Mapping[Resource, Collection[Acl]], *, is_forced: bool) -> None:
    for resource, entries in wanted.items():
        question = f"Are you sure you want to delete all ACLs for resource filter `{_pattern_text(resource)}`? (y/n)"
        if entries:
            question = (
                f"Are you sure you want to remove ACLs: \n {_lines(entries)}\n from resource filter `{_pattern_text(resource)}`? (y/n)"
            )
        if not is_forced:
            print(question, flush=True)
            if sys.stdin.readline().strip().lower() != "y":
                continue
        (await cluster.ask(DeleteAcls(), [_filter(resource, one) for one in entries] or [_filter(resource)])).all()


def _filter(resource: Resource, entry: Acl | None = None) -> AclFilter:
    kind, name, pattern = resource
    if entry is None:
        return AclFilter(resource=kind, name=name, pattern=pattern)
    return AclFilter(
        resource=kind,
        name=name,
        pattern=pattern,
        principal=entry.principal,
        host=entry.host,
        operation=entry.operation,
        permission=entry.permission,
    )


def _pattern_text(resource: Resource) -> str:
    kind, name, pattern = resource
    return f"ResourcePattern(resourceType={kind.name}, name={name}, patternType={pattern.name})"


def _entry_text(entry: Acl) -> str:
    return f"(principal={entry.principal}, host={entry.host}, operation={entry.operation.name}, permissionType={entry.permission.name})"


def _lines(entries: Iterable[Acl]) -> str:
    ordered = sorted(entries, key=lambda one: (one.principal, one.operation, one.host, one.permission))
    return "\n".join(f"\t{_entry_text(one)}" for one in ordered)


SCRIPT: Final = Script(
    name="kafka-acls",
    summary="Lists, adds and removes ACLs.",
    options=TABLE,
    examples=(
        "kafka-acls --bootstrap-server 127.0.0.1:9092 --add --allow-principal User:alice --operation Read --topic orders",
        "kafka-acls --bootstrap-server 127.0.0.1:9092 --list --principal User:alice",
    ),
    run=run,
)
