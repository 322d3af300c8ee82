"""A result never depends on who reads it: a user who does not own a source gets PostgreSQL's rows or an error."""

import os
import random
from collections import Counter

import psycopg
import pytest

from odradek.connect.copying.relations import topic_to_authorize
from odradek.connect.core.copy_settings import CopySettings
from tests.access.cluster import acl
from tests.sampling import random_seed
from tests.sql.runtime.followed.reader_comparison import CHILDREN, add_reader, compare, create_tables
from tests.sql.runtime.followed.test_followed_tables import platform as platform
from tests.sql.runtime.followed.test_hidden_names import connect
from tests.support.database_server import DatabaseServer, missing_reason

pytestmark = [pytest.mark.timeout(600), pytest.mark.skipif(missing_reason("postgresql") is not None, reason="PostgreSQL is not installed")]

QUERIES_PER_READER = int(os.environ.get("ODRADEK_READER_QUERIES", "8"))


@pytest.fixture(scope="module")
def postgres(platform):
    with DatabaseServer("postgresql") as server:
        address = {"host": "127.0.0.1", "port": server.port, "user": server.user, "dbname": "postgres"}
        with psycopg.connect(**address, autocommit=True) as connection:
            create_tables(platform, connection, random.Random(0))
            yield connection


def test_generated_queries_of_restricted_users_have_the_rows_of_postgresql_or_fail(platform, postgres):
    rng = random.Random(random_seed())
    tables = list(CHILDREN)
    grants = [tables, *([name for name in tables if name != hidden] for hidden in tables), rng.sample(tables, 2)]
    counts = Counter()
    for number, granted in enumerate(grants):
        counts += compare(platform, postgres, rng, f"reader{number}", granted, QUERIES_PER_READER)
    print(dict(counts))
    assert counts["results"] >= QUERIES_PER_READER


def test_parent_table_fails_without_naming_a_child_that_its_reader_may_not_read(platform, postgres):
    add_reader(platform, "ann", ["public.orders"])
    with connect(platform, "ann", "standard") as reader, pytest.raises(psycopg.Error, match="inherits from it") as caught:
        reader.execute("SELECT sum(x) FROM bank.orders")
    assert "2025" not in str(caught.value)


def test_hidden_table_does_not_let_its_name_mean_a_later_one(platform, postgres):
    add_reader(platform, "ben", ["archive.accounts"])
    with connect(platform, "ben", "bank") as reader:
        reader.execute("SET search_path = public, archive")
        with pytest.raises(psycopg.errors.InsufficientPrivilege):
            reader.execute("SELECT count(*) FROM accounts")
        assert reader.execute("SELECT count(*) FROM archive.accounts").fetchall() == [(6,)]


def test_hidden_table_does_not_let_its_name_mean_a_stream_or_a_topic(platform, postgres):
    platform.sql.execute("CREATE STREAM accounts (x INT) WITH (KAFKA_TOPIC = 'bank.accounts', PARTITIONS = 1, VALUE_FORMAT = 'JSON')")
    platform.sql.execute("INSERT INTO accounts VALUES (1)")
    platform.cluster.add_user("cat", acl("cat", "READ", "bank.accounts"))
    platform.service.wait_for_acls(platform.cluster)
    with connect(platform, "cat", "standard") as reader:
        assert reader.execute("SELECT x FROM accounts").fetchall() == [(1,)]
        reader.execute("SET 'auto.offset.reset' = 'earliest'")
        for query in ("SELECT x FROM bank.accounts", "SELECT x FROM bank.accounts EMIT CHANGES LIMIT 1"):
            with pytest.raises(psycopg.Error, match=r"does not exist|permission denied"):
                reader.execute(query)
        reader.execute("SET search_path = bank, public")
        with pytest.raises(psycopg.errors.InsufficientPrivilege):
            reader.execute("SELECT x FROM accounts")
    assert "does not exist" in platform.service.send("cat", "SELECT x FROM bank.accounts;").text
    platform.sql.execute("DROP STREAM accounts")


@pytest.mark.parametrize(
    ("table", "topics", "needed"),
    [
        ("public.orders", ("bank.public.orders",), ["bank.public.orders", "bank.public.orders", "bank.public.other"]),
        ("public.salaries", ("bank.public.orders",), ["bank.catalog", "bank.transaction", "bank.public.other"]),
        ("", (), ["bank.catalog", "bank.transaction", "bank.public.other"]),
    ],
)
def test_only_a_sink_of_its_own_table_needs_no_right_on_the_catalog(table, topics, needed):
    settings = CopySettings(id="id", source="bank", table=table, topics=topics)
    assert [topic_to_authorize(settings, topic) for topic in ("bank.catalog", "bank.transaction", "bank.public.other")] == needed
