"""Recognizes the connector that CREATE SINK or CREATE SOURCE has created, without a SQL server.

Its name repeats a part of its configuration. Only the SQL server knows whether the sink or source still exists.
"""

from __future__ import annotations

import re
from collections.abc import Mapping

from odradek.changes.copy_config import COPY_ID


def sql_noun(connector: str, config: Mapping[str, str]) -> str | None:
    """Return "sink" or "source", or None for any other connector."""
    if COPY_ID in config and connector.endswith(f"-sink-{config[COPY_ID]}"):
        return "sink"
    source = re.fullmatch(r"(.+)-source-[0-9a-f]{8}", connector)
    if source is not None and source[1] == config.get("topic.prefix"):
        return "source"
    return None


def sql_deletion_warning(connector: str, config: Mapping[str, str]) -> str:
    """What deleting a connector does to its SQL sink or source. It is empty for any other connector."""
    noun = sql_noun(connector, config)
    if noun is None:
        return ""
    keyword = noun.upper()
    consequence = f"Without its connector, the {noun} is incomplete and copies nothing"
    return f"{connector} was created for a SQL {noun}. {consequence}. SHOW {keyword}S EXTENDED names it, and DROP {keyword} deletes both"
