"""On one platform: the commands of the data guides, the console's forms for a source and a sink, and declared tables."""

import json
import re
import shlex
from urllib.parse import urlsplit

import httpx
import pytest
from playwright.sync_api import expect

from tests.connect import clickhouse_engine
from tests.console.harness import chromium, click, done, fill, tab
from tests.docs.code_blocks import code_blocks
from tests.docs.test_pipeline_page import PORTS
from tests.support import search_node
from tests.support.database_server import missing_reason
from tests.support.pipeline import BROKER, CONNECT, CONSOLE, DATABASE, POSTGRES, REGISTRY, SQL, Pipeline, connector_config
from tests.support.polling import wait_until

SOURCE = f"psql -h 127.0.0.1 -p {DATABASE} -U postgres -At -c"
TARGET = f"psql -h 127.0.0.1 -p {POSTGRES} -At -c"
TABLES = {
    "customers": "id INT PRIMARY KEY, country TEXT",
    "orders": "id INT PRIMARY KEY, customer INT, amount DECIMAL(9, 2), placed TIMESTAMP",
}
VIEWS = {
    "revenue": "SELECT c.country AS a, SUM(o.amount) AS b FROM orders o JOIN customers c ON o.customer = c.id GROUP BY 1",
    "duplicates": "SELECT placed AS a, amount AS b FROM orders",
}
ROWS = """INSERT INTO customers VALUES (1, 'DE'), (2, NULL), (3, 'FR');
    INSERT INTO orders SELECT n, 1 + n % 3, 1.25, '1999-01-02 03:04:05' FROM generate_series(1, 6) n"""
CHANGES = """DELETE FROM orders WHERE customer = 2; UPDATE orders SET id = 9, amount = 7 WHERE id = 3;
    UPDATE customers SET country = 'DE' WHERE id = 3"""
# This database has had no migration.
ROUTER = """
from odradek.sql.django_router import ReplicaRouter

class Router(ReplicaRouter):
    wait_table = "orders"
"""
# It reads its own write from the replica and a rejected search from PostgreSQL, and then undoes that write.
APPLICATION = """
import django
from django.db import models, transaction

django.setup()

class Order(models.Model):
    status = models.TextField()

    class Meta:
        app_label, db_table = "shop", "orders"

Order.objects.get(id=1)
Order.objects.filter(id=1).update(status="refunded")
order = Order.objects.get(id=1)
print(order._state.db, order.status)
print(Order.objects.extra(where=["id = 1 AND to_tsvector('simple', status) @@ 'refunded'"]).get().status)
with transaction.atomic():
    order.status = "paid"
    order.save()
    order = Order.objects.get(id=1)
    print(order._state.db, order.status)
"""

pytestmark = [pytest.mark.timeout(600), pytest.mark.skipif(missing_reason("postgresql") is not None, reason="PostgreSQL is not installed")]


def create_connector(pipeline, name, config):
    httpx.put(f"{pipeline.url(CONNECT)}/connectors/{name}/config", json=config, timeout=60).raise_for_status()


def check_views(pipeline):
    for name, query in VIEWS.items():
        expected = pipeline.run(f'{SOURCE} "{query} ORDER BY 1, 2"')
        pipeline.expect(f'{TARGET} "SELECT * FROM {name} ORDER BY 1, 2"', expected)
        pipeline.expect(f"""{SOURCE} 'SELECT a, b FROM "{name.upper()}" ORDER BY 1, 2'""", expected)


@pytest.fixture(scope="module")
def pipeline():
    with Pipeline() as pipeline:
        pipeline.start("sh database.sh", DATABASE)
        pipeline.start(f"odradek up --all --data data/odradek {PORTS} --postgres-port {POSTGRES}", BROKER, CONNECT, SQL, POSTGRES, CONSOLE)
        yield pipeline


def new_database(pipeline, name, script):
    """Return its URL."""
    url = pipeline.localized(f"postgresql://postgres@127.0.0.1:{DATABASE}/{name}")
    pipeline.run(f"""{SOURCE} 'CREATE DATABASE "{name}"'""")
    pipeline.run(f"psql {url} -c {shlex.quote(script)}")
    return url


def follow_page(pipeline, page):
    for block in code_blocks(page, "console"):
        pipeline.follow_transcript(block)


def check_replica_guide(pipeline):
    with_sqlalchemy, settings = map(pipeline.localized, code_blocks("read-replica.md", "python"))
    settings = settings.replace("odradek.sql.django_router.ReplicaRouter", "routers.Router")
    files = {"reflect.py": with_sqlalchemy, "settings.py": settings, "routers.py": ROUTER, "application.py": APPLICATION}
    for name, text in files.items():
        (pipeline.directory / name).write_text(text)

    assert pipeline.run("python reflect.py").strip() == "('paris', Decimal('42.10'))"
    printed = pipeline.run("DJANGO_SETTINGS_MODULE=settings python application.py")
    assert printed.splitlines() == ["replica refunded", "refunded", "default paid"]


