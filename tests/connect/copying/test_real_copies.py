"""Sinks from real PostgreSQL and MariaDB sources into both, on a running platform. The source database is the oracle."""

import random
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from decimal import Decimal
from urllib.parse import quote, urlsplit

import psycopg
import pytest

from odradek.base.identifiers import TopicPartition
from odradek.base.restored_history import EPOCH_JUMP_MIN
from odradek.client.admin.admin_client import wall_clock_ms
from odradek.client.blocking import Admin, Producer
from odradek.connect.copying.session import INSPECTION_INTERVAL_S
from odradek.connect.copying.state import parse_state
from odradek.connect.copying.task import ACTIVE_S
from tests.connect.copying.stack import WAIT_S, running_stack
from tests.sampling import random_seed
from tests.support.database_server import missing_reason
from tests.support.polling import eventually, wait_until

MISSING = missing_reason("postgresql") or missing_reason("mariadb")
pytestmark = [pytest.mark.skipif(MISSING is not None, reason=MISSING or ""), pytest.mark.timeout(900)]
KINDS = ("postgresql", "mariadb")

POSTGRES_VALUES = {
    "smallint": ["-32768", "7"],
    "bigint": ["-9223372036854775808", "5000000000"],
    "real": ["0.1", "'NaN'", "3.4028235e38", "1e-45"],
    "double precision": ["0.1", "'-Infinity'", "5e-324"],
    "numeric(12,2)": ["19.99", "-0.01"],
    "numeric": ["1.50", "1e40", "0.000000000000000000000000000000000001"],
    "boolean": ["true", "false"],
    "text": ["E'tab\\there\\nline \\\\N \\\\ é😀 ''; --'", "''", "'\\N'", "'__debezium_unavailable_value'"],
    "varchar(5)": ["'ab '"],
    "char(4)": ["'a'"],
    "bytea": ["'\\x00ff5c0a'", "''"],
    "uuid": ["'a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11'"],
    "json": ['E\'{"b": 1.10,\\n "a": [null]}\'', "'null'"],
    "jsonb": ["'{\"n\": 12345678901234567890.5}'"],
    "date": ["'2026-03-04'", "'infinity'", "'0044-03-15 BC'", "'12026-01-01'"],
    "time": ["'23:59:59.999999'", "'24:00'"],
    "timetz": ["'10:00+05:30'"],
    "timestamp": ["'2026-03-04 05:06:07.000008'", "'-infinity'", "'0001-01-01 BC'", "'20000-01-01'"],
    "timestamp(3)": ["'1969-12-31 23:59:59.999'", "'infinity'"],
    "timestamptz": ["'2026-03-29 02:30+01'", "'infinity'", "'0100-01-01 00:00+00 BC'", "'20000-01-01 00:00+00'"],
    "interval": ["'1 year 2 mons -3 days 04:05:06.5'", "'-1.5 seconds'", "'0'"],
    "bit(1)": ["'1'"],
    "bit(10)": ["'0000000101'"],
    "varbit": ["'0010'"],
    "inet": ["'10.0.0.1/8'"],
    "money": ["12.34"],
    "int4range": ["'[1,5)'"],
    "point": ["'(1.5,2)'"],
    "integer[]": ["'{1,NULL,3}'", "'{}'"],
    "text[]": ["ARRAY['a,\"b\\', 'NULL', NULL, '']"],
    "numeric(5,2)[]": ["'{1.25}'"],
    "timestamptz[]": ["'{2026-01-01 00:00+00,infinity}'"],
    "bytea[]": ["ARRAY['\\x5c00'::bytea]"],
}
MYSQL_VALUES = {
    "tinyint unsigned": ["255"],
    "bigint unsigned": ["18446744073709551615"],
    "decimal(30,10)": ["-12345678901234567890.0123456789"],
    "float": ["0.1", "3.402823e38"],
    "double": ["0.1", "5e-324"],
    "varchar(20)": ["'é😀\\\\ '' \\0 %s'"],
    "text": ["''"],
    "varbinary(8)": ["X'00ff'"],
    "json": ["'{\"a\": [1, null]}'"],
    "date": ["'1000-01-01'"],
    "time(3)": ["'-838:59:59'", "'01:02:03.004'"],
    "datetime(6)": ["'9999-12-31 23:59:59.999999'"],
    "timestamp(3) NULL": ["'2026-03-04 05:06:07.008'"],
    "year": ["2026"],
    "enum('a','b')": ["'b'"],
}


@pytest.fixture(scope="module")
def stack():
    with running_stack() as running:
        yield running


def create_with_values(database, values):
    database.run(f"CREATE TABLE kinds (id int PRIMARY KEY, {', '.join(f'c{number} {name}' for number, name in enumerate(values))})")
    cells = [(number, literal) for number, literals in enumerate(values.values()) for literal in literals]

    def insert(first_id):
        for row_id, (number, literal) in enumerate(cells, first_id):
            database.run(f"INSERT INTO kinds (id, c{number}) VALUES ({row_id}, {literal})")

    insert(0)
    return insert


def test_postgresql_copy_has_the_types_and_values_of_its_source(stack):
    source, target = stack.database("postgresql"), stack.database("postgresql")
    insert = create_with_values(source, POSTGRES_VALUES)
    odd = '"Odd ""%s"" name"'
    source.run(
        f'CREATE SCHEMA sales; CREATE TABLE sales.{odd} ("a b" text, "%" numeric, big text, PRIMARY KEY ("%", "a b"))',
        f"INSERT INTO sales.{odd} SELECT 'k', 1.0, string_agg(md5(n::text), '') FROM generate_series(1, 500) n",
        "CREATE TABLE keyless (n int); ALTER TABLE keyless REPLICA IDENTITY FULL; INSERT INTO keyless VALUES (1), (1), (2), (NULL)",
    )
    queries = ("SELECT kinds::text FROM kinds", f"SELECT t::text FROM sales.{odd} t", "SELECT n FROM keyless")
    with stack.following(source):
        sink = stack.sink(f"SOURCE {source.name}", target)
        sink.await_equal(source, target, *queries)
        insert(1_000)
        source.run(f'UPDATE sales.{odd} SET "%" = 1.00', "DELETE FROM keyless WHERE ctid = '(0,1)'", "DELETE FROM kinds WHERE id < 3")
        types = "SELECT attname, format_type(atttypid, atttypmod) FROM pg_attribute WHERE attrelid = 'kinds'::regclass"
        sink.await_equal(source, target, *queries, types)
        assert sink.differences() == {}
        sink.await_status("streaming")
        assert sink.status()["staleness_seconds"] is not None


