"""A follower names to its leader what has changed, and nothing else (KIP-227)."""

from __future__ import annotations

from odradek.base.error_codes import ErrorCode
from odradek.base.identifiers import Uuid
from odradek.broker.replicas.leader_session import FETCH_VERSION, FIRST_DELAY_MS, FetchLimits, LeaderSession
from odradek.config.broker.table import BROKER_SETTINGS
from odradek.config.settings import Settings
from odradek.protocol.headers import decode_request_header
from odradek.protocol.messages.fetch import FetchPartition, FetchRequest, FetchTopic, ForgottenTopic, ReplicaState
from tests.broker.small_node import NODE_ID, SmallNode, batch_of

LEADER = 2
SESSION_ID = 77
BROKER_EPOCH = 5


class Following:
    """A node that follows `LEADER`, and the requests that it would send."""

    def __init__(self, *topics: str) -> None:
        self.node = SmallNode()
        limits = FetchLimits(Settings.of(BROKER_SETTINGS, {"node.id": str(NODE_ID)}))
        self.to_sync = []
        self.session = LeaderSession(LEADER, self.node.partitions, limits, "node-1", self.to_sync.append)
        for topic in topics:
            self.follow(topic)

    def follow(self, topic: str) -> Uuid:
        topic_id = self.node.create_topic(topic, leader=LEADER, replicas=(LEADER, NODE_ID), leader_epoch=3)
        self.session.follow(topic_id, 0)
        return topic_id

    def id_of(self, topic: str) -> Uuid:
        return self.node.image.topics.by_name[topic].id

    def request(self) -> FetchRequest | None:
        frame = self.session.next_request(NODE_ID, BROKER_EPOCH, self.node.clock.monotonic_ms())
        if frame is None:
            return None
        header, position = decode_request_header(frame, 4)
        assert (header.api_version, header.client_id) == (FETCH_VERSION, "node-1")
        request, end = FetchRequest.decode(frame, position, header.api_version)
        assert int.from_bytes(frame[:4], "big") == len(frame) - 4 == end - 4
        return request

    def named(self) -> list[str]:
        """The topics that the next request names; the leader takes it."""
        request = self.request()
        assert request is not None
        self.session.accepted(SESSION_ID)
        names = {topic.id: topic.name for topic in self.node.image.topics.by_name.values()}
        return [names[topic.topic_id] for topic in request.topics]

    def delay(self, topic: str) -> None:
        followed = self.session.find(self.id_of(topic), 0)
        assert followed is not None
        self.session.delay(followed, self.node.clock.monotonic_ms())

    def append(self, topic: str) -> None:
        followed, partition = self.session.find(self.id_of(topic), 0), self.node.partition(topic)
        assert followed is not None
        batch = batch_of(b"0")
        partition.append_fetched(batch, 0, len(batch), 0)
        self.session.taken(followed, partition)


def test_first_request_names_everything_as_the_log_has_it() -> None:
    following = Following("orders")

    request = following.request()

    partition = FetchPartition(
        partition=0, current_leader_epoch=3, fetch_offset=0, last_fetched_epoch=-1, log_start_offset=0, partition_max_bytes=1 << 20
    )
    assert request == FetchRequest(
        replica_state=ReplicaState(replica_id=NODE_ID, replica_epoch=BROKER_EPOCH),
        max_wait_ms=500,
        min_bytes=1,
        max_bytes=10 << 20,
        session_epoch=0,
        topics=[FetchTopic(topic_id=following.id_of("orders"), partitions=[partition])],
    )


def test_later_requests_name_only_what_has_grown_or_is_new() -> None:
    following = Following("orders", "refunds")

    assert following.named() == ["orders", "refunds"]
    assert following.named() == []
    following.append("refunds")
    assert following.named() == ["refunds"]
    following.follow("returns")
    assert following.named() == ["returns"]


def test_epoch_that_had_to_be_given_up_is_named_though_the_log_ends_where_it_did() -> None:
    """A leader that hung has an epoch without a record. If its successor did not hear that it is gone, both would cut for ever."""
    following = Following("orders")
    partition = following.node.partition("orders")
    partition.log.leader_epochs.assign(2, partition.log.log_end_offset)
    assert following.named() == ["orders"]

    partition.log.truncate_to(partition.log.log_end_offset)
    followed = following.session.find(following.id_of("orders"), 0)
    assert followed is not None
    following.session.taken(followed, partition)

    assert following.named() == ["orders"]


def test_everything_is_named_again_where_the_leader_keeps_no_session_or_has_lost_it() -> None:
    following = Following("orders", "refunds")
    following.request()
    following.session.accepted(0)
    assert following.named() == ["orders", "refunds"]

    following.session.refused(int(ErrorCode.FETCH_SESSION_ID_NOT_FOUND))
    request = following.request()

    assert request is not None
    assert (request.session_id, request.session_epoch, len(request.topics)) == (0, 0, 2)


def test_partition_that_cannot_be_copied_leaves_the_session_for_a_while() -> None:
    following = Following("orders", "refunds")
    following.named()

    following.delay("orders")
    request = following.request()
    following.session.accepted(SESSION_ID)

    assert request is not None
    assert request.forgotten_topics_data == [ForgottenTopic(topic_id=following.id_of("orders"), partitions=[0])]
    # The leader responds in time for the next attempt.
    assert request.max_wait_ms == FIRST_DELAY_MS
    following.node.clock.advance(FIRST_DELAY_MS)
    assert following.named() == ["orders"]


def test_partition_that_is_followed_again_at_once_stays_in_the_session() -> None:
    following = Following("orders", "refunds")
    following.named()

    following.session.leave(following.id_of("orders"), 0)
    following.session.follow(following.id_of("orders"), 0)
    request = following.request()

    assert request is not None
    assert (len(request.topics), request.forgotten_topics_data) == (1, [])


def test_nothing_is_asked_while_all_partitions_are_delayed() -> None:
    """A session without partitions ends at once, and one request would chase the other."""
    following = Following("orders")
    following.named()

    following.delay("orders")

    assert following.request() is None
    assert following.session.due_ms() == following.node.clock.monotonic_ms() + FIRST_DELAY_MS
    following.node.clock.advance(FIRST_DELAY_MS)
    assert following.named() == ["orders"]
