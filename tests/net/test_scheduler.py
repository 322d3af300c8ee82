"""The time budget of a turn, with a clock that only requests advance."""

import pytest

from odradek.net.frame_connection import OWN_BUFFER_SIZE_MIN, FrameConnection
from odradek.net.lanes import CLIENT_LANES, NODE_LANES
from odradek.net.receive_budget import ReceiveBudget
from odradek.net.scheduler import Scheduler
from odradek.protocol.api_keys import FETCH, HEARTBEAT, METADATA, PRODUCE, SASL_AUTHENTICATE, VOTE
from odradek.protocol.headers import RequestHeader, encode_request_header


def frame(api_key, number=0, size=0):
    out = bytearray()
    encode_request_header(out, RequestHeader(api_key, 1, number, "reporter"))
    return (len(out) + size).to_bytes(4) + out + bytes(size)


class Loop:
    def __init__(self, cost_s):
        self.cost_s, self.now_s, self.due, self.served, self.overruns = cost_s, 0.0, [], [], []
        self.scheduler = Scheduler(self.due.append, lambda: self.now_s)
        self.scheduler.on_overrun = lambda *overrun: self.overruns.append(overrun)

    def send(self, data, lanes=CLIENT_LANES, budget=None):
        connection = FrameConnection(
            self._handle,
            connection_id=1,
            listener_name="L",
            client=("peer", 1),
            dialled=("us", 2),
            frame_size_max=1 << 20,
            on_output=lambda: None,
            budget=budget,
            scheduler=self.scheduler,
            lanes=lanes,
        )
        connection.feed(data)
        return connection

    def _handle(self, connection, data, start, end):
        self.now_s += self.cost_s
        self.served.append(int.from_bytes(data[start + 4 : start + 8]))

    def turns(self):
        """The correlation ids that each turn serves, starting with the current one."""
        turns = [self.served]
        while self.due:
            self.served = []
            self.due.pop()()
            turns.append(self.served)
        return turns


@pytest.mark.parametrize("api_key", [METADATA, SASL_AUTHENTICATE])
def test_burst_is_spread_over_turns_and_delays_no_other_lane(api_key):
    loop = Loop(0.0011)
    for number in range(5):
        loop.send(frame(api_key, number))
    loop.send(frame(PRODUCE, 9))

    assert loop.turns() == [[0, 1, 9], [2, 3], [4]]


def test_deep_pipeline_keeps_its_order_and_takes_turns_with_other_connections():
    loop = Loop(0.0011)
    connection = loop.send(b"".join(frame(METADATA, number) for number in range(6)))
    loop.send(frame(METADATA, 9))
    assert not connection.wants_more

    assert loop.turns() == [[0, 1], [2, 3], [9, 4], [5]]
    assert connection.wants_more


def test_cluster_and_heartbeats_come_first_and_no_lane_starves():
    loop = Loop(0.011)
    for _ in range(2):
        for number, api_key in enumerate((METADATA, FETCH, HEARTBEAT)):
            loop.send(frame(api_key, number))
        loop.send(frame(FETCH, 3), NODE_LANES)
    loop.send(frame(VOTE, 4), NODE_LANES)

    assert loop.turns() == [[0, 1, 2, 3], [3, 2, 1, 0], [4]]


@pytest.mark.parametrize("is_closed", [False, True])
def test_queued_frame_holds_its_receive_budget_until_it_is_served_or_dropped(is_closed):
    loop, budget, large = Loop(0.011), ReceiveBudget(OWN_BUFFER_SIZE_MIN), frame(PRODUCE, 1, OWN_BUFFER_SIZE_MIN)
    loop.send(frame(PRODUCE))
    connection = loop.send(large[:100], budget=budget)
    connection.feed(large[100:])
    assert not budget.take(OWN_BUFFER_SIZE_MIN)
    if is_closed:
        connection.closed()

    assert loop.turns() == [[0], [] if is_closed else [1]]
    assert budget.take(OWN_BUFFER_SIZE_MIN)


def test_failure_of_a_queued_request_closes_only_its_connection():
    loop = Loop(0.011)
    connections = [loop.send(frame(METADATA, number)) for number in range(3)]
    connections[1].handler = lambda *_: 1 / 0

    assert loop.turns() == [[0], [2]]
    assert [connection.close_reason is None for connection in connections] == [True, False, True]


@pytest.mark.parametrize(
    ("data", "expected"),
    [(frame(METADATA), (METADATA, "reporter")), ((70).to_bytes(4) + b"\0Adriana\0" + b"1" * 61, (-1, None))],
    ids=["request", "raw SASL token"],
)
def test_overrun_names_the_request_and_never_a_password(data, expected):
    loop = Loop(0.06)
    loop.send(data)
    loop.scheduler.renew()
    loop.scheduler.renew()

    ((duration_s, origin, _),) = loop.overruns
    assert (duration_s, origin.api_key, origin.client_id, origin.address) == (pytest.approx(0.06), *expected, "peer:1")
