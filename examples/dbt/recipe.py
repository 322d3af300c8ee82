"""dbt-postgres builds this project twice and after changes to its models, runs its tests, and generates its documentation."""

import json
import os
import shutil
from collections import Counter
from contextlib import closing
from pathlib import Path

import psycopg2
from dbt.cli.main import dbtRunner
from harness import check, cluster, orders, revenue


def dbt(*words):
    """Run a command, and return the message of each model or test that failed."""
    outcome = dbtRunner().invoke([*words, "--quiet"])
    if outcome.exception:
        raise outcome.exception
    return {one.node.name: one.message for one in getattr(outcome.result, "results", ()) if one.status in ("error", "fail")}


def query(text):
    with closing(psycopg2.connect(host="127.0.0.1", user="dbt", dbname="standard")) as connection, connection.cursor() as cursor:
        cursor.execute(text)
        return dict(cursor.fetchall())


def edit(model, old, new):
    path = Path("models", f"{model}.sql")
    path.write_text(path.read_text().replace(old, new))


# Odradek must not import dbt's versions of their common libraries.
del os.environ["PYTHONPATH"]
os.environ["DO_NOT_TRACK"] = "1"

with cluster("--sql-port", "0", "--postgres-port", "0") as kafka:
    os.environ["PGPORT"] = kafka.printed_address("PostgreSQL port:")
    os.chdir(shutil.copytree(Path(__file__).parent, kafka.directory / "project"))
    kafka.produce("orders", orders(0, 3000))
    check("the first build passes", dbt("build"), {})
    check("the view is complete when dbt ends", query("SELECT shop, cents FROM revenue"), revenue(orders(0, 3000)))

    kafka.produce("orders", orders(3000, 3100))
    everything = orders(0, 3100)
    check("the second build passes", dbt("build"), {})
    check("a view that dbt kept has the new orders", query("SELECT * FROM order_counts"), Counter(one["shop"] for one in everything))

    edit("paid_orders", "cents > 0", "cents > 500")
    check("a changed view builds", dbt("run"), {})
    check("its dependant follows", query("SELECT shop, cents FROM revenue"), revenue(one for one in everything if one["cents"] > 500))

    edit("revenue", "sum(cents)", "-sum(cents)")
    check("a test sees the rows of a new materialized view", list(dbt("build", "--full-refresh", "-s", "revenue")), ["revenue_is_positive"])

    dbt("docs", "generate")
    catalog = json.loads(Path("target/catalog.json").read_text())
    kinds = {one["metadata"]["name"]: one["metadata"]["type"] for one in (catalog["nodes"] | catalog["sources"]).values()}
    tables, materialized = dict.fromkeys(("orders", "shops"), "BASE TABLE"), dict.fromkeys(("revenue", "order_counts"), "MATERIALIZED VIEW")
    check("the documentation lists each relation", kinds, tables | materialized | {"paid_orders": "VIEW"})

    for kind in ("table", "incremental"):
        Path("models", f"as_{kind}.sql").write_text(f"{{{{ config(materialized='{kind}') }}}} select * from {{{{ ref('shops') }}}}")
    for run in ("builds", "is replaced"):
        check(f"a table model {run}", dbt("run", "-s", "as_table"), {})
    check("it has the rows of its query", query("SELECT * FROM as_table"), query("SELECT * FROM shops"))
    dbt("run", "-s", "as_incremental")
    errors = dbt("run", "-s", "as_incremental").values()
    check("an incremental model names the alternative", ["view or materialized_view" in error for error in errors], [True])
