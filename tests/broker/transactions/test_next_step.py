"""Only inside a transaction does a node expect the next request (`net.staying_awake`)."""

from __future__ import annotations

import pytest

from tests.broker.produce.bench import PLAIN, Bench, batch, run, send


@pytest.mark.parametrize(("transactional_id", "is_expected"), [(None, False), ("transfers", True)])
def test_request_is_expected_behind_records_of_a_transaction_and_no_others(transactional_id: str | None, is_expected: bool) -> None:
    async def scenario(bench: Bench) -> None:
        send(bench.connect(), [(PLAIN, batch(b"0"))], transactional_id=transactional_id)

        assert bench.turn.is_request_expected == is_expected

    run(scenario)
