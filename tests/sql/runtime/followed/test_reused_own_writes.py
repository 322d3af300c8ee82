"""A repeated read with own writes and no position, against a scripted source."""

import asyncio

import psycopg
import pytest

from odradek.sql.runtime.followed import source_follower
from odradek.sql.serving.postgres.backend import Backend
from odradek.sql.serving.reads import fresh_reads
from odradek.sql.serving.reads.fresh_reads import FreshReads
from tests.sql.runtime.followed.test_followed_tables import platform as platform
from tests.sql.runtime.followed.test_versions import JOINS, POSITION
from tests.sql.runtime.followed.test_versions import bank as bank

pytestmark = pytest.mark.timeout(600)


@pytest.fixture
def unpublished(bank, monkeypatch):
    """The source publishes these records only when it gets a barrier request. It does not respond to None."""
    records, outputs = [], [""]

    async def pass_barrier(fresh, database):
        if None in records:
            await asyncio.Event().wait()
        if records:
            await asyncio.to_thread(bank.send, *records)
            outputs.append(f"output {len(outputs)}")
        records.clear()
        return outputs[-1]

    monkeypatch.setattr(FreshReads, "_pass_barrier", pass_barrier)
    bank.client.execute("SET ksql.query.read.your.writes = true")
    return records


@pytest.mark.parametrize("is_prepared", [False, True])
def test_reused_plan_waits_for_each_write_without_parsing(bank, unpublished, monkeypatch, is_prepared):
    parse, parsed, unparsed_count = Backend._parse, [], 0
    monkeypatch.setattr(Backend, "_parse", lambda *arguments: parsed.append(arguments) or parse(*arguments))
    for number in range(2, 100):
        parsed.clear()
        unpublished += bank.transaction(number)
        assert bank.client.execute(JOINS[0], prepare=is_prepared).fetchall() == [(number, number)]
        unparsed_count += not parsed
        assert bank.client.execute(JOINS[0], prepare=is_prepared).fetchall() == [(number, number)]
        if unparsed_count == 3:
            break
    assert unparsed_count == 3


@pytest.mark.parametrize("position", ["00000002:0/8", "0/8"])
def test_position_of_a_new_primary_is_not_reached_by_the_lsn_of_the_former_one(bank, unpublished, monkeypatch, position):
    """The follower has reached 0/10 on timeline 1."""
    monkeypatch.setattr(source_follower, "POSITION_LEASE_MS", 600_000)
    unpublished += bank.transaction(2)
    bank.client.execute(f"SET {POSITION} = '{position}'")
    assert bank.client.execute(JOINS[0]).fetchall() == [(2, 2)]
    # The session's position is confirmed now, so the source need not respond again.
    unpublished.append(None)
    assert bank.client.execute(JOINS[0]).fetchall() == [(2, 2)]


@pytest.mark.parametrize("is_prepared", [False, True])
def test_wait_of_a_reused_plan_can_time_out(bank, unpublished, monkeypatch, is_prepared):
    limited = fresh_reads._limited
    for _ in range(3):
        bank.client.execute(JOINS[0], prepare=is_prepared)
    unpublished.append(None)
    monkeypatch.setattr(fresh_reads, "_limited", lambda _, *details: limited(0, *details))
    with pytest.raises(psycopg.errors.ObjectNotInPrerequisiteState, match="cannot include the latest writes"):
        bank.client.execute(JOINS[0], prepare=is_prepared)
    unpublished[:] = bank.transaction(2)
    monkeypatch.setattr(fresh_reads, "_limited", limited)
    assert bank.client.execute(JOINS[0], prepare=is_prepared).fetchall() == [(2, 2)]
