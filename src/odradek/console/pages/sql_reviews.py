"""Finds what a script would destroy, for its review. The SQL server plans each DROP, as it does for EXPLAIN DROP in the shell."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Final, NamedTuple

from odradek.base.sql_labels import sql_label
from odradek.console.cluster.services import Service
from odradek.console.errors import Failure
from odradek.sql.language.dialect import DIALECT_SETTING
from odradek.sql.language.syntax import statements as syntax

_REJECTED: Final = 400


class DropPlan(NamedTuple):
    """Each effect is a phrase such as "Drop the sink copy"."""

    effects: list[str]
    warnings: list[str]


def has_cascade(statements: Sequence[syntax.Statement]) -> bool:
    return any(isinstance(statement, syntax.DropSource | syntax.DropDatabaseSource) and statement.cascade for statement in statements)


async def plan_drops(server: Service, statements: Sequence[syntax.Statement], properties: Mapping[str, str]) -> DropPlan:
    """Each DROP is planned on the current catalog. Raises Failure if the script starts with one that the server would reject."""
    plan = DropPlan([], [])
    for statement in statements:
        if not isinstance(statement, syntax.DropSource | syntax.DropDatabaseSource):
            continue
        # ksqlDB has no dialects, no CASCADE and no EXPLAIN DROP.
        if not statement.cascade and DIALECT_SETTING not in properties:
            continue
        try:
            (entity,) = await server.call("POST", "ksql", body={"ksql": f"EXPLAIN {statement.text}", "streamsProperties": properties})
        except Failure as failure:
            if statement is statements[0] or failure.status != _REJECTED:
                raise
            plan.warnings.append(f"What dropping {sql_label(statement.name)} removes depends on the statements before it.")
            continue
        phrases = (f"{effect['action'].capitalize()} the {effect['kind']} {effect['name']}" for effect in entity["effects"])
        plan.effects[:] = dict.fromkeys([*plan.effects, *phrases])
        plan.warnings.extend(warning["message"] for warning in entity["warnings"])
    return plan


def names_to_confirm(statements: Sequence[syntax.Statement]) -> list[str]:
    """What the script drops or terminates, spelled as the console's pages spell it."""
    names = []
    for statement in statements:
        if isinstance(statement, syntax.DropSource | syntax.DropDatabaseSource | syntax.DropSink | syntax.DropType):
            names.append(sql_label(statement.name))
        elif isinstance(statement, syntax.DropConnector):
            names.append(statement.name)
        elif isinstance(statement, syntax.ControlQuery) and statement.action == "TERMINATE":
            names.append(statement.query_id or "ALL")
    return names
