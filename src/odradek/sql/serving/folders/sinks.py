"""The sinks of a folder. Their secrets are compared with their connectors, and a target can be checked only if the relation exists."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from typing import Final

from odradek.base.sql_labels import sql_label
from odradek.changes.sink_config import OMITTED_PATH, SECRET_NAMES
from odradek.sql.errors import SqlError
from odradek.sql.language.catalog.sinks import Sink
from odradek.sql.language.syntax.formatting import format_statement
from odradek.sql.language.syntax.statements import CreateSink
from odradek.sql.runtime.ddl.sink_options import stored_sink, target_of
from odradek.sql.runtime.server.view_descriptions import publish_description
from odradek.sql.runtime.sinks.sink_connector import SinkConnector, wanted_config
from odradek.sql.serving.folders.messages import Step
from odradek.sql.serving.folders.trial import Trial
from odradek.web.access.caller import principal_of

UNCHECKED: Final = "its target is checked only when it runs, because its relation does not exist yet"


def sink_step(statement: CreateSink, settings: dict[str, str], *, is_new: bool) -> Step:
    """Raises SqlError."""
    if "CHECK_ONLY" in statement.properties:
        raise SqlError("A sink in a folder cannot have CHECK_ONLY.", hint="Remove it. The plan checks the target.")
    statement = replace(statement, or_replace=not is_new)
    step = Step("create" if is_new else "update", "sink", statement.name, settings, [format_statement(stored_sink(statement))])
    if target_of(statement).secrets:
        step.private_statements = [format_statement(statement)]
    if is_new and "TAKE_OVER" in stored_sink(statement).properties:
        step.costs.append("overwrites the tables that its target already has, and deletes their other rows")
        step.loses_records = True
    return step


def plan_sink(statement: CreateSink, settings: dict[str, str], trial: Trial) -> Step | None:
    """Run the statement in the trial, and check its target. Return None if the sink is unchanged. Raises SqlError."""
    is_new = statement.name not in trial.visible.catalog.sinks
    step, before = sink_step(statement, settings, is_new=is_new), trial.state
    statement = replace(statement, or_replace=not is_new)
    command = trial.run(statement, settings)
    sink = trial.state.catalog.sinks[statement.name]
    connector = SinkConnector(sink, trial.settings(settings), trial.permissions)
    current = None if is_new else trial.wait(connector.config())
    config = wanted_config(statement, before.catalog, trial.state.catalog, current)
    if command is not None and command.warning is not None and config == current:
        return None

    owner = None if current is not None else principal_of(trial.state.sink_owners[sink.name])
    step.owner = owner if is_new else None
    if current is None:
        step.costs.append(f"copies all rows of {sql_label(sink.relation)} to {sink.url}")
    elif config != current:
        step.costs.append("restarts its connector, which continues where it was")
    if not _has_real_relation(sink, trial):
        step.costs.append(UNCHECKED)
    elif config != current and (trial.folder.checks_owner_acls or owner is None):
        if sink.kind == "view":
            trial.wait(publish_description(trial.services, sink.relation))
        target = trial.wait(connector.check(config, owner)).target
        # Only now can the trial know whether the sink would feed its source.
        trial.state = before
        trial.run(statement, settings, target)
    return step


def export_notes(name: str, trial: Trial) -> Iterator[str]:
    """What the sink's statement does not reproduce elsewhere."""
    sink = trial.state.catalog.sinks[name]
    label = sql_label(name)
    if OMITTED_PATH in sink.url:
        yield f"the sink {label} is exported without the path of its URL; to create it elsewhere, add the path, such as with a variable"
    elif sink.options.keys().isdisjoint(SECRET_NAMES):
        yield (
            f"the sink {label} is exported without secrets; if its target needs one elsewhere, add WITH (PASSWORD = '...') "
            "with a variable, or with a reference such as ${env:NAME} if the Connect worker has that config provider"
        )
    if sink.kind == "view" and sink.relation != sink.first_relation and sink.table_name is None:
        former = sql_label(sink.first_relation)
        yield f"the view of the sink {label} was named {former}, like its copy; elsewhere the copy will have the new name"
    if sink.problem is not None:
        yield f"the sink {label} cannot be created elsewhere, because {sink.problem}"


def _has_real_relation(sink: Sink, trial: Trial) -> bool:
    real, planned = trial.services.state.catalog, trial.state.catalog
    if sink.kind == "source":
        return sink.relation in real.databases and real.databases[sink.relation].id == planned.databases[sink.relation].id
    topic = planned.sources[sink.relation].topic
    return sink.relation in real.sources and real.sources[sink.relation].topic == topic and topic not in trial.topics
