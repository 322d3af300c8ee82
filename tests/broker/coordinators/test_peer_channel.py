"""The channel to another broker, whose part a script plays with the generated codec."""

import asyncio
from contextlib import asynccontextmanager
from types import SimpleNamespace

import pytest

from odradek.base.error_codes import ErrorCode
from odradek.base.identifiers import Uuid
from odradek.broker.coordinators.peer_calls import BATCH_BYTES_MAX, IN_FLIGHT_MAX, PROMPT_MAX, STALLED_MS, CallQueue
from odradek.broker.coordinators.peer_channel import PeerChannels
from odradek.broker.share_state import rpcs
from odradek.broker.share_state.remote_calls import StateCall, StateWrite
from odradek.broker.transactions.remote_coordinators import TransactionCheck
from odradek.broker.transactions.remote_markers import RemoteMarker
from odradek.coordinator.share.state import ShareKey, StateBatch, StateUpdate
from odradek.coordinator.transaction.shard import MarkersDue
from odradek.coordinator.transaction.transaction import Transaction, TransactionState
from odradek.net.dialler import Dialler
from odradek.net.network import SystemNetwork
from odradek.net.peer_client import Address
from odradek.net.turn import Turn
from odradek.protocol import api_keys
from odradek.protocol.internal_records.metadata import FenceBrokerRecord
from odradek.protocol.messages import add_partitions_to_txn as add
from odradek.protocol.messages import read_share_group_state as read
from odradek.protocol.messages import write_share_group_state as write
from odradek.protocol.messages import write_txn_markers as markers
from odradek.protocol.messages.api_versions import ApiVersionsRequest
from tests.broker.small_node import NODE_ID, SmallNode
from tests.client.scripted_broker import HangUp, ScriptedBroker, Silence, all_apis
from tests.support.polling import TIMEOUT_S

TOPIC_ID = Uuid(b"\x05" * 16)
UPDATE = StateUpdate(3, 4, 10, 2, [StateBatch(10, 11, 2, 1), StateBatch(14, 14, 0, 3)])
SLOW_PRODUCER = 99


def respond(request, version):
    """Accept everything but partition 1, and never respond to a marker of `SLOW_PRODUCER`."""

    def code(index):
        return ErrorCode.NOT_COORDINATOR if index == 1 else ErrorCode.NONE

    if isinstance(request, add.AddPartitionsToTxnRequest):
        response = add.AddPartitionsToTxnResponse()
        for transaction in request.transactions:
            topics = [
                add.AddPartitionsToTxnTopicResult(
                    topic.name, [add.AddPartitionsToTxnPartitionResult(it, code(it)) for it in topic.partitions]
                )
                for topic in transaction.topics
            ]
            response.results_by_transaction.append(add.AddPartitionsToTxnResult(transaction.transactional_id, topics))
        return response
    if isinstance(request, markers.WriteTxnMarkersRequest):
        response = markers.WriteTxnMarkersResponse()
        for marker in request.markers:
            if marker.producer_id == SLOW_PRODUCER:
                raise Silence
            topics = [
                markers.WritableTxnMarkerTopicResult(
                    topic.name, [markers.WritableTxnMarkerPartitionResult(it, code(it)) for it in topic.partition_indexes]
                )
                for topic in marker.topics
            ]
            response.markers.append(markers.WritableTxnMarkerResult(marker.producer_id, topics))
        return response
    for rpc in (rpcs.WRITE, rpcs.READ):
        if isinstance(request, rpc.request_type):
            results = [
                rpc.topic_result_type(
                    topic.topic_id, [rpc.partition_result_type(it.partition, code(it.partition)) for it in topic.partitions]
                )
                for topic in request.topics
            ]
            return rpc.response_type(results)
    return None


def marker(producer_id, index, done):
    ended = Transaction(
        transactional_id="copier",
        producer_id=producer_id,
        epoch=3,
        timeout_ms=1,
        state=TransactionState.PREPARE_COMMIT,
        update_ms=0,
        client_version=2,
    )
    return RemoteMarker(MarkersDue(ended), ("orders", index), 8, done)


class Sender:
    """Each method sends one call, and returns a future of its error code or codes."""

    def __init__(self, broker, network):
        loop = asyncio.get_running_loop()
        turn = Turn(loop.call_soon)
        self.broker = broker
        self.node = SmallNode()
        self.node.create_topic("orders", 2)
        brokers = SimpleNamespace(address_of=lambda _: Address("127.0.0.1", broker.port))
        self.channels = PeerChannels(brokers, Dialler(network, loop, turn), turn, loop, loop, "node-2")
        self.node.metadata.add(self.channels)

    def _send(self, make):
        result = asyncio.get_running_loop().create_future()
        self.channels.send(NODE_ID, make(result.set_result))
        return result

    def check(self, transactional_id, producer_id=7, *, is_to_add=True):
        partitions = [self.node.partition("orders", index) for index in range(2)]
        return self._send(
            lambda done: TransactionCheck(
                transactional_id, (producer_id, 3), partitions, is_to_add, lambda it: done([*it.take_result().values()])
            )
        )

    def marker(self, producer_id, index=0):
        return self._send(lambda done: marker(producer_id, index, done))

    def write(self, group_id, index):
        key = ShareKey(group_id, TOPIC_ID, index)
        return self._send(lambda done: StateWrite(key, UPDATE, lambda refusal: done(ErrorCode.NONE if refusal is None else refusal.code)))

    def read(self, index):
        key = ShareKey("jobs", TOPIC_ID, index)
        return self._send(lambda done: StateCall(rpcs.READ, key, read.PartitionData(index, 4), lambda result: done(result.error_code)))

    def received(self, request_type):
        return [request for request, _ in self.broker.requests if isinstance(request, request_type)]


