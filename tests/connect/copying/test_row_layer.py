"""The pure parts of the row layer: values as text, migrations, the records of views, and comparisons."""

import asyncio
import math
from datetime import UTC, datetime, timedelta
from decimal import Decimal
from types import SimpleNamespace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from odradek.changes import row_text
from odradek.changes.rows import Column, RowType, Table, TableName
from odradek.changes.view_description import ViewColumn, ViewDescription
from odradek.connect.connectors.batching import request_ranges
from odradek.connect.copying.comparison import Comparison
from odradek.connect.copying.decoding import Decoded, Failure
from odradek.connect.copying.job import relation_named
from odradek.connect.copying.links import links_of, waiting_for
from odradek.connect.copying.session import Session
from odradek.connect.copying.shapes import Origin, Shape, holds_all, plan_migration
from odradek.connect.copying.spellings import Spellings, has_padded_key
from odradek.connect.copying.state import CopyState, parse_state
from odradek.connect.copying.view_records import ViewDecoder, view_shape
from odradek.connect.copying.withheld import WithheldKeys
from odradek.connect.plugin.row_target import StoredCopy
from odradek.sql.language.formats.codecs import QUOTES_DOCUMENTS, Formats
from odradek.sql.language.formats.registry import MemoryRegistry
from odradek.sql.language.formats.spec import FormatSpec
from odradek.sql.language.types import sql_types
from odradek.sql.language.types.schema import Column as SqlColumn

NAME = TableName("", "items")
INT, BIGINT, TEXT = RowType("int", bits=32), RowType("int"), RowType("string")


