"""Only inside a transaction does a node expect the next request (`net.busy_poll`)."""

from __future__ import annotations

from collections.abc import Callable

import pytest

from odradek.base.error_codes import ErrorCode
from odradek.broker import assembly
from odradek.net.turn import Turn
from tests.broker.produce.bench import PLAIN, Bench, batch, run, send
from tests.broker.transactions.test_transactions import SETTINGS, Cluster
from tests.support.node_in_process import NodeInProcess


@pytest.mark.parametrize(("transactional_id", "is_expected"), [(None, False), ("transfers", True)])
def test_request_is_expected_behind_records_of_a_transaction_and_no_others(transactional_id: str | None, is_expected: bool) -> None:
    async def scenario(bench: Bench) -> None:
        send(bench.connect(), [(PLAIN, batch(b"0"))], transactional_id=transactional_id)

        assert bench.turn.is_request_expected == is_expected

    run(scenario)


def test_request_is_expected_behind_the_announcement_of_a_partition(monkeypatch: pytest.MonkeyPatch) -> None:
    """The loop of a node in this process does not wait on its sockets itself, and so leaves the expectation standing."""
    turns: list[Turn] = []

    def kept_turn(call_soon: Callable[..., object], *_: object) -> Turn:
        turns.append(Turn(call_soon))
        return turns[-1]

    monkeypatch.setattr(assembly, "Turn", kept_turn)
    with NodeInProcess(SETTINGS) as node:
        cluster = Cluster(node)
        producer = cluster.begin()
        (turn,) = turns
        assert not turn.is_request_expected

        assert cluster.announce(producer, 0) == ErrorCode.NONE

        assert turn.is_request_expected
