"""ALTER STREAM, TABLE or TOPIC with SKIP UNREADABLE RECORDS or ON_ERROR."""

from __future__ import annotations

from dataclasses import replace

from odradek.sql.engines.streaming.environment import HAS_SKIPS, Facts
from odradek.sql.engines.streaming.properties import WithClause
from odradek.sql.errors import LimitExceeded, NotSupported, SqlError
from odradek.sql.language.catalog.catalog import Catalog
from odradek.sql.language.catalog.skips import RANGES_MAX, RecordRange, Skips, merged, short_topic_id
from odradek.sql.language.syntax.statements import AlterSkips
from odradek.sql.runtime.ddl.command import Command, command_id, shown_name


def alter_skips(statement: AlterSkips, catalog: Catalog, facts: Facts) -> Command:
    facts.recorded[HAS_SKIPS] = True
    skips_all = WithClause(statement.properties, frozenset({"ON_ERROR"})).skips_errors()
    if not statement.records and skips_all is None:
        raise SqlError("ON_ERROR must be 'SKIP' or 'FAIL'.", statement.position)
    if statement.kind == "TOPIC":
        name = statement.name
        skips = _with_records(catalog.topic_skips.get(name, Skips()), name, statement, facts)
        if skips_all is not None:
            skips = replace(skips, covers_topic=skips_all)
        catalog = replace(catalog, topic_skips={**catalog.topic_skips, name: skips})
    else:
        source = catalog.source(statement.name, statement.position)
        if source.skip_subject is None:
            hint = "Its rows must equal those of its query. Skip the record in the view's input."
            raise NotSupported(f"The records of a {source.noun} cannot be skipped.", statement.position, hint)
        if skips_all is None:
            source = replace(source, skipped=_with_records(source.skipped, source.topic, statement, facts))
        else:
            source = replace(source, skips_errors=skips_all)
        name, catalog = shown_name(source.name, facts.dialect), catalog.with_source(source)
    outcome = {None: "skip these records if they cannot be read", True: "skip unreadable records", False: "fail on new unreadable records"}
    return Command(catalog, command_id(statement.kind, statement.name, "alter"), f"Reads of {name} now {outcome[skips_all]}.")


def _with_records(skips: Skips, topic: str, statement: AlterSkips, facts: Facts) -> Skips:
    facts.existing_topic(topic)
    skips = skips.of_topic(short_topic_id(facts.topic_ids([topic]).get(topic)))
    added = [RecordRange(*records) for records in statement.records]
    if added and not facts.is_replay:
        ends = facts.end_offsets(topic)
        for records in added:
            if records.last >= ends.get(records.partition, 0):
                message = f"The topic {topic} has no record at partition {records.partition}, offset {records.last}."
                raise SqlError(message, statement.position, "To skip future unreadable records too, use SET (ON_ERROR = 'SKIP').")
    ranges = merged([*skips.ranges, *added])
    if len(ranges) > RANGES_MAX:
        hint = "Join them with OFFSET first TO last, which keeps the readable records in between, or use SET (ON_ERROR = 'SKIP')."
        raise LimitExceeded(f"{statement.name} would skip more than {RANGES_MAX:,} ranges of offsets.", statement.position, hint)
    return replace(skips, ranges=ranges)
