"""Lists the topics and groups that a SQL server and its persistent queries use."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from typing import Final

from odradek.base.sql_labels import sql_label
from odradek.security.acl import AclOperation, ResourceKind
from odradek.services.core.usage import COMPACTED, KEEPS_EVERYTHING, Role, Use
from odradek.sql.language.catalog.databases import DatabaseSource
from odradek.sql.runtime.server.services import Services
from odradek.sql.runtime.server.state import Deployment, State, maintained_source
from odradek.web.access.caller import Caller
from odradek.web.usage import owned_use, state_use, usage_response

_USER: Final = "the SQL server"


def sql_usage(services: Services, cluster_id: str | None, caller: Caller) -> dict[str, object]:
    access = services.access
    uses = [
        state_use(access, _USER, services.commands.topic, KEEPS_EVERYTHING, partitions=1),
        state_use(access, _USER, services.plans.topic),
        Use(name=services.summaries.topic, role=Role.INTERNAL, user=_USER),
        Use(name=services.settings.peer_topic, role=Role.INTERNAL, user=_USER),
        Use(name=services.processing_log.topic, role=Role.INTERNAL, user=_USER),
    ]
    for deployment in services.state.deployments.values():
        for use in _query_uses(services.state, deployment):
            shown = owned_use(use, caller, deployment.record.owner, "query")
            if shown.is_hidden and shown.role is Role.STATE:
                # The group and the internal topics have their query's name.
                shown = replace(shown, name=f"{services.settings.topic_prefix}query_", is_prefix=True)
            uses.append(shown)
    for name, database in services.state.catalog.databases.items():
        uses += [owned_use(use, caller, services.state.database_owners[name], "source") for use in _database_uses(database)]
    return usage_response(access, _USER, cluster_id, uses, caller)


def _database_uses(database: DatabaseSource) -> Iterator[Use]:
    """Connect reports what the source's connector writes."""
    user = f"source {sql_label(database.name)}"
    yield Use(name=database.catalog_topic, role=Role.STATE, user=user, settings=COMPACTED, partitions=1)
    yield Use(name=database.transaction_topic, role=Role.STATE, user=user)
    for table in database.tables.values():
        yield Use(name=table.topic, role=Role.VIEW, user=user, settings=COMPACTED)


def _query_uses(state: State, deployment: Deployment) -> Iterator[Use]:
    """The group and the internal topics need no ACL of the owner."""
    query = deployment.query
    is_view = query.kind in ("VIEW", "REPLACEMENT")
    if query.kind == "INSERT":
        user = f"query {query.id}"
    else:
        source = state.catalog.sources[maintained_source(query)]
        user = f"{'materialized view' if is_view else source.kind.lower()} {sql_label(source.name)}"
    yield Use(kind=ResourceKind.GROUP, name=deployment.application_id, role=Role.STATE, user=user)
    yield Use(name=f"{deployment.application_id}-", is_prefix=True, role=Role.STATE, user=user)
    for operation, topic in deployment.needs:
        if operation is AclOperation.READ:
            yield Use(name=topic, role=Role.INPUT, user=user, operations=(operation,))
        elif is_view:
            yield Use(name=topic, role=Role.VIEW, user=user, operations=(operation,), settings=COMPACTED)
        else:
            yield Use(name=topic, role=Role.OUTPUT, user=user, operations=(operation,))
