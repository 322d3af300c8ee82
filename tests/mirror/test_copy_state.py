"""The pure decisions about what a copy holds, which records return, whose state a topic is, and what a schema id means."""

import json
import random

import pytest

from odradek.base.identifiers import TopicPartition
from odradek.mirror.core.copied_offsets import CopiedOffsets, Run
from odradek.mirror.core.copy_state import OTHER_RANGES_MAX, CopyState
from odradek.mirror.core.internal_records import place_key, progress_value, read_progress
from odradek.mirror.core.lag_age import LagAge
from odradek.mirror.core.origin import Origin
from odradek.mirror.core.progress import Progress
from odradek.mirror.core.schema_ids import SchemaIds, SchemaUse, schema_uses
from odradek.mirror.core.service_state import CONNECT, REGISTRY, SQL, STREAMS, TargetServices, user_of_named_topic
from odradek.records.record import Header
from tests.sampling import random_seed

ORDERS = TopicPartition("orders", 0)


def alternating_copy(rng, rounds, runs_max):
    """The origin of a partition that a flow and another writer have shared, and the other writer's offsets."""
    state, offsets, foreign = CopyState("id"), CopiedOffsets(runs_max=runs_max), set()
    for _ in range(rounds):
        gap = range(state.end, state.end + rng.randint(1, 3))
        run = Run(offsets.source_end, gap.stop, rng.randint(1, 3))
        foreign.update(gap)
        offsets.add([run])
        state = state.with_others([gap])._replace(end=offsets.copy_end)
    return Origin(offsets.source_end, state, offsets), foreign


def test_returning_records_are_exact_when_ranges_were_merged():
    origin, foreign = alternating_copy(random.Random(random_seed()), 3 * OTHER_RANGES_MAX, runs_max=1_000)
    end = origin.state.end

    assert len(origin.state.others) == OTHER_RANGES_MAX
    assert origin.obstacle(0) is None
    assert {offset for offset in range(end + 2) if not origin.is_returning(offset)} == foreign | {end, end + 1}


def test_reverse_flow_stops_where_neither_ranges_nor_runs_are_exact():
    origin, _ = alternating_copy(random.Random(random_seed()), 3 * OTHER_RANGES_MAX, runs_max=16)

    assert "alternate too often" in origin.obstacle(0)
    assert origin.obstacle(origin.state.mixed_until) is None


def test_progress_is_flat_json_and_is_read_as_it_was_written():
    progress = Progress(7, "source", "1.x", CopyState("copy", 20, (range(3), range(9, 12)), 3, 1, True, 2), 5, 1_000)
    value = progress_value(progress)

    assert read_progress(place_key("east", ORDERS), value, "east", 1_000) == (ORDERS, progress)
    assert json.loads(value)["offset"] == 6
    assert all(isinstance(field, str | int) for field in json.loads(value).values())


COMMANDS = "_confluent-ksql-default__command_topic"


@pytest.mark.parametrize(
    ("topic", "groups", "command_topics", "user"),
    [
        ("_schemas", {"schema-registry": "sr"}, {}, REGISTRY),
        ("_schemas", {"workers": "connect"}, {}, None),
        ("east._schemas", {"schema-registry": "sr"}, {}, None),
        ("connect-offsets", {"workers": "connect"}, {}, CONNECT),
        ("my-shop-totals-changelog", {"my-shop": "consumer"}, {}, STREAMS),
        ("my-shop-KTABLE-FK-JOIN-SUBSCRIPTION-RESPONSE-0000000014-topic", {"my-shop": "consumer"}, {}, STREAMS),
        ("my-shop-totals-changelog", {"shop": "consumer"}, {}, None),
        ("orders-changelog", {"orders": "consumer"}, {}, None),
        (COMMANDS, {}, {}, None),
        (COMMANDS, {}, {COMMANDS: True}, None),
        (COMMANDS, {}, {COMMANDS: False}, SQL),
        (COMMANDS, {"_confluent-ksql-default_query_CTAS_1": "consumer"}, {COMMANDS: True}, SQL),
        ("_confluent-ksql-default__view_plans", {}, {COMMANDS: False}, SQL),
        ("_confluent-ksql-other__command_topic", {}, {COMMANDS: False}, None),
    ],
)
def test_state_topic_belongs_to_the_service_that_runs_in_the_target(topic, groups, command_topics, user):
    assert user_of_named_topic(topic, TargetServices(groups, True, command_topics), is_foreign=True) == user


def test_foreign_state_topic_counts_as_used_when_groups_are_hidden():
    hidden = TargetServices({}, False, {})

    assert [user_of_named_topic("connect-configs", hidden, is_foreign=flag) for flag in (True, False)] == [CONNECT, None]


def registry(*versions):
    ids = SchemaIds()
    for subject, schema_id, schema in versions:
        ids.replay(subject.encode(), json.dumps({"subject": subject, "version": 1, "id": schema_id, "schema": schema}).encode())
    return ids


def test_schema_ids_conflict_only_if_their_schemas_differ():
    entry = registry(("orders-value", 1, '{"type": "string"}')).meant_by(SchemaUse(1, False), "orders")

    assert registry(("pages-value", 1, '"long"')).conflict_with(entry).subject == "pages-value"
    assert registry(("names-value", 1, '"string"')).conflict_with(entry) is None
    assert registry((":.other:pages-value", 1, '"long"')).conflict_with(entry) is None
    deleted = registry(("pages-value", 1, '"long"'))
    deleted.replay(b"pages-value", None)
    assert deleted.conflict_with(entry) is None


def test_number_is_a_schema_id_only_in_the_topic_of_that_schema():
    ids = registry(("orders-value", 1, '"string"'))
    (use,) = schema_uses((1 << 24).to_bytes(8), b"text", ())

    assert (ids.meant_by(use, "counts"), ids.meant_by(use, "orders").schema_id) == (None, 1)
    assert list(schema_uses(None, b"x", [Header("__value_schema_id", b"\0\0\0\0\7")])) == [SchemaUse(7, False)]


def test_lag_age_follows_a_busy_flow_and_grows_for_a_stalled_one():
    age = LagAge(0)
    for second in range(1, 6):
        age.note({ORDERS: 10 * second}, {ORDERS: 10}, 1_000 * second)
    assert age.caught_up_ms == 4_000

    age.note({ORDERS: 55}, {ORDERS: 500}, 60_000)
    age.note({ORDERS: None}, {}, 70_000)
    assert age.caught_up_ms == 4_000
    age.note({ORDERS: 555}, {ORDERS: 0}, 80_000)
    assert age.caught_up_ms == 80_000
