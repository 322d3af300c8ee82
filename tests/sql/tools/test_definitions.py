"""CREATE, DROP and RENAME in transactions, and what pandas and dbt do with them."""

import pandas as pd
import psycopg
import pytest
import sqlalchemy

from odradek.client import TopicPartition
from odradek.client.blocking import Admin
from tests.sql.tools.test_data_tools import engine_of
from tests.sql.tools.test_sessions import connection as connection
from tests.sql.tools.test_sessions import outcome

LISTED = "SELECT relname FROM pg_class WHERE relname LIKE '{}%' AND relname NOT LIKE 'table%' AND relkind IN ('r', 'v', 'm') ORDER BY 1"


@pytest.mark.parametrize(
    "script",
    [
        f"CREATE TABLE ta (n int); INSERT INTO ta VALUES (1); BEGIN; DROP TABLE ta; {LISTED.format('ta')}; other: SELECT * FROM ta; "
        "SELECT * FROM ta; ROLLBACK; SELECT * FROM ta; BEGIN; DROP TABLE ta; CREATE TABLE ta (k text PRIMARY KEY, v text); "
        f"INSERT INTO ta VALUES ('a', 'b'); other: SELECT * FROM ta; COMMIT; other: SELECT * FROM ta; {LISTED.format('ta')}",
        "BEGIN; CREATE TABLE tb (n int); INSERT INTO tb VALUES (1); SAVEPOINT a; CREATE TABLE tb2 (n int); INSERT INTO tb2 VALUES (2); "
        f"ROLLBACK TO a; CREATE MATERIALIZED VIEW tb3 AS SELECT 1 AS n FROM stock LIMIT 0; ROLLBACK TO a; other: {LISTED.format('tb')}; "
        f"COMMIT; {LISTED.format('tb')}; SELECT * FROM tb",
        "CREATE VIEW tc AS SELECT 1 AS n; BEGIN; DROP VIEW tc; CREATE VIEW tc AS SELECT 2 AS n; SELECT * FROM tc; "
        "other: SELECT * FROM tc; ROLLBACK; SELECT * FROM tc",
        "BEGIN; CREATE MATERIALIZED VIEW td AS SELECT count(*) AS n FROM samples; COMMIT; BEGIN; DROP MATERIALIZED VIEW td; ROLLBACK; "
        "SELECT * FROM td; BEGIN; DROP MATERIALIZED VIEW td; CREATE MATERIALIZED VIEW td AS SELECT max(id) AS m FROM samples; COMMIT; "
        "SELECT * FROM td",
        "CREATE TABLE te AS SELECT * FROM samples; SELECT * FROM te ORDER BY id; CREATE TABLE te AS SELECT 1; "
        "CREATE TABLE IF NOT EXISTS te AS SELECT 1; CREATE TABLE te2 AS SELECT 1 / (id - id) AS n FROM samples; "
        'CREATE TABLE te3 AS (SELECT avg(id) AS "Mean", max(at) - min(at) AS span, array_agg(id ORDER BY id), NULL::int AS n FROM te); '
        f"SELECT * FROM te3; {LISTED.format('te')}",
        "CREATE TABLE tf AS SELECT 1 AS n; CREATE VIEW tf_view AS SELECT * FROM tf; BEGIN; CREATE TABLE tf_tmp AS SELECT 2 AS n; "
        "ALTER TABLE tf RENAME TO tf_backup; ALTER TABLE tf_tmp RENAME TO tf; other: SELECT * FROM tf; COMMIT; SELECT * FROM tf; "
        "SELECT * FROM tf_view; DROP TABLE tf_backup CASCADE; CREATE TABLE tf_tmp AS SELECT 3 AS n; INSERT INTO tf VALUES (4); "
        f"SELECT * FROM tf ORDER BY 1; SELECT * FROM tf_tmp; {LISTED.format('tf')}",
    ],
    ids=["replace", "savepoint", "view", "materialized", "as-select", "swap"],
)
def test_two_sessions_see_what_they_would_in_postgres(same, script):
    def work(uri):
        with psycopg.connect(uri, autocommit=True) as own, psycopg.connect(uri, autocommit=True) as other:
            steps = [(other if text.startswith("other: ") else own, text.removeprefix("other: ")) for text in script.split("; ")]
            results, committed = [], {}
            for session, text in steps:
                if session is other and own.info.transaction_status and not text.startswith("SELECT relname"):
                    # PostgreSQL would block this read, which must return the committed rows.
                    results.append(outcome(other, text) if "standard" in uri else committed[text])
                else:
                    results.append(outcome(session, text))
                if not own.info.transaction_status:
                    committed = {text: outcome(other, text) for session, text in steps if session is other}
            return [(text, result) for (_, text), result in zip(steps, results, strict=True) if "MATERIALIZED VIEW" not in text]

    same(work)


