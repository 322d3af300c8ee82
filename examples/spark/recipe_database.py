"""Spark reads followed tables and views with the definitions that `odradek sql definition` prints, and must equal PostgreSQL."""

import json
import os
import sys
from pathlib import Path

from harness import check, job
from shop import RELATIONS, VIEWS, followed_shop

os.environ |= {"PYSPARK_PYTHON": sys.executable, "SPARK_LOCAL_IP": "127.0.0.1"}


def save_definitions(relations):
    (shop.directory / "definitions").mkdir(exist_ok=True)
    for relation, text in shop.definitions("spark", relations).items():
        (shop.directory / "definitions" / f"{relation}.py").write_text(text, encoding="utf-8")


def run_spark(what):
    """Each run continues the stream from its checkpoint, and also reads a batch."""
    shop.sql("SET 'ksql.query.read.your.writes' = 'true';" + "".join(f"REFRESH MATERIALIZED VIEW {view};" for view in VIEWS))
    with job(Path(__file__).with_name("database_job.py"), shop.directory) as process:
        check("the Spark job succeeds", process.wait(900), 0)
    streamed = {}
    for line in (shop.directory / "changes.jsonl").read_text().splitlines():
        relation, row, key, is_deleted = json.loads(line)
        streamed[relation, key] = relation, None if is_deleted else row
    for mode, rows in (("stream", streamed.values()), ("batch", json.loads((shop.directory / "rows.json").read_text()))):
        by_relation = {name: [row for relation, row in rows if relation == name and row is not None] for name in RELATIONS}
        differences = [line for name in RELATIONS for line in shop.differences(name, by_relation[name])]
        check(f"the {mode} equals PostgreSQL {what}", differences, [])


with followed_shop() as shop:
    save_definitions(RELATIONS)
    shop.change_rows()
    run_spark("after updates and deletes")

    shop.maintain()
    shop.change_rows()
    shop.compact()
    run_spark("after a restart, VACUUM FULL, CLUSTER, a compaction, and dropped, added and widened columns")

    shop.migrate()
    save_definitions(["lines", "visits"])
    run_spark("with new definitions and the same checkpoint, after renamed and retyped columns")
