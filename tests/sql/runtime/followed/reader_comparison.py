"""Compares generated queries of restricted users with PostgreSQL. Each user must get PostgreSQL's rows or an error.

    ODRADEK_SEED=N ODRADEK_READER_QUERIES=500 pytest tests/sql/runtime/followed/test_restricted_readers.py

The source has a parent table, and two schemas with tables of the same name. Each user may read a random subset of the tables.
A user who may read all of them must get no error. No error may name a table that the user cannot read, unless the query does.
"""

import re
from collections import Counter

import psycopg

from odradek.changes.catalog import CatalogProgress, SourcePhase
from tests.access.cluster import acl
from tests.sql.engines.columnar.avro_events import Events
from tests.sql.engines.views.transactions import workload
from tests.sql.runtime.databases.scripted_connect import FAR_FUTURE_MS, table
from tests.sql.runtime.followed.test_hidden_names import connect

SOURCE = "bank"
COLUMNS = {"id": "int", "k": "int", "x": "int"}
# Each table with those that inherit from it.
CHILDREN = {
    "public.accounts": (),
    "public.orders": ("public.orders_2025",),
    "public.orders_2025": (),
    "archive.accounts": (),
    "archive.orders": (),
}
NAMES = ("accounts", "orders", "public.accounts", "public.orders", "archive.orders")
SEARCH_PATHS = ("public", "public, archive", "archive, public")
ROW_COUNT = 6


def create_tables(platform, postgres, rng):
    """Give PostgreSQL and a scripted source the same rows."""
    tables = [table(SOURCE, name.split(".")[1], COLUMNS, schema=name.split(".")[0], children=CHILDREN[name]) for name in CHILDREN]
    platform.worker.tables[SOURCE] = tables
    platform.sql.execute(f"CREATE SOURCE {SOURCE} FROM 'postgresql://app@127.0.0.1/{SOURCE}'")
    postgres.execute("CREATE SCHEMA archive")
    for name in CHILDREN:
        postgres.execute(f"CREATE TABLE {name} ({workload.COLUMNS})")
        events = Events(platform.registry, f"{SOURCE}.{name}", COLUMNS)
        for key in range(ROW_COUNT):
            row = {"id": key, "k": rng.randrange(4), "x": rng.randrange(1_000)}
            postgres.execute(f"INSERT INTO {name} VALUES (%(id)s, %(k)s, %(x)s)", row)
            record = events.record(row, "c")
            platform.producer.send(record.topic, record.value, key=record.key)
    for parent, children in CHILDREN.items():
        for child in children:
            postgres.execute(f"ALTER TABLE {child} INHERIT {parent}")
    platform.producer.flush()
    platform.worker.publish(SOURCE, CatalogProgress(SourcePhase.STREAMING, FAR_FUTURE_MS, "0/1", FAR_FUTURE_MS))


def add_reader(platform, user, tables):
    platform.cluster.add_user(user, *(acl(user, "READ", f"{SOURCE}.{name}") for name in tables))
    platform.service.wait_for_acls(platform.cluster)


def compare(platform, postgres, rng, user, tables, query_count):
    """Return the numbers of results and errors of a new user who may read `tables`."""
    add_reader(platform, user, tables)
    hidden_names = {name.split(".")[1] for name in CHILDREN} - {name.split(".")[1] for name in tables}
    counts = Counter()
    with connect(platform, user, SOURCE) as reader:
        for _ in range(query_count):
            path, query = rng.choice(SEARCH_PATHS), workload.relation_query(rng, NAMES)
            case = f"{query}, with the search_path {path} and Read on {tables}"
            for connection in (postgres, reader):
                connection.execute(f"SET search_path = {path}")
            rows, error = _read(reader, query)
            if error is None:
                assert rows == workload.result(postgres.execute(query, prepare=False)), case
                counts["results"] += 1
                continue
            assert len(tables) < len(CHILDREN), f"{case}: {error}"
            assert not hidden_names & (_words(error) - _words(query)), f"{case}: {error}"
            counts["errors"] += 1
    return counts


def _read(connection, query):
    """The rows, or the text of the error."""
    try:
        return workload.result(connection.execute(query, prepare=False)), None
    except psycopg.Error as error:
        return None, str(error)


def _words(text):
    return set(re.findall(r"\w+", text.lower()))