@asynccontextmanager
async def sender_to(script, network=None):
    async with ScriptedBroker(script) as broker, asyncio.timeout(TIMEOUT_S):
        sender = Sender(broker, network or SystemNetwork())
        try:
            yield sender
        finally:
            sender.channels.close()


@pytest.mark.parametrize("is_old", [False, True])
def test_calls_of_one_turn_share_a_request_for_each_api_and_group(is_old):
    def script(request, version):
        if isinstance(request, ApiVersionsRequest) and is_old:
            versions = all_apis()
            oldest = {api_keys.ADD_PARTITIONS_TO_TXN: 4, api_keys.WRITE_TXN_MARKERS: 1, api_keys.WRITE_SHARE_GROUP_STATE: 0}
            for api in versions.api_keys:
                api.max_version = oldest.get(api.api_key, api.max_version)
            return versions
        return respond(request, version)

    async def scenario():
        async with sender_to(script) as sender:
            checks = [sender.check("first"), sender.check("second", 8, is_to_add=False)]
            others = [
                sender.marker(7),
                sender.marker(8, 1),
                sender.write("jobs", 0),
                sender.write("jobs", 1),
                sender.read(0),
                sender.read(1),
            ]
            assert await sender.write("mails", 0) == ErrorCode.NONE
            assert await asyncio.gather(*checks) == [[ErrorCode.NONE, ErrorCode.NOT_COORDINATOR]] * 2
            assert await asyncio.gather(*others) == [ErrorCode.NONE, ErrorCode.NOT_COORDINATOR] * 3
            return sender

    sender = asyncio.run(scenario())

    topics = [add.AddPartitionsToTxnTopic("orders", [0, 1])]
    transactions = [
        add.AddPartitionsToTxnTransaction("first", 7, 3, False, topics),
        add.AddPartitionsToTxnTransaction("second", 8, 3, True, topics),
    ]
    assert sender.received(add.AddPartitionsToTxnRequest) == [add.AddPartitionsToTxnRequest(transactions)]
    listed = [
        markers.WritableTxnMarker(7 + it, 3, True, [markers.WritableTxnMarkerTopic("orders", [it])], 8, 0 if is_old else 2) for it in (0, 1)
    ]
    assert sender.received(markers.WriteTxnMarkersRequest) == [markers.WriteTxnMarkersRequest(listed)]
    batches = [write.StateBatch(*batch) for batch in UPDATE.batches]
    partitions = [write.PartitionData(index, 3, 4, 10, -1 if is_old else 2, batches) for index in (0, 1)]
    assert sorted(sender.received(write.WriteShareGroupStateRequest), key=lambda request: request.group_id) == [
        write.WriteShareGroupStateRequest("jobs", [write.WriteStateData(TOPIC_ID, partitions)]),
        write.WriteShareGroupStateRequest("mails", [write.WriteStateData(TOPIC_ID, partitions[:1])]),
    ]
    assert len(sender.received(read.ReadShareGroupStateRequest)) == 1


def test_calls_of_all_apis_reuse_one_connection():
    async def scenario():
        async with sender_to(respond) as sender:
            for _ in range(5):
                await sender.check("first")
                await sender.marker(7)
                await sender.write("jobs", 0)
            assert len(sender.received(ApiVersionsRequest)) == 1

    asyncio.run(scenario())


def test_requests_without_a_response_hold_up_no_other_call_and_fail_when_the_broker_is_fenced():
    async def scenario():
        async with sender_to(respond) as sender:
            slow = []
            for index in range(2 * PROMPT_MAX):
                slow.append(sender.marker(SLOW_PRODUCER, index))
                while len(sender.received(markers.WriteTxnMarkersRequest)) <= index:
                    await asyncio.sleep(0.001)
            assert await sender.marker(7) == await sender.write("jobs", 0) == (await sender.check("first"))[0] == ErrorCode.NONE
            assert not any(result.done() for result in slow)
            sender.node.replay(FenceBrokerRecord(id=NODE_ID))
            assert set(await asyncio.gather(*slow)) == {ErrorCode.NETWORK_EXCEPTION}

    asyncio.run(scenario())


