"""An application's queries and drivers work unchanged on a followed database, which is the oracle."""

import asyncio
import random
from datetime import date
from functools import partial
from pathlib import Path
from types import SimpleNamespace
from urllib.parse import urlsplit
from uuid import UUID

import asyncpg
import psycopg
import pytest
import sqlalchemy

from tests.sampling import random_seed
from tests.sql.runtime.databases import test_real_databases
from tests.sql.serving.reads import route_comparison, statements
from tests.sql.tools.test_driver_times import NODE_MODULES, PGJDBC, output_of
from tests.sql.tools.test_sessions import outcome

pytestmark = test_real_databases.pytestmark
platform = test_real_databases.platform

HERE = Path(__file__).parent
PGX = Path.home() / ".cache/odradek/conformance/pgx-go"
COLUMNS = "item text, day date, cents int, paid timestamptz"
ROWS = "VALUES (7, 'tea', '2026-03-01', 100, '2026-03-01 20:00Z'), (8, 'jam', '2026-03-02', 50, '2026-03-02 02:00Z')"
SHOP = f"""
    ALTER DATABASE shop SET timezone = 'America/New_York';
    CREATE TABLE orders (id bigint PRIMARY KEY, {COLUMNS}); INSERT INTO orders {ROWS};
    CREATE TABLE "User" (id int PRIMARY KEY); INSERT INTO "User" VALUES (1);
    CREATE TABLE offers (id int PRIMARY KEY, ends date); INSERT INTO offers VALUES (1, 'infinity'), (2, '-infinity'), (3, '2026-03-01');
    CREATE SCHEMA sales; CREATE TABLE sales.orders (id int PRIMARY KEY); INSERT INTO sales.orders VALUES (3)"""
OWN_OBJECTS = (
    "CREATE VIEW orders AS SELECT -1 AS id",
    "CREATE VIEW plain AS SELECT * FROM shop.orders",
    'CREATE MATERIALIZED VIEW totals AS SELECT id, min(item COLLATE "C") AS item, max(day) AS day, sum(cents) AS cents '
    "FROM shop.orders GROUP BY id",
    "CREATE INDEX by_item ON totals (item)",
    f"CREATE TABLE keyed (id bigint PRIMARY KEY, {COLUMNS}); INSERT INTO keyed {ROWS}",
    f"CREATE TABLE events (id bigint, {COLUMNS}); INSERT INTO events {ROWS}",
)
VALUES = {"int": 7, "text": "tea", "date": date(2026, 3, 1)}
CONDITIONS = [("int", "id = $1"), ("int", "id IN ($1::bigint, 0)"), ("text", "item = $1"), ("date", "day <= $1")]
# On the view, the conditions take a lookup, an index and a scan. Each ending or other relation takes another executor.
READS = [
    ("totals", ""),
    ("totals", "ORDER BY 1"),
    ("totals", "EMIT CHANGES LIMIT 1"),
    *((name, "") for name in ("orders", "plain", "keyed", "events")),
]
QUERIES = [(kind, f"SELECT cents FROM {name} WHERE {condition} {ending}") for name, ending in READS for kind, condition in CONDITIONS]
# Repeated lookups are answered from their bound plans.
QUERIES += QUERIES[:1] * 3
ARGUMENTS = [f"{kind}:{text}" for kind, text in QUERIES]


@pytest.fixture(scope="module")
def shop(platform):
    database, url = test_real_databases.new_database(platform, "shop", SHOP)
    database.close()
    server = f"postgresql://me@127.0.0.1:{platform.postgres_port}"
    with psycopg.connect(f"{server}/standard", autocommit=True) as connection:
        for statement in (f"CREATE SOURCE shop FROM '{url}'", *OWN_OBJECTS):
            connection.execute(statement)
    return SimpleNamespace(original=url, copy=f"{server}/shop", standard=f"{server}/standard")


def outcomes(uri, script):
    with psycopg.connect(uri, autocommit=True) as connection:
        return [outcome(connection, text) for text in script.split("; ")]


@pytest.mark.parametrize(
    "script",
    [
        "SHOW timezone; SELECT paid::date, sum(cents) FROM orders GROUP BY 1; SET timezone = 'UTC'; RESET ALL; SHOW timezone",
        'SELECT "public"."User"."id" FROM "public"."User"; SELECT count(*) FROM shop.public.orders; SELECT * FROM missing',
        "SELECT sales.orders.id FROM sales.orders; SELECT orders.id FROM shop.sales.orders",
        'SET search_path = sales, public; SELECT a.id, b.id FROM orders a, public.orders b ORDER BY 2; TABLE "User"',
        "WITH orders AS (SELECT max(id) AS id FROM orders) SELECT id, (SELECT count(*) FROM public.orders) FROM orders",
        "BEGIN; SET LOCAL search_path = sales; TABLE orders; COMMIT; SELECT count(*) FROM orders",
        "CREATE TEMP VIEW recent AS SELECT max(id) FROM orders; SET search_path = sales; TABLE recent",
        "SELECT attname FROM pg_attribute WHERE attrelid = 'orders'::regclass AND attnum > 0 ORDER BY attnum",
        "SELECT id, isfinite(ends) FROM offers ORDER BY id",
        "SELECT to_regclass('sales.orders') IS NOT NULL, to_regclass('public.orders') = to_regclass('orders')",
    ],
)
def test_source_as_the_database_gives_its_results(shop, script):
    assert outcomes(shop.copy, script) == outcomes(shop.original, script)


