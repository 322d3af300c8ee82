"""A PostgreSQL database that a secured platform follows, for the recipes that read its tables and views with `odradek sql definition`.

PostgreSQL itself compares an engine's rows with its own. The engine's user has only Read on the topics.
"""

import glob
import json
import os
import secrets
import shlex
import shutil
import signal
import socket
import subprocess
import tempfile
import time
from contextlib import contextmanager, suppress
from pathlib import Path

import psycopg
from harness import WAIT_S, check, cluster, wait_until

EXAMPLES = Path(__file__).resolve().parent
GUIDE = EXAMPLES.parent / "docs" / "integrations.md"

TOTALS = """
    SELECT shop, due, count(*) AS orders, sum(amount) AS total, avg(amount) AS "Average", max(placed) AS latest, min(packed) AS packed,
      max(cutoff) AS cutoff, array_agg(id ORDER BY id) AS ids
    FROM {}orders GROUP BY shop, due"""
KINDS = "SELECT id, flag, big, wide, free, data, document, span, day, clock, moment, instant, words, prices FROM {}kinds"
# The options and the query of each view. With the encoding KSQLDB, a topic has upper-case names and integer dates.
VIEWS = {
    "totals_json": ("FORMAT = 'JSON', ENCODING = 'KSQLDB'", TOTALS),
    "totals_avro": ("FORMAT = 'AVRO', ENCODING = 'KSQLDB', PARTITIONS = 2", TOTALS),
    "totals_standard": ("FORMAT = 'JSON'", TOTALS),
    "kinds_json": ("FORMAT = 'JSON', ENCODING = 'KSQLDB'", KINDS),
    "kinds_standard": ("FORMAT = 'AVRO'", KINDS),
    "without_key": ("FORMAT = 'JSON'", 'SELECT shop AS "a `b`.c\'", due FROM {}orders'),
    "one_row": ("FORMAT = 'AVRO'", "SELECT count(*) AS orders, sum(amount) AS total FROM {}orders"),
}
TABLES = {"orders": "orders", "lines": '"Order Lines"', "visits": "visits", "kinds": "kinds"}
RELATIONS = [*TABLES, *VIEWS]

# How a column of each type differs in an engine, or in the JSON in which the engine reports its rows.
_AS_REPORTED = {
    "bytea": "encode({0}, 'base64')",
    "numeric": "round({0}, 18)",
    "date": "greatest(least({0}, '9999-12-31'), '0001-01-01')",
    "timestamp": "greatest(least({0}, '9999-12-31'), '0001-01-01')",
    "timestamptz": "greatest(least({0}, '9999-12-31Z'), '0001-01-01Z')",
    "jsonb": "{0}::text",
}


def guide_line(start):
    (line,) = [line.strip() for line in GUIDE.read_text(encoding="utf-8").splitlines() if line.startswith(f"    {start}")]
    return line


