"""Recognizes the topics that the brokers and the services keep for themselves, which lists hide by default."""

from __future__ import annotations

import re
from collections.abc import Container
from typing import Final

from odradek.base.streams_topics import STREAMS_TOPIC_SUFFIX

_PLATFORM_NAME: Final = re.compile(
    r"""_.*
    | (.*[-._])?connect[-._](cluster-)?(configs?|offsets?|status|statuses)
    | mm2-.*\.internal | .*\.checkpoints\.internal
    | .*ksql_processing_log""",
    re.VERBOSE,
)
_STATE_SUFFIX: Final = re.compile(f"{STREAMS_TOPIC_SUFFIX}$", re.IGNORECASE)


def is_platform_topic(name: str, group_ids: Container[str]) -> bool:
    """A name such as `price-changelog` can be a user's, so it must also start with the ID of an existing group."""
    if _PLATFORM_NAME.fullmatch(name):
        return True
    return has_state_suffix(name) and any(name[: dash.start()] in group_ids for dash in re.finditer("-", name))


def has_state_suffix(name: str) -> bool:
    """Whether the name ends like that of a changelog or a repartition topic of Streams."""
    return _STATE_SUFFIX.search(name) is not None
