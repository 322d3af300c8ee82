"""What the coordinator of transactions believes, its log holds, and the markers say: through shortages, and when it is loaded anew."""

from __future__ import annotations

from odradek.base.error_codes import ErrorCode
from odradek.broker.coordinators.shard_runner import ShardRunner
from odradek.broker.groups.coordinator import GroupCoordinator
from odradek.broker.transactions.markers import TransactionMarkers
from odradek.config.topic.log_configuration import LogConfiguration
from odradek.controller.topic_names import GROUP_METADATA_TOPIC, TRANSACTION_STATE_TOPIC
from odradek.coordinator.shard import Refusal
from odradek.coordinator.transaction.ending import ProducerAfterEnd
from odradek.coordinator.transaction.shard import TransactionShard
from odradek.coordinator.transaction.transaction import TransactionState
from odradek.metadata.partition_registration import NO_LEADER
from odradek.protocol.messages.init_producer_id import InitProducerIdRequest, InitProducerIdResponse
from tests.broker.coordinators.lone_shard import Bench, on_bench
from tests.broker.small_node import NODE_ID, partition_record

ID = "copier"
ELSEWHERE = NODE_ID + 1
PRODUCER = (7, 0)


def test_marker_waits_for_the_coordinator_that_loads_its_partition() -> None:
    """Whoever loads may have read up to the end of the log already: offsets of the transaction would stay undecided for ever."""

    async def scenario(bench: Bench) -> None:
        node = bench.node
        node.create_topic(GROUP_METADATA_TOPIC, 1)
        # It follows no metadata, so that it is as one that cannot be asked yet.
        markers = TransactionMarkers(bench.parts, GroupCoordinator(bench.parts).runner_at, lambda delay_s, retry: None)

        code = await markers.write((GROUP_METADATA_TOPIC, 0), 7, 1, 0, is_commit=True, transaction_version=2)

        assert code is ErrorCode.NOT_LEADER_OR_FOLLOWER
        assert node.partition(GROUP_METADATA_TOPIC).log.staged_end_offset == 0

    on_bench(scenario)


async def commit_what_cannot_be_marked(bench: Bench) -> ShardRunner[TransactionShard]:
    """A coordinator that has decided a transaction of the old protocol, whose only partition takes no marker now."""
    bench.node.create_topic(TRANSACTION_STATE_TOPIC)
    bench.node.create_topic("orders", leader=NO_LEADER, replicas=(NODE_ID, ELSEWHERE))
    runner = bench.transactions()
    await runner.load()
    await begin(runner)
    await join(runner)
    ended = await runner.ask(
        lambda shard, ticket, now: shard.end(ticket, ID, PRODUCER, is_commit=True, client_version=0, fresh_producer_id=-1, now=now)
    )
    assert isinstance(ended, ProducerAfterEnd)
    assert len(bench.retries) == 1, "the marker is to be tried again"
    return runner


async def begin(runner: ShardRunner[TransactionShard]) -> None:
    request = InitProducerIdRequest(transactional_id=ID, transaction_timeout_ms=60_000)
    begun = await runner.ask(lambda shard, ticket, now: shard.init_producer_id(ticket, request, PRODUCER[0], now))
    assert begun == InitProducerIdResponse(producer_id=PRODUCER[0], producer_epoch=PRODUCER[1])


async def join(runner: ShardRunner[TransactionShard]) -> None:
    await runner.ask(lambda shard, ticket, now: shard.add_partitions(ticket, ID, PRODUCER, frozenset([("orders", 0)]), 0, now))


def lead_orders(bench: Bench) -> None:
    """This node leads the partition from now on, so that it takes markers."""
    topic_id = bench.node.image.topics.by_name["orders"].id
    bench.node.replay(partition_record(topic_id, leader=NODE_ID, replicas=(NODE_ID,), leader_epoch=1))


def test_marker_is_written_as_soon_as_its_partition_takes_it() -> None:
    async def scenario(bench: Bench) -> None:
        runner = await commit_what_cannot_be_marked(bench)
        lead_orders(bench)

        bench.retries.pop()()

        assert bench.node.partition("orders").log.staged_end_offset == 1
        await join(runner)  # once the marker is there and the transaction complete, the next one may begin

    on_bench(scenario)


def test_late_marker_of_a_coordinator_that_was_loaded_anew_is_not_written() -> None:
    """In the old protocol the next transaction has the epoch of the last one: the marker would end it, with whatever is in it."""

    async def scenario(bench: Bench) -> None:
        runner = await commit_what_cannot_be_marked(bench)
        lead_orders(bench)
        runner.fail()

        bench.retries.pop()()

        assert bench.node.partition("orders").log.staged_end_offset == 0
        assert not bench.retries, "nobody tries it again"

    on_bench(scenario)


def test_partitions_that_are_too_many_for_a_record_are_refused_and_not_in_the_transaction() -> None:
    """What the coordinator believed and its log did not hold, a restart would forget, with the markers of those partitions."""

    async def scenario(bench: Bench) -> None:
        bench.node.log_configuration_by_topic[TRANSACTION_STATE_TOPIC] = LogConfiguration(max_message_bytes=400)
        bench.node.create_topic(TRANSACTION_STATE_TOPIC)
        runner = bench.transactions()
        await runner.load()
        await begin(runner)
        many = frozenset([("orders", index) for index in range(100)])

        refused = await runner.ask(lambda shard, ticket, now: shard.add_partitions(ticket, ID, PRODUCER, many, 0, now))

        assert isinstance(refused, Refusal)
        assert refused.code is ErrorCode.UNKNOWN_SERVER_ERROR
        shard = runner.peek()
        assert shard is not None
        assert [(it.state, it.partitions) for it in shard] == [(TransactionState.EMPTY, frozenset())]

    on_bench(scenario)
