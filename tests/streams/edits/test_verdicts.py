"""Compares a second version of a program with what the tasks of the first have committed, without a broker."""

from dataclasses import make_dataclass

import pytest
from google.protobuf import duration_pb2, empty_pb2, wrappers_pb2

from odradek.client import TopicPartition
from odradek.streams import Materialized, Streams, hours, session, tumbling, until_window_closes
from odradek.streams.edits.deployed import Deployed
from odradek.streams.edits.functions import code_checksum
from odradek.streams.edits.holders import list_holders
from odradek.streams.edits.verdicts import Comparison
from odradek.streams.processors.node import TaskEnvironment
from odradek.streams.processors.task import Task
from odradek.streams.runtime.positions.offset_metadata import decode_offset_metadata, encode_offset_metadata
from odradek.streams.runtime.state.store_manifests import update_manifests
from odradek.streams.serdes import avro, json_schema, protobuf
from odradek.streams.settings import StreamsSettings
from odradek.streams.stores.signatures import update_session_gaps, update_signatures

SETTINGS = StreamsSettings("app", {"bootstrap.servers": "127.0.0.1:1"})
REGISTRY = "http://127.0.0.1:1"


def topology_of(build, *arguments):
    app = Streams("app")
    build(app, *arguments)
    return app.topology()


def deployed(topology, *, is_released=False, backlog=0):
    """Every internal topic has ten records, of which `backlog` are not processed."""
    holders, values, internal = list_holders(topology, SETTINGS, is_detailed=True), {}, []
    for part in topology.sub_topologies():
        task = Task(topology, part, 0, TaskEnvironment(now_ms=lambda: 0))
        metadata = task.context.offset_metadata
        if not is_released:
            update_manifests(task, holders, 0)
        update_signatures(part.stores.values(), metadata)
        update_session_gaps(part.stores.values(), metadata)
        committed = decode_offset_metadata(encode_offset_metadata(0, metadata | {"any": 1}))[1]
        values |= {TopicPartition(topic, 0): committed for topic in part.source_topics}
        internal += [*part.changelogs.values(), *part.repartition_sources]
    return Deployed(
        application_id="app",
        partition_counts=dict.fromkeys([*internal, *(partition.topic for partition in values)], 1),
        offsets=dict.fromkeys(values, 10 - backlog),
        values=values,
        ends={TopicPartition(topic, 0): 10 for topic in internal},
    )


def compare(build, first, second, **options):
    return Comparison(topology_of(build, second), SETTINGS, deployed(topology_of(build, first), **options))


def model(*fields):
    return make_dataclass("Model", fields, frozen=True)


def keyed(app, kind):
    app.stream("in", key=kind, value=str).group_by_key().count("store")


def reduced(app, kind):
    app.stream("in", value=kind).group_by_key().reduce(lambda old, new: new, "store")


def aggregated(app, kind):
    app.stream("in", value=str).group_by_key().aggregate(dict, lambda value, old: old, "store", value=kind)


def counted_by(app, selector):
    app.stream("in", value=dict).group_by(selector, key=str).count("store")


def mapped(app, mapper):
    app.stream("in", value=dict).map(mapper).group_by_key(key=str).count("store")


def sessions(app, gap):
    app.stream("in", value=str).group_by_key().windowed_by(session(gap, grace=0)).count("store")


def suppressed(app, is_suppressed):
    counts = app.stream("in", value=str).group_by_key().windowed_by(tumbling(hours(1), grace=0)).count("store")
    if is_suppressed:
        counts.suppress(until_window_closes(), name="final")


def regrouped(app, has_filter):
    table = app.table("in", "rows", value=int)
    (table.filter(bool) if has_filter else table).group_by(lambda value: ("all", value), key=str, value=int).count("store")


def looked_up(app, is_joined):
    table = app.table("rows", value=str)
    table.to("copy")
    if is_joined:
        app.stream("in", value=str).join(table, max)


def logged(app, logging):
    app.stream("in", value=str).group_by_key().count(Materialized("store", logging=logging))


@pytest.mark.parametrize(
    ("build", "first", "second", "reason"),
    [
        (keyed, model(("a", int)), model(("a", int), ("b", int, 0)), "key class"),
        (keyed, model(("a", int), ("b", int)), model(("b", int), ("a", int)), "key class"),
        (keyed, int, bytes, "from int to bytes"),
        (aggregated, dict, model(("a", int)), "holds dicts"),
        (aggregated, model(("a", int)), dict, "another type"),
        (aggregated, model(("a", int)), model(("a", str)), "another type in a"),
        (aggregated, model(("a", float)), model(("a", int)), "another type in a"),
        (aggregated, model(("a", int)), model(("a", int), ("b", int)), "without b, which has no default"),
        (aggregated, avro(model(("a", int)), REGISTRY), json_schema(model(("a", int)), REGISTRY), "from Avro to JSON Schema"),
        (aggregated, protobuf(duration_pb2.Duration, REGISTRY), protobuf(wrappers_pb2.Int64Value, REGISTRY), "removed or renamed"),
        (aggregated, protobuf(duration_pb2.Duration, REGISTRY), protobuf(empty_pb2.Empty, REGISTRY), "was removed"),
        (counted_by, lambda row: row["city"], lambda row: row["country"], "selected or partitioned by other functions"),
        (mapped, lambda row: (row["city"], row), lambda row: (row["country"], row), "now computes other keys"),
        (mapped, lambda key, row: (key.lower(), 1), lambda key, row: (f"{key}:{row['city']}", 1), "now computes other keys"),
        (sessions, 1_000, 2_000, "gap"),
        (suppressed, True, False, "would never be emitted"),
        (regrouped, False, True, "subtract"),
        (looked_up, False, True, "would lack the rows of rows"),
        (logged, False, True, "had no changelog"),
        (logged, True, False, "now has no changelog"),
    ],
)
def test_edit_is_incompatible(build, first, second, reason):
    assert compare(build, first, first).problems() == []
    assert reason in " ".join(compare(build, first, second).problems())


