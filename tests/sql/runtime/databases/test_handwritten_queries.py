"""The forms of handwritten SQL give the rows of the followed database: computed limits, optional filters and lists."""

import asyncio
import re
from types import SimpleNamespace
from uuid import UUID

import asyncpg
import psycopg
import pytest

from tests.sql.runtime.databases import test_real_databases

pytestmark = test_real_databases.pytestmark
platform = test_real_databases.platform

DESK = """
    CREATE TYPE phase AS ENUM ('open', 'done', 'archived');
    CREATE TABLE tickets (id int PRIMARY KEY, phase phase, token uuid, due date, title text);
    INSERT INTO tickets SELECT n, (enum_range(NULL::phase))[n % 3 + 1], md5(n::text)::uuid, date '2026-01-01' + n, 'T' || n
    FROM generate_series(1, 9) n;
    CREATE MATERIALIZED VIEW phase_counts AS SELECT phase, count(*) AS total FROM tickets GROUP BY phase"""
TOKEN = "c4ca4238-a0b9-2382-0dcc-509a6f75849b"
IDS = "SELECT id FROM tickets"
# Each query runs with each list of arguments. Repeated ones reach the connection's reused plans.
CASES = [
    (f"{IDS} ORDER BY id OFFSET $1 LIMIT (CASE WHEN $2 < 1 THEN NULL ELSE $2 END)", [(0, 2), (0, 2), (1, 0), (2, -1), (0, 3), (0, None)]),
    (f"{IDS} ORDER BY id LIMIT CASE WHEN $1::int > 0 AND NOT $1::int >= 5 THEN $1::int END OFFSET $2", [(2, 1), (7, 1), (0, 0)]),
    (f"{IDS} ORDER BY id LIMIT (CASE WHEN $1 THEN 1 END)", [(True,), (False,), (None,)]),
    (f"{IDS} ORDER BY id LIMIT CASE $1::int WHEN 0 THEN 1 WHEN $2 THEN 2 ELSE 3 END", [(0, 0), (4, 4), (4, 5)]),
    (f"{IDS} WHERE id > $2 ORDER BY id LIMIT NULLIF($1, 0)", [(0, 3), (2, 3)]),
    (f"{IDS} WHERE $1 = '' OR phase = $1::phase ORDER BY id", [("",), ("",), ("open",), ("open",), ("done",), ("",), (None,), ("lost",)]),
    (f"{IDS} WHERE id = 1 OR $1 = '' OR due = $1::date OR id = 9 ORDER BY id", [("",), ("2026-01-03",), ("never",)]),
    (f"{IDS} WHERE $1 <> '' AND token = $1::uuid", [("",), (TOKEN,), (TOKEN.upper(),), ("",), ("x",)]),
    (
        f"{IDS} WHERE CASE WHEN $1 > 0 THEN id = $1 WHEN $2 != '' THEN token = $2::uuid ELSE title = $3 END",
        [(2, "", ""), (2, "x", ""), (0, TOKEN, ""), (0, "", "T4"), (None, "", "T5")],
    ),
    (f"{IDS} WHERE CASE WHEN $1::text = '' THEN 1 = 1 ELSE phase = $1::phase END ORDER BY id", [("",), ("done",)]),
    (f"{IDS} WHERE id = ANY(CASE WHEN cardinality($1::int[]) > 0 THEN $1 ELSE '{{2}}' END) ORDER BY id", [([],), ([3, 1],), (None,)]),
    ("SELECT CASE WHEN $1::int > 0 THEN $1 END + 1", [(2,), (0,)]),
    ("SELECT CASE $1::text WHEN '' THEN 0 ELSE $1::int END", [("",), ("7",)]),
    ("SELECT CASE WHEN $1 != '' THEN $1::phase ELSE phase END AS shown FROM tickets ORDER BY 1", [("",), ("done",), ("lost",)]),
    (f"{IDS} WHERE phase = ANY($1::phase[]) ORDER BY id", [(["open"],), (["done", "open"],), ([],), (None,), (["lost"],)]),
    (f"{IDS} WHERE phase > ALL($1::public.phase[]) ORDER BY id", [(["open", "done"],)]),
    (f"{IDS} WHERE cardinality($1::phase[]) = 0 OR phase = ANY($1) ORDER BY id", [([],), (["done"],), (["lost"],)]),
    ("SELECT DISTINCT wanted FROM tickets, unnest($1::phase[]) wanted ORDER BY 1", [(["archived", "open", "done"],)]),
    (
        f"WITH found AS ({IDS} WHERE id = ANY($1)) SELECT n, id FROM (SELECT n FROM unnest($1) AS n) x LEFT JOIN found ON id = n "
        "ORDER BY array_position($1, n)",
        [([3, 10, 1],), ([],)],
    ),
    (f"WITH found AS ({IDS} WHERE id = ANY($1::int[])) SELECT n FROM unnest($1) n ORDER BY n", [([10, 9],)]),
    (f"WITH found AS ({IDS} WHERE id = ANY($1)) SELECT * FROM unnest($1) WITH ORDINALITY u (n, i) ORDER BY n", [([10, 9],)]),
    ("WITH f AS (SELECT * FROM tickets WHERE token = ANY($1)) SELECT id FROM unnest($1) t JOIN f ON token = t", [([UUID(TOKEN)],)]),
    (
        'SELECT a.phase::text, jsonb_agg(row_to_json((SELECT r FROM (SELECT a.id + 1 AS "Next", b.*) r)) ORDER BY a.id) '
        "FROM tickets a LEFT JOIN tickets b ON b.id = a.id + $1 GROUP BY a.phase ORDER BY a.phase",
        [(5,)],
    ),
    ("SELECT to_json((SELECT r FROM (SELECT title, due AS day) r)) FROM tickets WHERE id = $1", [(1,)]),
    ("SELECT to_json((SELECT r FROM (SELECT title AS r, due) r)) FROM tickets WHERE id = $1", [(1,)]),
    ("SELECT to_json((SELECT title FROM (SELECT due) title)) FROM tickets WHERE id = $1", [(1,)]),
]


