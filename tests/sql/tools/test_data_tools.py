"""Polars, ADBC, Ibis, pandas, SQLAlchemy and postgres_fdw get from Odradek what they get from PostgreSQL."""

import datetime
import subprocess
import sys
from urllib.parse import urlsplit

import adbc_driver_postgresql.dbapi as adbc
import ibis
import pandas as pd
import polars as pl
import psycopg
import pytest
import sqlalchemy


def engine_of(uri):
    return sqlalchemy.create_engine(uri.replace("postgresql:", "postgresql+psycopg:"), poolclass=sqlalchemy.NullPool)


@pytest.mark.parametrize("engine", ["connectorx", "adbc"])
@pytest.mark.parametrize(
    "query", ["SELECT * FROM samples ORDER BY id", "SELECT * FROM stock WHERE item > 9", "SELECT avg(item) FROM stock"]
)
def test_polars_reads(same, engine, query):
    def read(uri):
        frame = pl.read_database_uri(query, uri, engine=engine)
        return frame.schema, frame.rows()

    same(read)


def test_connectorx_reads_in_partitions(same):
    # It holds the GIL while it queries the range, which would stop the broker in this process.
    call = "polars.read_database_uri('SELECT id, note FROM samples', sys.argv[1], partition_on='id', partition_num=2)"
    same(lambda uri: subprocess.check_output([sys.executable, "-c", f"import polars, sys; print(sorted({call}.rows()))", uri]))


def test_adbc_writes_lists_and_binds(same):
    frame = pl.DataFrame({"n": [1, None], "took": [datetime.timedelta(microseconds=5), None], "Order ID": ["a", ""]})

    def work(uri):
        frame.write_database("ingested", uri, engine="adbc")
        with adbc.connect(uri) as connection, connection.cursor() as cursor:
            cursor.execute("SELECT * FROM ingested WHERE n = $1", (1,))
            rows = cursor.fetch_arrow_table().to_pylist()
            catalogs = connection.adbc_get_objects(db_schema_filter="public", table_name_filter="stock").read_all().to_pylist()
            (table,) = [table for one in catalogs for schema in one["catalog_db_schemas"] for table in schema["db_schema_tables"]]
            return rows, connection.adbc_get_table_schema("ingested"), table["table_constraints"]

    same(work)


def test_adbc_writes_narrow_numbers(same):
    def work(uri):
        pl.DataFrame({"x": [1.5], "n": [-2]}, {"x": pl.Float32, "n": pl.Int16}).write_database("narrow_numbers", uri, engine="adbc")
        return pl.read_database_uri("SELECT * FROM narrow_numbers", uri).rows()

    same(work)


def test_ibis(same):
    def work(uri):
        backend = ibis.connect(uri)
        samples, stock = backend.table("samples"), backend.table("stock")
        joined = stock.join(samples, stock.item == samples.id)
        # `sql()` finds its columns in this way. It then sends an invalid DROP VIEW if sqlglot is as new as ours.
        backend.raw_sql("CREATE TEMPORARY VIEW counts AS SELECT shop, count(*) AS n FROM stock GROUP BY 1").close()
        expressions = [
            samples.order_by("id"),
            joined.group_by("shop").agg(n=joined.count(), mean=joined.amount.mean(), last=joined.at.max()).order_by("shop"),
            samples.filter(samples.seen > datetime.datetime(2000, 1, 1)).select(month=samples.at.truncate("M"), year=samples.day.year()),
            stock.mutate(share=stock.amount / stock.amount.sum(), rank=stock.amount.rank()).order_by("shop", "item").limit(2),
            backend.sql("SELECT * FROM counts", schema=backend.get_schema("counts")).order_by("shop"),
        ]
        results = [(one.schema(), one.execute().to_csv()) for one in expressions], stock.order_by("shop", "item").to_pyarrow()
        names = backend.list_tables(like="^stock")
        backend.disconnect()
        return results, names

    same(work)


def test_pandas_creates_appends_and_replaces(same):
    times = pd.to_datetime(["2024-05-02 12:00:00.000001", None])
    frame = pd.DataFrame({"Order ID": [1, 2], "ID": [0.5, None], "größe": ["it's", None], "at": times, "ok": [True, False]})
    frame = frame.assign(zoned=times.tz_localize("Asia/Tokyo"), day=times.date, small=pd.array([1, None], "Int16"))

    def work(uri):
        engine, seen = engine_of(uri), []
        for options in ({}, {"if_exists": "append", "method": "multi"}, {"if_exists": "replace", "index": False}):
            count = frame.to_sql("frames", engine, **options)
            back = pd.read_sql("frames", engine)
            seen.append((count, back.dtypes.to_dict(), back.to_csv()))
        return seen

    same(work)


def test_failed_to_sql_writes_no_rows(same):
    def work(uri):
        with psycopg.connect(uri) as connection:
            connection.execute("CREATE TABLE narrow (n int)")
        pd.DataFrame({"n": [1]}).to_sql("narrow", engine_of(uri), if_exists="append", index=False)
        with pytest.raises((sqlalchemy.exc.DBAPIError, pd.errors.DatabaseError)):
            pd.DataFrame({"n": [2, 3, 2**40]}).to_sql("narrow", engine_of(uri), if_exists="append", index=False, chunksize=2)
        return pd.read_sql("SELECT n FROM narrow", engine_of(uri))["n"].tolist()

    assert same(work) == [1]


def test_sqlalchemy_reflects_keys_indexes_and_views(same):
    def work(uri):
        with psycopg.connect(uri) as connection:
            connection.execute("CREATE VIEW plain AS SELECT shop FROM stock")
            connection.execute("CREATE MATERIALIZED VIEW indexed AS SELECT * FROM stock; CREATE INDEX by_amount ON indexed (amount, item)")
        inspector = sqlalchemy.inspect(engine_of(uri))
        calls = (inspector.get_pk_constraint, inspector.get_indexes, inspector.get_foreign_keys, inspector.get_unique_constraints)
        return [call(name) for call in calls for name in ("stock", "indexed")], "plain" in inspector.get_view_names()

    same(work)


def test_postgres_fdw(ours, postgres):
    queries = (
        "SELECT * FROM samples ORDER BY id",
        "SELECT count(*), avg(amount) FROM stock WHERE NOT amount = 5 AND shop LIKE 'b%' AND item IN (1, 2)",
        "SELECT id FROM samples WHERE at > '2024-10-27 02:00+01' ORDER BY id DESC LIMIT 1",
        "SELECT shop, id FROM stock JOIN samples ON id = item ORDER BY 1, 2",
        "SELECT n, (SELECT max(amount) FROM stock WHERE item = n) FROM generate_series(1, 2) n",
    )
    with psycopg.connect(postgres, autocommit=True) as connection:
        expected = [connection.execute(query).fetchall() for query in queries]
        connection.execute(f"""
            CREATE EXTENSION postgres_fdw;
            CREATE SERVER kafka FOREIGN DATA WRAPPER postgres_fdw
                OPTIONS (host '127.0.0.1', port '{urlsplit(ours).port}', dbname 'standard');
            CREATE USER MAPPING FOR CURRENT_USER SERVER kafka;
            CREATE SCHEMA remote;
            IMPORT FOREIGN SCHEMA public FROM SERVER kafka INTO remote;
            SET search_path = remote
        """)
        try:
            assert [connection.execute(query).fetchall() for query in queries] == expected
        finally:
            connection.execute("DROP SCHEMA remote CASCADE")
