"""Rejects a plan that deletes a role which still owns SQL definitions or connectors afterwards."""

from __future__ import annotations

from typing import Any

from odradek.apply.changes import Plan
from odradek.apply.cluster import Cluster
from odradek.base.sql_labels import definition_label
from odradek.security.role_changes import RoleOwnsWork, require_nothing_owned
from odradek.security.roles import existence
from odradek.sql.libraries import require_sql_libraries


def check_deleted_roles(plan: Plan, cluster: Cluster) -> None:
    deleted_acls = [change.acl for change in plan.changes if change.acl is not None and change.action == "delete"]
    roles = [acl.name for acl in deleted_acls if acl == existence(acl.name)]
    if not roles:
        return
    connector_owners = _plain_connector_owners(cluster)
    released = plan.released_subjects
    for role in roles:
        connectors = [f"connector {name}" for name, owner in connector_owners.items() if owner == role]
        kept = [f"the {subject}" for subject in (*_owned_definitions(cluster, role), *connectors) if subject not in released]
        try:
            require_nothing_owned(role, kept, "give them another owner, or keep the role in the folder")
        except RoleOwnsWork as mistake:
            plan.reject(str(mistake), help_line=mistake.remedy)


def _owned_definitions(cluster: Cluster, role: str) -> list[str]:
    """In the form of `Change.subject`."""
    if not cluster.has("sql"):
        return []
    from odradek.sql.language.syntax.formatting import reassign_statement

    definitions = _listed(cluster, f"EXPLAIN {reassign_statement(role, role)}", "definitions")
    return [f"{owned['kind']} {definition_label(owned['kind'], owned['name'])}" for owned in definitions]


def _plain_connector_owners(cluster: Cluster) -> dict[str, str | None]:
    """Omits the connectors of SQL sources and sinks."""
    managed: set[str] = set()
    if cluster.has("sql"):
        require_sql_libraries("planning SQL")
        sources = _listed(cluster, "SHOW SOURCES", "sources")
        sinks = _listed(cluster, "SHOW SINKS", "sinks")
        managed = {listed["connector"] for listed in (*sources, *sinks)}
    owners = cluster.connect.owners() if cluster.has("connect") else {}
    return {name: owner for name, owner in owners.items() if name not in managed}


def _listed(cluster: Cluster, statement: str, field: str) -> list[dict[str, Any]]:
    entity = cluster.sql.execute(statement).entity
    assert entity is not None, "a listing has an entity"
    return list(entity[field])