@pytest.mark.parametrize("database", ["standard", "other"])
def test_failed_reload_keeps_the_rows_and_a_reload_keeps_the_topic(kafka, ours, database):
    engine, name = engine_of(ours.replace("/standard", f"/{database}")), f"goals_{database}"
    pd.DataFrame({"goal": ["a", "b"]}).to_sql(name, engine, index=False)
    for frame, types in (({"goal": [4, 2**40]}, {"goal": sqlalchemy.Integer}), ({"goal": ["c", "x" * 3_000_000]}, None)):
        with pytest.raises((sqlalchemy.exc.DBAPIError, pd.errors.DatabaseError)):
            pd.DataFrame(frame).to_sql(name, engine, index=False, if_exists="replace", dtype=types)
        assert pd.read_sql(f"SELECT goal FROM {name}", engine)["goal"].tolist() == ["a", "b"]

    pd.DataFrame({"n": [7]}).to_sql(name, engine, index=False, if_exists="replace")
    assert pd.read_sql(f"SELECT * FROM {name}", engine).to_dict("list") == {"n": [7]}
    with Admin(kafka.bootstrap) as admin:
        topics = admin.describe_topics([name, f"{name}__2"]).topics
    assert [topic for topic, described in topics.items() if described.partitions] == [name]


def test_tables_get_topics_with_the_prefix_of_a_team(kafka, ours):
    with psycopg.connect(ours, autocommit=True, options="-c ksql.output.topic.name.prefix=payments-") as team:
        team.execute('CREATE TABLE "payments-named" (n int)')
        team.execute("CREATE TABLE team_model AS SELECT 1 AS n")
        team.execute("CREATE TABLE team_seed (n int)")
        with team.transaction():
            for statement in ("DROP TABLE team_seed", "CREATE TABLE team_seed (n int)", "INSERT INTO team_seed VALUES (2)"):
                team.execute(statement)
        assert team.execute("SELECT * FROM team_model, team_seed").fetchall() == [(1, 2)]
    with Admin(kafka.bootstrap) as admin:
        topics = {topic for topic in admin.describe_topics(None).topics if topic.startswith(("payments-", "team_"))}
    assert topics == {"payments-named", "payments-team_model", "payments-team_seed"}


def test_table_from_a_query_keeps_the_values_of_ksqldb_types(connection):
    at = "CAST('2024-01-01T01:02:03.004' AS TIMESTAMP)"
    connection.execute(f"""
        SET ksql.dialect = ksqldb;
        CREATE STREAM millis (at TIMESTAMP, t TIME, m MAP<STRING, INT>, s STRUCT<a TIMESTAMP, b INT>, r ARRAY<TIMESTAMP>)
            WITH (KAFKA_TOPIC = 'millis', FORMAT = 'JSON', PARTITIONS = 1);
        INSERT INTO millis VALUES ({at}, '01:02:03', MAP('a' := 1), STRUCT(a := {at}, b := 1), ARRAY[{at}]);
        SET ksql.dialect = standard""")
    connection.execute("CREATE TABLE micros AS SELECT * FROM millis")

    assert outcome(connection, "SELECT * FROM micros") == outcome(connection, "SELECT * FROM millis")


def test_commit_fails_if_another_session_has_taken_the_name(ours, connection):
    connection.execute("BEGIN; CREATE TABLE contested (n int); INSERT INTO contested VALUES (1)")
    with psycopg.connect(ours) as other:
        other.execute("CREATE TABLE contested (note text); INSERT INTO contested VALUES ('theirs')")

    assert outcome(connection, "COMMIT") == "40001"
    assert outcome(connection, "SELECT * FROM contested") == [("theirs",)]


def test_query_cannot_make_a_drop_take_effect(connection):
    connection.execute("CREATE TABLE guarded (n int); INSERT INTO guarded VALUES (1)")
    with pytest.raises(psycopg.Error, match="take effect at COMMIT: DROP TABLE guarded"):
        connection.execute("BEGIN; DROP TABLE guarded; CREATE TABLE guarded (n int); SELECT * FROM guarded")
    connection.execute("ROLLBACK")

    assert outcome(connection, "SELECT * FROM guarded") == [(1,)]