def test_mariadb_source_reaches_both_databases(stack):
    source, same, other = stack.database("mariadb"), stack.database("mariadb"), stack.database("postgresql")
    insert = create_with_values(source, MYSQL_VALUES)
    with stack.following(source):
        sink, other_sink = (stack.sink(f"{source.name}.kinds", target) for target in (same, other))
        insert(1_000)
        types = "SELECT column_type FROM information_schema.columns WHERE table_schema = DATABASE() AND table_name = 'kinds'"
        sink.await_equal(source, same, "SELECT * FROM kinds", f"{types} AND column_name NOT IN ('c6', 'c13', 'c14')")
        assert sink.differences() == {}
        # PostgreSQL has no NUL in text, and no negative time.
        other_sink.await_status("differs", "PostgreSQL cannot store its value of c")
        source.run("UPDATE kinds SET c5 = 'x' WHERE c5 IS NOT NULL", "DELETE FROM kinds WHERE c10 < 0")
        other_sink.await_status("streaming")
        other_sink.await_equal(source, other, "SELECT id, c0, c2, c4, c5, c6, c9, c11, c13, c14 FROM kinds")
        assert other_sink.differences() == {}


def test_mariadb_copy_reports_the_values_that_it_cannot_store(stack):
    source, target = stack.database("postgresql"), stack.database("mariadb")
    create_with_values(source, POSTGRES_VALUES)
    with stack.following(source):
        sink = stack.sink(f"{source.name}.kinds", target)
        sink.await_status("differs", "14 rows are missing or outdated in the target. For ")
        wait_until(lambda: sink.status()["complete_ms"], "the freshness of the other rows", timeout_s=WAIT_S)
        assert f'sink_differing_tables{{connector="{sink.path.rpartition("/")[2]}"}} 1' in stack.connect.get("/metrics").text
        assert [table["relation"] for table in sink.job("verify", ["kinds"])["tables"]] == ["public.kinds"]
        stored = [row_id for (row_id,) in target.run("SELECT id FROM kinds")]
        source.run(f"DELETE FROM kinds WHERE id <> ALL (ARRAY{stored})")
        sink.await_status("streaming")
        sink.await_equal(source, target, "SELECT id, c0, c1, c3, c4, c7, c8, c10, c14, c17, c18 FROM kinds")
        assert sink.differences() == {}


SHOP = (
    "CREATE TABLE accounts (id int PRIMARY KEY, mail varchar(20) UNIQUE, cents int, favorite int)",
    "CREATE TABLE entries (id int PRIMARY KEY, account int, cents int, FOREIGN KEY (account) REFERENCES accounts (id))",
    "ALTER TABLE accounts ADD FOREIGN KEY (favorite) REFERENCES entries (id)",
)
BALANCE = "SELECT (SELECT coalesce(sum(cents), 0) FROM accounts) - (SELECT coalesce(sum(cents), 0) FROM entries)"


def write_shop(source, rng, numbers):
    for number in numbers:
        cents, other = rng.randint(1, 999), rng.randint(0, number)
        statements = [
            f"INSERT INTO accounts VALUES ({number}, 'm{number}', {cents})",
            f"INSERT INTO entries VALUES ({number}, {number}, {cents})",
            f"UPDATE accounts SET favorite = id WHERE id = {number}",
        ]
        if rng.random() < 0.3:
            statements += [f"UPDATE accounts SET favorite = NULL WHERE id = {other}"]
            statements += [f"DELETE FROM {table} WHERE id = {other}" for table in ("entries", "accounts")]
        elif other < number:
            statements += [
                f"CREATE TEMPORARY TABLE mails ON COMMIT DROP AS SELECT id, mail FROM accounts WHERE id IN ({other}, {number})",
                f"UPDATE accounts SET mail = NULL WHERE id IN ({other}, {number})",
                "UPDATE accounts a SET mail = m.mail FROM mails m WHERE a.id <> m.id AND a.id IN (SELECT id FROM mails)",
            ]
        source.run("BEGIN", *statements, "COMMIT")


@pytest.mark.parametrize("kind", KINDS)
def test_readers_see_whole_transactions_with_cyclic_foreign_keys(stack, kind):
    rng, source, target = random.Random(random_seed()), stack.database("postgresql"), stack.database(kind)
    source.run(*SHOP)
    target.run(*SHOP)
    write_shop(source, rng, range(20))
    is_done, queries = threading.Event(), ("SELECT * FROM accounts", "SELECT * FROM entries")

    def read_balances():
        balances = set()
        with closing(target.connect(target.name)) as connection, connection.cursor() as cursor:
            while not is_done.wait(0.005):
                cursor.execute(BALANCE)
                balances.add(cursor.fetchone()[0])
        return balances

    with stack.following(source, "WITH (PARTITIONS = 2)"), ThreadPoolExecutor() as pool:
        with pytest.raises(psycopg.Error, match="accounts already exists in the target"):
            stack.sink(f"SOURCE {source.name}", target)
        balances = pool.submit(read_balances)
        try:
            sink = stack.sink(f"SOURCE {source.name}", target, "WITH (TAKE_OVER = TRUE)")
            for first in range(20, 200, 30):
                write_shop(source, rng, range(first, first + 30))
                sink.await_equal(source, target, *queries)
            writing = pool.submit(write_shop, source, rng, range(200, 600))
            assert sink.differences() == {}
            writing.result()
            sink.await_equal(source, target, *queries)
        finally:
            is_done.set()
        assert balances.result() == {0}
        target.run("UPDATE accounts SET favorite = NULL", "DELETE FROM entries WHERE id % 2 = 0", "DELETE FROM accounts WHERE id % 2 = 0")
        assert sink.differences("repair").keys() == {"public.accounts", "public.entries"}
        sink.await_equal(source, target, *queries)