class Shop:
    def __init__(self, kafka, database):
        self.kafka, self.database, self.directory = kafka, database, kafka.directory

    def sql(self, statement):
        return self.kafka.run("sql", "-e", statement)

    def execute(self, *statements):
        """Run them in PostgreSQL, and wait until the topics of the tables have their effects."""
        for statement in statements:
            self.database.execute(statement)
        self.sql("SET 'ksql.query.read.your.writes' = 'true'; SELECT count(*) FROM shop.visits")

        def is_ready():
            tables = self.kafka.run("sql", "-o", "json", "-e", "DESCRIBE SOURCE shop")
            return not any(state in tables for state in ("REPAIRING", "CATCHING_UP", "SNAPSHOTTING"))

        wait_until("the repairs", is_ready)

    def change_rows(self):
        self.execute(
            "UPDATE orders SET amount = amount + 0.01, shop = 'osaka', placed = placed + interval '0.000001 s' WHERE id % 4 = 0",
            "DELETE FROM orders WHERE id = (SELECT min(id) FROM orders) OR id % 7 = 0",
            "UPDATE orders SET id = id + 100 WHERE id = (SELECT max(id) FROM orders)",
            'UPDATE "Order Lines" SET "order" = "order" + 100 WHERE record_key = 3',
            'DELETE FROM "Order Lines" WHERE record_key = (SELECT max(record_key) FROM "Order Lines")',
            "DELETE FROM visits WHERE ctid = (SELECT min(ctid) FROM visits WHERE page = 'home')",
            "UPDATE visits SET seconds = seconds + 1 WHERE page = 'cart'",
            "UPDATE kinds SET flag = NOT flag",
        )

    def maintain(self):
        """A definition that was printed before stays right."""
        self.execute("VACUUM FULL", "CLUSTER orders USING orders_pkey")
        self.execute("ALTER TABLE orders DROP note", "ALTER TABLE visits ADD mobile boolean DEFAULT true")
        self.execute('ALTER TABLE "Order Lines" ALTER "größe.price" TYPE numeric(20, 2)')
        self.execute("""INSERT INTO "Order Lines" VALUES (0, 'wide', 123456789012345678.99, 0, NULL)""")

    def migrate(self):
        """These need a new definition."""
        self.execute(
            "ALTER TABLE orders ADD note text",
            'ALTER TABLE "Order Lines" RENAME _key TO label',
            'ALTER TABLE "Order Lines" ALTER "größe.price" TYPE numeric(22, 4) USING "größe.price" / 8, ALTER record_key TYPE bigint',
        )

    def compact(self):
        topics = [topic for topic in self.kafka.run("topic", "list").split() if topic.startswith("shop.public.") or topic.lower() in VIEWS]
        check("every relation has a topic to compact", len(topics), len(RELATIONS))
        self.kafka.run("topic", "compact", *topics, "--yes")

    def definitions(self, engine, relations=RELATIONS):
        """By relation. That of the orders comes from the guide's command."""
        line = guide_line(f"odradek sql definition shop.orders --for {engine}")
        commands = {name: ["sql", "definition", name, "--for", engine] for name in VIEWS}
        commands |= {name: ["sql", "definition", f"shop.{table}", "--for", engine] for name, table in TABLES.items()}
        commands["orders"] = shlex.split(line.partition(">")[0])[1:]
        commands["lines"] += ["--name", "lines"] * (engine == "flink")
        texts = {name: self.kafka.run(*commands[name], "--context", "analyst") for name in relations}
        check("no definition has the password", [name for name, text in texts.items() if os.environ["KAFKA_PASSWORD"] in text], [])
        return texts

    def differences(self, relation, rows):
        """The rows that only PostgreSQL or only the engine has. Each of `rows` is a JSON object with the columns that the engine reads."""
        query = VIEWS[relation][1].format("") if relation in VIEWS else f"SELECT * FROM {TABLES.get(relation, relation + '()')}"
        self.database.execute(f"DROP TABLE IF EXISTS pg_temp.actual; CREATE TEMPORARY TABLE actual AS {query}")
        types = self.database.execute(
            "SELECT attname, quote_ident(attname), typname FROM pg_attribute JOIN pg_type t ON t.oid = atttypid "
            "WHERE attrelid = 'actual'::regclass AND attnum > 0 ORDER BY attnum"
        ).fetchall()
        read = json.loads(rows[0]) if rows else {}
        # A running job does not know a new column, and the guide omits the note.
        kept = [(quoted, kind) for name, quoted, kind in types if name in read or name not in ("mobile", "note")]
        columns = ", ".join(
            f"CASE WHEN {quoted} IS NOT NULL THEN {_AS_REPORTED.get(kind, '{0}').format(quoted)} END AS {quoted}" for quoted, kind in kept
        )
        self.database.execute(f"DROP TABLE IF EXISTS pg_temp.expected; CREATE TEMPORARY TABLE expected AS SELECT {columns} FROM actual")
        comparison = """
            WITH engine AS (SELECT * FROM jsonb_populate_recordset(NULL::expected, %s))
            SELECT 'only in PostgreSQL: ' || r::text FROM (TABLE expected EXCEPT ALL TABLE engine) r
            UNION ALL SELECT 'only in the engine: ' || r::text FROM (TABLE engine EXCEPT ALL TABLE expected) r"""
        return [f"{relation}: {text}" for (text,) in self.database.execute(comparison, (f"[{','.join(rows)}]",))]

    def await_equal(self, what, rows_by_relation):
        """`rows_by_relation` is a function that returns the engine's present rows."""
        deadline = time.monotonic() + WAIT_S
        while differences := [line for relation, rows in rows_by_relation().items() for line in self.differences(relation, rows)]:
            if time.monotonic() > deadline:
                raise SystemExit("\n  ".join([f"FAILED: {what}", *differences[:40]]))
            time.sleep(1)
        print(f"ok: {what}", flush=True)