def test_dbt_cannot_rebuild_a_view_whose_input_was_deleted(kafka, connection):
    total = "CREATE MATERIALIZED VIEW {} AS SELECT sum(n) AS n FROM {}"
    connection.execute("CREATE STREAM clicks (n int) WITH (KAFKA_TOPIC = 'clicks', FORMAT = 'JSON', PARTITIONS = 1)")
    connection.execute(
        f"INSERT INTO clicks VALUES (1), (2); CREATE VIEW staged AS SELECT n FROM clicks; {total.format('totals', 'staged')}"
    )
    with Admin(kafka.bootstrap) as admin:
        admin.delete_records({TopicPartition("clicks", 0): 1}).all()
    full_refresh = (
        f"BEGIN; {total.format('totals__dbt_tmp', 'staged')}; ALTER MATERIALIZED VIEW totals RENAME TO totals__dbt_backup; "
        "ALTER MATERIALIZED VIEW totals__dbt_tmp RENAME TO totals; DROP MATERIALIZED VIEW totals__dbt_backup CASCADE; COMMIT"
    )
    for script in ("DROP VIEW staged CASCADE", full_refresh):
        with pytest.raises(psycopg.Error, match="would lose results of the materialized view totals: the topic clicks no longer has 1"):
            connection.execute(script)
        connection.execute("ROLLBACK")
        assert outcome(connection, "SELECT * FROM totals") == [(3,)]

    connection.execute("DROP MATERIALIZED VIEW totals; DROP VIEW staged CASCADE")


def run_table_model(connection, name, query, pre_hook=""):
    """The statements of dbt's `table` materialization."""
    connection.execute(f'BEGIN; {pre_hook} CREATE TABLE "standard"."public"."{name}__dbt_tmp" AS ({query})')
    connection.execute(f'ALTER TABLE IF EXISTS "{name}" RENAME TO "{name}__dbt_backup"')
    connection.execute(f'ALTER TABLE "{name}__dbt_tmp" RENAME TO "{name}"; COMMIT')
    connection.execute(f'DROP TABLE IF EXISTS "{name}__dbt_backup" CASCADE')
    return outcome(connection, f"SELECT * FROM {name}")


def test_a_view_of_the_last_minutes_is_replaced_unless_a_recent_record_was_deleted(kafka, connection):
    def replace_after_deleting(offset, column):
        with Admin(kafka.bootstrap) as admin:
            admin.delete_records({TopicPartition("taps", 0): offset}).all()
        connection.execute(f"CREATE OR REPLACE MATERIALIZED VIEW recent_taps AS {query.format(column)}")
        connection.execute("REFRESH MATERIALIZED VIEW recent_taps")

    query = "SELECT count(*) AS n{} FROM taps WHERE ts > now() - interval '1 hour'"
    connection.execute("CREATE STREAM taps (ms int, ts timestamptz) WITH (KAFKA_TOPIC = 'taps', FORMAT = 'JSON', PARTITIONS = 1)")
    connection.execute("INSERT INTO taps VALUES (1, now() - interval '8 days'), (20, now()), (30, now())")
    connection.execute(f"CREATE MATERIALIZED VIEW recent_taps AS {query.format('')}")
    connection.execute("REFRESH MATERIALIZED VIEW recent_taps")
    replace_after_deleting(1, ", min(ms) AS fastest")
    assert outcome(connection, "SELECT * FROM recent_taps") == [(2, 20)]
    with pytest.raises(psycopg.Error, match="could lose results"):
        replace_after_deleting(2, ", max(ms) AS slowest")


def test_dbt_cannot_rebuild_a_table_whose_input_was_deleted(kafka, connection):
    def delete_before(offset):
        with Admin(kafka.bootstrap) as admin:
            admin.delete_records({TopicPartition("sales", 0): offset}).all()

    total = "WITH s AS (SELECT n FROM staged_sales) SELECT sum(n) AS n FROM s"
    connection.execute("CREATE STREAM sales (n int) WITH (KAFKA_TOPIC = 'sales', FORMAT = 'JSON', PARTITIONS = 1)")
    connection.execute("INSERT INTO sales VALUES (100), (1), (2); CREATE VIEW staged_sales AS SELECT n FROM sales")
    delete_before(1)
    for _ in range(2):
        assert run_table_model(connection, "revenue", total) == [(3,)]
        assert run_table_model(connection, "doubled", "SELECT 2 * n AS n FROM revenue") == [(6,)]

    delete_before(2)
    with pytest.raises(psycopg.Error, match="table revenue could lose results: the topic sales no longer has 1 of the offsets"):
        run_table_model(connection, "revenue", total)
    connection.execute("ROLLBACK")
    assert outcome(connection, "SELECT * FROM revenue") == [(3,)]

    assert run_table_model(connection, "revenue", total, pre_hook="SET LOCAL ksql.table.allow.shrink = true;") == [(2,)]
    assert run_table_model(connection, "revenue", total) == [(2,)]
    delete_before(3)
    assert run_table_model(connection, "revenue", "SELECT 7 AS n") == [(7,)]


