"""Names what a failover cannot make consistent. The mirror copies each partition on its own, and copies no users or quotas."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Collection, Iterator, Sequence
from typing import Final

from odradek.base.error_codes import ErrorCode
from odradek.client.admin.admin import Admin
from odradek.client.admin.admin_client import AdminClient
from odradek.client.admin.core.config_calls import Resource
from odradek.client.errors import BrokerError, ClientError
from odradek.config.resource_type import ConfigSource, ResourceType
from odradek.mirror.core.flow import Flow
from odradek.mirror.core.service_state import CONNECT, SQL, STREAMS, service_by_name
from odradek.mirror.failover import GroupMove, MovePlan
from odradek.mirror.schema_guard import Registry

NAMED_MAX: Final = 5
_SINK_PREFIX: Final = "connect-"
_STATE_RISKS: Final = {
    SQL: "SQL's state refers to offsets of {source}, so drop and create its views and queries again in {target}",
    STREAMS: "the state of Streams applications may not match their offsets, so reset them unless they stopped before the last copy",
    CONNECT: "a Connect worker in {target} starts the copied connectors, so stop the workers of {source} first",
}


def transaction_risk(flow: Flow) -> str:
    return (
        f"{flow.target.alias} may have only part of a transaction of {flow.source.alias}, and results without their input, "
        "because each partition was copied up to its own offset; reconcile the topics that are written together"
    )


def group_risks(flow: Flow, moves: Sequence[GroupMove]) -> Iterator[str]:
    for planned in moves:
        if planned.is_share_group:
            yield f"the share group {planned.group} receives again what it has acknowledged after its start offsets"
        elif any(place.metadata for place in planned.places):
            yield (
                f"the group {planned.group} loses its offset metadata, which can refer to offsets of {flow.source.alias}: "
                "a worker repeats what it finished after its oldest unfinished record, and a materialized view must be created again"
            )
        if planned.is_unverified:
            yield (
                f"the state of the application {planned.group} in {flow.target.alias} may not match its offsets, so it does not start "
                "if it has state; wait until all its topics are copied under their own names and repeat this, or rebuild its state"
            )
        if back := [
            str(place.copy)
            for place in planned.places
            if place.copy in planned.there and planned.there[place.copy].offset > place.copy_offset
        ]:
            yield f"the group {planned.group} moves back in {listed(back)}"


def platform_risks(flow: Flow, plan: MovePlan, copies: Collection[str]) -> Iterator[str]:
    """`copies` are the topics that the flow has written in the target."""
    source, target = flow.source.alias, flow.target.alias
    services = {service_by_name(copy) for copy in copies}
    yield from (risk.format(source=source, target=target) for service, risk in _STATE_RISKS.items() if service in services)
    if sinks := [group for group in plan.excluded if group.startswith(_SINK_PREFIX)]:
        yield f"the flow excludes the groups of sinks, which start over unless you name them in this command: {listed(sinks)}"
    if others := [group for group in plan.excluded if not group.startswith(_SINK_PREFIX)]:
        yield f"the flow excludes these groups, which move only if you name them in this command: {listed(others)}"
    if plan.lost is not None:
        yield "groups that the flow excludes have no checkpoints; by default these are the sinks, which then deliver every record again"
        yield f"users, ACLs, quotas, group settings and schemas cannot be compared with {source}, and {target} may lack some"


async def missing_in_target(flow: Flow, groups: Collection[str]) -> list[str]:
    """A sentence for each kind of thing that clients have in the source, and would lack in the target."""

    async def group_settings(admin: AdminClient) -> set[str]:
        described = (await admin.settings.describe([Resource(ResourceType.GROUP, group) for group in groups])).done if groups else {}
        return {
            f"{name}={setting.value} of {resource.name}"
            for resource, settings in described.items()
            for name, setting in settings.items()
            if setting.source is ConfigSource.GROUP
        }

    async def schemas(admin: AdminClient) -> set[str]:
        registry = Registry(admin, flow.source_schemas_topic if admin is source else flow.target_schemas_topic)
        await registry.tail.catch_up()
        return {f"id {entry.schema_id} of {entry.subject}\0{entry.digest.hex()}" for entry in registry.ids.entries()}

    kinds: dict[str, Callable[[AdminClient], Awaitable[set[str]]]] = {"users": _users, "ACLs": _acls, "quotas": _quotas}
    kinds["group settings"] = group_settings
    if flow.checks_schemas:
        kinds["schemas"] = schemas
    risks = []
    async with Admin(settings=flow.source.admin()) as source, Admin(settings=flow.target.admin()) as target:
        for kind, read in kinds.items():
            try:
                wanted = await read(source)
                missing = wanted - await read(target) if wanted else wanted
            except ClientError as error:
                risks.append(f"the {kind} of the two clusters cannot be compared: {error}")
                continue
            if missing:
                names = [name.partition("\0")[0] for name in missing]
                risks.append(f"{flow.target.alias} lacks {kind} of {flow.source.alias}: {listed(names)}")
    return risks


async def _users(admin: AdminClient) -> set[str]:
    return set(await admin.users.list())


async def _acls(admin: AdminClient) -> set[str]:
    try:
        return set(map(str, await admin.acls.list()))
    except BrokerError as error:
        if error.code != ErrorCode.SECURITY_DISABLED:
            raise
        return set()


async def _quotas(admin: AdminClient) -> set[str]:
    return {" ".join(f"{kind}={name or '(default)'}" for kind, name in entity) for entity in await admin.quotas.list()}


def listed(names: Collection[str]) -> str:
    first = ", ".join(sorted(names)[:NAMED_MAX])
    return first if len(names) <= NAMED_MAX else f"{first} and {len(names) - NAMED_MAX:,} more"
