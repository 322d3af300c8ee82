"""A client of the fetch path without a socket: requests are encoded, and responses decoded from the pieces that would be sent."""

from __future__ import annotations

from collections.abc import Sequence

from odradek.base.identifiers import Uuid
from odradek.broker.fetch.cold_reads import Warming
from odradek.broker.fetch.parked import ParkedFetch
from odradek.broker.fetch.remote_fetch import RemoteFetch
from odradek.net.output import FileRange
from odradek.protocol.messages.fetch import (
    FetchPartition,
    FetchRequest,
    FetchResponse,
    FetchTopic,
    ForgottenTopic,
    PartitionData,
    ReplicaState,
)
from odradek.records.batch import decode_records, iterate_batches
from odradek.records.record import Record
from tests.broker.small_node import SmallNode

FETCH = 1
LATEST = 18
ALL_VERSIONS = range(4, LATEST + 1)
PLENTY = 1 << 20


class Reader:
    """A client whose requests are encoded, and whose responses are decoded from the pieces that would be sent."""

    def __init__(self, node: SmallNode, version: int = LATEST) -> None:
        self.node = node
        self.version = version
        self.received: list[FetchResponse] = []
        self.pieces: list[list[bytes | FileRange]] = []

    def fetch(
        self,
        *topics: FetchTopic,
        wait_ms: int = 0,
        min_bytes: int = 1,
        max_bytes: int = PLENTY,
        isolation: int = 0,
        session: tuple[int, int] = (0, -1),
        forget: Sequence[ForgottenTopic] = (),
        replica_id: int = -1,
    ) -> ParkedFetch | RemoteFetch | None:
        request = FetchRequest(
            max_wait_ms=wait_ms,
            min_bytes=min_bytes,
            max_bytes=max_bytes,
            isolation_level=isolation,
            session_id=session[0],
            session_epoch=session[1],
            topics=list(topics),
            forgotten_topics_data=list(forget),
        )
        if self.version >= 15:
            request.replica_state = ReplicaState(replica_id=replica_id)
        else:
            request.replica_id = replica_id
        frame = bytearray(b"header")
        request.encode(frame, self.version)
        waiting = self.node.fetch_path.fetch(self.node.context(FETCH, self.version), bytes(frame), len(b"header"), self._receive)
        assert not isinstance(waiting, Warming), "a file in memory is never cold"
        return waiting

    def _receive(self, pieces: list[bytes | FileRange]) -> None:
        self.pieces.append(pieces)
        sent = b"".join(piece.file.pread(piece.size, piece.position) if isinstance(piece, FileRange) else piece for piece in pieces)
        assert int.from_bytes(sent[:4], "big") == len(sent) - 4
        assert int.from_bytes(sent[4:8], "big") == 77
        response, end = FetchResponse.decode(sent, 9 if self.version >= 12 else 8, self.version)
        assert end == len(sent)
        self.received.append(response)

    @property
    def response(self) -> FetchResponse:
        assert len(self.received) == 1
        return self.received.pop()

    @property
    def partition(self) -> PartitionData:
        """The only partition of the only response."""
        ((only,),) = [topic.partitions for topic in self.response.responses]
        return only


def by_name(topic: str, *partitions: FetchPartition) -> FetchTopic:
    return FetchTopic(topic=topic, partitions=list(partitions) or [at(0)])


def by_id(topic_id: Uuid, *partitions: FetchPartition) -> FetchTopic:
    return FetchTopic(topic_id=topic_id, partitions=list(partitions) or [at(0)])


def at(offset: int, index: int = 0, *, max_bytes: int = PLENTY, leader_epoch: int = -1, last_fetched_epoch: int = -1) -> FetchPartition:
    return FetchPartition(
        partition=index,
        fetch_offset=offset,
        partition_max_bytes=max_bytes,
        current_leader_epoch=leader_epoch,
        last_fetched_epoch=last_fetched_epoch,
    )


def values_of(data: PartitionData) -> list[bytes | None]:
    return [record.value for record in records_of(data)]


def records_of(data: PartitionData) -> list[Record]:
    assert data.records is not None
    return [record for batch in iterate_batches(data.records) for record in decode_records(data.records, batch.position)]


def partitions_of(response: FetchResponse) -> list[tuple[str, int]]:
    return [(topic.topic, partition.partition_index) for topic in response.responses for partition in topic.partitions]