def test_materialized_view_follows_its_table_through_renames(connection):
    connection.execute("CREATE TABLE daily AS SELECT 1 AS shop, 2 AS n")
    connection.execute("CREATE MATERIALIZED VIEW daily_sums AS SELECT shop, sum(n) AS n FROM daily GROUP BY 1")
    connection.execute("CREATE VIEW daily_plain AS SELECT * FROM daily_sums")
    connection.execute("ALTER TABLE daily RENAME TO former_daily")
    # The name now means a table with other columns.
    connection.execute("CREATE TABLE daily AS SELECT 'other' AS label")
    connection.execute("ALTER MATERIALIZED VIEW daily_sums RENAME TO sums_by_shop")
    connection.execute("INSERT INTO former_daily VALUES (1, 3)")
    connection.execute("REFRESH MATERIALIZED VIEW sums_by_shop")
    assert outcome(connection, "SELECT * FROM daily_plain") == [(1, 5)]

    connection.execute("DROP TABLE daily")
    with pytest.raises(psycopg.Error, match="sums_by_shop"):
        connection.execute("DROP TABLE former_daily")
    connection.execute("CREATE OR REPLACE MATERIALIZED VIEW sums_by_shop AS SELECT shop, 2 * sum(n) AS n FROM former_daily GROUP BY 1")
    connection.execute("ALTER TABLE former_daily RENAME TO daily")
    connection.execute("REFRESH MATERIALIZED VIEW sums_by_shop")
    assert outcome(connection, "SELECT * FROM daily_plain") == [(1, 10)]

    connection.execute("DROP TABLE daily CASCADE")
    assert outcome(connection, LISTED.format("daily")) == outcome(connection, LISTED.format("sums_by")) == []


def test_dbt_rebuilds_a_table_that_a_materialized_view_reads(connection):
    for amount, columns in ((1, "1 AS n"), (2, "2 AS n"), (3, "'new' AS label, 3::bigint AS n")):
        run_table_model(connection, "prices", f"SELECT {columns}")
        connection.execute("CREATE MATERIALIZED VIEW top_price AS SELECT max(n) AS n FROM prices")
        assert outcome(connection, "SELECT * FROM top_price") == [(amount,)]


def test_a_computed_decimal_of_a_table_keeps_a_fixed_scale(connection):
    connection.execute("CREATE TABLE scaled AS SELECT 1.25 * n AS amount FROM generate_series(1, 2) n")
    assert connection.execute("SELECT amount FROM scaled").description[0].scale == 2


def test_a_table_of_a_query_declares_the_numerics_that_postgres_does(same):
    query = """
        SELECT id, price, (price * 1.125)::numeric AS product, (price + id)::numeric(12, 4) AS total, ARRAY[price] AS prices
        FROM samples"""
    declarations = "SELECT attname, format_type(atttypid, atttypmod) FROM pg_attribute WHERE attrelid = 'priced'::regclass AND attnum > 0"

    def work(uri):
        with psycopg.connect(uri, autocommit=True) as connection:
            connection.execute(f"CREATE TABLE priced AS {query}")
            connection.execute("INSERT INTO priced (id, price, product) VALUES (4, 1.005, 1.123456789)")
            connection.execute("CREATE MATERIALIZED VIEW priced_sums AS SELECT total, sum(product) AS product FROM priced GROUP BY total")
            rows = connection.execute("SELECT * FROM priced ORDER BY id")
            sums = connection.execute("SELECT * FROM priced_sums ORDER BY total")
            modifiers = [(column.precision, column.scale) for column in rows.description]
            return sorted(connection.execute(declarations)), modifiers, repr(rows.fetchall()), repr(sums.fetchall())

    same(work)
