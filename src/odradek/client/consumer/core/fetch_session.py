"""The requests that read from one broker, and what their responses mean for the partitions (KIP-227).

A session remembers the partitions on the broker's side: a request names only what has changed, and a response only what has something new.
A broker that knows no sessions, or has no room for one, is asked about everything each time.
"""

from __future__ import annotations

from collections.abc import Mapping
from itertools import groupby
from typing import Final, final

from odradek.base.error_codes import ErrorCode
from odradek.base.identifiers import TopicPartition
from odradek.base.quick_dataclass import dataclass
from odradek.client.connection.core.cluster import NO_LEADER_EPOCH
from odradek.protocol.messages.fetch import FetchPartition, FetchRequest, FetchResponse, FetchTopic, ForgottenTopic

NO_SESSION: Final = 0
FIRST_EPOCH: Final = 0
# Asks for no session, or ends the one that there is.
FINAL_EPOCH: Final = -1
_EPOCH_MAX: Final = (1 << 31) - 1
_SESSION_ERRORS: Final = frozenset(
    {ErrorCode.FETCH_SESSION_ID_NOT_FOUND, ErrorCode.INVALID_FETCH_SESSION_EPOCH, ErrorCode.FETCH_SESSION_TOPIC_ID_ERROR}
)


@final
@dataclass(frozen=True, slots=True)
class FetchSettings:
    """What the settings of a consumer say of its fetches."""

    wait_ms: int
    bytes_min: int
    bytes_max: int
    partition_bytes_max: int
    is_committed_only: bool
    rack: str = ""


@final
class FetchSession:
    """One broker's. `request` and `take` alternate; after a request that failed comes `lose`."""

    def __init__(self, settings: FetchSettings) -> None:
        self._settings = settings
        self._session_id = NO_SESSION
        self._epoch = FIRST_EPOCH
        # The offset and the leader epoch of each partition.
        self._known: dict[TopicPartition, tuple[int, int]] = {}
        self._asked: dict[TopicPartition, tuple[int, int]] = {}

    def request(self, offsets: Mapping[TopicPartition, int], leader_epochs: Mapping[TopicPartition, int] | None = None) -> FetchRequest:
        """Ask for records of these partitions, each from an offset on.

        With the epoch of the leader that the client believes in, a former one that has not heard of its successor says so (KIP-320).
        Without, it takes an offset that only its successor has for one that was never there.
        """
        epochs = leader_epochs or {}
        self._asked = asked = {one: (offset, epochs.get(one, NO_LEADER_EPOCH)) for one, offset in offsets.items()}
        is_whole = self._epoch == FIRST_EPOCH
        changed = {one: found for one, found in asked.items() if is_whole or self._known.get(one) != found}
        forgotten = [] if is_whole else sorted(self._known.keys() - offsets.keys())
        settings = self._settings
        return FetchRequest(
            max_wait_ms=settings.wait_ms,
            min_bytes=settings.bytes_min,
            max_bytes=settings.bytes_max,
            isolation_level=int(settings.is_committed_only),
            session_id=self._session_id,
            session_epoch=self._epoch,
            topics=[
                FetchTopic(topic=name, partitions=[self._partition(one, *changed[one]) for one in partitions])
                for name, partitions in groupby(sorted(changed), key=_topic_of)
            ],
            forgotten_topics_data=[
                ForgottenTopic(topic=name, partitions=[one.partition for one in partitions])
                for name, partitions in groupby(forgotten, key=_topic_of)
            ],
            rack_id=settings.rack,
        )

    def _partition(self, partition: TopicPartition, offset: int, leader_epoch: int) -> FetchPartition:
        return FetchPartition(
            partition=partition.partition,
            current_leader_epoch=leader_epoch,
            fetch_offset=offset,
            partition_max_bytes=self._settings.partition_bytes_max,
        )

    def take(self, response: FetchResponse) -> bool:
        """Whether the response counts; if not, the same is asked again, without a session."""
        if response.error_code in _SESSION_ERRORS:
            self.lose()
            return False
        self._known = self._asked
        if response.session_id == NO_SESSION:
            self.lose()
        else:
            self._session_id = response.session_id
            self._epoch = 1 if self._epoch == _EPOCH_MAX else self._epoch + 1
        return True

    def lose(self) -> None:
        """Begin anew: nobody knows what the broker remembers."""
        self._session_id, self._epoch, self._known = NO_SESSION, FIRST_EPOCH, {}


def _topic_of(partition: TopicPartition) -> str:
    return partition.topic