MIGRATIONS = (
    "ALTER TABLE items ADD plain text, ADD fixed int NOT NULL DEFAULT 7, ADD drawn float DEFAULT random()",
    "BEGIN; ALTER TABLE items RENAME a TO c; ALTER TABLE items RENAME b TO a; ALTER TABLE items RENAME c TO b; COMMIT",
    "ALTER TABLE items ALTER n TYPE bigint; UPDATE items SET n = 5000000000 WHERE id = 1",
    "ALTER TABLE items ALTER n TYPE text USING n + 1, ALTER a TYPE varchar(2) USING left(a, 2)",
    "ALTER TABLE items DROP b, ADD b date",
    "ALTER TABLE items ALTER id TYPE bigint",
    "ALTER TABLE items ADD needed int NOT NULL DEFAULT 1",
    "ALTER TABLE items ALTER needed DROP NOT NULL; UPDATE items SET needed = NULL WHERE id = 1",
    "ALTER TABLE items DROP CONSTRAINT items_pkey, ADD PRIMARY KEY (fixed, id)",
    "BEGIN; TRUNCATE items; INSERT INTO items (id) VALUES (1), (2); COMMIT",
)


@pytest.mark.parametrize("kind", KINDS)
def test_copy_follows_migrations_and_later_tables(stack, kind):
    source, target = stack.database("postgresql"), stack.database(kind)
    source.run(
        "CREATE TABLE items (id int PRIMARY KEY, a varchar(9), b int, n int)", "INSERT INTO items VALUES (1, 'long', 2, 3), (2, 'y', 4, 5)"
    )
    with stack.following(source):
        sink = stack.sink(f"SOURCE {source.name}", target)
        for number, migration in enumerate(("SELECT", *MIGRATIONS), 10):
            source.run(migration.replace("left(a, 2)", "left(a::text, 2)"), f"INSERT INTO items (id) VALUES ({number})")
            names = [name for (name,) in source.run("SELECT column_name FROM information_schema.columns WHERE table_name = 'items'")]
            sink.await_equal(source, target, f"SELECT {', '.join(names)} FROM items")
            assert len(target.run("SELECT * FROM items")[0]) == len(names)
        source.run("ALTER TABLE items RENAME TO goods", "DELETE FROM goods WHERE id = 1", "CREATE TABLE later (n int PRIMARY KEY)")
        source.run("INSERT INTO later VALUES (1)")
        sink.await_equal(source, target, "SELECT id FROM goods", "SELECT n FROM later")
        assert isinstance(target.rows("SELECT * FROM items"), str)
        source.run("DROP TABLE later")
        sink.await_status("streaming", "public.later: it was dropped or renamed")
        assert target.rows("SELECT n FROM later") == [(1,)]
        assert sink.differences() == {}


@pytest.mark.parametrize("kind", KINDS)
def test_copy_of_a_view_follows_replacements_and_is_repaired(stack, kind):
    source, target = stack.database("postgresql"), stack.database(kind)
    source.run(
        "CREATE TABLE sales (id int PRIMARY KEY, region text, price numeric(8,2), day date)",
        "INSERT INTO sales VALUES (1, 'a', 19.99, '2026-01-02'), (2, 'A', 1, NULL), (3, NULL, 2, '2026-01-03'), (4, 'a ', 3, NULL)",
    )
    view = f"totals_{source.name}"
    queries = (
        "SELECT region, sum(price) AS total FROM {} GROUP BY region",
        "SELECT region, avg(price) AS mean, max(day) AS last_day, count(*) AS n FROM {} GROUP BY region",
        "SELECT price, day FROM {}",
    )
    with stack.following(source):
        stack.sql(f"CREATE MATERIALIZED VIEW {view} AS {queries[0].format(source.name + '.sales')}")
        sink = stack.sink(view, target)
        for number, (query, columns) in enumerate(
            zip(queries, ("region, total", "region, mean, last_day, n", "price, day"), strict=True), 5
        ):
            stack.sql(f"CREATE OR REPLACE MATERIALIZED VIEW {view} AS {query.format(source.name + '.sales')}")
            source.run(f"INSERT INTO sales VALUES ({number}, NULL, 4, NULL)")
            expected = set(source.rows(query.format("sales")))
            eventually(lambda names=columns: set(target.rows(f"SELECT {names} FROM {view}")), expected, timeout_s=WAIT_S)
        assert sink.differences("repair") == {}
        target.run(f"DELETE FROM {view} WHERE price = 1", f"UPDATE {view} SET price = 0 WHERE price = 2")
        target.run(f"INSERT INTO {view} VALUES (9, NULL, 'stray')")
        assert list(sink.differences().values()) == list(sink.differences("repair").values()) == [(1, 1, 1)]
        assert sink.differences() == {}
        pair = ("SELECT price, day FROM sales", f"SELECT price, day FROM {view}")
        for damage in (f"DELETE FROM {view}", f"DROP TABLE {view}"):
            target.run(damage)
            sink.await_equal(source, target, pair)
        stack.sql(f"DROP SINK {sink.name}")
        with pytest.raises(psycopg.Error, match="is the copy of another sink"):
            stack.sink(view, target)
        target.run(f"INSERT INTO {view} VALUES (9, NULL, 'stray')")
        stack.sink(view, target, "WITH (TAKE_OVER = TRUE)").await_equal(source, target, pair)


def test_moved_view_loses_the_rows_of_its_former_topic_but_no_foreign_one(stack):
    source, target = stack.database("postgresql"), stack.database("postgresql")
    source.run("CREATE TABLE items (id int PRIMARY KEY, n int)", "INSERT INTO items SELECT n, n FROM generate_series(1, 4) n")
    definition = (
        f"CREATE OR REPLACE MATERIALIZED VIEW moved AS SELECT id, {{}} AS total FROM {source.name}.items WHERE id < {{}} GROUP BY id"
    )
    with stack.following(source):
        stack.sql(definition.format("max(n)", 5))
        sink = stack.sink("moved", target)
        sink.await_equal(source, target, ("SELECT id FROM items", "SELECT id FROM moved"))
        former_topic = sink.status()["tables"][0]["topic"]
        target.run("INSERT INTO moved VALUES (900, 1)")
        stack.sql(definition.format("max(n)::text", 3))
        sink.await_status("blocked", "would destroy 1 extra row that the topic has not deleted")
        assert target.rows("SELECT total FROM moved WHERE id = 900") == [(1,)]
        target.run("DELETE FROM moved WHERE id = 900")
        sink.await_equal(source, target, ("SELECT id, n::text FROM items WHERE id < 3", "SELECT * FROM moved"))
        sink.await_status("streaming")
        assert sink.status()["tables"][0]["topic"] != former_topic


