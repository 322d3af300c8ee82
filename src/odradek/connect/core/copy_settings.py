"""The settings of a sink that keeps a copy. `odradek.changes.copy_config` writes them."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final

from odradek.changes import copy_config
from odradek.connect.plugin.settings import definitions_of, problems_of, setting, settings_from

# A relational target stores the states of its copies in this table.
STATE_TABLE: Final = "odradek_sink_state"
_FIXED: Final = {"tasks.max": "1", "transforms": "", "errors.tolerance": "none", "errors.deadletterqueue.topic.name": ""}


@dataclass(frozen=True, kw_only=True)
class CopySettings:
    id: str = setting("Marks the sink's tables in the target.", name=copy_config.COPY_ID)
    source: str = setting("The topic prefix of the source.", name=copy_config.COPY_SOURCE, default="")
    source_schema: str = setting("The source's default schema.", name=copy_config.COPY_SOURCE_SCHEMA, default="", is_verbatim=True)
    table: str = setting("The only table to copy, as SCHEMA.TABLE.", name=copy_config.COPY_TABLE, default="", is_verbatim=True)
    view: str = setting("The name of the view whose topic is in `topics`.", name=copy_config.COPY_VIEW, default="", is_verbatim=True)
    topics: tuple[str, ...] = setting("The topic of the view or the table.", default=())
    name: str = setting("The name of the copy, or a prefix for a whole source.", name=copy_config.COPY_NAME, default="", is_verbatim=True)
    schema: str = setting("Replaces the target's default schema.", name=copy_config.COPY_SCHEMA, default="", is_verbatim=True)
    takes_over: bool = setting("Whether to use existing tables, and replace their rows.", name=copy_config.COPY_TAKE_OVER, default=False)


def copy_problems(config: Mapping[str, str]) -> dict[str, str]:
    """The validation errors of a sink that keeps a copy, by setting name."""
    if problems := problems_of(definitions_of(CopySettings), config):
        return problems
    settings = settings_from(CopySettings, config)
    if bool(settings.source) == bool(settings.view):
        problems[copy_config.COPY_ID] = f"a copy needs either {copy_config.COPY_SOURCE} or {copy_config.COPY_VIEW}"
    if settings.view and (settings.table or len(settings.topics) != 1):
        problems[copy_config.COPY_VIEW] = f"the copy of a view needs its only topic in topics, and no {copy_config.COPY_TABLE}"
    for name, allowed in _FIXED.items():
        if config.get(name, allowed).strip().lower() != allowed:
            problems[name] = f"{name} does not apply to a sink that keeps a copy, whose only task writes each row as it is"
    return problems
