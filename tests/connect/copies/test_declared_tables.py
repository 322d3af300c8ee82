"""Tables that are declared with inferred columns, compared with the PostgreSQL tables that a connector with topic.repair captures."""

import pytest

import odradek.sql
from odradek.sql import SqlError
from tests.connect.copies.services import Connector, running
from tests.support.database_server import missing_reason
from tests.support.polling import wait_until

pytestmark = [pytest.mark.timeout(300), pytest.mark.skipif(missing_reason("postgresql") is not None, reason="PostgreSQL is not installed")]

ID = "a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11"
SCHEMA = f"""
    CREATE EXTENSION citext;
    CREATE TYPE rating AS ENUM ('low', 'high');
    CREATE TABLE refunds (note text, day date NOT NULL, cents numeric(8, 2) NOT NULL, id int, ratio float8, PRIMARY KEY (id, day));
    CREATE TABLE people (name text, id int PRIMARY KEY, language char(8), email citext, address inet, rating rating, token uuid);
    INSERT INTO people VALUES
        ('English', 1, 'English', 'A@example.com', '10.0.0.9', 'high', '{ID}'),
        ('Tim', 2, 'Thai', 'a@example.com', '10.0.0.10', 'low', NULL)"""


class Shop:
    def __init__(self, database, sql, url):
        self.database, self.sql, self.url = database, sql, url
        self.warnings = {table: wait_until(lambda table=table: self._declare(table))[0] for table in ("refunds", "people")}
        wait_until(lambda: self.rows("SELECT count(*) FROM people") == [(2,)])

    def _declare(self, table):
        try:
            result = self.sql.execute(
                f"CREATE TABLE {table} WITH (KAFKA_TOPIC = 'shop.public.{table}', FORMAT = 'AVRO', ENVELOPE = 'DEBEZIUM')"
            )
        except SqlError as error:
            if "does not exist in the Schema Registry" not in str(error):
                raise
            return None
        return [result.warnings]

    def rows(self, query):
        return list(self.sql.execute(query))

    def view_rows(self, name, query):
        self.sql.execute(f"CREATE MATERIALIZED VIEW {name} AS {query}; REFRESH MATERIALIZED VIEW {name}")
        return sorted(self.rows(f"SELECT * FROM {name}"))

    def expected(self, query):
        return self.database.execute(query).fetchall()


@pytest.fixture(scope="module")
def shop():
    with running(has_mysql=False) as services:
        server = services.databases["postgres"]
        server.run(["CREATE DATABASE shop"])
        server.run([SCHEMA], "shop")
        Connector(services, "shop", "AVRO", server.connector("shop", "tables") | {"topic.repair": "true"})
        plain = server.connector("shop", "plain") | {"topic.prefix": "plain", "table.include.list": "public.people"}
        Connector(services, "plain", "JSON", plain)
        topic = "plain.public.people"
        wait_until(lambda: services.admin.describe_topics([topic]).topics and len(services.read(topic, {})) == 2)
        with server.connect("shop") as database, odradek.sql.connect(services.url("sql"), dialect="standard") as sql:
            yield Shop(database, sql, services.url("sql"))


def test_empty_table_has_the_columns_of_its_source_in_their_order(shop):
    assert shop.rows("SELECT * FROM refunds") == []
    shop.database.execute("INSERT INTO refunds VALUES ('late', '2024-02-29', 1.5, 7, 0.25)")
    expected = shop.expected("SELECT * FROM refunds")
    assert wait_until(lambda: shop.rows("SELECT * FROM refunds")) == expected
    assert shop.view_rows("all_refunds", "SELECT * FROM refunds") == expected


def test_described_table_gets_no_notice(shop):
    assert shop.warnings == {"refunds": [], "people": []}


