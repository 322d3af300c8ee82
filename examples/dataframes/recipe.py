"""DuckDB, pandas and Polars read a topic's history as Parquet and as an Iceberg table, and new records as Arrow batches."""

import json
import os

import duckdb
import pandas as pd
import polars as pl
import pyarrow as pa
from harness import check, cluster, iceberg_table, orders, revenue

from odradek.client.blocking import Consumer

REVENUE = "SELECT value.shop, sum(value.cents) FROM history GROUP BY ALL"
os.environ["POLARS_ICEBERG_PLANNER"] = "pyiceberg"


def with_duckdb(history):
    return dict(history.query("history", REVENUE).fetchall())


def with_pandas(history):
    return pd.json_normalize(list(history["value"])).groupby("shop")["cents"].sum().to_dict()


def with_polars(history):
    return dict(history.select("value").unnest("value").group_by("shop").agg(pl.col("cents").sum()).collect().rows())


print(f"DuckDB {duckdb.__version__}, pandas {pd.__version__}, Polars {pl.__version__}")
with cluster(iceberg=True) as kafka:
    kafka.run("topic", "create", "orders", "--partitions", 3, "--set", "odradek.iceberg.enable=true")
    kafka.produce("orders", orders(0, 600))
    expected = revenue(orders(0, 600))

    file = str(kafka.directory / "orders.parquet")
    kafka.run("topic", "export", "orders", "--to", file)
    check("DuckDB reads Parquet", with_duckdb(duckdb.read_parquet(file)), expected)
    check("pandas reads Parquet", with_pandas(pd.read_parquet(file)), expected)
    check("Polars reads Parquet", with_polars(pl.scan_parquet(file)), expected)

    table = iceberg_table(kafka, "orders", rows=600)
    check("DuckDB reads Iceberg", with_duckdb(duckdb.from_arrow(table.scan().to_arrow())), expected)
    check("pandas reads Iceberg", with_pandas(table.scan().to_pandas()), expected)
    check("Polars reads Iceberg", with_polars(pl.scan_iceberg(table)), expected)

    with Consumer(kafka.bootstrap, group_id="live") as consumer:
        consumer.subscribe("orders")
        batches = [consumer.get_table(timeout_s=60)]
        kafka.produce("orders", orders(600, 900))
        while sum(map(len, batches)) < 900 and batches[-1]:
            batches.append(consumer.get_table(timeout_s=60))

    # In a live batch, the value is the record's bytes.
    live, expected = pa.concat_tables(batches), revenue(orders(0, 900))
    decoded = duckdb.from_arrow(live).select("""from_json(decode(value), '{"shop": "VARCHAR", "cents": "BIGINT"}') AS value""")
    check("DuckDB reads Arrow batches", with_duckdb(decoded), expected)
    check("pandas reads Arrow batches", with_pandas(live.to_pandas().assign(value=lambda frame: frame["value"].map(json.loads))), expected)
    value = pl.col("value").cast(pl.String).str.json_decode(pl.Struct({"shop": pl.String, "cents": pl.Int64}))
    check("Polars reads Arrow batches", with_polars(pl.DataFrame(live).lazy().with_columns(value)), expected)
