"""The settings with which a sink connector keeps a *copy* of a relation: a view, a followed table or a whole source."""

from __future__ import annotations

import re
from typing import Final, NamedTuple

# A sink connector keeps a copy if its configuration has this setting.
COPY_ID: Final = "copy.id"
COPY_SOURCE: Final = "copy.source"
COPY_SOURCE_SCHEMA: Final = "copy.source.schema"
COPY_TABLE: Final = "copy.table"
COPY_VIEW: Final = "copy.view"
COPY_NAME: Final = "copy.name"
COPY_SCHEMA: Final = "copy.schema"
COPY_TAKE_OVER: Final = "copy.take.over"


class CopiedView(NamedTuple):
    """The sink reads the `ViewDescription` of the topic, and follows a move to another topic."""

    name: str
    topic: str


class CopiedSource(NamedTuple):
    """The tables of `default_schema` go to the target's default schema. Without a `table`, all are copied, also later ones."""

    topic_prefix: str
    default_schema: str
    # The `collection` and the topic of a `CatalogTable`. The sink follows a rename without a new configuration.
    table: str = ""
    topic: str = ""


def copy_config(
    copy_id: str, relation: CopiedView | CopiedSource, *, name: str = "", schema: str = "", take_over: bool = False
) -> dict[str, str]:
    """The settings to add to those of the connection.

    `copy_id` is random text that marks the sink's tables in the target, and must stay the same for the life of the sink.
    `name` replaces the name of a view or a table in the target, and is a prefix for the tables of a whole source.
    `schema` replaces the target's default schema.
    """
    config = {COPY_ID: copy_id, "tasks.max": "1"}
    if isinstance(relation, CopiedView):
        config |= {COPY_VIEW: relation.name, "topics": relation.topic}
    else:
        config |= {COPY_SOURCE: relation.topic_prefix, COPY_SOURCE_SCHEMA: relation.default_schema}
        if relation.table:
            config |= {COPY_TABLE: relation.table, "topics": relation.topic}
        else:
            config["topics.regex"] = re.escape(f"{relation.topic_prefix}.") + ".*"
    optional = {COPY_NAME: name, COPY_SCHEMA: schema, COPY_TAKE_OVER: "true" if take_over else ""}
    return config | {setting: text for setting, text in optional.items() if text}
