"""Keeps SQL statements and dry runs away from Connect's config topic.

Their results cannot be redacted, because a function or a transformation can reshape a secret. The topic can have any name, so it is
recognized by its first records. If it has none, or the user may not read them, only its name is left to go by.
"""

from __future__ import annotations

import asyncio
import re
from collections.abc import Collection
from contextlib import aclosing
from itertools import islice
from typing import Final

from odradek.base.error_codes import ErrorCode
from odradek.client import BrokerError
from odradek.console.cluster.access import Access
from odradek.console.errors import Failure
from odradek.console.http.fields import Fields
from odradek.console.records.reading import TopicReader
from odradek.console.records.search import parse_search
from odradek.console.redaction import is_config_record

INSPECTED_MAX: Final = 1_000
_USUAL_NAME: Final = re.compile(r"(?:connect|mm2).*config", re.IGNORECASE)


async def reject_config_topics(access: Access, names: Collection[str]) -> None:
    """Raise Failure if one of these topics is a config topic. Names match in any case, as in SQL."""
    if not names:
        return
    wanted = {name.upper() for name in names}
    topics = {name: one for name, one in (await access.admin.describe_topics(None)).topics.items() if name.upper() in wanted}
    # Connect requires its config topic to have one partition.
    found = [name for name, topic in topics.items() if len(topic.partitions) == 1 and await _is_config_topic(access, name)]
    found += [name for name in names if _USUAL_NAME.search(name) and name.upper() not in map(str.upper, topics)]
    if found:
        detail = "It can contain passwords, which the console cannot hide in this result. The topic's Records page shows it without them."
        raise Failure(f"{min(found)} is a Connect config topic", detail, status=403)


async def _is_config_topic(access: Access, topic: str) -> bool:
    reader = TopicReader(access, topic, [0], parse_search(Fields([("start", "oldest"), ("view", "text")])))
    try:
        window = (await reader.ranges(await reader.ends()))[0]
        async with aclosing(reader.fetches(0, window)) as fetches:
            async for read in fetches:
                if records := await asyncio.to_thread(list, islice(read.records(), INSPECTED_MAX)):
                    return any(is_config_record(one.key, one.value) for one in records)
    except BrokerError as error:
        if error.code != ErrorCode.TOPIC_AUTHORIZATION_FAILED:
            raise
    return _USUAL_NAME.search(topic) is not None
