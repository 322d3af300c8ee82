"""The SQL part of a plan. The engine compares the files with its catalog and tries each change; this module runs them."""

from __future__ import annotations

import threading
from collections.abc import Callable, Mapping, Sequence
from contextlib import ExitStack, suppress
from functools import cache, partial
from pathlib import Path
from typing import Final

from msgspec.structs import replace

from odradek.apply.changes import Change, Plan
from odradek.apply.errors import ApplyError, InvalidFolder
from odradek.apply.options import Progress
from odradek.apply.owners import owner_details, transfer_cost
from odradek.base.sql_labels import definition_label, sql_label
from odradek.serde.registered_schema import Schema
from odradek.sql.client.connection import Connection
from odradek.sql.client.remote import Remote
from odradek.sql.errors import SqlError
from odradek.sql.language.syntax.formatting import string_literal
from odradek.sql.serving.folders.messages import Folder, FolderPlan, Footprint, Step

_PROGRESS_S: Final = 2.0
# An update of these can be a DROP and a CREATE.
_RECREATED_KINDS: Final = ("stream", "table", "view", "index", "type")
_WORKING_STATES: Final = ("RUNNING", "SNAPSHOTTING", "COPYING", "REPAIRING", "WAITING", "DIFFERS")


def plan_sql(
    plan: Plan,
    connection: Connection,
    files: Mapping[Path, str],
    *,
    prefixes: Sequence[str],
    prune: bool,
    topics: Mapping[str, int],
    schemas: Mapping[str, Schema],
    configs: Mapping[str, dict[str, str]],
    owner: str | None = None,
    roles: Sequence[str] = (),
) -> Footprint:
    """Return the footprint after the plan. `topics` are those that the folder declares, and `schemas` those that the plan registers."""
    texts = {str(path): text for path, text in files.items()}
    truncated = [one.name for one in plan.changes if one.kind == "topic" and one.loses_records]
    folder = Folder(texts, list(prefixes), prune, dict(topics), dict(configs), truncated, dict(schemas), owner, plan.ignores_owners)
    folder = replace(folder, roles=list(roles))
    found = connection.backend.plan_folder(folder)
    if found.owner_lacks_acls and not plan.checks_permissions:
        folder = replace(folder, checks_owner_acls=False)
        found = connection.backend.plan_folder(folder)

    @cache
    def current_plan() -> FolderPlan:
        """A query that the plan creates or replaces gets its id only then."""
        return connection.backend.plan_folder(replace(folder, truncated=[], schemas={}))

    for message, hint, is_invalid in found.problems:
        what, _, why = message.partition("\n")
        error_class = InvalidFolder if is_invalid else ApplyError
        plan.problems.append(error_class(what, why=" ".join(why.split()) or None, help_line=hint))
    for step in found.steps:
        if step.query_state is not None:
            set_state = partial(_run, plan, connection, step)
            if step.query_state == "paused":
                set_state = partial(_pause, plan, connection, step, current_plan)
            plan.changes.append(Change("update", step.kind, _label(step), set_state, [f"state: {step.query_state}"]))
            continue
        details = "\n".join(step.statements).splitlines() if step.action == "update" or step.kind == "query" else []
        details += owner_details(step.previous_owner, step.owner, is_new=step.action == "create")
        costs = list(step.costs)
        is_transfer = step.action == "update" and step.owner is not None
        if is_transfer:
            costs.append(transfer_cost(step.owner))
        plan.changes.append(
            Change(
                step.action,
                step.kind,
                _label(step),
                partial(_run, plan, connection, step),
                details,
                costs,
                step.loses_records,
                step.deleted_topic,
                is_transfer=is_transfer,
                query_id=step.query_id if step.kind == "query" else None,
            )
        )
    plan.notes += found.notes
    if files:
        _report_failures(plan, connection, found)
    if found.steps and not isinstance(connection.backend, Remote):
        plan.notes.append("no SQL server was used, so queries and views run only while `odradek sql serve` does")
    return found.footprint


def _label(step: Step) -> str:
    return definition_label(step.kind, step.name)


def _report_failures(plan: Plan, connection: Connection, found: FolderPlan) -> None:
    for query in connection.execute("SHOW QUERIES").dicts():
        query_id, state = query["ID"], query["STATE"]
        if found.queries is not None and query_id not in found.queries:
            continue
        has_stated_state = found.queries is not None and found.queries[query_id] is not None
        if state == "ERROR" or (state == "PAUSED" and not has_stated_state):
            plan.report_failure(f"query {query_id} has the state {state}; see `EXPLAIN {query_id}`")
    if plan.requires_running:
        plan.failures += [f"{sql_label(name)} has no running query" for name in found.terminated]
    if found.sources:
        _report_connector_failures(plan, connection, "source", found.sources)
    if found.sinks:
        _report_connector_failures(plan, connection, "sink", found.sinks)


def _report_connector_failures(plan: Plan, connection: Connection, kind: str, names: Sequence[str]) -> None:
    """A source or sink also has a problem while it runs, if it cannot reach its database or copy a table."""
    labels = set(map(sql_label, names))
    for row in connection.execute(f"SHOW {kind.upper()}S").dicts():
        name, state = sql_label(row["NAME"]), row["STATE"]
        if name not in labels:
            continue
        is_working = state in _WORKING_STATES or (state == "STARTING" and not plan.requires_running)
        if not is_working:
            plan.report_failure(f"{kind} {name} has the state {state}; see `DESCRIBE {kind.upper()} {name}`")
        elif row["PROBLEM"]:
            plan.report_failure(f"{kind} {name} has a problem: {row['PROBLEM']}")


def _pause(plan: Plan, connection: Connection, planned: Step, current_plan: Callable[[], FolderPlan]) -> None:
    current = current_plan()
    for message, hint, _ in current.problems:
        raise ApplyError(message, help_line=hint)
    for step in current.steps:
        if (step.kind, step.name, step.query_state) == (planned.kind, planned.name, planned.query_state):
            _run(plan, connection, step)


def _run(plan: Plan, connection: Connection, step: Step) -> None:
    with ExitStack() as stack:
        for name, value in step.settings.items():
            connection.execute(f"SET {string_literal(name)} = {string_literal(value)}")
            stack.callback(connection.execute, f"UNSET {string_literal(name)}")
        if (step.action, step.kind, step.query_state) == ("update", "materialized view", None):
            done = threading.Event()
            reporter = threading.Thread(target=_report_backfill, args=(connection, _label(step), done, plan.progress), daemon=True)
            reporter.start()
            stack.callback(reporter.join, _PROGRESS_S)
            stack.callback(done.set)
        statements = step.private_statements or step.statements
        if step.action == "update" and step.kind in _RECREATED_KINDS and isinstance(connection.backend, Remote):
            # The server finishes a request without its client. After a DROP alone, the next run could not keep the owner.
            statements = ["\n".join(statements)]
        for text in statements:
            for warning in connection.backend.execute(text).warnings:
                plan.notes.append(f"{step.kind} {_label(step)}: {warning}")


def _report_backfill(connection: Connection, view: str, done: threading.Event, progress: Progress) -> None:
    while not done.wait(_PROGRESS_S):
        # The statement that waits for the replacement reports any failure.
        with suppress(SqlError):
            for row in connection.execute("SHOW VIEWS").dicts():
                if sql_label(row["NAME"]) == view and row["STATE"].startswith("REPLACEMENT"):
                    progress.show(f"{view}: {row['STATE'].lower()}, {row['BACKFILL_PERCENT']}%")
    progress.clear()