@contextmanager
def postgresql():
    """Yield a connection to a temporary server."""
    initdb = shutil.which("initdb") or max(glob.glob("/usr/lib/postgresql/*/bin/initdb"), default=None)
    if initdb is None:
        raise SystemExit("this recipe needs PostgreSQL's server programs on the PATH")
    with socket.create_server(("127.0.0.1", 0)) as unused:
        port = unused.getsockname()[1]
    with tempfile.TemporaryDirectory(prefix="odradek-recipe-") as data:
        # PostgreSQL does not run as root, which is the usual user in a container.
        options = {"cwd": "/", "stdout": subprocess.DEVNULL, "user": "nobody" if os.getuid() == 0 else None}
        if options["user"]:
            shutil.chown(data, options["user"])
        subprocess.run(
            [initdb, "-D", data, "-U", "postgres", "--auth=trust", "-E", "UTF8", "--locale=C", "--no-sync"], check=True, **options
        )
        settings = ["-c", "wal_level=logical", "-c", "timezone=UTC", "-c", "log_min_messages=panic"]
        command = [Path(initdb).with_name("postgres"), "-D", data, "-h", "127.0.0.1", "-p", str(port), "-k", "", "-F", *settings]
        with subprocess.Popen(command, **options) as server:

            def connect():
                with suppress(psycopg.OperationalError):
                    return psycopg.connect(host="127.0.0.1", port=port, user="postgres", autocommit=True, prepare_threshold=None)

            try:
                with wait_until("PostgreSQL", connect) as connection:
                    yield connection
            finally:
                server.send_signal(signal.SIGQUIT)


@contextmanager
def followed_shop():
    """Yield a `Shop`. The environment then has the credentials that the definitions need."""
    with postgresql() as database, cluster("--secure", "--registry-port", "0", "--connect-port", "0", "--sql-port", "0") as kafka:
        registry, server = kafka.printed_address("schemas:"), kafka.printed_address("serves SQL at")
        services = ["-b", kafka.bootstrap, "--registry", registry, "--sql", server]
        security = kafka.directory / "data.security"
        kafka.run("context", "add", "recipe", "--replace", *services, "--config", security / "client.properties")
        database.execute((EXAMPLES / "shop.sql").read_text(encoding="utf-8"))
        kafka.run("follow", f"postgresql://postgres@127.0.0.1:{database.info.port}/postgres", "--name", "shop", stdin="")
        shop = Shop(kafka, database)
        shop.sql(
            "".join(
                f"CREATE MATERIALIZED VIEW {name} WITH ({options}) AS {query.format('shop.')};" for name, (options, query) in VIEWS.items()
            )
        )

        password, ca_file = secrets.token_hex(), str(security / "certificate.pem")
        kafka.run("user", "create", "analyst", "--password-stdin", stdin=password)
        reads = [word for topic in ("shop.public.*", *map(str.upper, VIEWS)) for word in ("--read", topic)]
        results = ["--all", "results-*", "--all", "transactional-id:results-*"]
        kafka.run("acl", "create", "--user", "analyst", *reads, *results, "--yes")
        kafka.run("context", "add", "analyst", *services, "--user", "analyst", "--password-stdin", "--tls-ca", ca_file, stdin=password)
        os.environ |= {"KAFKA_USER": "analyst", "KAFKA_PASSWORD": password, "KAFKA_CA_FILE": ca_file}
        yield shop
