"""When a move of replicas is over, how many are under way at a time, and the figures of all of them."""

from __future__ import annotations

from odradek.balancer.moves import Move
from odradek.base.error_codes import ErrorCode
from odradek.base.identifiers import TopicPartition
from odradek.client.admin.core.move_progress import (
    AT_ONCE_MAX,
    LOOKS_UNTIL_TAKEN_BACK,
    NO_GAIN_MS_MAX,
    CatchUpWatch,
    MoveProgress,
    MovesUnderWay,
)
from odradek.client.admin.core.replica_calls import Replica
from odradek.client.admin.core.replication_throttle import RATE_NAMES, REPLICAS_NAMES, ThrottleChanges, limited_replicas, restored_rates
from odradek.client.admin.core.topic_calls import ListChange
from odradek.client.connection.core.cluster import Cluster, PartitionDescription, TopicDescription
from odradek.client.errors import BrokerError
from odradek.config.resource_type import AlterOperation

FIRST = TopicPartition("orders", 0)
MIB = 1 << 20


def move(index: int = 0) -> Move:
    return Move(TopicPartition("orders", index), (1, 2), (1, 3))


def view(*replica_ids: tuple[int, ...]) -> Cluster:
    """What a broker says of the partitions."""
    partitions = {index: PartitionDescription(index, 1, found, 0) for index, found in enumerate(replica_ids)}
    return Cluster({}, {"orders": TopicDescription("orders", False, 0, partitions)})


def test_move_is_over_when_the_replicas_are_there_and_nothing_is_on_its_way() -> None:
    moves = MovesUnderWay([move()], {FIRST: MIB})
    assert moves.begin() == {FIRST: move()}

    moves.take_view(view((1, 3, 2)), {FIRST})
    assert not moves.is_over
    moves.take_view(view((1, 3)), ())

    assert moves.is_over
    assert moves.refused == {}


def test_next_moves_begin_as_others_end() -> None:
    moves = MovesUnderWay([move(index) for index in range(AT_ONCE_MAX + 2)], {})
    assert len(moves.begin()) == AT_ONCE_MAX
    assert moves.begin() == {}

    # Two that were refused make room.
    moves.refuse(dict.fromkeys([FIRST, TopicPartition("orders", 1)], BrokerError(ErrorCode.INVALID_REPLICA_ASSIGNMENT)))

    assert [partition.partition for partition in moves.begin()] == [AT_ONCE_MAX, AT_ONCE_MAX + 1]


def test_move_that_somebody_takes_back_is_not_waited_for() -> None:
    moves = MovesUnderWay([move()], {})
    moves.begin()

    for _ in range(LOOKS_UNTIL_TAKEN_BACK):
        assert not moves.is_over
        moves.take_view(view((1, 2)), ())

    assert moves.is_over
    assert "another client has changed or cancelled its reassignment" in str(moves.refused[FIRST])


def test_topic_that_is_deleted_meanwhile_is_not_waited_for() -> None:
    moves = MovesUnderWay([move()], {})
    moves.begin()

    moves.take_view(Cluster({}, {}), ())

    assert moves.is_over


def test_rate_counts_only_what_was_copied_since_somebody_looks() -> None:
    moves = MovesUnderWay([move()], {FIRST: 100 * MIB})
    moves.begin()

    first = moves.progress({Replica(FIRST, 3): 40 * MIB}, elapsed_ms=0)
    later = moves.progress({Replica(FIRST, 3): 60 * MIB}, elapsed_ms=2_000)

    assert (first.bytes_done, first.bytes_total, first.left_ms) == (40 * MIB, 100 * MIB, None)
    assert (later.bytes_per_s, later.left_ms) == (10 * MIB, 4_000)


def test_replica_that_is_larger_than_its_leader_was_counts_as_whole() -> None:
    moves = MovesUnderWay([move()], {FIRST: MIB})
    moves.begin()

    assert moves.progress({Replica(FIRST, 3): 2 * MIB}, elapsed_ms=0) == MoveProgress(
        partitions_done=0, partitions_total=1, bytes_done=MIB, bytes_total=MIB, bytes_before=MIB, elapsed_ms=0
    )


def test_limit_names_who_is_copied_from_and_who_copies() -> None:
    """As `kafka-reassign-partitions --throttle` does; another order of the same replicas copies nothing."""
    reordered = Move(TopicPartition("users", 0), (1, 2), (2, 1))

    assert limited_replicas([move(1), move(), reordered]) == {
        "orders": {
            "leader.replication.throttled.replicas": "0:1,0:2,1:1,1:2",
            "follower.replication.throttled.replicas": "0:3,1:3",
        }
    }


LEADER_RATE, FOLLOWER_RATE = RATE_NAMES
LEADER_REPLICAS, FOLLOWER_REPLICAS = REPLICAS_NAMES


def test_throttle_adds_to_the_replicas_of_the_operator_and_removes_only_its_own():
    changes = ThrottleChanges()

    added = changes.add_replicas({"orders": {LEADER_REPLICAS: "0:1,7:1", FOLLOWER_REPLICAS: "*"}}, [move()])

    assert added == {"orders": {LEADER_REPLICAS: ListChange(AlterOperation.APPEND, ["0:2"])}}
    assert changes.restored_replicas({"orders": {LEADER_REPLICAS: "0:1,7:1,0:2,8:1"}}) == {
        "orders": {LEADER_REPLICAS: ListChange(AlterOperation.SUBTRACT, ["0:2"])}
    }


def test_throttle_restores_the_rates_of_the_operator_even_after_a_second_command():
    history = [ThrottleChanges(), ThrottleChanges()]
    own = {"1": {LEADER_RATE: "500", FOLLOWER_RATE: None}}
    first = history[0].set_rates(own, 10, [])
    second = history[1].set_rates(first, 20, history[:1])

    assert restored_rates(history, second) == own
    assert restored_rates(history, first) == own, "the second command was interrupted before it changed the rates"
    assert restored_rates(history[1:], second) == own, "the first command has deleted its record"
    assert restored_rates(history, {"1": {LEADER_RATE: "777", FOLLOWER_RATE: "20"}}) == {"1": {FOLLOWER_RATE: None}}


def test_move_that_does_not_catch_up_is_explained():
    def obstacles(*sizes):
        watch = CatchUpWatch()
        return [
            watch.obstacle({Replica(FIRST, 3): copied}, {FIRST: leader}, step * NO_GAIN_MS_MAX // 2)
            for step, (copied, leader) in enumerate(sizes)
        ]

    assert obstacles((0, 100), (20, 110), (40, 120)) == [None] * 3
    assert obstacles((5, 100), (5, 100), (5, 100))[-1].startswith("broker 3 has stopped copying orders-0;")
    _, early, outrun, recovered = obstacles((0, 100), (10, 120), (20, 140), (90, 160))
    assert (early, recovered) == (None, None)
    assert outrun.startswith("broker 3 copies orders-0 no faster than it is written;")
