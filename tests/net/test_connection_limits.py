"""Kafka's connection limits as book-keeping."""

from __future__ import annotations

from odradek.net.connection_limits import ConnectionCounter, ConnectionLimits, ListenerLimits

CLIENTS = "CLIENTS"
BROKERS = "BROKERS"


def test_listener_waits_at_the_limit_and_is_called_when_a_connection_ends() -> None:
    counter = ConnectionCounter(ConnectionLimits(connections_max=2))
    called: list[bool] = []
    counter.opened(CLIENTS, "10.0.0.1")
    assert counter.has_room(CLIENTS)
    counter.opened(CLIENTS, "10.0.0.2")
    assert not counter.has_room(CLIENTS)

    counter.wait_for_room(lambda: called.append(counter.has_room(CLIENTS)))
    counter.closed(CLIENTS, "10.0.0.1")
    counter.closed(CLIENTS, "10.0.0.2")

    assert called == [True]


def test_listener_that_waits_is_called_when_the_limit_is_raised() -> None:
    counter = ConnectionCounter(ConnectionLimits(connections_max=0))
    called: list[bool] = []
    counter.wait_for_room(lambda: called.append(counter.has_room(CLIENTS)))

    counter.change_limits(ConnectionLimits(connections_max=1))

    assert called == [True]


def test_limit_of_one_listener_leaves_the_others_alone() -> None:
    counter = ConnectionCounter(ConnectionLimits(listeners={CLIENTS: ListenerLimits(connections_max=1)}))
    counter.opened(CLIENTS, "10.0.0.1")

    assert not counter.has_room(CLIENTS)
    assert counter.has_room(BROKERS)


def test_protected_listener_has_room_at_the_limit_and_others_have_to_go_for_it() -> None:
    excesses: list[int] = []
    counter = ConnectionCounter(ConnectionLimits(connections_max=1, protected_listener=BROKERS))
    counter.on_excess = lambda: excesses.append(counter.count)
    counter.opened(CLIENTS, "10.0.0.1")
    assert not counter.has_room(CLIENTS)
    assert counter.has_room(BROKERS)

    counter.opened(BROKERS, "10.0.0.2")
    counter.closed(CLIENTS, "10.0.0.1")
    # Nobody but brokers is there: of these none has to go.
    counter.opened(BROKERS, "10.0.0.3")

    assert excesses == [2]


def test_limit_that_is_lowered_below_what_is_open_acts_at_once() -> None:
    excesses: list[int] = []
    counter = ConnectionCounter(ConnectionLimits(), lambda: excesses.append(counter.count))
    for number in range(3):
        counter.opened(CLIENTS, f"10.0.0.{number}")

    counter.change_limits(ConnectionLimits(connections_max=1))

    assert excesses == [3]


def test_connection_is_refused_when_its_address_has_too_many() -> None:
    counter = ConnectionCounter(ConnectionLimits(connections_per_address_max=1, address_overrides={"10.0.0.9": 2}))
    counter.opened(CLIENTS, "10.0.0.1")
    counter.opened(CLIENTS, "10.0.0.9")

    assert counter.refusal("10.0.0.1") == "max.connections.per.ip=1 is reached for 10.0.0.1"
    assert counter.refusal("10.0.0.2") is None
    assert counter.refusal("10.0.0.9") is None


def test_accepting_waits_for_the_next_second_when_connections_come_too_fast() -> None:
    counter = ConnectionCounter(ConnectionLimits(creations_per_second_max=2, protected_listener=BROKERS))
    assert counter.wait_ms(CLIENTS, 5_300) == 0
    counter.opened(CLIENTS, "a")
    counter.opened(CLIENTS, "b")

    assert counter.wait_ms(CLIENTS, 5_300) == 700
    assert counter.wait_ms(BROKERS, 5_300) == 0
    assert counter.wait_ms(CLIENTS, 6_000) == 0


def test_listener_has_a_creation_rate_of_its_own() -> None:
    counter = ConnectionCounter(ConnectionLimits(listeners={CLIENTS: ListenerLimits(creations_per_second_max=1)}))
    assert counter.wait_ms(CLIENTS, 5_300) == 0
    counter.opened(CLIENTS, "a")

    assert counter.wait_ms(CLIENTS, 5_300) == 700
    assert counter.wait_ms(BROKERS, 5_300) == 0


def test_counter_calls_back_once_when_so_many_are_open() -> None:
    counter = ConnectionCounter(ConnectionLimits())
    called: list[int] = []
    counter.when_open(2, lambda: called.append(counter.count))

    for _ in range(2):
        counter.opened(CLIENTS, "10.0.0.1")
        counter.opened(CLIENTS, "10.0.0.2")
        counter.closed(CLIENTS, "10.0.0.2")
    assert called == [2]
    counter.when_open(1, lambda: called.append(counter.count))
    assert called == [2, 2]