def test_copy_and_reflection_find_the_tables_of_the_source(shop):
    def work(uri):
        with psycopg.connect(uri) as connection:
            copied = []
            for name in ("orders", "public.orders", "sales.orders"):
                with connection.cursor().copy(f"COPY {name} (id) TO STDOUT") as copy:
                    copied.append(sorted(copy.rows()))
        engine = sqlalchemy.create_engine("postgresql+psycopg://", creator=lambda: psycopg.connect(uri), poolclass=sqlalchemy.NullPool)
        return copied, [column["name"] for column in sqlalchemy.inspect(engine).get_columns("orders")]

    assert work(shop.copy) == work(shop.original)


def test_first_schema_of_the_path_wins_also_for_a_prepared_statement(shop):
    expected = {"public": -1, "shop, public": 8, "public, shop": -1, "nothing, shop_sales, shop": 3}
    with psycopg.connect(shop.standard, autocommit=True, prepare_threshold=0) as connection:
        for path, highest in expected.items():
            connection.execute(f"SET search_path = {path}")
            assert connection.execute("SELECT max(id)::bigint FROM orders").fetchall() == [(highest,)]


@pytest.mark.parametrize(("kind", "name"), [("VIEW", "pinned"), ("MATERIALIZED VIEW", "stored")])
def test_view_keeps_the_tables_that_its_session_meant(shop, kind, name):
    outcomes(shop.copy, f"CREATE {kind} {name} AS\nSELECT sum(orders.cents) + max(s.id) AS n FROM orders, sales.orders s")
    assert outcomes(shop.standard, f"TABLE {name}") == [[(153,)]]


def test_change_of_a_source_table_spares_the_object_that_it_hides(shop):
    changes = "DROP VIEW orders; DROP VIEW IF EXISTS plain, orders; TRUNCATE orders; INSERT INTO orders VALUES (1); COPY orders FROM STDIN"
    results = outcomes(shop.standard, f"SET search_path = shop, public; {changes}; TABLE public.orders")
    assert results == ["SET", *["0A000"] * 5, [(-1,)]]


def test_startup_options_override_what_the_source_implies(shop):
    assert outcomes(f"{shop.copy}?options=-c%20TimeZone%3DAsia/Tokyo", "SHOW timezone") == [[("Asia/Tokyo",)]]
    assert outcomes(f"{shop.copy}?options=-c%20ksql.dialect%3Dksqldb", "SHOW ksql.dialect") == [[("ksqldb",)]]


def with_asyncpg(uri):
    async def work():
        connection = await asyncpg.connect(uri)
        try:
            return [await connection.fetchval(text, VALUES[kind]) for kind, text in QUERIES]
        finally:
            await connection.close()

    return asyncio.run(work())


def with_psycopg(uri):
    with psycopg.connect(uri, cursor_factory=psycopg.RawCursor) as connection:
        return [connection.execute(text, [VALUES[kind]]).fetchone()[0] for kind, text in QUERIES]


def with_pgx(uri):
    return output_of(PGX, uri, *ARGUMENTS)


def with_pgjdbc(uri):
    url = f"jdbc:postgresql://127.0.0.1:{urlsplit(uri).port}/shop?user=me"
    return output_of("java", "-XX:TieredStopAtLevel=1", "-cp", PGJDBC, HERE / "Parameters.java", url, *ARGUMENTS)


def with_node_postgres(uri):
    return output_of("node", HERE / "parameters.js", uri, *ARGUMENTS, NODE_PATH=str(NODE_MODULES))


@pytest.mark.parametrize(
    ("run", "needed"),
    [(with_asyncpg, None), (with_psycopg, None), (with_pgx, PGX), (with_pgjdbc, PGJDBC), (with_node_postgres, NODE_MODULES)],
)
def test_every_driver_passes_parameters_to_every_executor(shop, run, needed):
    if needed is not None and not needed.exists():
        pytest.skip("the driver is not installed: run tests/system/conformance/setup")
    assert list(map(int, run(shop.copy))) == [100] * len(QUERIES)


def test_generated_small_reads_equal_those_of_the_database(platform):
    rng = random.Random(random_seed())
    database, url = test_real_databases.new_database(platform, "small", "SELECT 1")
    server = f"postgresql://me@127.0.0.1:{platform.postgres_port}"
    with database, psycopg.connect(f"{server}/standard", autocommit=True) as connection:
        route_comparison.fill(database, statements.inserts(rng))
        connection.execute(f"CREATE SOURCE small FROM '{url}'")
        with psycopg.connect(f"{server}/small", autocommit=True) as copy:
            assert "Route: lookup" in str(copy.execute(f"EXPLAIN SELECT * FROM accounts WHERE token = '{'A' * 32}'").fetchall())
            client = route_comparison.Client(copy, None, "best")
            oracle = partial(route_comparison.outcome, database)
            assert route_comparison.compare_with_oracle(rng, 12, oracle, client) == []