def hang_up(request, version):
    raise HangUp


@pytest.mark.parametrize(
    "failure", [hang_up, lambda *_: b"\x00\x00\x00\x02\x00\x09", lambda *_: b"\x7f" * 20], ids=["closed", "truncated", "other request"]
)
def test_failed_request_fails_its_calls_and_the_next_one_reconnects(failure):
    scripts = [respond, failure]

    async def scenario():
        async with sender_to(
            lambda request, version: None if isinstance(request, ApiVersionsRequest) else scripts.pop()(request, version)
        ) as sender:
            assert await asyncio.gather(sender.marker(7), sender.marker(7), sender.marker(8)) == [ErrorCode.NETWORK_EXCEPTION] * 3
            assert await sender.marker(7) == ErrorCode.NONE

    asyncio.run(scenario())


def test_calls_fail_when_the_broker_is_unreachable_or_the_channels_have_closed():
    async def scenario():
        async with sender_to(hang_up) as sender:
            assert await sender.check("first") == [ErrorCode.NETWORK_EXCEPTION] * 2
            queued = sender.write("jobs", 0)
            sender.channels.close()
            assert await queued == await sender.read(0) == ErrorCode.NETWORK_EXCEPTION

    asyncio.run(scenario())


def test_call_without_a_response_times_out():
    def ignore_reads(request, version):
        if isinstance(request, read.ReadShareGroupStateRequest):
            raise Silence
        return respond(request, version)

    async def scenario():
        async with sender_to(ignore_reads) as sender:
            await sender.marker(7)
            result = asyncio.get_running_loop().create_future()
            call = StateCall(rpcs.READ, ShareKey("jobs", TOPIC_ID, 0), read.PartitionData(0, 4), result.set_result)
            call.api.timeout_ms = 20
            sender.channels.send(NODE_ID, call)
            assert (await result).error_code == ErrorCode.NETWORK_EXCEPTION
            assert await sender.marker(7) == ErrorCode.NONE

    asyncio.run(scenario())


def test_idle_connection_is_replaced_when_its_sasl_session_is_due():
    sessions = []

    class Network:
        async def connect_with_session(self, host, port):
            sessions.append(SimpleNamespace(is_due=lambda: False))
            return await SystemNetwork().connect(host, port), sessions[-1]

    async def scenario():
        async with sender_to(respond, Network()) as sender:
            assert await sender.marker(7) == await sender.marker(7) == ErrorCode.NONE
            sessions[0].is_due = lambda: True
            assert await sender.marker(7) == ErrorCode.NONE

    asyncio.run(scenario())

    assert len(sessions) == 2


def send_ready(queue, now_ms):
    return [queue.begin(lane, now_ms) for lane in queue.ready_lanes(now_ms)]


def test_marker_never_overtakes_an_earlier_one_of_its_producer_and_partition():
    queue = CallQueue()
    first, second, other = marker(7, 0, print), marker(7, 0, print), marker(7, 1, print)
    for call in (first, second, other):
        queue.add(call, 0)

    (batch,) = send_ready(queue, 0)
    assert batch.calls == [first, other]
    assert send_ready(queue, 10_000) == []
    queue.end(batch)
    assert [it.calls for it in send_ready(queue, 10_000)] == [[second]]


def test_calls_wait_for_a_batch_until_a_request_in_flight_has_stalled():
    queue = CallQueue()
    for producer_id in range(PROMPT_MAX + 3):
        queue.add(marker(producer_id, 0, print), 0)
        assert len(send_ready(queue, 0)) == (producer_id < PROMPT_MAX)

    assert min(queue.wake_times_ms(0)) == STALLED_MS
    assert [len(batch.calls) for batch in send_ready(queue, STALLED_MS)] == [3]


def test_api_with_the_most_requests_in_flight_blocks_no_other_api_and_its_calls_expire():
    queue = CallQueue()
    for producer_id in range(IN_FLIGHT_MAX + 1):
        now_ms = producer_id * STALLED_MS
        call = marker(producer_id, 0, print)
        queue.add(call, now_ms)
        assert len(send_ready(queue, now_ms)) == (producer_id < IN_FLIGHT_MAX)

    queue.add(StateWrite(ShareKey("jobs", TOPIC_ID, 0), UPDATE, print), now_ms)
    assert len(send_ready(queue, now_ms)) == 1
    assert queue.take_expired(call.deadline_ms - 1) == []
    assert queue.take_expired(call.deadline_ms) == [call]
    assert not queue.has_waiting_calls


def test_many_calls_are_sent_in_order_in_requests_of_limited_size():
    queue = CallQueue()
    calls = [marker(7, index, print) for index in range(2_000)]
    for call in calls:
        queue.add(call, 0)

    batches = [batch for _ in range(PROMPT_MAX) for batch in send_ready(queue, 0)]

    assert [call for batch in batches for call in batch.calls] == calls
    assert max(sum(call.size for call in batch.calls) for batch in batches) <= BATCH_BYTES_MAX