@given(st.datetimes())
def test_timestamp_text_is_that_of_python(value):
    microseconds = (value - datetime(1970, 1, 1)) // timedelta(microseconds=1)
    assert row_text.timestamp_text(microseconds) == value.isoformat()
    assert row_text.date_text(microseconds // row_text.DAY_US) == value.date().isoformat()
    assert row_text.parse_finite_timestamp(value.replace(tzinfo=UTC).isoformat()) == microseconds


@given(st.integers(-(2**63), 2**63) | st.sampled_from([math.inf, -math.inf]))
def test_timestamp_of_any_year_is_parsed_from_its_text(microseconds):
    assert row_text.parse_timestamp(row_text.timestamptz_text(microseconds)) == microseconds


@pytest.mark.parametrize(
    ("postgres", "iso", "expected"),
    [
        ("00:00:00", "PT0S", "P0Y0M0DT0H0M0S"),
        ("1 year 2 mons -3 days +04:05:06.5", "P1Y2M-3DT4H5M6.5S", "P1Y2M-3DT4H5M6.5S"),
        ("-1 mons -100:00:10", "P-1MT-100H-10S", "P0Y-1M0DT-100H0M-10S"),
    ],
)
def test_both_styles_of_an_interval_give_one_text(postgres, iso, expected):
    assert row_text.parse_interval(postgres) == row_text.parse_interval(iso) == expected


def shape(*columns, identity="table", key=("id",)):
    """Each column has a name, a type and an identity."""
    table = Table(NAME, tuple(Column(name, row_type) for name, row_type, _ in columns), key)
    return Shape(table, tuple(Origin(name, column_id) for name, _, column_id in columns), identity)


OLD = shape(("id", INT, "1"), ("a", INT, "2"), ("b", TEXT, "3"))


def test_migration_follows_identities_when_columns_swap_their_names():
    migration = plan_migration(OLD, shape(("id", INT, "1"), ("b", BIGINT, "2"), ("a", TEXT, "3")), {})
    assert (migration.change.renamed, migration.needs_rebuild) == ({"a": "b", "b": "a"}, False)
    assert migration.change.retyped == [(Column("a", INT), Column("b", BIGINT))]


def test_column_that_is_dropped_and_added_again_gets_its_default():
    change = plan_migration(OLD, shape(("id", INT, "1"), ("b", TEXT, "3"), ("a", INT, "4")), {"a": 7}).change
    assert (change.dropped, change.added, change.defaults) == ([Column("a", INT)], [Column("a", INT)], {"a": 7})


def test_columns_of_a_replaced_table_are_matched_by_name():
    migration = plan_migration(OLD, shape(("id", INT, "3"), ("a", INT, "1"), ("b", TEXT, "2"), identity="other"), {})
    assert (migration.change.new, migration.change.renamed, migration.needs_rebuild) == (OLD.table, {}, False)


@pytest.mark.parametrize("new", [shape(("id", INT, "1"), ("a", TEXT, "2")), shape(("id", INT, "1"), ("a", INT, "2"), key=("a",))])
def test_another_type_or_key_needs_a_rebuild(new):
    assert plan_migration(OLD, new, {}).needs_rebuild


def test_decimal_holds_only_the_types_with_fewer_digits_on_both_sides():
    wide = RowType("decimal", precision=12, scale=2)
    narrow = [INT, BIGINT, RowType("decimal", precision=11, scale=1), RowType("decimal", precision=5, scale=3), RowType("decimal")]
    assert [holds_all(wide, row_type) for row_type in narrow] == [True, False, True, False, False]


def test_state_is_parsed_from_its_text_and_from_nothing_else():
    state = CopyState("owner", "public.items", "topic", OLD, 7, {0: (3, "")})
    assert parse_state(state.text) == state
    assert [parse_state(text) for text in (None, "", "a comment", state.text[:-8])] == [None] * 4


VIEW_VALUES = [
    (sql_types.DOUBLE, math.inf, math.inf),
    (sql_types.DecimalType(10, 2), Decimal("19.99"), Decimal("19.99")),
    (sql_types.NUMERIC, Decimal("0.333333333333333333333333333333"), Decimal("0.333333333333333333333333333333")),
    (sql_types.BYTES, b"\0\xff", b"\0\xff"),
    (sql_types.DATE, 2_146_033_979, math.inf),
    (sql_types.TIME, 1_001, 1_001_000),
    (sql_types.TIMESTAMP, -1, -1_000),
    (sql_types.TIME_US, 1_000_001, 1_000_001),
    (sql_types.TIMESTAMP_US, 1_772_600_767_000_008, 1_772_600_767_000_008),
    (sql_types.TIMESTAMP_TZ, -1, -1),
    (sql_types.INTERVAL, "1 day 02:00:00", "P0Y0M1DT2H0M0S"),
    (sql_types.JSON, "null", "null"),
    (sql_types.ArrayType(sql_types.TIMESTAMP_TZ), [0, None], [0, None]),
    (sql_types.ArrayType(sql_types.ArrayType(sql_types.DATE)), [[1], None], '[["1970-01-02"],null]'),
    (sql_types.MapType(sql_types.STRING, sql_types.DecimalType(3, 2)), {"k": Decimal("1.50")}, '{"k":1.50}'),
    (sql_types.StructType((sql_types.Field("DAY", sql_types.DATE),)), {"DAY": 1}, '{"day":"1970-01-02"}'),
]


def record(offset, key, value):
    return SimpleNamespace(offset=offset, partition=0, key=key, value=value, headers=())


def view_decoder(format_name, value_type, registry=None):
    columns = (ViewColumn("id", "ID", "INTEGER", is_key=True), ViewColumn("v", "V", str(value_type)))
    description = ViewDescription("topic", "JSON", format_name, columns, quotes_documents=True)
    return ViewDecoder(lambda: registry, description, view_shape(description, NAME))


@pytest.mark.parametrize("format_name", ["JSON", "AVRO", "JSON_SR"])
def test_every_type_that_a_view_writes_is_decoded(format_name):
    for sql_type, value, expected in VIEW_VALUES:
        registry = MemoryRegistry()
        spec = FormatSpec(format_name, {QUOTES_DOCUMENTS: "true"} if format_name == "JSON" else {})
        write = Formats(registry).writer(spec, [SqlColumn("ID", sql_types.INTEGER), SqlColumn("V", sql_type)], "topic", False)
        if format_name == "JSON_SR" and value == math.inf:
            continue
        records = [record(0, b'{"ID":1}', write((1, value))), record(1, b'{"ID":2}', write((2, None)))]
        decoded = view_decoder(format_name, sql_type, registry).decode(records)
        assert ([row for _, _, row in decoded.changes], decoded.failures) == ([(1, expected), (2, None)], []), sql_type


def test_record_of_a_former_query_is_withheld_until_its_key_changes():
    decoder, withheld = view_decoder("JSON", sql_types.INTEGER), WithheldKeys()
    values = [b'{"ID":0,"V":"text"}', b'{"ID":1,"OLD":1}', b'{"ID":2,"V":5000000000}', b"garbage"]
    decoded = decoder.decode([record(number, b'{"ID":%d}' % number, value) for number, value in enumerate(values)])
    withheld.update(decoded.record_keys, [(failure.record_key, failure.problem) for failure in decoded.failures])
    assert (decoded.changes, withheld.count) == ([], 4)
    decoded = decoder.decode([record(4, b'{"ID":0}', b"garbage"), record(5, b'{"ID":1}', None), record(6, b'{"ID":0}', b'{"ID":0,"V":1}')])
    withheld.update(decoded.record_keys, ())
    assert ([change[1:] for change in decoded.changes], decoded.failures, withheld.count) == ([((1,), None), ((0,), (0, 1))], [], 2)
    withheld.clear()


def changes(*rows, deleted=(), failures=()):
    return Decoded([*((b"", row[:1], row) for row in rows), *((b"", (key,), None) for key in deleted)], failures, ())


def test_comparison_reports_and_fixes_only_the_keys_that_have_not_changed():
    table = Table(NAME, (Column("id", INT), Column("amount", RowType("decimal")), Column("doc", RowType("json"))), ("id",))
    comparison = Comparison(table, None)
    same = Decimal("1.50"), '{"a": 1.0, "b": null}'
    stored = [(1, Decimal("1.5"), '{"b":null,"a":1}'), (2, same[0], None), (4, *same), (5, *same), (6, *same), (9, *same)]
    comparison.add_stored((row[:1], row) for row in stored)
    comparison.add_expected(changes((1, *same), (2, same[0], "null"), (3, *same), (4, *same), (7, *same), (8, *same)))
    comparison.add_expected(changes(deleted=[4], failures=[Failure(b"", (9,), "unfit")]))
    comparison.add_changed(changes((5, *same), deleted=[7]))
    result = comparison.find_differences("items", "topic")
    assert (result.rows, result.missing, result.extra, result.different, result.changed) == (5, 2, 2, 2, 2)
    assert 'missing {"id":3}' in result.keys
    comparison.add_changed(changes(deleted=[6, 8]))
    fixes = comparison.take_fixes(10, deletes_foreign=True)
    assert sorted(change[1:] for change in fixes) == [((2,), (2, same[0], "null")), ((3,), (3, *same)), ((4,), None)]
    assert comparison.take_fixes(10, deletes_foreign=True) is None
    comparison.close()


@pytest.mark.parametrize(("deletes_foreign", "deleted"), [(False, [1, 2]), (True, [3, 1, 2])])
def test_extra_row_is_foreign_unless_a_topic_has_its_key(deletes_foreign, deleted):
    comparison = Comparison(Table(TableName("", "items"), (Column("id", RowType("int")),), ("id",)), None)
    comparison.add_stored(((key,), (key,)) for key in (1, 2, 3, 4))
    comparison.add_expected(changes((4,), deleted=[1]))
    comparison.add_known([(2,), (4,)])
    result = comparison.find_differences("items", "topic")
    assert (result.extra, result.foreign, result.keys[0]) == (3, 1, 'extra {"id":3}')
    assert comparison.count_unexplained(lambda _: False) == (2, 1)
    assert [key for _, (key,), _ in comparison.take_fixes(10, deletes_foreign=deletes_foreign)] == deleted
    comparison.close()


@given(st.data())
def test_row_survives_other_spellings_of_its_key_in_any_order_of_the_partitions(data):
    spellings = data.draw(st.lists(st.sampled_from(["1", "1.0", "1.00", None]), min_size=1, max_size=6))
    partitions, former = {}, None
    for version, spelling in enumerate(spellings):
        if former not in (None, spelling):
            partitions.setdefault(former, []).append((former.encode(), (Decimal(former),), None))
        if spelling is not None:
            partitions.setdefault(spelling, []).append((spelling.encode(), (Decimal(spelling),), (spelling, version)))
        former = spelling
    stored, index = None, Spellings()
    for spelling in data.draw(st.permutations([spelling for spelling, changes in partitions.items() for _ in changes])):
        change = partitions[spelling].pop(0)
        ((_, _, stored),) = index.resolve(Decoded([change], [], [change[0]])).changes
    index.close()
    assert stored == (former and (former, len(spellings) - 1))


def test_only_a_trailing_zero_or_a_negative_zero_shows_another_spelling():
    def is_padded(value):
        return has_padded_key(Decoded([(b"", ("a", value), None)], [], []))

    assert not any(map(is_padded, [Decimal(100), Decimal("1.5"), Decimal(0), Decimal("NaN"), 0.0, -1.0, None]))
    assert all(map(is_padded, [Decimal("1.0"), Decimal("0.0"), [Decimal("1.50")], -0.0]))


@given(st.lists(st.binary(max_size=8)), st.integers(1, 4), st.integers(0, 12))
def test_requests_have_all_parts_in_order_and_are_as_full_as_their_limits_allow(parts, count_max, size_max):
    def fits(positions):
        return len(positions) <= count_max and sum(len(parts[position]) for position in positions) <= size_max

    requests = list(request_ranges(parts, count_max=count_max, size_max=size_max))
    assert [position for request in requests for position in request] == list(range(len(parts)))
    assert all(fits(request) or len(request) == 1 for request in requests)
    assert not any(fits([*request, request.stop]) for request in requests[:-1])


def test_status_counts_the_withheld_rows_of_each_cause():
    withheld = WithheldKeys()
    withheld.update((), [(b"%d" % number, f"the cause is {cause}") for number, cause in enumerate("abbbccde")])
    withheld.update([b"1", b"7"], [(b"1", "the cause is c")])
    assert withheld.problem.startswith(
        "7 rows are missing or outdated in the target. For 3, the cause is c. For 2, the cause is b. For 1, the cause is a. "
        "Other causes affect 1. `odradek sink compare` lists"
    )
    withheld.clear()


@pytest.mark.parametrize(
    ("name", "expected"),
    [("Orders", "public.orders"), ("shop.orders", "public.orders"), ("shop.sales.items", "sales.items"), ("items", ""), ("x.orders", "")],
)
def test_table_of_a_job_can_have_any_name_that_fits_only_one(name, expected):
    assert relation_named(name, ["public.orders", "public.items", "sales.items"], "shop") == (expected or name)


@pytest.mark.parametrize("is_emptied", [True, False])
def test_compaction_gap_does_not_restart_the_resend_that_it_has_caused(is_emptied):
    state = CopyState("owner", "public.items", "topic", OLD, caught_up_ms=0)
    copy = SimpleNamespace(relation=SimpleNamespace(topic="topic"), state=state, is_emptied=is_emptied)
    topic = SimpleNamespace(retention=SimpleNamespace(tombstone_ms=86_400_000))
    session = SimpleNamespace(_retentions={"topic": (topic, math.inf)})
    asyncio.run(Session._check_tombstones(session, copy))
    assert state.needs_repair == (not is_emptied)


def test_copy_with_unknown_links_is_connected_to_every_linked_one():
    links = {name: links_of(StoredCopy("", True, is_linked=True)) for name in ("orders", "items")} | {"log": links_of(None)}
    assert waiting_for(["log"], ["orders", "items"], links) == set()
    assert waiting_for(["orders"], ["items"], links) == {"items"}
    assert waiting_for(["uninspected"], ["orders", "items"], links) == {"orders", "items"}
