"""The load generator against a broker that does what the test says.

What it counts, the order in which it sends, the positions it writes to and checks, and the clock that starts when a request is due.
"""

from __future__ import annotations

import os
import shutil
import socket
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import suppress

import pytest

from benchmarks.brokers.candidates import Broker
from benchmarks.brokers.odradek_install import NotMeasurable
from benchmarks.latency_histogram import LatencyHistogram
from benchmarks.load.generator import LoadPlan, OffsetWalk, held_load, parsed_outcome, run_load
from benchmarks.load.http_requests import run_http_load
from tests.benchmarks.scripted_broker import Respond, ScriptedBroker
from tests.support.polling import Deadline

pytestmark = [
    pytest.mark.skipif(shutil.which(os.environ.get("CC") or "cc") is None, reason="there is no C compiler for the load generator"),
    # A generator that gets no processor at the end of its time refuses to measure.
]

FINE = b"\x00\x00"
NO_SUCH_TOPIC = b"\x00\x03"
STALL_S = 0.3
# For measurements that end at a number of responses or at an error.
LIMIT_S = 30
MILLISECOND_NS = 1_000_000


@pytest.fixture
def broker_that() -> Iterator[Callable[[Respond], ScriptedBroker]]:
    brokers: list[ScriptedBroker] = []

    def start(respond: Respond) -> ScriptedBroker:
        brokers.append(ScriptedBroker(respond))
        return brokers[-1]

    yield start
    for broker in brokers:
        broker.close()


def frame(body: bytes) -> bytes:
    """A frame with room for key, version and correlation id before the body."""
    whole = bytes(8) + body
    return len(whole).to_bytes(4, "big") + whole


def correlation_id(received: bytes) -> int:
    return int.from_bytes(received[8:12], "big")


def test_load_sends_every_frame_whole_and_in_turn_and_counts_responses(broker_that: Callable[[Respond], ScriptedBroker]) -> None:
    """A small frame and one that is larger than what is copied, on two connections that share its bytes."""
    small, large = frame(b"small"), frame(os.urandom(200_000))
    broker = broker_that(lambda number, _: FINE + bytes(number % 7))

    plan = LoadPlan(
        frames=[small, large], connections=2, in_flight=3, measured_s=LIMIT_S, warm_s=0.1, requests_max=100, checked_positions=[4]
    )
    outcome = run_load(broker.as_broker(), plan)

    assert outcome.responses_total == len(broker.frames)
    assert 0 < outcome.responses <= outcome.responses_total
    bodies = Counter(received[12:] for received in broker.frames)
    assert bodies.keys() == {small[12:], large[12:]}
    assert abs(bodies[small[12:]] - bodies[large[12:]]) <= 2
    ids = Counter(map(correlation_id, broker.frames))
    assert set(ids) == set(range(max(ids) + 1))
    assert outcome.latencies.total == outcome.responses
    assert (outcome.response_bytes_min, outcome.response_bytes_max) == (6, 12)


