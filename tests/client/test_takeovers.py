"""Another producer takes a `transactional.id` over: whoever had it hears that, at each moment and from every API.

A takeover has three steps. The open transaction is aborted in another epoch, its markers are written, and the new producer gets an epoch of
its own.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable

import pytest

from odradek.base.error_codes import ErrorCode
from odradek.client.errors import ClientError
from odradek.client.producer.transactions import Fenced
from tests.client.coordinated_producer import CoordinatedProducer
from tests.coordinator.transaction.transaction_scenario import TransactionScenario

OLDER, NEWER = 1, 2
GoOn = Callable[[CoordinatedProducer], Awaitable[None]]
SEND, SEND_OFFSETS, COMMIT, ABORT = (
    CoordinatedProducer.send,
    CoordinatedProducer.send_offsets,
    CoordinatedProducer.commit,
    CoordinatedProducer.abort,
)


def begin_to_take_over(scenario: TransactionScenario) -> None:
    assert scenario.init()[0] is ErrorCode.CONCURRENT_TRANSACTIONS


def come_between_epochs(scenario: TransactionScenario) -> None:
    begin_to_take_over(scenario)
    scenario.write_markers()


def take_over(scenario: TransactionScenario) -> None:
    scenario.begin()


def in_transaction(version: int, scenario: Callable[[CoordinatedProducer], Awaitable[None]]) -> CoordinatedProducer:
    producer = CoordinatedProducer(version)

    async def run() -> None:
        await producer.begin()
        await producer.send()
        await scenario(producer)

    asyncio.run(run())
    return producer


@pytest.mark.parametrize("version", [OLDER, NEWER], ids=["older", "newer"])
@pytest.mark.parametrize("step", [begin_to_take_over, come_between_epochs, take_over])
@pytest.mark.parametrize("go_on", [SEND, SEND_OFFSETS, COMMIT, ABORT])
def test_former_producer_hears_of_a_takeover_at_each_of_its_steps(
    version: int, step: Callable[[TransactionScenario], None], go_on: GoOn
) -> None:
    async def scenario(producer: CoordinatedProducer) -> None:
        step(producer.scenario)
        if version == NEWER and go_on is ABORT and step is not take_over:
            # An abort that nobody has asked for looks like one that is asked for again (KIP-890), until the other has its epoch.
            await producer.abort()
            take_over(producer.scenario)
            producer.identity.begin()
            with pytest.raises(Fenced):
                await producer.send()
        else:
            with pytest.raises(Fenced, match="another producer now uses"):
                await go_on(producer)
        with pytest.raises(Fenced):
            await producer.abort()

    in_transaction(version, scenario)


@pytest.mark.parametrize("code", [ErrorCode.PRODUCER_FENCED, ErrorCode.INVALID_PRODUCER_EPOCH, ErrorCode.INVALID_TXN_STATE])
@pytest.mark.parametrize(("go_on", "api"), [(SEND, "Produce"), (SEND_OFFSETS, "TxnOffsetCommit"), (COMMIT, "EndTxn"), (ABORT, "EndTxn")])
def test_former_producer_hears_of_a_takeover_in_the_words_of_every_broker(code: ErrorCode, go_on: GoOn, api: str) -> None:
    """Some of Apache Kafka say of a partition, and of an end, that it does not fit the transaction (KAFKA-19690, KAFKA-20785)."""

    async def scenario(producer: CoordinatedProducer) -> None:
        producer.refusals[api] = code
        with pytest.raises(Fenced):
            await go_on(producer)

    in_transaction(NEWER, scenario)


@pytest.mark.parametrize("version", [OLDER, NEWER], ids=["older", "newer"])
def test_former_producer_hears_of_a_takeover_that_took_another_producer_id(version: int) -> None:
    """Epochs end at 32767."""

    async def scenario(producer: CoordinatedProducer) -> None:
        await producer.commit()
        producer.scenario.write_markers()
        producer.scenario.begin_worn_out()
        take_over(producer.scenario)
        producer.identity.begin()
        with pytest.raises(ClientError, match="INVALID_PRODUCER_ID_MAPPING"):
            await producer.send()
        with pytest.raises(Fenced):
            await producer.abort()

    in_transaction(version, scenario)


@pytest.mark.parametrize("version", [OLDER, NEWER], ids=["older", "newer"])
def test_producer_goes_on_when_its_name_was_forgotten(version: int) -> None:
    """After `transactional.id.expiration.ms` without a transaction."""

    async def scenario(producer: CoordinatedProducer) -> None:
        await producer.commit()
        producer.scenario.write_markers()
        producer.scenario.advance(producer.scenario.settings.id_expiration_ms + producer.scenario.settings.id_expiration_interval_ms)
        producer.identity.begin()
        with pytest.raises(ClientError, match="INVALID_PRODUCER_ID_MAPPING"):
            await producer.send()
        await producer.abort()
        producer.identity.begin()
        await producer.send()
        await producer.commit()

    in_transaction(version, scenario)


@pytest.mark.parametrize("version", [OLDER, NEWER], ids=["older", "newer"])
def test_transaction_is_aborted_when_a_group_has_refused_its_first_offsets(version: int) -> None:
    """The coordinator has it open: left so, it would be late one day, and its producer fenced by nobody."""
    producer = CoordinatedProducer(version)

    async def scenario() -> None:
        await producer.begin()
        producer.refusals["TxnOffsetCommit"] = ErrorCode.ILLEGAL_GENERATION
        with pytest.raises(ClientError, match="ILLEGAL_GENERATION"):
            await producer.send_offsets()
        await producer.abort()

    asyncio.run(scenario())

    assert producer.asked[-1] == "EndTxn"
