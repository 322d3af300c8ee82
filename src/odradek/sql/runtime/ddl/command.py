"""The result of planning a statement that changes the catalog."""

from __future__ import annotations

import re
from dataclasses import dataclass, field
from typing import Any, NamedTuple

from odradek.base.sql_labels import unfolded
from odradek.sql.language.catalog.catalog import Catalog, PersistentQuery
from odradek.sql.language.catalog.model import Source
from odradek.sql.language.dialect import Dialect
from odradek.sql.language.formats.codecs import Formats


class NewTopic(NamedTuple):
    """`replicas` is None for the broker's default."""

    name: str
    partitions: int
    replicas: int | None
    settings: dict[str, str]


@dataclass(frozen=True)
class Command:
    """The new catalog, and the side effects that the caller performs."""

    catalog: Catalog
    command_id: str
    message: str
    # Set if IF [NOT] EXISTS made the statement do nothing.
    warning: str | None = None
    create_topic: NewTopic | None = None
    # The topics to delete, each with its registry subjects.
    delete_topics: dict[str, tuple[str, ...]] = field(default_factory=dict)
    start: PersistentQuery | None = None
    # The ids of the queries to stop. A replaced query is stopped and then started with the same id.
    stop: tuple[str, ...] = ()
    # What planning read from the environment. Pass it to `plan_command` to replay the statement.
    facts: dict[str, Any] = field(default_factory=dict)
    created: Source | None = None
    # What the user should know about a statement that took effect.
    notices: tuple[str, ...] = ()
    # The old and the new name of a view.
    renamed: tuple[str, str] | None = None
    # The view that gets an index.
    indexed: str | None = None

    def register_schemas(self, formats: Formats, dry_run: bool = False) -> None:
        """Register the schemas of a new source. Declaring an existing topic never adds a version to its subjects."""
        # Only the connector knows the schema of its change events.
        if (source := self.created) is None or source.value_format.is_debezium:
            return
        values = source.view.columns if source.view else source.schema.values
        for spec, columns, is_key in ((source.key_format, source.schema.keys, True), (source.value_format, values, False)):
            if spec.uses_registry and columns:
                formats.register(spec, columns, source.topic, is_key, dry_run=dry_run, if_absent=not source.is_derived)


def command_id(kind: str, name: str, action: str) -> str:
    return f"{kind.lower()}/`{name}`/{action}"


def shown_name(name: str, dialect: Dialect) -> str:
    """A stored name in the report of a statement. The standard dialect shows `UNITS` as `units`, as its catalog does."""
    return unfolded(name) if dialect.is_standard else name


def id_part(name: str) -> str:
    """A query id is part of topic names, so it can contain only their characters."""
    return re.sub(r"[^A-Z0-9._-]", "_", name.upper())