@pytest.mark.parametrize(
    ("build", "first", "second"),
    [
        (aggregated, model(("a", int)), model(("a", float | None), ("b", int, 0))),
        (aggregated, model(("a", int), ("b", int)), model(("b", int), ("a", int))),
        (reduced, str, bytes),
        (counted_by, lambda row: row["city"], lambda order: order["city"]),
        (suppressed, False, True),
    ],
)
def test_edit_is_compatible(build, first, second):
    comparison = compare(build, first, second)
    assert (comparison.problems(), comparison.verdicts["store"].status, comparison.verdicts["store"].notes) == ([], "kept", [])


@pytest.mark.parametrize(
    "edited",
    [
        lambda order: (order["city"].lower(), {"cents": max(order["cents"], 0), "tags": (1, order["tag"])}),
        lambda row: (row["city"].lower(), row["cents"] or 0),
        lambda row: (row["city"].lower(), [item * 2 for item in row for other in row]),
    ],
)
def test_map_that_changes_only_its_values_is_noted(edited):
    comparison = compare(mapped, lambda row: (row["city"].lower(), row["cents"]), edited)
    assert comparison.problems() == []
    assert "a function before the store store was changed" in comparison.verdicts["store"].notes[0]


def test_changed_function_or_constant_is_noted():
    def build(app, version):
        function, factor = version
        app.stream("in", value=int).map_values(lambda value: value * factor).group_by_key().aggregate(int, function, "store")

    def notes(second):
        return " ".join(compare(build, (lambda value, total: total + value, 1), second).verdicts["store"].notes)

    assert notes((lambda cents, result: result + cents, 1)) == ""
    assert "the function of the store store has changed" in notes((lambda value, total: total - value, 1))
    assert "a function before the store store was changed" in notes((lambda value, total: total + value, 2))


def test_checksum_covers_the_helpers_of_a_module_but_not_its_formatting():
    def checksum(text):
        exec(text, module := {})
        return code_checksum([module["key"]], with_constants=False)

    first = checksum("def helper(row): return row.city\ndef key(row): return helper(row)")
    assert checksum('def helper(x):\n  """Text."""\n  return (\n    x.city)\ndef key(y):\n  pass\n  return helper(y)') == first
    assert checksum("def helper(row): return row.name\ndef key(row): return helper(row)") != first


def test_field_of_unprocessed_repartition_records_is_incompatible():
    def build(app, kind):
        app.stream("in", value=kind).repartition("shuffled").to("out")

    versions = model(("a", int)), model(("a", int), ("b", int, 0))
    assert compare(build, *versions).problems() == []
    assert "without b" in compare(build, *versions, backlog=3).problems()[0]


def branches(app, version):
    """Two unnamed counts, three numbers apart. With three filters, the first gets the name that the second had."""
    filter_count, order, outputs = version
    stream = app.stream("in", value=int)
    for _ in range(filter_count):
        stream = stream.filter(lambda value: True)
    predicates = {"odd": lambda value: value % 2, "large": lambda value: value > 9}
    for name in order:
        counts = stream.filter(predicates[name]).group_by_key().count()
        if outputs:
            counts.to(name)


@pytest.mark.parametrize("outputs", [False, True])
@pytest.mark.parametrize("filter_count", range(7))
@pytest.mark.parametrize("order", [("odd", "large"), ("large", "odd")])
def test_unnamed_stores_follow_their_branches(filter_count, order, outputs):
    first = (0, ("odd", "large"), outputs)
    comparison = compare(branches, first, (filter_count, order, outputs))
    former = dict(zip(first[1], topology_of(branches, first).stores, strict=True))
    assert (comparison.problems(), list(comparison.topology.stores)) == ([], [former[name] for name in order])


@pytest.mark.parametrize("filter_count", [1, 3])
def test_released_stores_that_look_alike_are_not_guessed(filter_count):
    comparison = compare(branches, (0, ("odd", "large"), False), (filter_count, ("odd", "large"), False), is_released=True)
    assert [verdict.status for verdict in comparison.verdicts.values()] == ["incompatible", "incompatible", "removed", "removed"]


def test_edit_is_rejected_if_the_manifests_did_not_fit():
    def build(app, version):
        has_filter, kind = version
        stream = app.stream("in", value=str)
        grouped = (stream.filter(bool) if has_filter else stream).group_by_key()
        for number in range(40):
            grouped.aggregate(dict, lambda value, old: old, f"store{number}", value=kind if number == 39 else dict)

    first = (False, model(("a", int)))
    assert compare(build, first, (True, model(("a", int)))).problems() == []
    assert "not all of their manifests fit" in compare(build, first, (False, model(("b", int)))).problems()[-1]
