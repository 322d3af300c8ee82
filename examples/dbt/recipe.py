"""dbt-postgres builds the project of docs/dbt.md, then this larger one, also after changes, and runs its tests and documentation.

A team then builds the project on a secured node.
"""

import json
import os
import re
import shlex
import shutil
from collections import Counter
from contextlib import closing
from pathlib import Path

import psycopg2
from dbt.cli.main import dbtRunner
from harness import check, cluster, orders, revenue, wait_until

GUIDE = Path(__file__).resolve().parents[2] / "docs" / "dbt.md"


def dbt(*words):
    """Run a command, and return the message of each model or test that failed."""
    outcome = dbtRunner().invoke([*words, "--quiet"])
    if outcome.exception:
        raise outcome.exception
    return {one.node.name: one.message for one in getattr(outcome.result, "results", ()) if one.status in ("error", "fail")}


def rows(text, user="dbt", password=""):
    connection = psycopg2.connect(host="127.0.0.1", user=user, password=password, dbname="standard")
    with closing(connection), connection.cursor() as cursor:
        cursor.execute(text)
        return cursor.fetchall()


def query(text):
    return dict(rows(text))


def follow_guide(kafka):
    """Save the files of the guide's first example, and run its commands."""
    example, _ = GUIDE.read_text(encoding="utf-8").split("## Model your own database")
    for name, content in re.findall(r"`([\w/]+\.(?:sql|yml|csv))`[^\n]*\n\n```\w+\n(.*?)```", example, re.DOTALL):
        Path(name).parent.mkdir(exist_ok=True)
        Path(name).write_text(content)
    for command, output in re.findall(r"^\$ (.*)\n((?:[^$`].*\n)*)", example, re.MULTILINE):
        run_guide_command(kafka, command, output.splitlines())


def run_guide_command(kafka, command, output):
    match shlex.split(command):
        case ["odradek", *words]:
            kafka.run(*words)
        case ["echo", line, "|", "odradek", *words]:
            kafka.run(*words, stdin=f"{line}\n")
        case ["~/dbt/bin/dbt", *words]:
            check("the guide's project builds", dbt(*words), {})
        case ["psql", *_, "-c", text]:
            wait_until(f"{output} from {text}", lambda: ["|".join(map(str, row)) for row in rows(text)] == output)
        case _:
            raise SystemExit(f"FAILED: the guide has an unknown command: {command}")


def build_as_team(kafka):
    """Follow "Run as a team" in the guide, with the ACLs of docs/teams.md."""
    os.environ["PGPORT"] = kafka.printed_address("PostgreSQL port:")
    kafka.run("user", "create", "payments", "--password-stdin", stdin="secret")
    names = ("payments-*", "group:payments-*", "group:connect-payments-*", "transactional-id:payments-*")
    kafka.run("acl", "create", "--user", "payments", *(word for name in names for word in ("--all", name)), "--yes")
    kafka.produce("payments-orders", orders(0, 300))
    os.chdir(shutil.copytree(Path(__file__).parent, kafka.directory / "project"))
    replace("profiles.yml", 'user: dbt\n      password: ""', "user: payments\n      password: secret")
    replace("models/schema.yml", "- name: orders\n", "- name: orders\n        identifier: payments-orders\n")
    Path("models/as_table.sql").write_text("{{ config(materialized='table') }} select * from {{ ref('revenue') }}")
    os.environ["PGOPTIONS"] = re.search(r"PGOPTIONS='(.*?)'", GUIDE.read_text(encoding="utf-8"))[1]

    for words in (["build"], ["build", "--exclude-resource-type", "test"], ["build", "--full-refresh", "--exclude-resource-type", "test"]):
        check(f"a team runs dbt {' '.join(words)}", dbt(*words), {})
    login = {"user": "payments", "password": "secret"}
    check("its table model has the rows", dict(rows("SELECT shop, cents FROM as_table", **login)), revenue(orders(0, 300)))
    dbt("docs", "generate")
    owners = {node["metadata"]["owner"] for node in json.loads(Path("target/catalog.json").read_text())["nodes"].values()}
    check("its documentation names it as the owner", owners, {"payments"})


def replace(file, old, new):
    Path(file).write_text(Path(file).read_text().replace(old, new))


def edit(model, old, new):
    replace(f"models/{model}.sql", old, new)


# Odradek must not import dbt's versions of their common libraries.
del os.environ["PYTHONPATH"]
os.environ["DO_NOT_TRACK"] = "1"

with cluster("--sql-port", "0", "--postgres-port", "0") as kafka:
    os.environ["PGPORT"] = kafka.printed_address("PostgreSQL port:")
    project = kafka.directory / "project"
    project.mkdir()
    os.chdir(project)
    follow_guide(kafka)
    everything = [{"shop": shop, "cents": cents} for shop, cents in rows("SELECT shop, cents FROM orders")]
    check("the guide has written its orders", len(everything), 5)

    shutil.copytree(Path(__file__).parent, project, dirs_exist_ok=True)
    kafka.produce("orders", orders(6, 3000))
    everything += orders(6, 3000)
    check("the whole project builds", dbt("build"), {})
    check("the view is complete when dbt ends", query("SELECT shop, cents FROM revenue"), revenue(everything))
    check("a view that dbt kept has the new orders", query("SELECT * FROM order_counts"), Counter(one["shop"] for one in everything))

    edit("paid_orders", "cents > 0", "cents > 500")
    check("a changed view builds", dbt("build", "--exclude-resource-type", "test"), {})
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
    counting = "{{ config(materialized='materialized_view') }} select count(*) from {{ ref('as_table') }}"
    Path("models", "counted.sql").write_text(counting)
    for run in ("builds", "is replaced", "is replaced again"):
        check(f"a table model with a materialized view {run}", dbt("run", "-s", "as_table+"), {})
    check("the view counts its rows", list(rows("SELECT * FROM counted")), list(rows("SELECT count(*) FROM shops")))
    check("it has the rows of its query", query("SELECT * FROM as_table"), query("SELECT * FROM shops"))
    dbt("run", "-s", "as_incremental")
    errors = dbt("run", "-s", "as_incremental").values()
    check("an incremental model names the alternative", ["view or materialized_view" in error for error in errors], [True])
    os.chdir(GUIDE.parent)

with cluster("--secure", "--sql-port", "0", "--postgres-port", "0") as kafka:
    build_as_team(kafka)
