"""Views over PostgreSQL's changes equal PostgreSQL's own results: in psql, and in the tables that the JDBC sink writes."""

import re

import httpx
import pytest

from tests.docs.test_pipeline_page import PORTS
from tests.support.database_server import missing_reason
from tests.support.pipeline import BROKER, CONNECT, CONSOLE, DATABASE, POSTGRES, PROJECT, REGISTRY, SQL, Pipeline, connector_config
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

pytestmark = pytest.mark.skipif(missing_reason("postgresql") is not None, reason="PostgreSQL is not installed")


def create_connector(pipeline, name, config):
    httpx.put(f"{pipeline.url(CONNECT)}/connectors/{name}/config", json=config, timeout=60).raise_for_status()


def check_views(pipeline):
    for name, query in VIEWS.items():
        expected = pipeline.run(f'{SOURCE} "{query} ORDER BY 1, 2"')
        pipeline.expect(f'{TARGET} "SELECT * FROM {name} ORDER BY 1, 2"', expected)
        pipeline.expect(f"""{SOURCE} 'SELECT "A", "B" FROM "{name.upper()}" ORDER BY 1, 2'""", expected)


@pytest.mark.timeout(600)
def test_views_follow_the_database():
    documented = re.search(r"```properties\n(.*?)```", (PROJECT / "docs/views.md").read_text(encoding="utf-8"), re.DOTALL)[1]
    with Pipeline() as pipeline:
        pipeline.start("sh database.sh", DATABASE)
        pipeline.start(f"odradek up --all --data data/odradek {PORTS} --postgres-port {POSTGRES}", BROKER, CONNECT, SQL, POSTGRES, CONSOLE)
        for name, columns in TABLES.items():
            pipeline.run(f'{SOURCE} "CREATE TABLE {name} ({columns})"')
            properties = f"KAFKA_TOPIC='shop.public.{name}', PARTITIONS=2, FORMAT='JSON', ENVELOPE='DEBEZIUM'"
            pipeline.run(f'{TARGET} "CREATE TABLE {name} ({columns}) WITH ({properties})"')
        pipeline.run(f'{SOURCE} "{ROWS}"')
        source = connector_config(pipeline.ports[DATABASE])
        source = {name: value for name, value in source.items() if "converter" not in name}
        source |= dict.fromkeys(("key.converter", "value.converter"), "org.apache.kafka.connect.json.JsonConverter")
        create_connector(pipeline, "source", source | {"table.include.list": "public.orders,public.customers"})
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
            lambda: httpx.get(f"{pipeline.url(CONSOLE)}/c/local/sql", timeout=60).text,
            accept=lambda page: "REVENUE Running Done 0" in " ".join(re.sub(r"<[^>]*>", " ", page).split()),
        )
