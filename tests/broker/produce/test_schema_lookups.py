"""Caching, outages, floods and ordering of schema id lookups, in virtual time."""

import asyncio
from concurrent.futures import Executor, Future

import pytest

from odradek.base.error_codes import ErrorCode
from odradek.base.errors import OdradekError
from odradek.broker.produce.schemas import registry
from odradek.broker.produce.schemas.enforcement import SchemaEnforcement
from odradek.broker.produce.schemas.lookups import MISSES_PER_SECOND_MAX, THREADS, Lookups, RegistryUnavailable
from odradek.config.topic.log_configuration import LogConfiguration, SubjectRule
from tests.broker.fetch.tiered_node import with_loop
from tests.broker.produce.bench import PLAIN, Bench, batch, outcomes, send

FIRST, SECOND = (1).to_bytes(5), (2).to_bytes(5)
INVALID, RETRY = ErrorCode.INVALID_RECORD, ErrorCode.NOT_ENOUGH_REPLICAS


class Site(Executor):
    """A node, and its registry, which responds after `delay_s`."""

    def __init__(self):
        self.registered, self.is_up, self.delay_s, self.lookups = {FIRST, SECOND}, True, 0.01, 0
        self.bench = Bench(0, open_schemas=lambda: self.enforcement.gate)
        node = self.bench.node
        for topic in ("orders", "audit", "payroll"):
            node.log_configuration_by_topic[topic] = LogConfiguration(value_subjects=SubjectRule(False, "TopicNameStrategy", ""))
            node.create_topic(topic)
        self.errors = {}
        self.enforcement = SchemaEnforcement(Lookups(node.settings, node.clock, asyncio, self), node.clock)

    def submit(self, function, *arguments):
        future = Future()

        def run():
            try:
                future.set_result(function(*arguments))
            except OdradekError as error:
                future.set_exception(error)

        asyncio.get_running_loop().call_later(self.delay_s, run)
        return future

    def rejection_reason(self, topic, rule, frame):
        self.lookups += 1
        if not self.is_up:
            raise RegistryUnavailable("connection refused")
        if topic in self.errors:
            raise self.errors[topic]
        return "" if frame in self.registered else "is unknown"

    def send(self, *values, sequence=-1, topic="orders"):
        connection = self.bench.connect()
        send(connection, [(topic, batch(*values, sequence=sequence))])
        self.bench.turn.end()
        return connection

    async def wait(self, seconds):
        await asyncio.sleep(seconds)
        self.bench.node.clock.advance(int(seconds * 1000))
        self.bench.turn.end()

    async def code(self, *values, **options):
        connection = self.send(*values, **options)
        while not outcomes(connection):
            await self.wait(0.01)
        return outcomes(connection)[0][0]


@pytest.fixture
def run(monkeypatch):
    async def whole(scenario):
        site = Site()
        monkeypatch.setattr(registry, "Registry", lambda _: site)
        await scenario(site)
        await site.wait(100)

    return lambda scenario: with_loop(lambda: whole(scenario))


def test_known_ids_pass_during_an_outage_and_unknown_ones_are_retried(run):
    async def scenario(site):
        assert [await site.code(FIRST), await site.code(FIRST), site.lookups] == [0, 0, 1]
        site.is_up = False
        for seconds in (0, 40, 3_600):
            await site.wait(seconds)
            assert [await site.code(value) for value in (FIRST, SECOND, b"garbage", None)] == [0, RETRY, INVALID, 0]
        site.is_up = True
        await site.wait(2)
        assert await site.code(SECOND) == 0

    run(scenario)


def test_slow_registry_delays_only_the_connection_with_an_unknown_id(run):
    async def scenario(site):
        await site.code(FIRST)
        await site.wait(40)
        site.delay_s = 8
        waiting, closed = site.send(SECOND), site.send(SECOND)
        closed.closed()
        assert outcomes(site.send(FIRST)) + outcomes(site.send(b"any", topic=PLAIN)) == [(0, 1), (0, 0)]
        assert waiting.is_blocked
        await site.wait(6)
        assert outcomes(waiting) == [(RETRY, -1)]
        await site.wait(3)
        assert outcomes(site.send(SECOND)) == [(0, 2)]

    run(scenario)


def test_deletion_applies_within_a_minute_but_not_to_the_retry_of_a_written_batch(run):
    async def scenario(site):
        await site.code(FIRST, sequence=0)
        site.registered.clear()
        await site.wait(60)
        assert [await site.code(FIRST, sequence=1), await site.code(FIRST, sequence=0)] == [INVALID, 0]
        assert site.bench.values("orders") == [FIRST]

    run(scenario)


def test_first_batch_of_a_producer_is_not_overtaken_while_it_is_retried(run):
    async def scenario(site):
        await site.code(FIRST)
        site.is_up = False
        assert [await site.code(SECOND, sequence=0), await site.code(FIRST, sequence=1)] == [RETRY, ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER]
        site.is_up = True
        await site.wait(2)
        assert [await site.code(SECOND, sequence=0), await site.code(FIRST, sequence=1)] == [0, 0]
        assert site.bench.values("orders") == [FIRST, SECOND, FIRST]

    run(scenario)


def test_flood_causes_few_lookups_and_does_not_starve_a_new_id(run):
    async def scenario(site):
        loop, numbers = asyncio.get_running_loop(), iter(range(10, 1 << 30))
        end_s = loop.time() + 4

        async def flood():
            while loop.time() < end_s:
                assert await site.code(*(next(numbers).to_bytes(5) for _ in range(50))) == INVALID

        floods = asyncio.gather(*(flood() for _ in range(20)))
        await asyncio.sleep(2)
        assert site.lookups <= 2 * MISSES_PER_SECOND_MAX + THREADS
        assert await site.code(FIRST) == 0
        assert loop.time() < end_s - 1
        await floods

    run(scenario)


@pytest.mark.parametrize("error", [OdradekError("HTTP status 403"), RegistryUnavailable("timed out")])
def test_failed_subjects_do_not_affect_another_topic_even_in_the_same_request(run, error):
    async def scenario(site):
        site.errors = {"audit": error, "payroll": OdradekError("HTTP status 403")}
        connection = site.bench.connect()
        send(connection, [("audit", batch(FIRST)), ("orders", batch(FIRST))])
        site.bench.turn.end()
        await site.wait(2)
        assert outcomes(connection) == [(RETRY, -1), (0, 0)]
        assert [await site.code(SECOND, topic=topic) for topic in ("payroll", "audit", "orders")] == [RETRY, RETRY, 0]

    run(scenario)


def test_no_topic_waits_for_a_registry_that_two_others_could_not_reach(run):
    async def scenario(site):
        site.is_up = False
        assert [await site.code(FIRST, topic=topic) for topic in ("payroll", "audit")] == [RETRY, RETRY]
        assert outcomes(site.send(FIRST)) == [(RETRY, -1)]

    run(scenario)


def test_hanging_subject_leaves_threads_for_other_topics(run):
    async def scenario(site):
        site.delay_s = 30
        for _ in range(3 * THREADS):
            site.send(FIRST, topic="audit")
        await site.wait(1)
        site.delay_s = 0.01
        assert await site.code(FIRST) == 0
        await site.wait(40)

    run(scenario)