@pytest.mark.parametrize(
    "query",
    [
        "SELECT id, language, email, rating FROM people WHERE language = 'English'",
        "SELECT id FROM people WHERE language IN ('Thai ', 'Dutch') OR language < 'English'",
        "SELECT language || '!', length(language), upper(language), language::text, concat(language, '!') FROM people ORDER BY language",
        "SELECT a.id FROM people a JOIN people b USING (language) WHERE rtrim(a.language) = b.name",
        "SELECT id FROM (SELECT id, language AS spoken FROM people) p WHERE spoken = 'Thai'::varchar",
        f"SELECT id FROM people WHERE token = '{ID.upper()}'",
        "SELECT lower(email), count(*) FROM people GROUP BY 1",
        "SELECT rating, count(address) FROM people WHERE rating <> 'low' GROUP BY rating",
        "SELECT concat(address) FROM people ORDER BY rating::text",
        "SELECT id FROM people ORDER BY rating",
        "SELECT max(rating) FROM people",
        "SELECT rank() OVER (ORDER BY rating) FROM people ORDER BY id",
        "WITH p AS (SELECT * FROM people) SELECT id FROM p WHERE rating > 'low'",
        "SELECT rating FROM people UNION SELECT rating FROM people ORDER BY 1",
        "SELECT id FROM people WHERE email = 'a@example.com'",
        "SELECT count(DISTINCT email) FROM people",
        "SELECT lower(email) FROM people GROUP BY email",
        "SELECT count(*) FROM people a JOIN people b USING (email)",
        "SELECT id FROM people WHERE address < '10.0.0.10'",
        "SELECT address::text FROM people ORDER BY id",
        "SELECT mode() WITHIN GROUP (ORDER BY rating), mode() WITHIN GROUP (ORDER BY rating DESC) FROM people",
        "SELECT id, language = name FROM people ORDER BY id",
    ],
)
def test_query_has_the_result_of_the_source(shop, query):
    assert shop.rows(query) == shop.expected(query) != []


@pytest.mark.parametrize(
    ("query", "source_type"),
    [
        ("SELECT id FROM people WHERE replace(email, 'a', 'b') = ''", "citext"),
        ("SELECT email FROM people INTERSECT SELECT email FROM people", "citext"),
        ("SELECT length(address) FROM people", "inet"),
    ],
)
def test_use_that_could_differ_from_the_source_is_an_error(shop, query, source_type):
    with pytest.raises(SqlError, match=f"has the type {source_type} in its source database"):
        shop.rows(query)


def test_views_keep_the_types_of_the_source(shop):
    query = "WITH p AS (SELECT * FROM people) SELECT id, language, rating FROM p WHERE language = 'English'"
    assert shop.view_rows("speakers", query) == shop.expected(query)
    assert shop.rows("SELECT id FROM speakers WHERE language = 'English'") == [(1,)]
    assert shop.rows("SELECT id FROM people WHERE language = 'Thai' EMIT CHANGES LIMIT 1")[0][0] == 2
    shop.view_rows("rated", "SELECT id, coalesce(rating, 'low') AS r FROM people")
    shop.view_rows("best", "SELECT max(r) AS r FROM rated")
    assert shop.rows("SELECT r, r > 'low' FROM best") == [("high", True)]


def test_added_column_has_the_type_of_the_source(shop):
    topic = "KAFKA_TOPIC = 'shop.public.people', FORMAT = 'AVRO', ENVELOPE = 'DEBEZIUM'"
    shop.sql.execute(f"CREATE TABLE few (id int PRIMARY KEY, name text) WITH ({topic}); ALTER TABLE few ADD COLUMN rating text")
    assert shop.rows("SELECT id FROM few ORDER BY rating") == [(2,), (1,)]


def test_table_without_a_description_has_the_types_that_its_events_name(shop):
    topic = "KAFKA_TOPIC = 'plain.public.people', FORMAT = 'JSON', ENVELOPE = 'DEBEZIUM'"
    created = shop.sql.execute(f"CREATE TABLE plain (id int PRIMARY KEY, email text, rating text, token text) WITH ({topic})")
    assert created.warnings[-1].endswith("compare as plain text, by code point. This may affect: email.")
    assert shop.rows("SELECT id FROM plain ORDER BY rating") == [(2,), (1,)]
    assert shop.rows(f"SELECT id FROM plain WHERE token = '{ID.upper()}'") == [(1,)]


def test_ksqldb_dialect_also_warns_of_text_without_a_description(shop):
    topic = "KAFKA_TOPIC = 'plain.public.people', FORMAT = 'JSON', ENVELOPE = 'DEBEZIUM'"
    with odradek.sql.connect(shop.url, dialect="ksqldb") as sql:
        created = sql.execute(f"CREATE TABLE plain_ksqldb (id INT PRIMARY KEY, email STRING) WITH ({topic});")
    assert created.warnings[-1].endswith("compare as plain text, by code point. This may affect: email.")