LISTS = """
    CREATE TYPE channel AS ENUM ('web');
    CREATE TABLE users (id int PRIMARY KEY, mail text NOT NULL, seat int NOT NULL UNIQUE, via channel, favorite int);
    CREATE UNIQUE INDEX ON users (lower(mail));
    CREATE TABLE posts (id int PRIMARY KEY, author int REFERENCES users ON DELETE CASCADE);
    ALTER TABLE users ADD FOREIGN KEY (favorite) REFERENCES posts;
    CREATE TABLE codes (id int PRIMARY KEY, code text NOT NULL UNIQUE CHECK (length(code) = 1));
    CREATE TABLE hits (id int PRIMARY KEY) PARTITION BY RANGE (id);
    CREATE TABLE hits_0 PARTITION OF hits FOR VALUES FROM (0) TO (10)"""


def test_postgresql_accepts_what_its_source_accepted_and_withholds_only_the_rows_that_it_rejects(stack):
    source, target = stack.database("postgresql"), stack.database("postgresql")
    source.run(LISTS, "INSERT INTO users VALUES (1, 'a', 1), (2, 'b', 2)", "INSERT INTO posts VALUES (1, 1), (2, 2)")
    source.run("INSERT INTO codes VALUES (1, 'a'), (2, 'b'), (3, 'c')")
    target.run(LISTS, "ALTER TABLE codes ADD note text", f"ALTER DATABASE {target.name} SET statement_timeout = '2s'")
    users = "SELECT id, mail, seat, via::text, favorite FROM users"
    queries = (users, "SELECT * FROM posts", "SELECT id, code FROM codes", "SELECT * FROM hits")
    with stack.following(source):
        sink = stack.sink(f"SOURCE {source.name}", target, "WITH (TAKE_OVER = TRUE)")
        sink.await_equal(source, target, *queries)
        target.run(
            "UPDATE codes SET note = id",
            "CREATE FUNCTION slow() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN PERFORM pg_sleep(2.1); RETURN new; END'",
            "CREATE TRIGGER slow AFTER INSERT ON hits FOR EACH ROW WHEN (new.id = 1) EXECUTE FUNCTION slow()",
        )
        source.run("INSERT INTO hits VALUES (1)")
        sink.await_equal(source, target, *queries)

        source.run("UPDATE users SET mail = id, seat = -id; UPDATE users SET mail = chr(67 - id), seat = 3 - id")
        sink.await_equal(source, target, *queries)
        moves = ((3, "x"), (2, "c"), (1, "b"), (3, "y"))
        source.run("; ".join(f"UPDATE codes SET code = '{code}' WHERE id = {row_id}" for row_id, code in moves))
        source.run("ALTER TYPE channel ADD VALUE 'it''s new'", "UPDATE users SET via = 'it''s new'")
        source.run("CREATE TABLE hits_1 PARTITION OF hits FOR VALUES FROM (10) TO (20)", "INSERT INTO hits VALUES (15)")
        sink.await_equal(source, target, *queries, ("SELECT id::text FROM codes", "SELECT note FROM codes"))

        target.run("ALTER TABLE users ADD CONSTRAINT small CHECK (seat < 10)", "CREATE UNIQUE INDEX single ON posts (author)")
        target.run("CREATE TABLE pins (code int REFERENCES codes)", "INSERT INTO pins VALUES (1)")
        source.run(
            "INSERT INTO users VALUES (3, 'c', 30), (4, 'd', 4); INSERT INTO posts VALUES (3, 3), (4, 4), (5, 1);"
            "UPDATE users SET favorite = id; DELETE FROM codes WHERE id < 3; INSERT INTO hits VALUES (2)"
        )
        sink.await_equal(source, target, "SELECT * FROM hits")
        sink.await_status("differs", 'violates the constraint "small"')
        assert target.rows("SELECT id FROM users") == target.rows("SELECT id FROM posts") == [(1,), (2,), (4,)]
        assert target.rows("SELECT id FROM codes") == [(1,), (3,)]
        assert sink.differences("repair").keys() == {"public.users", "public.posts", "public.codes"}
        target.run("ALTER TABLE users DROP CONSTRAINT small", "DROP INDEX single", "DROP TABLE pins")
        sink.await_equal(source, target, *queries)
        sink.await_status("streaming")


@pytest.mark.parametrize("kind", KINDS)
def test_columns_of_the_targets_owner_survive_swaps_and_a_duplicate_is_retried(stack, kind):
    source, target = stack.database("postgresql"), stack.database(kind)
    source.run("CREATE TABLE items (id int PRIMARY KEY, code int)", "INSERT INTO items VALUES (1, 1), (2, 2)")
    query = "SELECT id, code FROM items"
    if kind == "mariadb":
        user = f"user_{target.name}"
        target.run(f"CREATE USER {user}@'127.0.0.1' IDENTIFIED BY 'bär€'", f"GRANT ALL ON {target.name}.* TO {user}@'127.0.0.1'")
        target.url = target.url.replace("tester@", f"{user}:{quote('bär€')}@")
    with stack.following(source):
        sink = stack.sink(f"{source.name}.items", target)
        sink.await_equal(source, target, query)
        target.run("ALTER TABLE items ADD note text, ADD UNIQUE (code)", "UPDATE items SET note = concat('n', id)")
        source.run("UPDATE items SET code = 3 - code")
        sink.await_equal(source, target, query)
        target.run("INSERT INTO items VALUES (9, 9, 'n9')")
        source.run("UPDATE items SET code = 8 + id")
        sink.await_equal(source, target, f"{query} WHERE id = 2")
        target.run("DELETE FROM items WHERE id = 9")
        sink.await_equal(source, target, query)
        sink.await_status("streaming")
        assert target.rows("SELECT id, note FROM items") == [(1, "n1"), (2, "n2")]
        # The row that already has the value is not withheld.
        source.run("UPDATE items SET code = 10 WHERE id = 1; UPDATE items SET code = 10 WHERE id = 2")
        sink.await_status("differs", "1 row is missing or outdated")


