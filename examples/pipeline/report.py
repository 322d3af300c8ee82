"""Prints each shop's revenue from the exported ledger, without a broker."""

import duckdb

for shop, total in duckdb.sql("SELECT value.shop, sum(value.amount) FROM 'data/entries.parquet' GROUP BY 1 ORDER BY 1").fetchall():
    print(f"{shop}|{total}")