def test_guide_prints_what_the_page_shows(pipeline):
    *steps, drop_source = code_blocks("database.md", "console")
    pipeline.run(f"psql -h 127.0.0.1 -p {DATABASE} -U postgres -f orders.sql")
    try:
        for block in steps:
            pipeline.follow_transcript(block)
        # These guides use the same source and view.
        check_replica_guide(pipeline)
        follow_page(pipeline, "lag.md")
        follow_page(pipeline, "cdc.md")
        pipeline.follow_transcript(drop_source)
    finally:
        pipeline.run(f"{SOURCE} 'DROP TABLE orders'")


@pytest.mark.slow
def test_sink_guide_prints_what_the_page_shows(pipeline, tmp_path, monkeypatch):
    if reason := search_node.missing_reason() or clickhouse_engine.missing_reason():
        pytest.skip(reason)
    pipeline.run(f"psql -h 127.0.0.1 -p {DATABASE} -U postgres -f orders.sql")
    with search_node.SearchNode(tmp_path) as search, clickhouse_engine.clickhouse() as clickhouse_url:
        monkeypatch.setitem(pipeline.ports, 9200, urlsplit(search.url).port)
        monkeypatch.setitem(pipeline.ports, 8123, urlsplit(clickhouse_url).port)
        try:
            follow_page(pipeline, "sinks.md")
        finally:
            pipeline.run("odradek sql -e 'DROP SOURCE IF EXISTS shop CASCADE'")
            pipeline.run(f"{SOURCE} 'DROP TABLE orders'")
        assert httpx.get(f"{search.url}/orders/_doc/3", timeout=60).json()["found"]


def test_role_of_the_setup_guide_can_follow_a_database(pipeline):
    url = new_database(pipeline, "store", "CREATE ROLE app; CREATE TABLE orders (id int PRIMARY KEY); ALTER TABLE orders OWNER TO app")
    (pipeline.directory / "setup.sql").write_text("".join(code_blocks("postgresql-setup.md", "postgresql")))
    pipeline.run(f"psql {url} -v ON_ERROR_STOP=1 -f setup.sql")

    follow_page(pipeline, "postgresql-setup.md")


def test_sql_guide_prints_what_the_page_shows(pipeline, capsys):
    (pipeline.directory / "orders.csv").write_text(code_blocks("sql.md", "csv")[0])
    (pipeline.directory / "per_minute.sql").write_text(code_blocks("sql.md", "sql")[0])
    names = {}
    try:
        follow_page(pipeline, "sql.md")
        exec(pipeline.localized(code_blocks("sql.md", "python")[0]), names)
    finally:
        pipeline.run(f"{TARGET} 'DROP MATERIALIZED VIEW IF EXISTS per_minute'")

    assert capsys.readouterr().out == "paris 40\n"
    assert names["table"].num_rows == 3


def test_export_guide_prints_what_the_page_shows(pipeline):
    follow_page(pipeline, "tables.md")


def test_command_takes_names_as_they_are_and_fails_for_a_table_that_cannot_be_read(pipeline):
    script = 'CREATE TABLE "It`s" (id int PRIMARY KEY); CREATE TABLE log (line text); CREATE TABLE other (id int PRIMARY KEY)'
    url = new_database(pipeline, "24-Hours", script)
    (pipeline.directory / "password").write_text("s3cret'${x}\n")

    missing = pipeline.run(f"odradek follow {url} --tables nothing 2>&1; echo exit $?")
    shown = pipeline.run(f"odradek follow {url} --tables 'It`s, public.log' --password-file password -o json 2>&1; echo exit $?")
    pipeline.run("odradek sql -e 'DROP SOURCE db_24_hours'")

    assert re.search(r"(?s)public\.nothing.*exit 1", missing), missing
    states = {row["table"]: row["state"] for row in map(json.loads, re.findall(r"^\{.*", shown, re.MULTILINE))}
    assert states == {"DB_24_HOURS.It`s": "READY", "db_24_hours.log": "BLOCKED"}
    assert re.search(r"(?s)error: public\.log cannot be read.*REPLICA IDENTITY FULL.*exit 3", shown), shown
    assert "s3cret" not in shown


