"""The topic that a command is about to write to: whoever has mistyped its name, or has no broker, hears of it first."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING, Final

from odradek.base.error_codes import ErrorCode
from odradek.cli.problems import CommandFailed
from odradek.client.errors import DeadlinePassed, Refused
from odradek.config.client.producer_settings import MAX_BLOCK_MS

if TYPE_CHECKING:
    from odradek.client.producer.producer import Producer

# A topic that is not there yet may be made by the first question about it; longer than this it takes no cluster.
TOPIC_WAIT_S: Final = 10.0


async def find_topic(producer: Producer, topic: str, settings: Mapping[str, str]) -> int:
    """How many partitions the topic has. `settings` are those of the producer: they may say how long to wait.

    Raises:
        CommandFailed: there is no such topic, and the cluster makes none.
        ClientError: no broker is reached, or the cluster refuses the topic.
    """
    given_ms = settings.get(MAX_BLOCK_MS.name)
    try:
        return await producer.partitions(topic, timeout_s=TOPIC_WAIT_S if given_ms is None else int(given_ms) / 1_000)
    except DeadlinePassed as error:
        refusal = error.__cause__
        if isinstance(refusal, Refused) and refusal.code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
            what = f"there is no topic {topic}, and the cluster makes none by itself   [{refusal.name} {refusal.code}]"
            raise CommandFailed(what, help_line=f"odradek topic create {topic}") from error
        raise
