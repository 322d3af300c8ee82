"""Warns a consumer's user of a subscribed topic that does not exist, because its name may be misspelled."""

from __future__ import annotations

import logging
from collections.abc import Iterable
from typing import final

from odradek.base.error_codes import ErrorCode
from odradek.client.connection.topic_leaders import TopicLeaders

log = logging.getLogger("odradek.client")


@final
class MissingTopics:
    """Warns once for each period in which a topic is missing."""

    def __init__(self) -> None:
        self._reported: set[str] = set()

    def warn(self, subscribed: Iterable[str], leaders: TopicLeaders) -> None:
        missing = {name for name in subscribed if leaders.error_of(name) == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION}
        for name in sorted(missing - self._reported):
            log.warning("the topic %s does not exist; the consumer waits for it to be created", name)
        self._reported = missing
