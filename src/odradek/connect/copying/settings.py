"""The settings of a sink that keeps a copy. `odradek.changes.copy_config` writes them."""

from __future__ import annotations

from dataclasses import dataclass

from odradek.changes import copy_config
from odradek.connect.plugin.settings import setting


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
