"""Keeps dbt from replacing a table of CREATE TABLE AS with one that lacks the records which retention has deleted since.

Such a table's stored statement has a comment with the state of the topics that its query has read.
"""

from __future__ import annotations

import json
import re
from typing import Final

from odradek.base.sql_labels import unfolded
from odradek.sql.engines.streaming.environment import Environment, Facts, TopicHistory, is_true
from odradek.sql.errors import SqlError
from odradek.sql.faults import ALLOW_SHRINK_SETTING, INCOMPLETE
from odradek.sql.language.catalog.catalog import Catalog
from odradek.sql.language.catalog.model import CREATE_PLAIN_TABLE, Source
from odradek.sql.language.syntax.queries import Query
from odradek.sql.language.syntax.sql_names import sql_name
from odradek.sql.language.syntax.statements import RenameView
from odradek.sql.runtime.ddl.replacing import DBT_BACKUP, describe_loss
from odradek.sql.runtime.ddl.view_sources import ViewSources

_COMMENT: Final = re.compile(re.escape(CREATE_PLAIN_TABLE) + r" /\* computed from (\{[^*]*\}) \*/")


def inputs_comment(query: Query, catalog: Catalog, environment: Environment) -> str:
    """Return the text that follows CREATE_PLAIN_TABLE. Call this before the query reads anything. Raises SqlError."""
    sources = ViewSources(catalog, Facts(environment))
    sources.pin(sources.expand(query))
    declared = [catalog.sources[name] for name in sources.names if name in catalog.sources]
    # A tool rebuilds these on purpose, and their own inputs are checked then.
    rebuilt = {source.topic for source in declared if source.view or source.is_plain_table}
    keyed = {source.topic for source in declared if source.kind == "TABLE"}
    histories = environment.topic_histories(sorted(sources.topics - rebuilt))
    inputs = {topic: [history.id, history.deleted_offsets, topic in keyed] for topic, history in histories.items()}
    return f" /* computed from {json.dumps(inputs)} */" if inputs else ""


def check_table_swap(statement: RenameView, catalog: Catalog, environment: Environment) -> None:
    """Raises SqlError if dbt is about to replace a table whose rows could not be computed again.

    dbt drops the previous version only after its commit, so the rename is the last step that can keep the rows.
    """
    table = catalog.sources.get(statement.name)
    if table is None or not statement.new_name.upper().endswith(DBT_BACKUP) or is_true(environment.settings.get(ALLOW_SHRINK_SETTING)):
        return
    inputs = _inputs(table)
    successor_name = f"{statement.name}__DBT_TMP".upper()
    for successor in catalog.sources.values():
        if successor.name.upper() == successor_name and successor.is_plain_table:
            inputs = {topic: earlier for topic, earlier in inputs.items() if topic in _inputs(successor)}
    existing = [topic for topic in inputs if environment.topic(topic) is not None]
    for topic, now in environment.topic_histories(existing).items():
        earlier, is_table = inputs[topic]
        if loss := describe_loss(earlier, now, is_table=is_table, reader="table"):
            name = unfolded(statement.name)
            error = SqlError(
                f"Rebuilding the table {name} could lose results: the topic {topic} {loss}. It would count only the remaining records.",
                hint="To keep totals beyond retention, make the model a materialized_view. "
                f"To accept the loss once, run DROP TABLE {sql_name(statement.name)}. To always accept it, give the model "
                f'pre_hook="SET LOCAL {ALLOW_SHRINK_SETTING} = true".',
            )
            error.sqlstate = INCOMPLETE
            raise error


def _inputs(table: Source) -> dict[str, tuple[TopicHistory, bool]]:
    """By topic: its state when the table was filled, and whether the query read only the latest record of each key."""
    found = _COMMENT.match(table.statement)
    if found is None:
        return {}
    stored = json.loads(found[1])
    return {topic: (TopicHistory(topic_id, deleted, False), is_table) for topic, (topic_id, deleted, is_table) in stored.items()}
