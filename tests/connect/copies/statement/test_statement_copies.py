"""`CREATE SOURCE` follows a fixed sample of `make copies`, and the migrations of Django and Alembic under writes."""

import random
import subprocess
import sys
import threading
from collections import Counter
from contextlib import closing, contextmanager
from itertools import count

import psycopg
import pytest
import sqlalchemy

from tests.connect.copies.statement.comparison import play
from tests.connect.copies.statement.oracle import DATABASE_ERRORS, Oracle, Session
from tests.connect.copies.statement.playback import HARMFUL_STATES
from tests.connect.copies.statement.services import running
from tests.sql.runtime.databases.migrations import comparison as view_migrations
from tests.support.database_server import missing_reason

pytestmark = [pytest.mark.timeout(900)]
both = pytest.mark.parametrize("kind", ["postgres", "mysql"])
COLUMNS = """
    SELECT table_name, column_name, data_type FROM information_schema.columns
    WHERE table_schema = %s AND table_name <> 'django_migrations' ORDER BY ordinal_position"""


@pytest.fixture(scope="module")
def services():
    if reason := missing_reason("postgresql") or missing_reason("mariadb"):
        pytest.skip(reason)
    with running({"postgres", "mysql"}) as started:
        yield started


class Application:
    """Inserts, updates and deletes rows in whatever tables exist. A statement fails if a migration has just changed its table."""

    def __init__(self, connection, schema, is_postgres):
        self._connection, self._schema, self._quote = connection, schema, '"' if is_postgres else "`"
        self._numbers = count(1_000)
        self.harm, self.writes = [], 0

    def tables(self):
        found = {}
        with closing(self._connection.cursor()) as cursor:
            cursor.execute(COLUMNS, (self._schema,))
            for table, column, data_type in cursor.fetchall():
                found.setdefault(table, {})[self._quote + column + self._quote] = data_type
        return found

    def write(self):
        number = next(self._numbers)
        values = {"boolean": "true", "tinyint": "1", "datetime": "'2026-01-02 03:04:05'", "timestamp": "'2026-01-02 03:04:05'"}
        for table, columns in self.tables().items():
            row = ", ".join(values.get(data_type.split()[0], f"'{number}'") for data_type in columns.values())
            first, last = next(iter(columns)), next(reversed(columns))
            self._execute(f"INSERT INTO {table} ({', '.join(columns)}) VALUES ({row})")
            self._execute(f"UPDATE {table} SET {last} = {row.rpartition(', ')[2]} WHERE {first} = '{number - 1}'")
            if number % 3:
                self._execute(f"DELETE FROM {table} WHERE {first} = '{number - 2}'")

    def _execute(self, statement):
        try:
            self._connection.cursor().execute(statement)
            self.writes += 1
        except DATABASE_ERRORS as error:
            if (error.sqlstate if isinstance(error, psycopg.Error) else error.args[0]) in HARMFUL_STATES:
                self.harm.append(f"{statement}: {error}")

    @contextmanager
    def writing(self):
        """There are writes before and after the block too."""
        stop = threading.Event()

        def write():
            while not stop.wait(0.02):
                self.write()

        self.write()
        writer = threading.Thread(target=write)
        writer.start()
        try:
            yield
        finally:
            stop.set()
            writer.join()
        self.write()


@contextmanager
def followed(services, kind, name):
    """Yields the URL of a new database, its application, and a function that compares all tables with the source's."""
    url = services.create_database(kind, name)
    with closing(services.databases[kind].connect(name)) as connection, closing(Session(services)) as session:
        assert not isinstance(outcome := session.until_accepted(f"CREATE SOURCE {name} FROM '{url}'"), psycopg.Error), outcome
        application = Application(connection, "public" if kind == "postgres" else name, kind == "postgres")

        def assert_equal(views=()):
            oracle = Oracle(services, connection, random.Random(0))
            oracle.queries = {f"SELECT * FROM {name}.{table}": f"SELECT * FROM {table}" for table in application.tables()} | dict(views)
            oracle.note_state()
            with closing(oracle):
                for query in oracle.queries:
                    oracle.check_final(query)
            assert oracle.faults + application.harm == []

        yield url, application, session, assert_equal
        session.execute(f"DROP SOURCE {name} CASCADE")


@both
def test_tables_follow_the_migrations_of_django(services, kind):
    with followed(services, kind, f"django_{kind}") as (url, application, _, assert_equal):
        command = [sys.executable, "-m", "tests.connect.copies.statement.migrate_django", url]
        applied = []
        with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, bufsize=1) as django:
            while not applied or "rename_order_sale" not in applied[-1]:
                with application.writing():
                    print(file=django.stdin)
                    applied.append(django.stdout.readline())
                assert applied[-1], applied
                if len(applied) % 6 == 0:
                    assert_equal()
        assert_equal()
        assert len(applied) > 25
        assert application.writes > 300


ALEMBIC_STEPS = [
    lambda op: op.add_column("orders", sqlalchemy.Column("state", sqlalchemy.String(9), nullable=False, server_default="new")),
    lambda op: op.add_column("orders", sqlalchemy.Column("cents", sqlalchemy.Integer)),
    lambda op: op.alter_column("orders", "note", new_column_name="remark", existing_type=sqlalchemy.String(9)),
    lambda op: op.alter_column("orders", "cents", type_=sqlalchemy.Numeric(12, 2)),
    lambda op: op.alter_column("orders", "id", type_=sqlalchemy.BigInteger, existing_nullable=False),
    lambda op: op.drop_column("orders", "state"),
    lambda op: op.create_table("items", sqlalchemy.Column("id", sqlalchemy.Integer, primary_key=True)),
    lambda op: op.rename_table("items", "goods"),
]  # fmt: skip


@both
def test_tables_and_a_view_follow_the_migrations_of_alembic(services, kind):
    from alembic.migration import MigrationContext
    from alembic.operations import Operations

    name = f"alembic_{kind}"
    with followed(services, kind, name) as (url, application, session, assert_equal):
        engine = sqlalchemy.create_engine(url.replace("://", "+psycopg://" if kind == "postgres" else "+pymysql://"))

        def migrate(step):
            with application.writing(), engine.begin() as connection:
                step(Operations(MigrationContext.configure(connection)))

        key, amount = sqlalchemy.Column("id", sqlalchemy.Integer, primary_key=True), sqlalchemy.Column("amount", sqlalchemy.Integer)
        migrate(lambda op: op.create_table("orders", key, amount, sqlalchemy.Column("note", sqlalchemy.String(9))))
        assert_equal()
        total = "SELECT COUNT(*) AS orders, SUM(amount) AS amount FROM"
        assert not isinstance(session.execute(f"CREATE MATERIALIZED VIEW {name}_total AS {total} {name}.orders"), psycopg.Error)
        for step in ALEMBIC_STEPS:
            migrate(step)
            assert_equal({f"SELECT * FROM {name}_total": f"{total} orders"})
        engine.dispose()


@pytest.mark.parametrize("seed", [100, 101])
def test_each_read_of_a_generated_history_is_right_or_an_error(services, seed):
    faults, counts = play(services, seed, errors=Counter(), is_verbose=True)
    assert faults == []
    assert counts["final states equal"] >= 5


@pytest.mark.parametrize(("kind", "seed"), [("postgres", 1), ("mysql", 4)])
def test_views_follow_a_history_of_migrations(services, kind, seed):
    playback = view_migrations.play(services, seed, kind, steps=2)

    assert (playback.faults, playback.counts["migrations"] >= 2) == ([], True)