def test_load_sends_each_frame_on_one_connection_when_connections_have_their_own(broker_that: Callable[[Respond], ScriptedBroker]) -> None:
    """Of six frames each of two connections sends three, in turn, and nobody else sends them."""
    frames = [frame(bytes([number])) for number in range(6)]
    broker = broker_that(lambda number, _: FINE)

    plan = LoadPlan(frames=frames, connections=2, in_flight=1, measured_s=LIMIT_S, warm_s=0, requests_max=2_000, has_own_frames=True)
    run_load(broker.as_broker(), plan)

    sent = Counter(received[12] for received in broker.frames)
    assert sent.keys() == set(range(6))
    by_number = Counter((correlation_id(received), received[12] % 2) for received in broker.frames)
    assert max(by_number.values()) == 1
    assert all(received[12] // 2 == correlation_id(received) % 3 for received in broker.frames)


def test_load_keeps_no_more_requests_in_flight_than_planned(broker_that: Callable[[Respond], ScriptedBroker]) -> None:
    """Five responses are measured; the request that was in flight at the end of the measurement gets its response too."""
    broker = broker_that(lambda number, _: FINE)

    outcome = run_load(
        broker.as_broker(), LoadPlan(frames=[frame(b"")], connections=1, in_flight=1, measured_s=LIMIT_S, warm_s=0, requests_max=5)
    )

    assert outcome.responses == 5
    assert outcome.responses_total == len(broker.frames) == 6


def test_latency_counts_a_pause_for_every_request_that_was_due_meanwhile(broker_that: Callable[[Respond], ScriptedBroker]) -> None:
    """One response takes 300 ms. At 200 requests a second sixty were due in that time, and their mean wait was half of it.

    A client that waits for the response before it sends the next request would report one slow request of two hundred.
    """

    def respond(number: int, _: bytes) -> bytes:
        if number == 60:
            time.sleep(STALL_S)
        return FINE

    broker = broker_that(respond)
    outcome = run_load(broker.as_broker(), LoadPlan(frames=[frame(b"")], connections=4, in_flight=50, measured_s=1.0, warm_s=0, rate=200))

    assert outcome.responses == pytest.approx(200, abs=4)
    delayed = sum(
        count
        for bucket, count in outcome.latencies.counts
        if LatencyHistogram([(bucket, 1)], 2**63).percentile_ns(100) > 20 * MILLISECOND_NS
    )
    assert delayed >= 50
    assert outcome.latencies.maximum_ns >= STALL_S * 1e9 * 0.9
    assert outcome.latencies.percentile_ns(90) >= STALL_S * 1e9 / 3


def test_measurement_is_refused_when_requests_are_due_and_cannot_be_sent(broker_that: Callable[[Respond], ScriptedBroker]) -> None:
    def respond(number: int, _: bytes) -> bytes:
        time.sleep(0.05)
        return FINE

    broker = broker_that(respond)
    with pytest.raises(NotMeasurable, match="does not keep up"):
        run_load(broker.as_broker(), LoadPlan(frames=[frame(b"")], connections=1, in_flight=1, measured_s=0.5, warm_s=0, rate=500))


def test_measurement_ends_at_an_error_code(broker_that: Callable[[Respond], ScriptedBroker]) -> None:
    broker = broker_that(lambda number, _: b"xx" + (NO_SUCH_TOPIC if number == 10 else FINE))

    with pytest.raises(NotMeasurable, match="has the error code 3"):
        run_load(
            broker.as_broker(),
            LoadPlan(frames=[frame(b"")], connections=1, in_flight=1, measured_s=LIMIT_S, warm_s=0, checked_positions=[6]),
        )


def test_measurement_ends_at_a_response_that_is_too_short_for_its_error_code(broker_that: Callable[[Respond], ScriptedBroker]) -> None:
    broker = broker_that(lambda number, _: b"x")

    with pytest.raises(NotMeasurable, match="ends before the error code"):
        run_load(
            broker.as_broker(),
            LoadPlan(frames=[frame(b"")], connections=1, in_flight=1, measured_s=LIMIT_S, warm_s=0, checked_positions=[4]),
        )


def test_fetch_offsets_walk_the_log_and_restart_before_its_end(broker_that: Callable[[Respond], ScriptedBroker]) -> None:
    walked = frame(b"before" + bytes(8) + b"after")
    broker = broker_that(lambda number, _: FINE)

    walk = OffsetWalk(position=18, stride=10, end=35)
    run_load(
        broker.as_broker(), LoadPlan(frames=[walked], connections=1, in_flight=1, measured_s=LIMIT_S, warm_s=0, requests_max=6, walk=walk)
    )

    offsets = [int.from_bytes(received[18:26], "big") for received in broker.frames]
    assert offsets[:6] == [0, 10, 20, 0, 10, 20]
    assert {received[26:] for received in broker.frames} == {b"after"}


def test_connection_fetches_from_one_partition_when_it_walks_a_log(broker_that: Callable[[Respond], ScriptedBroker]) -> None:
    """A consumer goes on where it has stopped. One that asked each partition for an offset of another found no broker prepared for it."""
    walked = [frame(b"before" + bytes(8) + name) for name in (b"first", b"other")]
    broker = broker_that(lambda number, _: FINE)

    walk = OffsetWalk(position=18, stride=10, end=35)
    run_load(
        broker.as_broker(), LoadPlan(frames=walked, connections=1, in_flight=1, measured_s=LIMIT_S, warm_s=0, requests_max=6, walk=walk)
    )

    assert {received[26:] for received in broker.frames} == {b"first"}


def test_outcome_holds_the_first_and_a_last_response_whole(broker_that: Callable[[Respond], ScriptedBroker]) -> None:
    broker = broker_that(lambda number, _: FINE + number.to_bytes(4, "big") * 1000)

    outcome = run_load(
        broker.as_broker(), LoadPlan(frames=[frame(b"")], connections=1, in_flight=2, measured_s=LIMIT_S, warm_s=0, requests_max=100)
    )

    assert outcome.first_response == bytes(4) + FINE + bytes(4000)
    assert len(outcome.last_response) == 4006
    assert int.from_bytes(outcome.last_response[-4:], "big") >= outcome.responses


def test_held_connections_have_each_sent_one_request(broker_that: Callable[[Respond], ScriptedBroker]) -> None:
    broker = broker_that(lambda number, _: FINE)

    with held_load(broker.as_broker(), [frame(b"wait")], connections=20):
        deadline = Deadline()
        while len(broker.frames) < 20 and deadline.is_ahead:
            time.sleep(0.01)

    assert [received[12:] for received in broker.frames] == [b"wait"] * 20


def test_load_names_the_missing_connection_when_nobody_listens() -> None:
    with socket.socket() as silent:
        # A port that is taken and on which nobody listens: one that was given up could be somebody else's by now.
        silent.bind(("127.0.0.1", 0))
        address = Broker(host="127.0.0.1", port=silent.getsockname()[1], process_id=None, data_directory=None)

        with pytest.raises(NotMeasurable, match="no connection"):
            run_load(address, LoadPlan(frames=[frame(b"")], connections=1, in_flight=1, measured_s=0.1))


def test_measurement_without_a_response_is_refused() -> None:
    output = '{"responses": 0, "responses_apart": 5, "unsent": 0}'

    with pytest.raises(NotMeasurable, match="no response came"):
        parsed_outcome(output, b"", b"")


def test_load_measures_successful_responses_of_http() -> None:
    """A quick refusal would look like a quick server, and ends the measurement."""
    requests: list[bytes] = []

    def respond(connection: socket.socket) -> None:
        with connection, connection.makefile("rb") as lines, suppress(OSError):
            while request := lines.readline():
                requests.append(request.split()[1])
                while lines.readline() not in (b"\r\n", b""):
                    pass
                status = "404 Not Found" if b"missing" in request else "200 OK"
                for part in (f"HTTP/1.1 {status}\r\nContent-", "Length: 5\r", "\n\r\nwh", "ole"):
                    connection.sendall(part.encode())

    def serve() -> None:
        for _ in range(2):
            respond(listener.accept()[0])

    with socket.create_server(("127.0.0.1", 0)) as listener:
        port = listener.getsockname()[1]
        threading.Thread(target=serve, daemon=True).start()

        outcome = run_http_load(port, ["/a", "/b"], connections=1, seconds=0.2)
        assert outcome.responses > 0
        assert (outcome.response_bytes_min, outcome.response_bytes_max) == (5, 5)
        assert requests == [(b"/a", b"/b")[number % 2] for number in range(outcome.responses_total)]

        with pytest.raises(NotMeasurable, match="404 Not Found"):
            run_http_load(port, ["/missing"], connections=1, seconds=0.2)