@pytest.mark.parametrize("kind", KINDS)
def test_copy_of_a_view_has_a_primary_key_and_continues_after_a_long_key_and_a_null(stack, kind):
    source, target = stack.database("postgresql"), stack.database(kind)
    source.run("CREATE TABLE hits (id serial PRIMARY KEY, url text)", "INSERT INTO hits (url) VALUES ('/')")
    view = f"pages_{source.name}"
    pair = ("SELECT url, count(*) FROM hits WHERE length(url) < 9 OR url IS NULL GROUP BY url", f"SELECT url, n FROM {view}")
    target.run("CREATE PUBLICATION everything FOR ALL TABLES" if kind == "postgresql" else "SET GLOBAL innodb_force_primary_key = ON")
    try:
        with stack.following(source):
            stack.sql(f"CREATE MATERIALIZED VIEW {view} AS SELECT url, count(*) AS n FROM {source.name}.hits GROUP BY url")
            sink = stack.sink(view, target)
            sink.await_equal(source, target, pair)
            key_columns = (
                "SELECT column_name FROM information_schema.table_constraints JOIN information_schema.key_column_usage "
                f"USING (constraint_name, table_name) WHERE table_name = '{view}' AND constraint_type = 'PRIMARY KEY'"
            )
            assert target.rows(key_columns) == [("url",)]
            source.run("INSERT INTO hits (url) SELECT string_agg(md5(n::text), '') FROM generate_series(1, 100) n")
            source.run("INSERT INTO hits (url) VALUES ('/'), (NULL)")
            sink.await_equal(source, target, pair)
            sink.await_status("differs", "1 row is missing or outdated")
            target.run(f"ALTER TABLE {view} ADD note text", f"UPDATE {view} SET note = 'kept'")
            source.run("INSERT INTO hits (url) VALUES ('/'), (NULL)")
            sink.await_equal(source, target, pair)
            assert target.rows(f"SELECT note FROM {view}") == [("kept",), ("kept",)]
    finally:
        if kind == "mariadb":
            target.run("SET GLOBAL innodb_force_primary_key = OFF")


@pytest.mark.parametrize("kind", KINDS)
def test_narrowed_column_gets_only_the_values_that_it_keeps(stack, kind):
    source, target = stack.database("postgresql"), stack.database(kind)
    source.run("CREATE TABLE items (id int PRIMARY KEY, price numeric(12,2))", "INSERT INTO items SELECT n, 5 FROM generate_series(1, 3) n")
    retyping = "ALTER TABLE items ALTER price TYPE numeric({})" if kind == "postgresql" else "ALTER TABLE items MODIFY price decimal({})"
    with stack.following(source):
        sink = stack.sink(f"{source.name}.items", target)
        sink.await_status("streaming")
        target.run(retyping.format("12,0"))
        source.run("UPDATE items SET price = CASE id WHEN 1 THEN 20 WHEN 2 THEN 19.49 END")
        sink.await_equal(source, target, "SELECT * FROM items WHERE id <> 2")
        assert target.rows("SELECT price FROM items WHERE id = 2") == [(5,)]
        sink.await_status("differs", "1 row is missing or outdated in the target, because the target's column price has the type")
        target.run(retyping.format("12,2"))
        sink.await_equal(source, target, "SELECT * FROM items")


@pytest.mark.parametrize("kind", KINDS)
def test_blocked_table_holds_up_only_the_tables_with_foreign_keys(stack, kind):
    source, target = stack.database("postgresql"), stack.database(kind)
    names = ("broken", "child", "unrelated")
    for name in names:
        source.run(f"CREATE TABLE {name} (id int PRIMARY KEY, n int)", f"INSERT INTO {name} VALUES (1, 0)")
    queries = [f"SELECT * FROM {name}" for name in names]
    with stack.following(source):
        sink = stack.sink(f"SOURCE {source.name}", target)
        sink.await_equal(source, target, *queries)
        if kind == "postgresql":
            target.run(
                "ALTER TABLE child ADD FOREIGN KEY (id) REFERENCES broken",
                "CREATE FUNCTION audit() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN DELETE FROM absent; RETURN new; END'",
                "CREATE TRIGGER audit BEFORE INSERT ON broken FOR EACH ROW EXECUTE FUNCTION audit()",
            )
        else:
            target.run("CREATE TRIGGER audit BEFORE INSERT ON broken FOR EACH ROW DELETE FROM absent")
        source.run("; ".join(f"INSERT INTO {name} VALUES (2, 0)" for name in names))
        sink.await_status("blocked", "broken cannot be written")
        sink.await_equal(source, target, "SELECT * FROM unrelated")
        source.run("UPDATE unrelated SET n = 1; UPDATE child SET n = 1")
        sink.await_equal(source, target, "SELECT * FROM unrelated")
        if kind == "postgresql":
            assert target.rows("SELECT * FROM child") == [(1, 0)]
        target.run("CREATE TABLE absent (n int)")
        sink.await_equal(source, target, *queries)
        sink.await_status("streaming")


def make_released(stack, sink):
    """A sink that 0.6.0 has run lacks the entry that enables repairs."""
    topic, connector = "connect-offsets", sink.path.rpartition("/")[2]
    (record,) = [record for record in stack.records(topic) if b"copy-repairs" in record.key and connector.encode() in record.key]
    with Producer(stack.bootstrap) as producer:
        producer.send(topic, None, key=record.key)
    stack.connect.post(f"{sink.path}/tasks/0/restart").raise_for_status()


