"""COUNT(DISTINCT) stores each member separately, and stays exact across crashes and upgrades."""

import itertools
import random

import msgspec
import pytest

from odradek.sql.testing.engine import MemoryEngine

STATES, MEMBERS = (f"_confluent-ksql-default_query_CTAS_T_0-Aggregate-{name}-changelog" for name in ("Aggregate-Materialize", "Distinct"))


def started(window="", column_type="INT", changelogs=None):
    engine = MemoryEngine()
    for topic, records in (changelogs or {}).items():
        for key, value in records:
            engine.append(topic, key, value, 0)
    engine.run(
        f"CREATE STREAM s (k STRING KEY, n {column_type}) WITH (KAFKA_TOPIC='s', VALUE_FORMAT='JSON');"
        f"CREATE TABLE t AS SELECT k, COUNT(DISTINCT n) c FROM s {window} GROUP BY k"
    )
    return engine


def count_after(engine, values, timestamp=0):
    for value in values:
        engine.produce("s", b"hot", msgspec.json.encode({"n": value}), timestamp)
    return msgspec.json.decode(engine.topics["T"].records[-1].value)["C"]


def changelog(engine, topic):
    return [(one.key, one.value) for one in engine.topics[topic].records]


def test_records_stay_small_as_the_group_grows():
    engine = started()
    assert count_after(engine, [*range(1000), None, *range(500)]) == 1000
    assert max(len(key + value) for topic in (STATES, MEMBERS) for key, value in changelog(engine, topic)[100:]) < 100
    assert len(changelog(engine, MEMBERS)) == 1001


def test_count_is_exact_wherever_a_crash_cuts_the_two_changelogs():
    """The first 32 records were committed, and the next one moves the members to their store."""
    engine = started()
    count_after(engine, range(33))
    for states, members in itertools.product((32, 33), (0, 10, 32, 33, 34)):
        kept = {STATES: changelog(engine, STATES)[:states], MEMBERS: changelog(engine, MEMBERS)[:members]}
        assert count_after(started(changelogs=kept), [32, 33, 0]) == 34


@pytest.mark.parametrize("size", [3, 100])
@pytest.mark.parametrize(("column_type", "stored"), [("INT", int), ("DECIMAL(9, 2)", "{}.00".format), ("STRING", str)])
def test_count_continues_from_the_list_of_an_earlier_release(column_type, stored, size):
    state = msgspec.msgpack.encode({"KSQL_AGG_VARIABLE_0": [{"VALUE": stored(n), "COUNT": 2} for n in range(size)]})
    engine = started(column_type=column_type, changelogs={STATES: [(b"hot", state)]})
    assert count_after(engine, range(size - 2, size + 5)) == size + 5
    assert len(changelog(engine, STATES)[-1][1]) < 200


@pytest.mark.parametrize("sizes", [(5, 5), (30, 30), (5, 80), (60, 80)])
def test_sessions_merge_their_members_and_delete_them_after_closing(sizes):
    engine = started("WINDOW SESSION (10 SECONDS, GRACE PERIOD 1 MINUTE)")
    first, second = (random.Random(seed).sample(range(100), size) for seed, size in enumerate(sizes))
    count_after(engine, first, 0)
    count_after(engine, second, 20_000)
    assert count_after(engine, [None], 10_000) == len({*first, *second})
    for timestamp in range(30_000, 300_000, 10_000):
        count_after(engine, first[:1], timestamp)
    assert count_after(engine, range(50), 300_000) == len({*first, *second, *range(50)})

    assert count_after(engine, range(5), 1_000_000) == 5
    assert set(dict(changelog(engine, MEMBERS)).values()) == {None}