@pytest.fixture(scope="module")
def desk(platform):
    database, url = test_real_databases.new_database(platform, "desk", DESK)
    database.close()
    server = f"postgresql://me@127.0.0.1:{platform.postgres_port}"
    with psycopg.connect(f"{server}/standard", autocommit=True) as connection:
        connection.execute(f"CREATE SOURCE desk FROM '{url}'")
    return SimpleNamespace(original=url, copy=f"{server}/desk", standard=f"{server}/standard")


def as_text(value):
    if value is None:
        return None
    return ("{" + ",".join(map(str, value)) + "}" if isinstance(value, list) else str(value)).encode()


def without_description(uri, query, runs):
    """Like node-postgres, send untyped text. A run's outcome is its rows, or None for an error."""
    with psycopg.connect(uri, autocommit=True) as connection:
        for arguments in runs:
            result = connection.pgconn.exec_params(query.encode(), list(map(as_text, arguments)))
            rows = [[result.get_value(row, column) for column in range(result.nfields)] for row in range(result.ntuples)]
            yield None if result.error_message else rows


def with_description(uri, query, runs):
    """Like pgx, prepare once, and send each value in the binary format of its described type."""

    async def work():
        connection, outcomes = await asyncpg.connect(uri), []
        try:
            statement = await connection.prepare(query)
            for arguments in runs:
                try:
                    outcomes.append(list(map(tuple, await statement.fetch(*arguments))))
                except asyncpg.PostgresError:
                    outcomes.append(None)
        finally:
            await connection.close()
        return outcomes

    return asyncio.run(work())


@pytest.mark.parametrize("run", [without_description, with_description])
@pytest.mark.parametrize(("query", "runs"), CASES, ids=range(len(CASES)))
def test_query_gives_the_rows_of_the_database(desk, run, query, runs):
    expected = list(run(desk.original, query, runs))
    assert expected[0] is not None
    assert list(run(desk.copy, query, runs)) == expected


def test_to_regclass_prints_a_name(desk):
    query = "SELECT to_regclass('public.tickets') AS name, to_regclass('missing'), to_regclass('tickets')::oid > 0"
    assert list(without_description(desk.copy, query, [()])) == list(without_description(desk.original, query, [()]))


def test_branch_that_is_not_taken_still_needs_valid_names(desk):
    assert list(without_description(desk.copy, f"{IDS} WHERE $1 = '' OR missing = $1::int", [("",)])) == [None]


def test_remedy_for_a_materialized_view_gives_its_rows(desk):
    query = "SELECT phase::text, total FROM phase_counts ORDER BY total, phase"
    with psycopg.connect(desk.copy, autocommit=True) as copy, psycopg.connect(desk.original) as original:
        with pytest.raises(psycopg.errors.FeatureNotSupported) as raised:
            copy.execute(query)
        hint = raised.value.diag.message_hint
        create, show, rename = re.search(r"(CREATE .* AS) with.*(SELECT .*) shows.*(ALTER .*) in the database standard", hint).groups()
        copy.execute(f"{create} {copy.execute(show).fetchone()[0]}")
        with psycopg.connect(desk.standard, autocommit=True) as standard:
            standard.execute(rename)
        assert copy.execute(query).fetchall() == original.execute(query).fetchall()
