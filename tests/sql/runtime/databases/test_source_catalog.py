"""A source's own session shows its database to each tool as PostgreSQL does, which is the oracle."""

import asyncio
import json
import re
import subprocess
import sys
import warnings
from contextlib import closing
from ipaddress import ip_address
from pathlib import Path
from types import SimpleNamespace
from urllib.parse import urlsplit

import asyncpg
import psycopg
import pymysql
import pytest
import sqlalchemy
from sqlalchemy.ext.asyncio import create_async_engine

from tests.sql.runtime.databases import test_real_databases
from tests.sql.tools.test_driver_times import PGJDBC
from tests.sql.tools.test_sessions import outcome
from tests.support.database_server import DatabaseServer, missing_reason
from tests.support.polling import eventually

pytestmark = test_real_databases.pytestmark
platform = test_real_databases.platform

HERE = Path(__file__).parent
SCHEMA = (HERE / "varied_schema.sql").read_text()
# It has only the source's trigger function.
EMPTY_SCHEMA = "odradek_cdc"
TABLES = ("customers", '"order"', "billing.invoices", "samples", "paying", "reports.top")


def followed(platform, name, script):
    database, url = test_real_databases.new_database(platform, name, script)
    database.close()
    server = f"postgresql://me@127.0.0.1:{platform.postgres_port}"
    with psycopg.connect(f"{server}/standard", autocommit=True) as connection:
        connection.execute(f"CREATE SOURCE {name} FROM '{url}'")
    return SimpleNamespace(original=url.replace("postgres:", "postgresql:"), copy=f"{server}/{name}", standard=f"{server}/standard")


@pytest.fixture(scope="module")
def shop(platform):
    return followed(platform, "shop", SCHEMA)


def outcomes(uri, *statements):
    with psycopg.connect(uri, autocommit=True) as connection:
        return [outcome(connection, text) for text in statements]


