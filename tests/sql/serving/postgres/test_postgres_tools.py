"""asyncpg, the kinds of catalog queries that BI tools send, and the limits of catalog queries."""

import asyncio

import asyncpg
import psycopg
import pytest


def test_asyncpg_pool_with_array_parameters(port):
    async def work():
        async with asyncpg.create_pool(host="127.0.0.1", port=port, user="ada", min_size=1, max_size=1) as pool:
            return [
                await pool.fetchval("SELECT COLLECT_LIST(id) FROM `page-visits` WHERE id = ANY($1::bigint[])", [0, 2]),
                await pool.fetchval("SELECT COUNT(*) FROM orders WHERE amount = ANY($1)", [5.0]),
                await pool.fetchval("SELECT relkind FROM pg_class WHERE relname = ANY($1::text[])", ["orders"]),
            ]

    assert asyncio.run(work()) == [[0, 2], 1, "r"]


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("SELECT current_setting('server_version_num')::int / 100, user, array_length(parse_ident('a.\"B\"'), 1)", [(1500, "ada", 2)]),
        (
            "SELECT trim(p[n]) FROM generate_series(array_lower(ARRAY[7], 1), array_upper(ARRAY[7], 1)) AS n, "
            "string_to_array(current_setting('search_path'), ',') p",
            [("public",)],
        ),
        (
            "SELECT col_description(CAST(format('%I.%I', table_schema, table_name)::regclass AS oid), ordinal_position) "
            "FROM information_schema.columns WHERE table_name = 'prices' AND table_schema !~ '^pg_' ORDER BY 1",
            [("KEY",), (None,)],
        ),
        (
            "SELECT c.oid::regclass, nullif(s.n_live_tup, 0) FROM pg_class c LEFT JOIN pg_stat_user_tables s ON s.relname = c.relname "
            "WHERE c.relname ~* '^ORD' AND c.relname NOT LIKE 'o\\_ders'",
            [("orders", None)],
        ),
        ("SELECT n.oid, n.* FROM pg_catalog.pg_namespace n WHERE nspname = 'public'", [(2200, 2200, "public", 10, None)]),
        ("SELECT word FROM pg_get_keywords() WHERE word LIKE 'with%' AND word <> ALL ('{with,a}'::text[])", [("within",)]),
        ("SELECT r.*, pg_get_ruledef(r.oid) FROM pg_rewrite r WHERE r.ev_class = 1", []),
        ("SELECT current_user, now() >= current_date", [("ada", True)]),
        ("SELECT has_table_privilege(tablename, 'select') AS select FROM pg_tables WHERE tablename = 'orders'", [(True,)]),
        ("SELECT has_column_privilege('bob', 'prices', 'price', 'update'), has_table_privilege('orders', 'UPDATE')", [(True, False)]),
        ("SELECT has_table_privilege(7, 'select'), has_table_privilege('pg_class', 'insert')", [(None, False)]),
        ("SELECT has_schema_privilege('public', 'create'), has_schema_privilege('pg_catalog', 'create')", [(True, False)]),
        ("SELECT has_database_privilege('any', 'connect'), has_tablespace_privilege('pg_default', 'create')", [(True, False)]),
        ("SELECT has_type_privilege('text', 'usage'), has_function_privilege('abs(int)', 'execute')", [(True, True)]),
        ("SELECT has_parameter_privilege('TimeZone', 'set'), has_server_privilege(7, 'usage')", [(True, None)]),
        ("SELECT relacl FROM pg_class WHERE relname = 'orders'", [(["=arD/ada", "ada=a*r*D*/ada"],)]),
        ("SELECT t.*, p.pronamespace FROM pg_trigger t LEFT JOIN pg_proc p ON p.oid = t.tgfoid WHERE NOT t.tgisinternal", []),
        ("SELECT * FROM pg_policies WHERE tablename = 'orders'", []),
        ("SELECT timestamp 'epoch' + 1767225600 * interval '1 second' = timestamp with time zone '2026-01-01 02:00+02:00'", [(True,)]),
        ("SELECT EXTRACT(MINUTE FROM DATE '2026-01-01' - INTERVAL '5 minutes' * FLOOR(3.5))", [(45,)]),
        ("SELECT count(*) FROM pg_trigger", [(0,)]),
        # The forms in pgcli's queries for functions, casing and databases.
        ("SELECT coalesce(proallargtypes::regtype[], proargtypes::regtype[])::text[] FROM pg_proc", []),
        ("WITH ranked AS (SELECT row_number() OVER () FROM pg_roles) SELECT row_number FROM ranked", [(1,)]),
        ("SELECT datcollate AS collate, spcname FROM pg_database JOIN pg_tablespace t ON dattablespace = t.oid", [("C", "pg_default")]),
        ("SELECT TO_CHAR(TO_TIMESTAMP('2026-01-05 01:02:03.004000', 'YYYY-MM-DD HH24:MI:SS.US'), 'DD.MM. MS')", [("05.01. 004",)]),
    ],
)
def test_tool_query(connection, text, expected):
    assert connection.execute(text).fetchall() == expected


def test_set_config_changes_the_setting(connection):
    assert connection.execute("SELECT set_config('application_name', %s, false)", ["it's"]).fetchall() == [("it's",)]
    assert connection.execute("SHOW application_name").fetchall() == [("it's",)]


@pytest.mark.parametrize(
    "source",
    [
        *(
            "read_csv('{}')",
            "read_text('{}')",
            "LATERAL read_text('{}')",
            '"{}"',
            "duckdb_settings()",
            "duckdb_tables",
            "query('SELECT 1')",
        ),
        *(
            "LATERAL main.duckdb_settings()",
            "ROWS FROM (duckdb_settings())",
            "(WITH duckdb_tables AS (SELECT 1) SELECT 1) a, duckdb_tables",
        ),
    ],
)
def test_catalog_query_reads_only_the_catalog(connection, tmp_path, source):
    (path := tmp_path / "a.csv").write_text("private")

    with pytest.raises(psycopg.errors.FeatureNotSupported):
        connection.execute(f"SELECT * FROM pg_roles, {source.format(path)}")


def test_catalog_result_is_limited(connection):
    with pytest.raises(psycopg.Error, match="may return 200,000 rows"):
        connection.execute("SELECT n FROM pg_roles, generate_series(1, 300000) n")