def test_sinks_check_their_copies_and_repair_or_report_what_they_find(stack):
    """All sinks wait for their checks concurrently."""
    source, names = stack.database("postgresql"), ("restored", "edited", "narrowed", "released")
    for name in names:
        source.run(f"CREATE TABLE {name} (id int PRIMARY KEY, price numeric(12,2))")
        source.run(f"INSERT INTO {name} SELECT n, 5 FROM generate_series(1, 200) n")
    postgres, mariadb = targets = [stack.database(kind) for kind in KINDS]
    retypings = {postgres: "ALTER TABLE narrowed ALTER price TYPE numeric({})", mariadb: "ALTER TABLE narrowed MODIFY price decimal({})"}
    with stack.following(source):
        released = stack.sink(f"{source.name}.released", postgres)
        sinks = {(name, target): stack.sink(f"{source.name}.{name}", target) for name in names[:-1] for target in targets}
        for sink in (released, *sinks.values()):
            sink.await_status("streaming")
        make_released(stack, released)
        for target in targets:
            target.run("ALTER TABLE edited ADD note text", "UPDATE edited SET note = 'own'", "INSERT INTO edited VALUES (999, 1, NULL)")
            target.run(retypings[target].format("12,0"))
        source.run(*(f"UPDATE {name} SET price = 19.49 WHERE id = 2" for name in names))
        released.await_equal(source, postgres, "SELECT * FROM released")
        postgres.run("UPDATE released SET price = 5")
        for target in targets:
            sinks["restored", target].await_equal(source, target, "SELECT * FROM restored")
            # The next whole check is then due in ten minutes, so only the recent rows can reveal the restore.
            assert sinks["restored", target].differences() == {}
            target.run("UPDATE restored SET price = 5")
            eventually(lambda target=target: target.rows("SELECT price FROM edited WHERE id = 2"), [(Decimal("19.49"),)], timeout_s=WAIT_S)
            target.run("UPDATE edited SET price = 0 WHERE id IN (2, 7)")
        source.run("INSERT INTO restored VALUES (201, 1)")

        for target in targets:
            narrowed = sinks["narrowed", target]
            narrowed.await_status("differs", "was altered in the target, and its column price")
            assert "1 row is missing or outdated" in narrowed.differences("repair")["public.narrowed"]
            target.run(retypings[target].format("12,2"))
            sinks["edited", target].await_equal(source, target, "SELECT id, price FROM edited WHERE id < 999")
            sinks["edited", target].await_status("differs", "1 extra row that the topic has not deleted")
            assert sinks["edited", target].differences("repair") == {"public.edited": (0, 1, 0)}
        for (name, target), sink in sinks.items():
            sink.await_equal(source, target, f"SELECT id, price FROM {name}")
            sink.await_status("streaming")
        for target in targets:
            assert target.rows("SELECT DISTINCT note FROM edited") == [("own",)]

        released.await_status("differs", "1 row differs in the target, which was restored or changed. `odradek sink compare`")
        assert postgres.rows("SELECT DISTINCT price FROM released") == [(5,)]
        assert released.differences("repair") == {"public.released": (0, 0, 1)}
        released.await_status("streaming")
        assert all(row[-1].endswith("Z") for row in stack.sql("SHOW SINKS"))


def test_copy_stops_at_deleted_records_until_its_table_is_emptied(stack):
    source, target = stack.database("postgresql"), stack.database("postgresql")
    source.run("CREATE TABLE items (id int PRIMARY KEY)", "INSERT INTO items VALUES (1)")
    partition, query = TopicPartition(f"{source.name}.public.items", 0), "SELECT * FROM items"
    with stack.following(source), Admin(stack.bootstrap) as admin:
        sink = stack.sink(f"{source.name}.items", target)
        sink.await_equal(source, target, query)
        stack.sql(f"PAUSE SINK {sink.name}")
        sink.await_pause()
        source.run("INSERT INTO items VALUES (2)")
        eventually(lambda: len(stack.record_keys(partition.topic)), 2, timeout_s=WAIT_S)
        admin.alter_topic_settings([partition.topic], {"cleanup.policy": "compact,delete"}).single()
        admin.delete_records(admin.log_end_offsets([partition])).all()
        source.run("INSERT INTO items VALUES (3)")
        stack.sql(f"RESUME SINK {sink.name}")
        sink.await_status("blocked", "the sink has stopped at offset")
        assert target.rows(query) == [(1,)]

        target.run("TRUNCATE items")
        eventually(lambda: target.rows(query), [(3,)], timeout_s=WAIT_S)

        # The deletion of records that the sink has read does not stop it.
        admin.delete_records(admin.log_end_offsets([partition])).all()
        source.run("INSERT INTO items VALUES (4)")
        eventually(lambda: target.rows(query), [(3,), (4,)], timeout_s=WAIT_S)


def test_copy_reports_its_deleted_rows_after_expired_tombstones_and_a_recreated_topic(stack):
    source, target = stack.database("postgresql"), stack.database("postgresql")
    source.run("CREATE TABLE items (id int PRIMARY KEY, n int)", "INSERT INTO items SELECT n, 0 FROM generate_series(1, 20) n")
    topic, query = f"{source.name}.public.items", "SELECT * FROM items"
    with stack.following(source), Admin(stack.bootstrap) as admin:
        sink = stack.sink(f"{source.name}.items", target)
        sink.await_equal(source, target, query)
        stack.sql(f"PAUSE SINK {sink.name}")
        sink.await_pause()
        source.run("DELETE FROM items WHERE id > 10")
        admin.alter_topic_settings([topic], {"segment.ms": 50, "delete.retention.ms": 1, "min.cleanable.dirty.ratio": 0}).single()

        def key_count():
            source.run("UPDATE items SET n = n + 1 WHERE id = 1")
            return len(stack.record_keys(topic))

        eventually(key_count, 10, timeout_s=WAIT_S)
        stack.sql(f"RESUME SINK {sink.name}")
        sink.await_status("differs", "10 extra rows that the topic has not deleted")
        assert sink.differences("repair") == {"public.items": (0, 10, 0)}
        sink.await_equal(source, target, query)

        stack.sql(f"PAUSE SINK {sink.name}")
        sink.await_pause()
        admin.delete_topics([topic]).single()
        source.run("DELETE FROM items WHERE id > 5", "INSERT INTO items VALUES (30, 1)")
        stack.sql(f"RESUME SINK {sink.name}")
        sink.await_equal(source, target, f"{query} WHERE id NOT BETWEEN 6 AND 10")
        # The new topic has the deletes only if the source has noticed the loss after them.
        sink.differences("repair")
        sink.await_equal(source, target, query)
        sink.await_status("streaming")


