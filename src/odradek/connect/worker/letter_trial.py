"""Retries dead letter queue (DLQ) records one by one through a dedicated connector instance, and serves as that instance's context."""

from __future__ import annotations

import asyncio
from collections.abc import Collection, Mapping, Sequence
from functools import partial
from typing import Any, Final, NamedTuple, final

from odradek.base.errors import SettingError
from odradek.base.identifiers import ZERO_UUID, TopicPartition, Uuid
from odradek.client.consumer.core.fetched_part import ConsumerRecord
from odradek.connect.core.configs import Config
from odradek.connect.core.isolation import calls_in_process
from odradek.connect.core.letters import Letter
from odradek.connect.data.record import ConnectRecord
from odradek.connect.launching.task_process import call_in_process
from odradek.connect.plugin.connector import SinkConnector
from odradek.connect.plugin.errors import ConnectError, RetriableError
from odradek.connect.plugin.settings import settings_from
from odradek.connect.tasks.conversion import UNKNOWN_POSITION, SinkIntake, intake_of
from odradek.connect.worker.isolated import isolated

TRIAL_S: Final = 80.0
ATTEMPTS: Final = 5
RETRY_S: Final = 1.0
RETRY_S_MAX: Final = 10.0
# No further record is started after this time. The caller must request the remaining ones again.
BEGINNING_S: Final = 30.0


class Outcome(NamedTuple):
    """`failed` maps record IDs to their errors. If the whole retry has failed with `error`, the `unclear` records may have been written."""

    failed: Mapping[str, str]
    untried: Sequence[str] = ()
    error: str | None = None
    unclear: Collection[str] = ()


async def retried(
    connector: type[SinkConnector[Any]], config: Config, worker: Config, letters: Sequence[Letter], topic_ids: Mapping[str, list[str]]
) -> Outcome:
    """`topic_ids` is the result of `read_topic_ids`."""
    call = partial(_retried_in_thread, connector, config, worker, letters, topic_ids)
    try:
        return await (call_in_process(call, TRIAL_S + RETRY_S_MAX) if calls_in_process(connector, config, worker) else call())
    except ConnectError as error:
        return Outcome({}, error=str(error), unclear={one.id for one in letters})


async def _retried_in_thread(
    connector: type[SinkConnector[Any]], config: Config, worker: Config, letters: Sequence[Letter], topic_ids: Mapping[str, list[str]]
) -> Outcome:
    trial = LetterTrial(config, letters, topic_ids)
    try:
        await isolated(lambda: trial.run(connector, intake_of(config, worker)), TRIAL_S, trial.connector)
    except Exception as error:  # any connector error
        return Outcome({}, error=f"{type(error).__name__}: {error}", unclear=trial.give_up())
    return Outcome({one: f"{type(error).__name__}: {error}" for one, error in trial.failed.items()}, trial.untried)


@final
class LetterTrial:
    """`failed` holds the records that failed again, and `untried` those for which there was no time."""

    def __init__(self, config: Config, letters: Sequence[Letter], topic_ids: Mapping[str, list[str]]) -> None:
        self.connector = config["name"]
        self.task = 0
        self.config = config
        self.is_dlq_retry = self.tries_letters = True  # the second name is the former one
        self.failed: dict[str, Exception] = {}
        self._letters = letters
        # The records that the connector has accepted.
        self._given: set[str] = set()
        self._current = ""
        self._current_topic_id = ZERO_UUID
        self._topic_ids = topic_ids
        self._is_given_up = False

    @property
    def untried(self) -> list[str]:
        """The IDs of the records that were not retried."""
        return [one.id for one in self._letters if one.id not in self._given and one.id not in self.failed]

    def give_up(self) -> set[str]:
        """Start no further record. Return the IDs of the records whose outcome is unknown because the connector hung or failed."""
        self._is_given_up = True
        return (self._given | {self._current}) - self.failed.keys() - {""}

    async def report(self, record: ConnectRecord, error: Exception) -> None:
        """Mark the current record as failed, so that it stays in the DLQ."""
        self.failed[self._current] = error

    def topic_id(self, partition: TopicPartition) -> Uuid:
        """The id of the topic from which the current record was read; ZERO_UUID if it is unknown."""
        return self._current_topic_id

    async def recreation_count(self, topic: str, topic_id: Uuid) -> int:
        """How many topics of this name the connector has read before the one with this id. An unknown one counts as the oldest."""
        ids = self._topic_ids.get(topic, [])
        return ids.index(topic_id.hex()) if topic_id.hex() in ids else 0

    def rewind(self, offsets: Mapping[TopicPartition, int]) -> None:
        """Does nothing, because a DLQ retry has no position to rewind."""

    async def run(self, connector: type[SinkConnector[Any]], intake: SinkIntake) -> None:
        """Retry the records. The connector's exceptions propagate, except those from writing an individual record."""
        sink = connector(settings_from(connector.settings_class, self.config), self)
        end_s = asyncio.get_running_loop().time() + BEGINNING_S
        try:
            await sink.open()
            origins = {(one.origin_topic, one.origin_partition) for one in self._letters}
            partitions = sorted(TopicPartition(topic, index) for topic, index in origins if topic is not None and index is not None)
            await sink.on_assigned(partitions)
            for number, letter in enumerate(self._letters):
                # Set `_current` before checking the flag, so that a concurrent `give_up` includes a record that is just starting.
                self._current = letter.id
                if self._is_given_up or (number and asyncio.get_running_loop().time() > end_s):
                    self._current = ""
                    break
                try:
                    await self._write(sink, intake, letter)
                except Exception as error:  # a connector error, or the original failure again
                    self.failed[letter.id] = error
                else:
                    if letter.id not in self.failed:
                        self._given.add(letter.id)
            await sink.flush()
            await sink.on_revoked(partitions)
        finally:
            await sink.close()

    async def _write(self, sink: SinkConnector[Any], intake: SinkIntake, letter: Letter) -> None:
        if letter.origin_topic is None:
            raise SettingError("the DLQ record has no header with its original topic, and the connector reads several topics")
        partition, offset = (UNKNOWN_POSITION if one is None else one for one in (letter.origin_partition, letter.origin_offset))
        original = ConsumerRecord(letter.origin_topic, partition, offset, letter.timestamp_ms, letter.key, letter.value, letter.headers)
        self._current_topic_id = letter.origin_topic_id
        record = intake.read(original)
        # A record that a transformation now drops counts as resolved.
        ready = [] if record is None else [record]
        for attempt in range(ATTEMPTS if ready else 0):
            try:
                await sink.write(ready)
            except RetriableError as error:
                if attempt == ATTEMPTS - 1:
                    raise
                await asyncio.sleep(min(error.retry_s or RETRY_S, RETRY_S_MAX))
            else:
                break