def output_of(*command):
    done = subprocess.run(list(map(str, command)), capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    return done.stdout


def test_django_inspects_the_same_models(shop):
    theirs, ours = json.loads(output_of(sys.executable, HERE / "inspect_with_django.py", shop.original, shop.copy))
    assert "class Customers(models.Model):" in theirs["models"]
    assert ours["models"] == theirs["models"]
    assert ours["details"] == theirs["details"]


def reflected(connection):
    inspector = sqlalchemy.inspect(connection)
    found = {"schemas": set(inspector.get_schema_names()) - {EMPTY_SCHEMA}, "default": inspector.default_schema_name}
    found |= {"enums": inspector.get_enums("*"), "domains": inspector.get_domains("public")}
    found["definition"] = inspector.get_view_definition("top", "reports")
    for schema in (None, "billing"):
        for kind in ("table", "view", "sequence"):
            found[schema, kind] = sorted(getattr(inspector, f"get_{kind}_names")(schema))
        for kind in ("columns", "pk_constraint", "foreign_keys", "indexes", "unique_constraints", "check_constraints", "table_comment"):
            with warnings.catch_warnings(action="ignore"):
                tables = getattr(inspector, f"get_multi_{kind}")(schema, kind=sqlalchemy.engine.ObjectKind.ANY)
            found |= {(kind, *table): repr(description) for table, description in tables.items()}
    return found


def reflected_with_psycopg(uri):
    with sqlalchemy.create_engine(uri.replace(":", "+psycopg:", 1), poolclass=sqlalchemy.NullPool).connect() as connection:
        return reflected(connection)


def reflected_with_asyncpg(uri):
    async def work():
        async with create_async_engine(uri.replace(":", "+asyncpg:", 1), poolclass=sqlalchemy.NullPool).connect() as connection:
            return await connection.run_sync(reflected)

    return asyncio.run(work())


@pytest.mark.parametrize("reflect", [reflected_with_psycopg, reflected_with_asyncpg])
def test_sqlalchemy_reflects_the_same_schema(shop, reflect):
    assert reflect(shop.copy) == reflect(shop.original)


@pytest.mark.skipif(not PGJDBC.exists(), reason="the driver is not installed: run tests/system/conformance/setup")
def test_jdbc_reports_the_same_metadata(shop):
    urls = [f"jdbc:postgresql://127.0.0.1:{urlsplit(uri).port}/shop?user={urlsplit(uri).username}" for uri in (shop.original, shop.copy)]
    printed = output_of("java", "-XX:TieredStopAtLevel=1", "-cp", PGJDBC, HERE / "Metadata.java", *urls, "public", "billing")
    _, theirs, ours = ([line for line in part.splitlines() if EMPTY_SCHEMA not in line] for part in printed.split("SERVER\n"))
    assert any(line.startswith("imported") for line in theirs)
    assert ours == theirs


def test_postgres_fdw_imports_the_same_tables(shop, platform):
    types = SCHEMA[: SCHEMA.index("CREATE FUNCTION")]
    columns = """
        SELECT relname, attname, format_type(atttypid, atttypmod), attnotnull, attcollation, attgenerated, pg_get_expr(adbin, adrelid)
        FROM pg_class JOIN pg_attribute ON attrelid = pg_class.oid LEFT JOIN pg_attrdef ON adrelid = attrelid AND adnum = attnum
        WHERE relnamespace = %s::regnamespace AND attnum > 0 ORDER BY relname, attnum"""
    database, _ = test_real_databases.new_database(platform, "importer", f"CREATE EXTENSION postgres_fdw; {types}")

    def imported(name, uri):
        database.execute(f"""
            CREATE SERVER {name} FOREIGN DATA WRAPPER postgres_fdw OPTIONS (host '127.0.0.1', port '{urlsplit(uri).port}', dbname 'shop');
            CREATE USER MAPPING FOR PUBLIC SERVER {name} OPTIONS (user '{urlsplit(uri).username}'); CREATE SCHEMA {name};
            IMPORT FOREIGN SCHEMA public FROM SERVER {name} INTO {name}; IMPORT FOREIGN SCHEMA billing FROM SERVER {name} INTO {name}""")
        rows = [database.execute(f"SELECT * FROM {name}.{table} ORDER BY 1").fetchall() for table in ("customers", "invoices", "paying")]
        return database.execute(columns, [name]).fetchall(), rows

    with database:
        assert imported("ours", shop.copy) == imported("theirs", shop.original)


@pytest.mark.parametrize("command", [r"\d customers", r'\d "order"', r"\d billing.invoices", r"\d paying"])
def test_psql_describes_the_same_relation(shop, command):
    def described(uri):
        return output_of("psql", "-X", uri, "-c", command).partition("Publications:")[0].rstrip()

    assert described(shop.copy) == described(shop.original)


@pytest.mark.parametrize(
    "query",
    [
        "SELECT table_name, column_name, data_type, udt_name, is_nullable, column_default, character_maximum_length, numeric_precision, "
        "numeric_scale, datetime_precision, is_identity, is_generated, domain_name FROM information_schema.columns "
        "WHERE table_schema IN ('public', 'billing') ORDER BY table_name, ordinal_position",
        "SELECT constraint_name, table_name, column_name, ordinal_position, position_in_unique_constraint, update_rule, delete_rule "
        "FROM information_schema.key_column_usage LEFT JOIN information_schema.referential_constraints USING (constraint_name) "
        "WHERE table_schema <> 'pg_catalog' ORDER BY 1, 4",
        "SELECT indexdef FROM pg_indexes WHERE schemaname IN ('public', 'billing') ORDER BY indexname",
        "SELECT indkey::varchar, indoption::text FROM pg_index WHERE indexrelid = 'by_customer'::regclass",
        "SELECT current_schema(), 'billing.invoices'::regclass IS NULL, pg_get_serial_sequence('customers', 'id')",
        "SELECT current_schema",
        "SELECT name FROM pg_namespace n (number, name) WHERE name = 'billing'",
        "SELECT count(*) FROM pg_sequence NATURAL JOIN pg_sequence other",
        "SELECT * FROM information_schema.sequences ORDER BY sequence_name",
        "SELECT schemaname, sequencename, data_type, start_value, min_value, max_value, increment_by, cycle, cache_size "
        "FROM pg_sequences ORDER BY 2",
        "SELECT seqrelid::regclass, format_type(seqtypid, NULL), seqmin, seqmax FROM pg_sequence ORDER BY seqmax, seqincrement",
        "SELECT column_name, identity_start, identity_increment, identity_minimum, identity_maximum, identity_cycle "
        "FROM information_schema.columns WHERE table_name = 'order' ORDER BY ordinal_position",
    ],
)
def test_catalog_query_gives_the_same_rows(shop, query):
    (theirs,), (ours,) = outcomes(shop.original, query), outcomes(shop.copy, query)
    assert isinstance(theirs, list)
    assert ours == theirs


COMPUTED = (
    "SELECT max(address), array_agg(tier ORDER BY id), max(tier), min(address)::text FROM customers",
    'WITH c AS (SELECT c.* FROM customers c) SELECT n, (SELECT quantity FROM "order" WHERE id = 10) '
    "FROM (SELECT name FROM c) t (n) ORDER BY 1",
    "SELECT country FROM customers WHERE id = 1 UNION SELECT country FROM customers ORDER BY 1",
    'SELECT sum(price) AS total, coalesce(max(price), 0) AS price, sum(price)::numeric(9, 1) AS doubled FROM "order"',
    'SELECT coalesce(price, price) AS price, price * 2 AS total, CASE WHEN id > 1 THEN price END AS doubled FROM "order" ORDER BY id',
    "SELECT s.ints, s.score FROM samples s, generate_series(1, 70) WHERE id = 1",
    *["SELECT address, name FROM customers WHERE id = 1"] * 3,
)


@pytest.mark.parametrize("is_binary", [False, True])
def test_results_have_the_same_types_and_bytes(shop, is_binary):
    def results(uri):
        with psycopg.connect(uri, autocommit=True) as connection:
            for query in (*(f"SELECT * FROM {table} ORDER BY 1" for table in TABLES), *COMPUTED):
                result = connection.execute(query, binary=is_binary).pgresult
                for number in range(result.nfields):
                    values = [result.get_value(row, number) for row in range(result.ntuples)]
                    # The engine does not drop the zeros at the end of a binary numeric, which clients read alike.
                    is_numeric = is_binary and result.fname(number) in (b"price", b"doubled", b"total", b"amounts")
                    yield query, result.fname(number), result.ftype(number), result.fmod(number), None if is_numeric else values

    assert list(results(shop.copy)) == list(results(shop.original))


def test_drivers_pass_addresses_and_read_every_type(shop):
    async def with_asyncpg(uri):
        connection = await asyncpg.connect(uri)
        try:
            rows = [row for table in TABLES for row in await connection.fetch(f"SELECT * FROM {table} ORDER BY 1")]
            for address in ("10.0.0.1", ip_address("10.0.0.1")):
                rows += await connection.fetch("SELECT id FROM customers WHERE address = $1", address)
            return [re.sub(" at 0x[0-9a-f]+", "", repr(row)) for row in rows]
        finally:
            await connection.close()

    def with_psycopg(uri):
        with psycopg.connect(uri) as connection:
            cursors = (connection.cursor(), psycopg.ClientCursor(connection))
            return [
                cursor.execute("SELECT id FROM customers WHERE address = %s", [ip_address("10.0.0.1")]).fetchall() for cursor in cursors
            ]

    assert asyncio.run(with_asyncpg(shop.copy)) == asyncio.run(with_asyncpg(shop.original))
    assert with_psycopg(shop.copy) == with_psycopg(shop.original) == [[(1,)]] * 2


@pytest.mark.parametrize(
    ("ending", "values"),
    [
        ("FETCH FIRST $1 ROWS ONLY", [1]),
        ("OFFSET $1 ROWS FETCH NEXT $2 ROWS ONLY", [1, 5]),
        ("FETCH FIRST $1 ROWS WITH TIES", [1]),
        ("LIMIT $1 OFFSET $2", [None, None]),
        ("LIMIT least($1::int, 5) OFFSET ($2::int - 1) * $1::int", [1, 2]),
        ("LIMIT CAST($1 AS bigint)", [1]),
    ],
)
def test_limits_are_expressions_of_parameters(shop, ending, values):
    query = f"SELECT id FROM customers ORDER BY id {ending}"

    async def rows(uri):
        connection = await asyncpg.connect(uri)
        try:
            return list(map(tuple, await connection.fetch(query, *values)))
        finally:
            await connection.close()

    with psycopg.connect(shop.copy, cursor_factory=psycopg.RawCursor) as connection:
        assert connection.execute(query, values).fetchall() == asyncio.run(rows(shop.copy)) == asyncio.run(rows(shop.original))


def test_views_are_read_like_tables(shop):
    queries = (
        "SELECT public.paying.name, t.total FROM public.paying JOIN reports.top t ON t.who = paying.name",
        "WITH customers AS (SELECT 1) SELECT count(*) FROM paying, customers",
        "CREATE TEMP VIEW mine AS SELECT total FROM paying",
        "TABLE mine",
        "SET search_path = reports",
        "SELECT who FROM top ORDER BY total",
    )
    assert outcomes(shop.copy, *queries) == outcomes(shop.original, *queries)


@pytest.mark.parametrize(
    ("statement", "reason"),
    [
        ("TABLE reports.own_function", "it uses len, which is defined only in the database"),
        ("TABLE reports.searched", "The view reports.searched cannot be read here"),
        ("TABLE reports.system", "the source does not follow pg_class"),
        ("TABLE reports.stored", "it is a materialized view"),
        ("CREATE MATERIALIZED VIEW kept AS SELECT id FROM paying", "Only SELECT can read public.paying"),
        ("SELECT id FROM samples WHERE words @@ 'fat'", "Full-text search is not supported"),
        ("DROP VIEW paying", "a source is read-only"),
        ("CREATE INDEX ON customers (country)", "only on this server, write ON shop.customers"),
    ],
)
def test_view_that_cannot_be_used_gives_the_reason(shop, statement, reason):
    with psycopg.connect(shop.copy, autocommit=True) as connection, pytest.raises(psycopg.errors.FeatureNotSupported, match=reason):
        connection.execute(statement)


def test_own_view_replaces_a_materialized_view_of_the_database(shop):
    outcomes(shop.standard, "CREATE VIEW stored AS SELECT 'own' AS origin")
    try:
        assert outcomes(shop.copy, "SET search_path = reports, public", "TABLE stored") == ["SET", [("own",)]]
        with psycopg.connect(shop.copy) as connection, pytest.raises(psycopg.errors.FeatureNotSupported, match="it is a materialized view"):
            connection.execute("TABLE reports.stored")
    finally:
        outcomes(shop.standard, "DROP VIEW stored")


def test_own_view_replaces_a_plain_view_of_the_database_as_in_release_0_5(shop):
    outcomes(shop.standard, "CREATE VIEW top AS SELECT 'own' AS origin")
    try:
        assert outcomes(shop.copy, "SET search_path = reports, public", "TABLE top") == ["SET", [("own",)]]
        assert outcomes(shop.copy, "TABLE reports.top") == outcomes(shop.original, "TABLE reports.top")
    finally:
        outcomes(shop.standard, "DROP VIEW top")


def test_released_names_still_find_the_tables(shop):
    engine = sqlalchemy.create_engine(shop.copy.replace(":", "+psycopg:", 1), poolclass=sqlalchemy.NullPool)
    inspector = sqlalchemy.inspect(engine)
    assert sorted(inspector.get_table_names("shop")) == ["customers", "order", "samples"]
    assert inspector.get_pk_constraint("invoices", "shop_billing")["constrained_columns"] == ["number", "year"]
    queries = ("SELECT to_regclass('shop.customers') = to_regclass('customers')", "SELECT count(*) FROM shop_billing.invoices")
    assert outcomes(shop.copy, *queries, "SET search_path = shop", "SELECT current_schema") == [[(True,)], [(1,)], "SET", [("shop",)]]
    assert outcomes(shop.standard, "SELECT address FROM shop.customers WHERE id = 1") == [[("10.0.0.1",)]]


def test_open_session_follows_migrations(platform):
    urls = followed(platform, "changing", "CREATE TABLE t (id int PRIMARY KEY, name varchar(5)); INSERT INTO t VALUES (1, 'a')")
    migration = """
        ALTER TABLE t ALTER name TYPE varchar(9); CREATE INDEX by_name ON t (name); CREATE SCHEMA later; CREATE SEQUENCE s;
        CREATE VIEW later.v AS SELECT id FROM t; CREATE TABLE events (id int PRIMARY KEY) PARTITION BY HASH (id)"""
    with psycopg.connect(urls.copy, autocommit=True) as connection:

        def length():
            return connection.execute("SELECT name FROM t WHERE id = 1").description[0].display_size

        assert [length(), length(), length()] == [5, 5, 5]
        outcomes(urls.original, migration)
        eventually(lambda: outcome(connection, "TABLE later.v"), [(1,)])
        eventually(length, 9)
        kinds = "SELECT relname, relkind FROM pg_class WHERE relname IN ('by_name', 'events') ORDER BY 1"
        eventually(lambda: outcome(connection, kinds), [("by_name", "i"), ("events", "p")])
        outcomes(urls.original, "CREATE OR REPLACE VIEW later.v AS SELECT id + 1 AS id FROM t")
        eventually(lambda: outcome(connection, "TABLE later.v"), [(2,)])

        connection.execute("SET ksql.query.read.your.writes = true; SET ksql.query.read.your.writes.timeout.ms = 200000")
        outcomes(urls.original, "CREATE VIEW fresh AS SELECT name FROM t")
        assert outcome(connection, "TABLE fresh") == [("a",)]
        assert outcome(connection, "SELECT sequencename FROM pg_sequences") == [("s",)]
        outcomes(urls.original, "DROP INDEX by_name; DROP SEQUENCE s")
        assert outcome(connection, "SELECT sequencename FROM pg_sequences") == []
        assert outcome(connection, kinds) == [("events", "p")]


def test_own_writes_are_read_through_views_and_after_a_local_wait(platform):
    script = "CREATE TABLE t (id int PRIMARY KEY, n int); INSERT INTO t VALUES (1, 0); CREATE VIEW v AS SELECT id, n FROM t"
    urls = followed(platform, "counted", script)
    notices = []
    with psycopg.connect(urls.original, autocommit=True) as database, psycopg.connect(urls.copy, autocommit=True) as connection:
        connection.add_notice_handler(lambda notice: notices.append(notice.message_primary))
        connection.execute("SET ksql.query.read.your.writes.timeout.ms = 200000")
        for _ in range(5):
            written = outcome(database, "UPDATE t SET n = n + 1 RETURNING n")
            connection.execute("SET LOCAL ksql.query.read.your.writes = true; SELECT 1 FROM t WHERE id = 0")
            assert outcome(connection, "SELECT n FROM t WHERE id = 1") == written
        assert not any("SET LOCAL" in notice for notice in notices)

        connection.execute("SET ksql.query.read.your.writes = true")
        assert outcome(connection, "SHOW ksql.query.read.your.writes") == [("true",)]
        for _ in range(10):
            written = outcome(database, "UPDATE t SET n = n + 1 RETURNING n")
            assert outcome(connection, "SELECT n FROM v WHERE id = 1") == written


@pytest.mark.skipif(missing_reason("mariadb") is not None, reason="MariaDB is not installed")
def test_mysql_source_shows_its_keys_and_compares_computed_text_as_mysql(platform):
    statements = (
        "CREATE DATABASE books",
        "CREATE TABLE books.a (id int PRIMARY KEY)",
        "CREATE TABLE books.b (id int PRIMARY KEY, A int NOT NULL, n int UNIQUE, CONSTRAINT up FOREIGN KEY (A) REFERENCES a (id))",
        "INSERT INTO books.a VALUES (1)",
    )
    with DatabaseServer("mariadb") as server:
        with closing(pymysql.connect(host="127.0.0.1", port=server.port, user="root", autocommit=True, ssl_disabled=True)) as database:
            for statement in statements:
                database.cursor().execute(statement)
        platform.sql.execute(f"CREATE SOURCE books FROM 'mysql://root@127.0.0.1:{server.port}/books'")
        uri = f"postgresql://me@127.0.0.1:{platform.postgres_port}/books?options=-c%20TimeZone%3DUTC"
        inspector = sqlalchemy.inspect(sqlalchemy.create_engine(uri.replace(":", "+psycopg:", 1), poolclass=sqlalchemy.NullPool))
        assert [column["nullable"] for column in inspector.get_columns("b", "public")] == [False, False, True]
        assert [(key["constrained_columns"], key["referred_table"]) for key in inspector.get_foreign_keys("b")] == [(["A"], "a")]
        assert [key["column_names"] for key in inspector.get_unique_constraints("b")] == [["n"]]
        assert inspector.get_pk_constraint("b")["name"] == "b_pkey"

        def is_true(condition):
            """The table has no text, so only its source shows that it is MySQL's."""
            return list(platform.sql.execute(f"SELECT {condition} FROM (SELECT 1 AS id, count(*) FROM books.a) t")) == [(True,)]

        conditions = ("concat('INV-', id) = 'inv-1'", "'INV-' || id LIKE 'inv%'", "CASE id WHEN 1 THEN 'Yes' END = 'yes'")
        assert all(map(is_true, conditions))
        assert not is_true("""concat('INV-', id) = 'inv-1' COLLATE "C" """)
        platform.sql.execute("DROP SOURCE books")