def test_sink_names_its_obstacles_and_continues_after_them_and_after_a_kill(stack):
    source, target = stack.database("postgresql"), stack.database("postgresql")
    source.run("CREATE TABLE items (id int PRIMARY KEY, n numeric(5))", "INSERT INTO items SELECT n, 0 FROM generate_series(1, 20) n")
    query, user = "SELECT * FROM items", f"user_{target.name}"
    target.run(f"CREATE USER {user}")
    target.url = target.url.replace("tester@", f"{user}@")
    with stack.following(source):
        with pytest.raises(psycopg.Error, match="permission denied for schema public"):
            stack.sink(f"SOURCE {source.name}", target)
        target.run(f"GRANT CREATE ON SCHEMA public TO {user}")
        sink = stack.sink(f"SOURCE {source.name}", target)
        sink.await_equal(source, target, query)
        # The connector of a user with ACLs runs in a process.
        stack.connect.patch(f"{sink.path}/config", json={"tasks.isolation": "process"}).raise_for_status()

        target.run("CREATE TABLE later (own text)", "INSERT INTO later VALUES ('kept')", f"GRANT SELECT ON later TO {user}")
        source.run("CREATE TABLE later (id int PRIMARY KEY)", "INSERT INTO later VALUES (1)")
        sink.await_status("blocked", "public.later already exists in the target")
        source.run("DELETE FROM items WHERE id = 20")
        sink.await_equal(source, target, query)
        assert target.rows("SELECT * FROM later") == [("kept",)]
        target.run("DROP TABLE later")
        sink.await_equal(source, target, "SELECT * FROM later")

        target.run("ALTER TABLE items ADD CONSTRAINT small CHECK (n < 10)")
        source.run("UPDATE items SET n = 10 WHERE id = 1")
        sink.await_status("differs", 'violates the constraint "small"')
        with target.connection.transaction():
            target.run("LOCK TABLE items")
            job_id = sink.start_job("verify")
            sink.start_job("cancel")
            eventually(lambda: [sink.status()["job"][name] for name in ("id", "state")], [job_id, "cancelled"], timeout_s=WAIT_S)
        stuck_ms = sink.status()["complete_ms"]
        target.run("ALTER TABLE items DROP CONSTRAINT small")
        sink.await_status("streaming")
        wait_until(lambda: (sink.status()["complete_ms"] or 0) > (stuck_ms or 0), timeout_s=WAIT_S)

        source.run("UPDATE items SET n = 'NaN' WHERE id = 2")
        sink.await_status("differs", "1 row is missing or outdated in the target, because the topic lacks a value of n")
        stack.node.kill()
        source.run("UPDATE items SET n = 3 WHERE id > 2")
        stack.start()
        sink.await_equal(source, target, f"{query} WHERE id <> 2")
        assert "1 row is missing or outdated" in sink.differences()["public.items"]
        source.run("UPDATE items SET n = 4 WHERE id = 2")
        sink.await_equal(source, target, query)
        sink.await_status("streaming")


def test_row_survives_an_update_of_its_key_to_an_equal_number_in_several_partitions(stack):
    source, target = stack.database("postgresql"), stack.database("postgresql")
    source.run("CREATE TABLE items (id numeric PRIMARY KEY, n int)", "INSERT INTO items SELECT n, 0 FROM generate_series(1, 40) n")
    query = "SELECT id::text, n FROM items"
    with stack.following(source, "WITH (PARTITIONS = 4)"):
        sink = stack.sink(f"{source.name}.items", target)
        sink.await_equal(source, target, query)
        source.run("UPDATE items SET id = id * 1.0, n = 1", "UPDATE items SET id = id * 1.0, n = 2", "DELETE FROM items WHERE id > 30")
        sink.await_equal(source, target, query)
        stack.connect.post(f"{sink.path}/restart?includeTasks=true").raise_for_status()
        source.run("UPDATE items SET id = trunc(id), n = 3 WHERE id > 10")
        sink.await_equal(source, target, query)
        assert sink.differences() == {}


def test_loops_through_connectors_that_were_configured_by_hand_are_reported(stack):
    source, target = stack.database("postgresql"), stack.database("postgresql")
    source.run("CREATE TABLE items (id int PRIMARY KEY)", "INSERT INTO items VALUES (1)")
    with stack.following(source):
        sink = stack.sink(f"SOURCE {source.name}", target, "WITH (TABLE_PREFIX = 'copy_')")
        config = stack.connect.get(f"{sink.path}/config").json()
        capture = {
            "connector.class": "io.debezium.connector.postgresql.PostgresConnector", "database.hostname": "localhost",
            "database.port": str(urlsplit(target.url).port), "database.user": "tester", "database.dbname": target.name,
            "topic.prefix": "hand",
        }  # fmt: skip
        stack.connect.post("/connectors", json={"name": "by-hand", "config": capture, "initial_state": "STOPPED"}).raise_for_status()
        warnings = stack.connect.post("/connector-plugins/debezium-jdbc-sink/config/check", json=config).json()["warnings"]
        stack.connect.delete("/connectors/by-hand").raise_for_status()
        assert [warning["problem"].partition(",")[0] for warning in warnings] == ["the connector by-hand captures public.copy_items"]

        own_url = config["connection.url"].replace(f"/{target.name}", f"/{source.name}")
        stack.connect.patch(f"{sink.path}/config", json={"connection.url": own_url}).raise_for_status()
        sink.await_status("blocked", "public.copy_items: the sink writes this table itself")
        assert source.rows("SELECT tablename::text FROM pg_tables WHERE tablename LIKE 'copy%'") == [("copy_items",)]


def test_mariadb_copy_can_have_more_text_columns_than_fit_a_row_as_varchars(stack):
    source, target = stack.database("postgresql"), stack.database("mariadb")
    for name, length in (("long_texts", 255), ("short_texts", 60)):
        columns = ", ".join(f"c{number} varchar({length}) DEFAULT repeat('🦆', {length})" for number in range(100))
        source.run(f"CREATE TABLE {name} (id int PRIMARY KEY, {columns})", f"INSERT INTO {name} (id) VALUES (1)")
    with stack.following(source):
        sink = stack.sink(f"SOURCE {source.name}", target)
        sink.await_equal(source, target, "SELECT * FROM long_texts", "SELECT * FROM short_texts")


