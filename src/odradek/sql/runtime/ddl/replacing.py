"""The rules for replacing a materialized view. It keeps its topic if the new query suits that topic's records and readers."""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from typing import Final

from odradek.sql.engines.streaming.environment import Environment, TopicHistory
from odradek.sql.engines.streaming.properties import WithClause
from odradek.sql.engines.views.plan import ROW_ID
from odradek.sql.errors import SqlError
from odradek.sql.language.catalog.catalog import Catalog, PersistentQuery
from odradek.sql.language.catalog.model import Source
from odradek.sql.language.dialect import Dialect
from odradek.sql.language.expressions.coercion import common_type
from odradek.sql.language.formats.spec import PRECISIONS, FormatSpec
from odradek.sql.language.syntax.formatting import quoted_if_needed
from odradek.sql.language.syntax.statements import DropSource
from odradek.sql.language.types.schema import Column
from odradek.sql.language.types.sql_types import BIGINT, INTEGER, is_number
from odradek.sql.runtime.ddl.command import Command
from odradek.sql.runtime.ddl.deleted_records import DeletedRecords
from odradek.sql.runtime.ddl.view_inputs import read_steps
from odradek.sql.runtime.ddl.view_query import ViewQueryPlan, view_plan_of

DBT_BACKUP: Final = "__DBT_BACKUP"
_NEW_TOPIC_HINT: Final = "Set KAFKA_TOPIC to a new topic, to which the view then moves."


def topic_conflict(old: Source, new: Source, partitions: int, *, follows_input_types: bool) -> str | None:
    """Describe the change for which the records and the readers of the view's topic are unsuitable, if there is one.

    A view whose input types have changed may change its own, because a cast to the old type could lose values.
    """
    if new.schema.keys != old.schema.keys and not (follows_input_types and _may_retype_key(old, new, partitions)):
        return f"the key of {old.name} from {_key(old.schema.keys)} to {_key(new.schema.keys)}"
    old_fields, new_fields = ([column.standard_name for column in source.schema.keys] for source in (old, new))
    if old.key_format.has_standard_encoding and old_fields != new_fields:
        return f"the key's fields from ({', '.join(old_fields)}) to ({', '.join(new_fields)})"
    for before in () if follows_input_types else old.visible_columns:
        if (after := new.schema.column(before.name)) is not None and not _is_compatible(before, after, old.value_format.name):
            return f"the type of {before.name} from {before.type} to {after.type}"
    return None


def inherited_sink(old: Source, new: Source, clause: WithClause) -> Source:
    """Give the new definition the topic and the formats of the old one. Raises SqlError if the statement has other formats."""
    key_format, value_format = old.key_format.name, old.value_format.name
    for name, value in (("KEY_FORMAT", key_format), ("VALUE_FORMAT", value_format), ("FORMAT", key_format), ("FORMAT", value_format)):
        if (clause.text(name) or value).upper() != value:
            raise clause.error(name, f"A replacement cannot change {name}, which is '{value}', in the same topic.", _NEW_TOPIC_HINT)
    if states_standard_encoding(clause) not in (None, old.value_format.has_standard_encoding):
        message = f"A replacement cannot change ENCODING, which is '{encoding_name(old)}', in the same topic."
        raise clause.error("ENCODING", message, _NEW_TOPIC_HINT)
    key_spec = old.key_format if new.schema.keys == old.schema.keys else _with_precisions(old.key_format, new.key_format)
    return replace(new, topic=old.topic, key_format=key_spec, value_format=_with_precisions(old.value_format, new.value_format))


def _with_precisions(old: FormatSpec, new: FormatSpec) -> FormatSpec:
    if PRECISIONS not in old.properties:
        return old
    return replace(old, properties={**old.properties, PRECISIONS: json.dumps(new.precisions)})


def states_standard_encoding(clause: WithClause) -> bool | None:
    """None if the statement has no ENCODING."""
    stated = clause.choice("ENCODING", ("STANDARD", "KSQLDB"))
    return None if stated is None else stated == "STANDARD"


def encoding_name(view: Source) -> str:
    return "STANDARD" if view.value_format.has_standard_encoding else "KSQLDB"


def _may_retype_key(old: Source, new: Source, partitions: int) -> bool:
    """A key with other bytes is deleted and then written again. Readers see that order only within one partition."""
    if [column.name for column in old.schema.keys] != [column.name for column in new.schema.keys]:
        return False
    changes = {(before.type, after.type) for before, after in zip(old.schema.keys, new.schema.keys, strict=True) if before != after}
    keeps_bytes = old.key_format.name == "JSON" and changes == {(INTEGER, BIGINT)}
    return keeps_bytes or partitions == 1


