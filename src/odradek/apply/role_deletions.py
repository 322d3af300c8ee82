"""Rejects a plan that deletes a role which still owns SQL definitions or connectors afterwards."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from odradek.apply.changes import Plan
from odradek.apply.cluster import Cluster
from odradek.apply.connectors import connector_owner
from odradek.base.sql_labels import sql_label
from odradek.security.role_changes import RoleOwnsWork, require_nothing_owned
from odradek.security.roles import existence
from odradek.sql.libraries import require_sql_libraries


def check_deleted_roles(plan: Plan, cluster: Cluster) -> None:
    deleted_acls = [change.acl for change in plan.changes if change.acl is not None and change.action == "delete"]
    roles = [acl.name for acl in deleted_acls if acl == existence(acl.name)]
    released = {change.subject for change in plan.changes if change.action == "delete" or change.is_transfer}
    for role in roles:
        kept = [f"the {subject}" for subject in _owned_subjects(cluster, role) if subject not in released]
        try:
            require_nothing_owned(role, kept, "give them another owner, or keep the role in the folder")
        except RoleOwnsWork as mistake:
            plan.reject(str(mistake), help_line=mistake.remedy)


def _owned_subjects(cluster: Cluster, role: str) -> Iterator[str]:
    """Yield what a role owns, in the form of `Change.subject`."""
    managed_connectors: set[str] = set()
    if cluster.has("sql"):
        require_sql_libraries("planning SQL")
        from odradek.sql.language.syntax.formatting import reassign_statement

        for definition in _listed(cluster, f"EXPLAIN {reassign_statement(role, role)}", "definitions"):
            kind, name = definition["kind"], definition["name"]
            yield f"{kind} {name if kind == 'query' else sql_label(name)}"
        sources = _listed(cluster, "SHOW SOURCES", "sources")
        sinks = _listed(cluster, "SHOW SINKS", "sinks")
        managed_connectors = {listed["connector"] for listed in (*sources, *sinks)}
    if cluster.has("connect"):
        for name in sorted(set(cluster.connect.ask("GET", "connectors")) - managed_connectors):
            if connector_owner(cluster.connect, name) == role:
                yield f"connector {name}"


def _listed(cluster: Cluster, statement: str, field: str) -> list[dict[str, Any]]:
    entity = cluster.sql.execute(statement).entity
    assert entity is not None, "a listing has an entity"
    return list(entity[field])
