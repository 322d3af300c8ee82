"""The database sources of a folder. Their passwords are compared with their connectors, and their tables exist only after they run."""

from __future__ import annotations

from dataclasses import replace
from typing import NamedTuple

from odradek.sql.errors import SqlError
from odradek.sql.language.syntax.formatting import format_statement
from odradek.sql.language.syntax.source_statement import with_properties
from odradek.sql.language.syntax.statements import CreateDatabaseSource
from odradek.sql.runtime.databases.database_sources import check_topics_unused
from odradek.sql.runtime.databases.source_connector import SourceConnector, changes_password
from odradek.sql.serving.folders.messages import Step
from odradek.sql.serving.folders.trial import Trial


class SourcePlan(NamedTuple):
    """`step` is None if the source is unchanged. `new_tables` has the upper-case names of the tables that the step adds."""

    step: Step | None
    new_tables: set[str]


def plan_source(statement: CreateDatabaseSource, settings: dict[str, str], trial: Trial) -> SourcePlan:
    """Run the statement in the trial, and check its database. Raises SqlError."""
    if "CHECK_ONLY" in statement.properties:
        raise SqlError("A source in a folder cannot have CHECK_ONLY.", hint="Remove it. The plan checks the database.")
    existing = trial.visible.catalog.databases.get(statement.name)
    revealed = sorted(set(existing.scope.excluded_columns) - set(statement.scope.excluded_columns)) if existing else []
    # A folder states the whole source.
    clears_exclusions = bool(revealed) and not statement.scope.excluded_columns
    statement = replace(statement, or_replace=existing is not None, clears_exclusions=clears_exclusions)
    command = trial.run(statement, settings)
    database = trial.state.catalog.databases[statement.name]
    connector = SourceConnector(database, trial.settings(settings), trial.permissions)
    current = None if existing is None else trial.wait(connector.config())
    config = connector.wanted_config(statement, current)
    if command is not None and command.warning is not None and config == current:
        return SourcePlan(None, set())

    step = Step("create" if existing is None else "update", "source", statement.name, settings, [format_statement(statement)])
    step.costs += trial.reader_costs()
    if revealed:
        step.costs.append(f"no longer excludes {', '.join(map('.'.join, revealed))}")
    if statement.password is not None or statement.key_password is not None:
        with_passwords = with_properties(statement, PASSWORD=statement.password, SSL_PASSWORD=statement.key_password)
        step.private_statements = [format_statement(with_passwords)]
    if existing is None:
        trial.wait(check_topics_unused(trial.services, database))
    if config == current:
        return SourcePlan(step, set())
    collections = trial.wait(connector.check(config, current)).tables
    names = {database.table_name(*collection.split(".", 1)).upper() for collection in collections if collection not in database.tables}
    if changes_password(current, config):
        step.costs.append("restarts its connector with another password")
    if names:
        step.costs.append(f"takes a snapshot of {len(names):,} table{'s' * (len(names) != 1)}")
    return SourcePlan(step, names)


def note_deletion(step: Step, trial: Trial) -> None:
    """Call this before the trial drops the source."""
    database = trial.state.catalog.databases[step.name]
    count = trial.record_count(database.table_topics)
    slot = " and replication slot" if database.slot else ""
    step.costs.append(f"deletes its connector{slot}, and its topics with up to {count:,} records")
    step.loses_records = count > 0
    trial.topics.update(dict.fromkeys(database.topics))