def test_check_names_a_loop_and_the_sink_that_has_a_table_before_it_advises_a_takeover(stack):
    source, target = stack.database("postgresql"), stack.database("postgresql")
    source.run("CREATE TABLE items (id int PRIMARY KEY, note text)", "CREATE TABLE twins (id int PRIMARY KEY)")
    takeover = "WITH (TAKE_OVER = TRUE, TABLE_NAME = 'items')"
    with stack.following(source):
        with pytest.raises(psycopg.Error, match="would feed its own source"):
            stack.sink(f"{source.name}.items", source)
        with pytest.raises(psycopg.Error, match="target cannot be used: the URL does not point to a search cluster"):
            stack.sql(f"CREATE SINK search FROM {source.name}.items INTO 'opensearch://127.0.0.1:{stack.node.ports['registry-port']}'")
        first = stack.sink(f"{source.name}.items", target)
        first.await_status("streaming")
        with pytest.raises(psycopg.Error, match=f"public.items is the copy of the sink with the connector {first.name}-"):
            stack.sink(f"{source.name}.twins", target, takeover)
        config = stack.connect.get(f"{first.path}/config").json()
        stack.sql(f"DROP SINK {first.name}")
        config |= {"copy.id": "other", "copy.table": "public.twins", "copy.name": "items", "copy.take.over": "true"}
        checked = stack.connect.post("/connector-plugins/debezium-jdbc-sink/config/check", json=config).json()
        assert (checked["problems"], [warning["problem"].rpartition(": ")[2] for warning in checked["warnings"]]) == ([], ["note"])


def test_sink_does_not_write_a_copy_that_a_promoted_standby_has_advanced(stack):
    source, target = stack.database("postgresql"), stack.database("postgresql")
    source.run("CREATE TABLE items (id int PRIMARY KEY, note text)", "INSERT INTO items VALUES (1, 'first')")
    with stack.following(source):
        sink = stack.sink(f"{source.name}.items", target)
        sink.await_equal(source, target, "SELECT * FROM items")
        stack.connect.put(f"{sink.path}/pause").raise_for_status()
        sink.await_pause()
        state = parse_state(target.rows("SELECT state FROM odradek_sink_state")[0][0])
        for number, position in state.log_positions.items():
            landmarks = tuple(landmark._replace(leader_epoch=2 * EPOCH_JUMP_MIN) for landmark in position.landmarks)
            state.positions[number] = (position.offset, position._replace(landmarks=landmarks).history)
        target.run(f"UPDATE odradek_sink_state SET state = '{state.text}'", "UPDATE items SET note = 'from the standby'")
        source.run("UPDATE items SET note = 'older'")
        stack.connect.put(f"{sink.path}/resume").raise_for_status()

        wait_until(lambda: "has taken over from this one" in str(sink.status()), "the sink's report", timeout_s=WAIT_S)
        assert target.rows("SELECT note FROM items") == [("from the standby",)]
        target.run("DROP TABLE items")
        sink.await_equal(source, target, "SELECT * FROM items")


def test_status_reports_a_reused_name_a_copy_without_its_table_and_a_stalled_target(stack):
    source, target, other = (stack.database("postgresql") for _ in range(3))
    source.run(*(f"CREATE TABLE {name} (id int PRIMARY KEY)" for name in ("sales", "users", "new_users")))
    with stack.following(source):
        single, whole = stack.sink(f"{source.name}.sales", target), stack.sink(f"SOURCE {source.name}", other)
        single.await_status("streaming")
        whole.await_status("streaming")
        source.run("ALTER TABLE sales RENAME TO old_sales")
        single.await_equal(source, target, "SELECT * FROM old_sales")
        source.run("CREATE TABLE sales (id int PRIMARY KEY)")
        source.run("ALTER TABLE users RENAME TO old_users; ALTER TABLE new_users RENAME TO users")
        single.await_status("streaming", "was renamed from public.sales, and does not copy the new table")
        whole.await_status("streaming", "public.new_users: it was dropped or renamed")
        other.run(
            "CREATE FUNCTION stall() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN PERFORM pg_sleep(60); RETURN new; END'",
            "CREATE TRIGGER stall BEFORE INSERT ON users FOR EACH ROW EXECUTE FUNCTION stall()",
        )
        source.run("INSERT INTO users VALUES (1)")
        whole.await_status("streaming", "waits for its target")


def test_resting_sinks_stay_fresh_and_notice_rows_columns_requests_pauses_and_an_emptied_copy(stack):
    source, target = stack.database("postgresql"), stack.database("postgresql")
    names = ("written", "altered", "compared", "paused", "emptied", "isolated", "viewed")
    source.run(*(f"CREATE TABLE {name} (id int PRIMARY KEY); INSERT INTO {name} VALUES (1)" for name in names))
    with stack.following(source):
        sinks = {name: stack.sink(f"{source.name}.{name}", target) for name in names[:-1]}
        sinks["written"].await_status("streaming")
        stack.sql(f"CREATE MATERIALIZED VIEW viewed AS SELECT id FROM {source.name}.viewed")
        sinks["viewed"] = stack.sink("viewed", target)
        stack.connect.patch(f"{sinks['isolated'].path}/config", json={"tasks.isolation": "process"}).raise_for_status()
        for sink in sinks.values():
            sink.await_status("streaming")
        # By then each sink has rested, and has inspected its target in between.
        rested_ms = wall_clock_ms() + (ACTIVE_S + INSPECTION_INTERVAL_S + 1) * 1_000
        for sink in sinks.values():
            wait_until(lambda sink=sink: (sink.status()["complete_ms"] or 0) > rested_ms, "a later complete time", timeout_s=WAIT_S)

        stack.connect.put(f"{sinks['paused'].path}/pause").raise_for_status()
        target.run("TRUNCATE emptied")
        source.run("ALTER TABLE altered RENAME id TO renamed")
        for name in ("altered", "emptied"):
            sinks[name].await_equal(source, target, f"SELECT {'renamed' if name == 'altered' else 'id'} FROM {name}")
        assert sinks["compared"].differences() == {}
        sinks["paused"].await_pause()
        source.run(*(f"INSERT INTO {name} VALUES (2)" for name in ("paused", "written", "isolated", "viewed")))
        for name in ("written", "isolated", "viewed"):
            sinks[name].await_equal(source, target, f"SELECT id FROM {name}")
        assert target.rows("SELECT id FROM paused") == [(1,)]
        stack.connect.put(f"{sinks['paused'].path}/resume").raise_for_status()
        sinks["paused"].await_equal(source, target, "SELECT id FROM paused")