ICU_OPTIONS = "TEMPLATE template0 LOCALE 'C.utf8' LOCALE_PROVIDER icu ICU_LOCALE 'en-US'"
ACCOUNTS = """
    CREATE EXTENSION citext; CREATE TYPE tier AS ENUM ('free', 'pro');
    CREATE TABLE users (id int PRIMARY KEY, uid uuid, friends uuid[], email citext, score real, tier tier);
    INSERT INTO users SELECT n, md5(n::text)::uuid, ARRAY[md5('a')::uuid, NULL], 'User' || n, n / 10.0,
        (ARRAY['free', 'pro'])[n % 2 + 1]::tier
    FROM generate_series(1, 300) n"""
FIRST_UID = UUID("c4ca4238-a0b9-2382-0dcc-509a6f75849b")
TYPED_QUERIES = [
    ("SELECT id FROM users WHERE email = ANY($1)", ["user1"]),
    ("SELECT count(*) FROM users WHERE email <> ALL($1)", ["user1"]),
    ("SELECT id FROM users WHERE score = $1", 0.1),
    ("SELECT id FROM users WHERE score = ANY($1) ORDER BY id", [0.1, 0.3]),
    ("SELECT id, uid, friends FROM users WHERE uid = $1", FIRST_UID),
    ("SELECT id FROM users WHERE uid = $1::UUID", str(FIRST_UID).upper()),
    ("SELECT id FROM users WHERE uid = ANY($1) OR uid = ANY($1::uuid[])", [FIRST_UID]),
    ("SELECT uid, friends FROM users WHERE id > $1 ORDER BY id", 0),
    *[("SELECT uid FROM users WHERE id = $1", 1)] * 4,
    ("SELECT count(*) FROM users WHERE tier = $1::tier", "pro"),
    ("""SELECT count(*) FROM users WHERE tier > 'free'::tier AND tier IN (CAST($1::text AS "public"."tier"), 'free'::tier)""", "pro"),
    ("SELECT 'a' < 'B', upper($1), pg_typeof(1)::text", "ß"),
    ("SELECT array_agg(word ORDER BY word) FROM unnest($1::text[]) word", ["b", "B", "a"]),
]


@pytest.fixture(scope="module")
def accounts(platform):
    database, url = test_real_databases.new_database(platform, "accounts", ACCOUNTS, ICU_OPTIONS)
    database.close()
    server = f"postgresql://me@127.0.0.1:{platform.postgres_port}"
    with psycopg.connect(f"{server}/standard", autocommit=True) as connection:
        connection.execute(f"CREATE SOURCE accounts FROM '{url}'")
    return SimpleNamespace(original=url, copy=f"{server}/accounts", standard=f"{server}/standard")


def test_asyncpg_passes_and_gets_the_types_of_the_source(accounts):
    async def results(uri):
        connection = await asyncpg.connect(uri)
        try:
            return [(text, list(map(tuple, await connection.fetch(text, value)))) for text, value in TYPED_QUERIES]
        finally:
            await connection.close()

    assert asyncio.run(results(accounts.copy)) == asyncio.run(results(accounts.original))


def test_uuid_stays_text_in_the_released_database_name(accounts):
    with psycopg.connect(accounts.standard) as connection:
        assert connection.execute("SELECT uid FROM accounts.users WHERE id = 1").fetchall() == [(str(FIRST_UID),)]


@pytest.mark.parametrize(("search_path", "type_name"), [("public", "text"), ("accounts", "uuid")])
def test_parameter_is_a_uuid_only_in_a_session_that_searches_a_source(accounts, search_path, type_name):
    async def described():
        connection = await asyncpg.connect(accounts.standard, server_settings={"search_path": search_path})
        try:
            statement = await connection.prepare("SELECT id FROM accounts.users WHERE uid = $1")
            return statement.get_parameters()[0].name, await statement.fetchval(str(FIRST_UID))
        finally:
            await connection.close()

    assert asyncio.run(described()) == (type_name, 1)


@pytest.mark.parametrize(
    ("query", "message"),
    [
        ("SELECT 'pro'::tier", "unknown type: tier"),
        ("SELECT id FROM users WHERE email = 'a'::tier", "unknown type: tier"),
        ("SELECT id FROM users WHERE tier = 'gold'::tier", "invalid input value for enum"),
    ],
)
def test_cast_to_an_unknown_type_needs_an_enum_with_that_label(accounts, query, message):
    with psycopg.connect(accounts.copy) as connection, pytest.raises(psycopg.Error, match=message):
        connection.execute(query)
