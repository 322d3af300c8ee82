"""Checks the topic before a command produces to it, so that a mistyped name or an unreachable broker is reported first."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING, Final

from odradek.base.error_codes import ErrorCode
from odradek.cli.problems import CommandFailed
from odradek.client.errors import BrokerError, OperationTimedOut
from odradek.config.client.producer_settings import MAX_BLOCK_MS

if TYPE_CHECKING:
    from odradek.client.producer.producer import Producer

# The first metadata request may auto-create the topic. This is long enough for any cluster to do so.
TOPIC_WAIT_S: Final = 10.0


async def find_topic(producer: Producer, topic: str, settings: Mapping[str, str]) -> int:
    """Return the topic's partition count. `max.block.ms` in the producer's `settings` overrides the default wait.

    Raises:
        CommandFailed: the topic does not exist, and the cluster does not auto-create it.
        ClientError: no broker is reachable, or the cluster rejects the topic.
    """
    given_ms = settings.get(MAX_BLOCK_MS.name)
    try:
        return await producer.partitions(topic, timeout_s=TOPIC_WAIT_S if given_ms is None else int(given_ms) / 1_000)
    except OperationTimedOut as error:
        refusal = error.__cause__
        if isinstance(refusal, BrokerError) and refusal.code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
            what = f"topic {topic} does not exist, and automatic topic creation is disabled   [{refusal.name} {refusal.code}]"
            raise CommandFailed(what, help_line=f"odradek topic create {topic}") from error
        raise