def test_console_form_follows_a_database_and_hides_its_password(pipeline):
    url = new_database(
        pipeline, "crm", "CREATE TABLE deals (id int PRIMARY KEY, name text, pin text); INSERT INTO deals VALUES (1, 'desk', 'p1n')"
    )
    with chromium() as browser, tab(browser, f"{pipeline.url(CONSOLE)}/c/local/") as page:
        page.goto("sources")
        click(page, "Follow a database")
        fill(page, {"URL": url.replace("@", ":s3cret@"), "Tables": "nothing"})
        click(page, "Follow")
        expect(page.locator("dialog[open] .result")).to_contain_text("public.nothing")
        assert "s3cret" not in page.inner_text("body")

        fill(page, {"Tables": "", "Excluded columns": "deals.pin"})
        click(page, "Follow")
        assert done(page, "Following the database as crm.").startswith(f"odradek follow {url} --name crm --exclude-columns deals.pin")
        expect(page.get_by_role("row", name="crm.deals")).to_contain_text("Ready")
        assert "s3cret" not in page.content()

        click(page, "crm.deals", "link")
        click(page, "Run")
        expect(page.get_by_role("region", name="Rows")).to_contain_text("desk")
        assert "p1n" not in page.content()
        check_sink_form(pipeline, page, url)
    pipeline.run("odradek sql -e 'DROP SOURCE crm CASCADE'")


def check_sink_form(pipeline, page, source_url):
    url = new_database(pipeline, "crm_copy", "SELECT 1")
    page.goto("sources")
    click(page, "Create a sink")
    fill(page, {"Name": "copy", "View, table or source": "crm", "URL": source_url.replace("127.0.0.1", "localhost"), "Password": "s3cret"})
    click(page, "Create")
    expect(page.locator("dialog[open] .result")).to_contain_text("would feed its own source")

    fill(page, {"URL": url})
    click(page, "Create")
    done(page, "Created the sink copy.")
    expect(page.get_by_role("row", name="public.deals")).to_contain_text("Running")
    expect(page.locator("dl.stats")).to_contain_text("Staleness")
    assert "s3cret" not in page.content()
    pipeline.expect(f"psql {url} -At -c 'SELECT * FROM deals'", "1|desk\n")

    metrics = httpx.get(f"{pipeline.url(CONNECT)}/metrics", timeout=60).text
    assert re.search(r'sink_staleness_seconds\{connector="copy-sink-\w+"\} \d', metrics)
    assert re.search(r'sink_blocked\{connector="copy-sink-\w+"\} 0', metrics)

    to_source = f"CREATE SINK back FROM crm.deals INTO '{source_url.replace('127.0.0.1', 'localhost')}' WITH (TABLE_NAME = 'again')"
    assert "would feed its own source" in pipeline.run(f'odradek sql -e "{to_source}" 2>&1', check=False)


def test_views_of_declared_tables_equal_the_database_in_psql_and_in_a_jdbc_sink(pipeline):
    (documented,) = code_blocks("reference/views.md", "properties")
    for name, columns in TABLES.items():
        pipeline.run(f'{SOURCE} "CREATE TABLE {name} ({columns})"')
        properties = f"KAFKA_TOPIC='declared.public.{name}', PARTITIONS=2, FORMAT='JSON', ENVELOPE='DEBEZIUM'"
        pipeline.run(f'{TARGET} "CREATE TABLE {name} ({columns}) WITH ({properties})"')
    pipeline.run(f'{SOURCE} "{ROWS}"')
    source = connector_config(pipeline.ports[DATABASE])
    source = {name: value for name, value in source.items() if "converter" not in name}
    source |= dict.fromkeys(("key.converter", "value.converter"), "org.apache.kafka.connect.json.JsonConverter")
    create_connector(pipeline, "source", source | {"topic.prefix": "declared", "table.include.list": "public.orders,public.customers"})
    for name, query in VIEWS.items():
        pipeline.run(f"""{TARGET} "CREATE MATERIALIZED VIEW {name} WITH (VALUE_FORMAT='AVRO') AS {query}" """)
    sink = {
        "connector.class": "io.confluent.connect.jdbc.JdbcSinkConnector",
        "connection.url": pipeline.localized(f"jdbc:postgresql://127.0.0.1:{DATABASE}/postgres"),
        "connection.user": "postgres",
        "topics": "REVENUE,DUPLICATES",
        "value.converter.schema.registry.url": pipeline.url(REGISTRY),
    }
    create_connector(pipeline, "sink", sink | dict(line.split("=") for line in documented.split()))
    check_views(pipeline)

    pipeline.run(f'{SOURCE} "{CHANGES}"')

    check_views(pipeline)
    assert re.findall(r"(\w+)\|materialized view", pipeline.run(f"{TARGET} '\\dm'")) == sorted(VIEWS)
    assert pipeline.run(f"{TARGET} '\\d+ duplicates'").startswith("a|timestamp")
    pipeline.run(f"{TARGET} 'REFRESH MATERIALIZED VIEW revenue'")
    # The lag reaches 0 after the results are visible.
    wait_until(
        lambda: httpx.get(f"{pipeline.url(CONSOLE)}/c/local/sources", timeout=60).text,
        accept=lambda page: "revenue Running 0 " in " ".join(re.sub(r"<[^>]*>", " ", page).split()),
    )
