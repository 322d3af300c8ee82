"""A view of an undeclared JSON topic reads each record as its SELECT does, also if the record arrives after the view's sample."""

import pytest

from odradek.sql import connect
from tests.sql.serving.sessions.test_skipped_records import Platform
from tests.support.sql_server import sql_server

SAMPLE_COUNT = 30
# Views decode a few records one by one, and many together.
COPIES = (1, 1_000)


@pytest.fixture(scope="module")
def sql(broker, tmp_path_factory):
    with (
        sql_server(broker.bootstrap, tmp_path_factory.mktemp("sql")) as server,
        connect(server.url, dialect="standard") as connection,
    ):
        yield connection


def view_and_query(broker, sql, sample, later, expression):
    platform = Platform(broker, broker.create_topic(), sql)
    name = platform.topic.replace("-", "_") + "_view"
    query = f'SELECT DISTINCT {expression} AS x FROM "{platform.topic}" WHERE rowoffset >= {SAMPLE_COUNT - 1}'
    platform.send(*[sample] * SAMPLE_COUNT)
    platform.create_view(name, query)
    platform.send(*later)
    return platform.view(name), platform.read(query)


@pytest.mark.parametrize("copies", COPIES)
@pytest.mark.parametrize(
    ("sample", "later", "expression", "expected"),
    [
        (b'{"o": {"y": 1, "Y": 2}}', b'{"o": {"y": 3}}', '(o)."Y"', {2, None}),
        (b'{"y": 1, "Y": 2}', b'{"y": 3}', '"Y"', {2, None}),
        (b'{"y": 1}', b'{"y": 3, "Y": 5}', "y", {1, 3}),
        (b'{"userId": 1}', b'{"userid": 3}', '"userId"', {1, None}),
        (b'{"rowTime": 1}', b'{"rowTime": 3}', "rowtime_1", {1, 3}),
        (b'{"n": 1}', b'\xef\xbb\xbf{"n": 2}', "n", {1, 2}),
    ],
    ids=["nested sibling", "sibling", "later sibling", "other case", "reserved name", "byte order mark"],
)
def test_column_has_only_the_values_of_its_own_key(broker, sql, sample, later, expression, expected, copies):
    view, query = view_and_query(broker, sql, sample, [later] * copies, expression)

    assert set(view) == set(query) == {(value,) for value in expected}


@pytest.mark.parametrize("copies", COPIES)
@pytest.mark.parametrize(("sample_offset", "later_offset"), [("Z", ""), ("", "+02:00")])
def test_times_with_and_without_an_offset_fail(broker, sql, sample_offset, later_offset, copies):
    sample, later = (f'{{"at": "2026-01-05T10:00:00{offset}"}}'.encode() for offset in (sample_offset, later_offset))

    view, query = view_and_query(broker, sql, sample, [later] * copies, "at")

    assert "$.at" in view
    assert "times with and without an offset" in query


def test_error_names_the_key_as_the_records_have_it(broker, sql):
    view, query = view_and_query(broker, sql, b'{"netAmount": 1}', [b'{"netAmount": [1]}'], '"netAmount"')

    assert ("path: $.netAmount" in view, "netAmount is a BIGINT column" in query) == (True, True)