def retyping_notices(replacement: ViewQueryPlan, catalog: Catalog) -> Iterator[str]:
    """Tell the user that the view moves to another topic, or which of its columns follow the types of its inputs."""
    new, old_topic = replacement.sink, catalog.source(replacement.sink.name).topic
    if new.topic != old_topic:
        yield (
            f"At the switch, the view moves from the topic {old_topic} to {new.topic}. Queries, other views and the sinks of "
            f"CREATE SINK follow it, but consumers and other connectors have to be moved. {old_topic} keeps its last rows until you "
            "delete it or drop the view."
        )
        if catalog.readers(new.name):
            yield "A view that takes its key from it may move too. If that has a KAFKA_TOPIC, replace it after the switch."
        return
    if not replacement.follows_input_types:
        return
    changes = []
    for before in catalog.source(new.name).visible_columns:
        after = new.schema.column(before.name)
        if after is not None and after.type != before.type:
            changes.append(f"{before.name} from {before.type} to {after.type}")
    if not changes:
        return
    yield f"The view follows the new types of its inputs, and changes {', '.join(changes)}. The readers of its topic must accept that."
    if catalog.readers(new.name):
        yield "The materialized views that read those columns are planned again after the switch."


def switched(catalog: Catalog, replacement: PersistentQuery) -> Catalog:
    """Return the catalog in which a replacement has become its view's query. The caller removes the old query."""
    sink = view_plan_of(replacement).sink
    old = catalog.sources[sink.name]
    sink = replace(sink, other_topics=(old.other_topics | {old.topic}) - {sink.topic})
    catalog = replace(catalog, parents={**catalog.parents, sink.name: replacement.parents})
    return catalog.with_source(sink).with_query(replace(replacement, kind="VIEW"))


def _key(columns: Sequence[Column]) -> str:
    return "none" if columns[0].name == ROW_ID else f"({', '.join(f'{one.name} {one.type}' for one in columns)})"


def _is_compatible(old: Column, new: Column, value_format: str) -> bool:
    """A reader with the old Avro schema would fail on the whole record if a number were wider."""
    is_wider = is_number(new.type) and common_type(old.type, new.type) == new.type
    return new.type == old.type or (is_wider and value_format == "JSON")


def check_input(query: PersistentQuery, catalog: Catalog, current: Mapping[str, TopicHistory], deleted: DeletedRecords) -> None:
    """Raises SqlError if the view, or a view that feeds it, has read records that its replacement needs and cannot read any more."""
    plan = view_plan_of(query)
    for running in () if plan.is_forced else feeding_views(plan.sink.name, catalog):
        earlier = view_plan_of(running)
        for step in (step for step in read_steps(earlier.view) if step.source.topic in current):
            topic, is_table = step.source.topic, step.source.key is not None
            before, now = earlier.histories.get(topic), current[topic]
            loss = describe_loss(before, now, is_table=is_table)
            if loss and before is not None and deleted.are_ignored(plan.view, running, step, now.deleted_offsets):
                loss = describe_loss(before, now._replace(deleted_offsets=before.deleted_offsets), is_table=is_table)
            if loss:
                message = f"Replacing {plan.sink.name} could lose results: the topic {topic} {loss}."
                raise SqlError(message, hint="To compute the view from the remaining records, add WITH (FORCE = TRUE) before AS.")


def check_rebuildable(statement: DropSource, before: Catalog, command: Command, environment: Environment) -> None:
    """Raises SqlError if a DROP would delete, as a side effect, a materialized view whose results could not be computed again.

    Tools create such a view again without a word. dbt also drops each model's previous version, which it has renamed.
    """
    is_dbt_backup = statement.name.upper().endswith(DBT_BACKUP)
    if not (is_dbt_backup or Dialect.of(environment.settings).is_standard):
        return
    for query in (before.queries[query_id] for query_id in command.stop):
        if query.kind != "VIEW" or (query.sink == statement.name and not is_dbt_backup):
            continue
        plan = view_plan_of(query)
        if plan.database is not None:
            continue
        steps = [step for step in read_steps(plan.view) if step.source.topic not in command.delete_topics]
        current = environment.topic_histories({step.source.topic for step in steps})
        for step in steps:
            topic = step.source.topic
            if topic in current and (
                loss := describe_loss(plan.histories.get(topic), current[topic], is_table=step.source.key is not None)
            ):
                view = plan.sink.name
                if query.sink == statement.name:
                    view = view[: -len(DBT_BACKUP)]
                raise SqlError(
                    f"Dropping {statement.name} would lose results of the materialized view {view}: the topic {topic} {loss}. "
                    "A new view would count only the records that retention has not deleted.",
                    hint=f"To accept that, run DROP MATERIALIZED VIEW {quoted_if_needed(view)} first. "
                    "To keep the view in dbt, make the models that it reads ephemeral, and run it without --full-refresh.",
                )


def describe_loss(before: TopicHistory | None, now: TopicHistory, *, is_table: bool, reader: str = "view") -> str | None:
    """A view of an earlier release has no `before`, and may have read every offset."""
    if before is not None and before.id != now.id:
        return f"was recreated after the {reader} had started"
    if (deleted := now.deleted_offsets - (before.deleted_offsets if before else 0)) > 0:
        return f"no longer has {deleted:,} of the offsets that the {reader} has read"
    return f"is compacted, but the {reader} has read each of its records as a row" if now.is_compacted and not is_table else None


def feeding_views(view: str, catalog: Catalog) -> Iterator[PersistentQuery]:
    names = [view]
    for name in names:
        # A circuit view has nothing that its tables lack.
        if (query := catalog.materializing(name)) is not None and isinstance(query.plan, ViewQueryPlan) and query.plan.database is None:
            yield query
            names += [one for one in query.sources if one not in names]
