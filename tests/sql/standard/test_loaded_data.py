"""A loaded frame or file gives the answers that DuckDB and pandas give for it."""

import math
import random
from datetime import UTC, date, datetime, timedelta
from decimal import Decimal

import duckdb
import pandas as pd
import polars as pl
import pyarrow as pa
import pytest
from pyarrow import parquet

import odradek.sql
from odradek.cli.main import main
from odradek.client.blocking import Producer
from odradek.sql.errors import SqlError
from odradek.testing import Kafka
from tests.sampling import random_seed
from tests.support.sql_server import BROKER_SETTINGS, FAST


@pytest.fixture(scope="module")
def kafka():
    with Kafka(BROKER_SETTINGS) as started:
        yield started


@pytest.fixture(scope="module")
def sql(kafka, tmp_path_factory):
    settings = FAST | {"ksql.dialect": "standard", "state.dir": str(tmp_path_factory.mktemp("state"))}
    with odradek.sql.connect(bootstrap=kafka.bootstrap, settings=settings) as connection:
        yield connection


def generated_table(rng):
    def column(draw, kind):
        return pa.array([None if index and rng.random() < 0.1 else draw() for index in range(200)], kind)

    def decimal(digits, scale):
        return Decimal(rng.randrange(1 - 10**digits, 10**digits)).scaleb(-scale)

    return pa.table(
        {
            "shop": column(lambda: rng.choice("abc"), pa.string()),
            "score": column(lambda: rng.choice([math.nan, math.inf, 1e22, 1e-7, rng.uniform(-100, 100)]), pa.float64()),
            "price": column(lambda: decimal(9, 2), pa.decimal128(9, 2)),
            "wide": column(lambda: decimal(rng.randint(0, 25), 9), pa.decimal128(38, 9)),
            "took": column(lambda: timedelta(microseconds=rng.randrange(-(10**6), 10 ** rng.randint(0, 12))), pa.duration("us")),
            "sold": column(lambda: datetime(2026, 1, 1, tzinfo=UTC) + timedelta(rng.uniform(0, 365)), pa.timestamp("us")),
        }
    )


def comparable(rows):
    return sorted((tuple("NaN" if one != one else one for one in row) for row in rows), key=lambda row: str(row[0]))


def rows_of(sql, query):
    rows = (result := sql.execute(query)).fetchall()
    assert not result.warnings
    return [tuple(one) for one in rows]


@pytest.mark.parametrize("source", ["arrow", "polars", "pandas", "parquet", "csv"])
def test_queries_and_views_equal_duckdb(kafka, sql, tmp_path, source):
    table, path, oracle = generated_table(random.Random(random_seed())), str(tmp_path / f"rows.{source}"), duckdb.connect()
    if source == "csv":
        table.select(["score", "sold"]).to_pandas().assign(shop="a").to_csv(path, index=False)
        assert main(["produce", source, path, "--infer-types", "-b", kafka.bootstrap]) == 0
        # DuckDB's type detection can read a column with `inf` as text.
        frame = oracle.read_csv(path, dtype={"score": "DOUBLE"})
    elif source == "parquet":
        parquet.write_table(frame := table, path)
        assert main(["produce", source, path, "-b", kafka.bootstrap]) == 0
    else:
        frame = {"arrow": table, "polars": pl.from_arrow(table), "pandas": table.to_pandas()}[source]
        with Producer(kafka.bootstrap) as producer:
            producer.send_frame(source, frame)
    oracle.register(source, frame)
    calls = [f"{name}({column})" for column in oracle.table(source).columns for name in ("min", "max", "count")]
    calls += [] if source == "csv" else ["sum(price)", "sum(wide)", "count(*) FILTER (WHERE took > INTERVAL '20 seconds')"]
    query = f"SELECT shop, {', '.join(f'{call} AS c{index}' for index, call in enumerate(calls))} FROM {source} GROUP BY shop"
    sql.execute(f"CREATE MATERIALIZED VIEW of_{source} AS {query}; REFRESH MATERIALIZED VIEW of_{source}")

    expected = comparable(oracle.execute(query).fetchall())
    assert comparable(rows_of(sql, query)) == expected
    assert comparable(rows_of(sql, f"SELECT * FROM of_{source}")) == expected


def test_bins_group_and_sort_as_in_pandas(kafka, sql):
    frame = pd.DataFrame({"n": [5, 20, 30, 500]}).assign(bin=lambda rows: pd.cut(rows.n, [0, 9, 100, 1000]))
    with Producer(kafka.bootstrap) as producer:
        producer.send_frame("binned", frame)
    expected = [({"left": one.left, "right": one.right}, total) for one, total in frame.groupby("bin", observed=True).n.sum().items()]
    assert rows_of(sql, "SELECT bin, sum(n) FROM binned GROUP BY bin ORDER BY bin.left") == expected


def read_despite_error(sql, query, cause):
    with pytest.raises(SqlError, match=cause):
        sql.execute(query).fetchall()
    result = sql.execute(f"SET 'ksql.query.allow.incomplete' = 'true'; {query}")
    rows = result.fetchall()
    sql.execute("UNSET 'ksql.query.allow.incomplete'")
    return rows, result


def test_nested_decimals_are_exact_and_other_values_are_not_rounded(kafka, sql):
    with Producer(kafka.bootstrap) as producer:
        producer.send_frame("nested", pa.table({"lines": [[{"net": Decimal("0.10")}]]}))
        producer.send("nested", '{"lines": [{"net": 0.125}]}', headers={"__odradek.decimals": "["})
    rows, result = read_despite_error(sql, "SELECT lines FROM nested", "0.125")
    assert [row[0] for row in rows] == [[{"net": Decimal("0.10")}], [{"net": None}]]
    assert "0.125" in result.warnings[0]


@pytest.mark.parametrize(
    ("topic", "first", "later"),
    [
        ("days", date(2024, 1, 1), '"2024-01-02T23:30:00-05:00"'),
        ("cents", Decimal("0.10"), "0.125"),
        ("quoted_cents", Decimal("0.10"), '"0.125"'),
    ],
)
def test_view_warns_of_a_value_that_is_finer_than_its_inferred_column(kafka, sql, topic, first, later):
    with Producer(kafka.bootstrap) as producer:
        producer.send_frame(topic, pa.table({"x": [first]}))
        producer.flush()
        sql.execute(f"CREATE MATERIALIZED VIEW of_{topic} AS SELECT x FROM {topic}")
        producer.send(topic, f'{{"x": {later}}}')
    sql.execute(f"REFRESH MATERIALIZED VIEW of_{topic}")
    rows, result = read_despite_error(sql, f"SELECT x FROM of_{topic} WHERE x IS NOT NULL", "were skipped: 1")
    assert [row[0] for row in rows] == [first]
    assert "were skipped: 1" in result.warnings[0]
