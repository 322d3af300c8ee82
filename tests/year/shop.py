"""The lasting workload: payments, jobs and a database, with everything that is derived from them. Each write is also entered in the ledger.

payments -> an exactly-once application, a persistent query, a view with a sink, and a view of the last days
jobs     -> a share group's worker
orders   -> a source, a sink of its table, and a join with a sink
"""

import json
from collections import Counter, defaultdict
from contextlib import ExitStack

import psycopg

from odradek.client import NewTopic, Resource, ResourceType, TopicPartition
from odradek.client.blocking import Admin, Consumer, Producer
from tests.year.clock import WEEK_S, now_ms
from tests.year.deployment import HOST, PROGRAMS
from tests.year.expiry import read_all
from tests.year.ledger import ACCOUNT_COUNT, CUSTOMER_COUNT, ORDER_COUNT, RECENT_HOURS, Ledger, Payment
from tests.year.payments import write_payments

PARTITION_COUNT = 2
PAYMENTS_PER_TRANSACTION = 24
JOBS_PER_ROUND = 20
PERSISTENT_QUERY = """
    CREATE STREAM paid (account STRING, cents BIGINT) WITH (KAFKA_TOPIC = 'payments', VALUE_FORMAT = 'JSON');
    CREATE TABLE totals AS SELECT account, COUNT(*) AS payments, SUM(cents) AS cents FROM paid GROUP BY account;"""
VIEWS = {
    "revenue": "SELECT country, sum(cents) AS cents FROM shop.orders o JOIN shop.customers c ON c.id = o.customer GROUP BY country",
    "spending": "SELECT account, count(*) AS payments, sum(cents) AS cents FROM payments GROUP BY account",
    "recent": f"SELECT account, sum(cents) AS cents FROM payments WHERE paid > now() - interval '{RECENT_HOURS} hours' GROUP BY account",
}


class Shop(ExitStack):
    def __init__(self, deployment, database, rng):
        super().__init__()
        self._deployment, self._database, self._rng = deployment, database, rng
        self.ledger = Ledger()
        self.admin = self.enter_context(Admin(None, deployment.client))
        self._balances = defaultdict(list)
        self._repeated_job_count = 0

    def set_up(self):
        deployment = self._deployment
        self.admin.create_topics(dict.fromkeys(("payments", "balances", "jobs"), NewTopic(PARTITION_COUNT))).all()
        self._create_database()
        # These clients live for the whole run, so their ids expire whenever they are idle for long enough.
        self.start_payer()
        self._dispatcher = self.enter_context(Producer(None, deployment.client))
        reading = {"isolation.level": "read_committed", "auto.offset.reset": "earliest"}
        self._reader = self.enter_context(Consumer(None, deployment.client | reading))
        self._reader.assign([TopicPartition("balances", index) for index in range(PARTITION_COUNT)])
        self.admin.settings.alter({Resource(ResourceType.GROUP, "workers"): {"share.auto.offset.reset": "earliest"}}).all()
        self.pay()
        for name in PROGRAMS:
            deployment.start_program(name)

        url = f"postgresql://{self._database.user}@{HOST}:{self._database.port}"
        deployment.sql(f"CREATE SOURCE shop FROM '{url}/shop'")
        columns = "account text, cents bigint, paid timestamptz"
        deployment.sql(f"CREATE STREAM payments ({columns}) WITH (KAFKA_TOPIC = 'payments', FORMAT = 'JSON')")
        properties = {"processing.guarantee": "exactly_once_v2", "auto.offset.reset": "earliest"}
        deployment.request("POST", "sql", "/ksql", json={"ksql": PERSISTENT_QUERY, "streamsProperties": properties})
        deployment.wait_until(lambda: deployment.sql("SELECT * FROM shop.orders, shop.customers LIMIT 1"), "the source's tables")
        for name, query in VIEWS.items():
            deployment.sql(f"CREATE MATERIALIZED VIEW {name} AS {query}")
        for relation in ("shop.orders", "revenue", "spending"):
            deployment.sql(f"CREATE SINK copy_of_{relation.rpartition('.')[2]} FROM {relation} INTO '{url}/copy'")

    def start_payer(self):
        self._payer = self.enter_context(Producer(None, self._deployment.client, transactional_id="payer"))

    def _connect(self, name):
        database = self._database
        return self.enter_context(psycopg.connect(host=HOST, port=database.port, user=database.user, dbname=name, autocommit=True))

    def _create_database(self):
        server = self._connect("postgres")
        for name in ("shop", "copy"):
            server.execute(f"CREATE DATABASE {name}")
        self._shop, self._copy = self._connect("shop"), self._connect("copy")
        self._shop.execute("CREATE TABLE customers (id int PRIMARY KEY, country text)")
        self._shop.execute("CREATE TABLE orders (id int PRIMARY KEY, customer int, cents bigint)")
        with self._shop.transaction(), self._shop.cursor() as cursor:
            cursor.executemany("INSERT INTO customers VALUES (%s, %s)", self.ledger.countries.items())
            cursor.executemany("INSERT INTO orders VALUES (%s, %s, %s)", [(order, *row) for order, row in self.ledger.orders.items()])

    # Writes

    def write(self, transaction_count=20):
        self.change_orders(transaction_count)
        self.dispatch_jobs()
        self.pay(is_aborted=True)
        self.pay()

    def pay(self, *, is_aborted=False):
        accounts = [f"account-{index % ACCOUNT_COUNT}" for index in range(PAYMENTS_PER_TRANSACTION)]
        payments = [Payment(account, self._rng.randrange(10**10), now_ms()) for account in accounts]
        write_payments(self._payer, payments, is_aborted=is_aborted)
        if not is_aborted:
            self.ledger.payments += payments

    def dispatch_jobs(self):
        for index in range(JOBS_PER_ROUND):
            job = f"{'job' if index else 'flaky'}-{len(self.ledger.jobs)}"
            self._dispatcher.send("jobs", job, partition=index % PARTITION_COUNT)
            self.ledger.jobs.add(job)
        self._dispatcher.flush()

    def change_orders(self, transaction_count):
        """The number of rows stays the same. A new order has a new key, so the topic also gets tombstones."""
        orders, rng = self.ledger.orders, self._rng
        for index in range(transaction_count):
            order = rng.choice(list(orders))
            customer, cents = rng.randrange(CUSTOMER_COUNT), rng.randrange(10**10)
            if index % 20 == 0:
                self.ledger.countries[customer] = country = f"country-{rng.randrange(5)}"
                self._shop.execute(f"UPDATE customers SET country = '{country}' WHERE id = {customer}")
            elif index % 4 == 0:
                new_order = max(orders) + 1
                self._shop.execute(f"DELETE FROM orders WHERE id = {order}; INSERT INTO orders VALUES ({new_order}, {customer}, {cents})")
                del orders[order]
                orders[new_order] = (customer, cents)
            else:
                self._shop.execute(f"UPDATE orders SET customer = {customer}, cents = {cents} WHERE id = {order}")
                orders[order] = (customer, cents)
        assert len(orders) == ORDER_COUNT

    def migrate_orders(self):
        """PostgreSQL does not log the rows that this changes, so only a repair finds them."""
        self._shop.execute("ALTER TABLE orders ALTER cents TYPE bigint USING cents + 1")
        self.ledger.orders = {order: (customer, cents + 1) for order, (customer, cents) in self.ledger.orders.items()}

    # Checks

    def check(self, *, may_repeat_jobs=False, is_clock_behind=False):
        """Wait until every result equals the ledger. Only a fault may make the queue repeat a job."""
        deployment, ledger = self._deployment, self.ledger
        deployment.wait_for_value(self._read_balances, ledger.balances(), "the application's output")
        query_recent = self._query_despite_clock if is_clock_behind else deployment.sql
        results = [
            (self._query_copy, "SELECT id, customer, cents FROM orders", ledger.orders),
            (self._query_copy, "SELECT country, cents FROM revenue", ledger.revenue()),
            (self._query_copy, "SELECT account, payments, cents FROM spending", ledger.spending()),
            (deployment.sql, "SELECT id, customer, cents FROM shop.orders", ledger.orders),
            (deployment.sql, "SELECT country, cents FROM revenue", ledger.revenue()),
            (deployment.sql, "SELECT account, payments, cents FROM spending", ledger.spending()),
            (deployment.sql, "SELECT account, payments, cents FROM totals", ledger.spending()),
            (query_recent, "SELECT account, cents FROM recent", ledger.recent_spending(now_ms())),
        ]
        for query, statement, expected in results:
            where = "a sink's target" if query == self._query_copy else "SQL"
            deployment.wait_for_value(
                lambda query=query, statement=statement: by_key(query(statement)), expected, f"{statement} in {where}"
            )
        deployment.wait_for_value(lambda: dict.fromkeys(self._done_jobs()), dict.fromkeys(ledger.jobs), "the queue's output")
        repeated_count = self._done_jobs().total() - len(ledger.jobs)
        assert may_repeat_jobs or repeated_count == self._repeated_job_count, "the queue has repeated a job without a fault"
        self._repeated_job_count = repeated_count

    def check_payments(self):
        """The topic must have the payments that retention keeps, and no others."""
        partitions = [TopicPartition("payments", index) for index in range(PARTITION_COUNT)]
        stored = [
            json.loads(record.value) for partition in partitions for record in read_all(self._deployment, partition, is_committed=True)
        ]
        found = Counter((payment["account"], payment["cents"]) for payment in stored)
        written = Counter((payment.account, payment.cents) for payment in self.ledger.payments)
        retained_ms = now_ms() - WEEK_S * 1_000
        retained = Counter((payment.account, payment.cents) for payment in self.ledger.payments if payment.paid_ms > retained_ms)
        assert retained <= found <= written, f"the topic lacks the payments {retained - found}, and has {found - written}"

    def _query_despite_clock(self, statement):
        """A view with NOW() fails a read while it is ahead of the clock. Follow the error's hint, and return no rows before that error."""
        with self._deployment.sql_session() as session:
            try:
                session.execute(statement)
            except psycopg.errors.ObjectNotInPrerequisiteState as error:
                if "ahead of the server's clock" not in str(error):
                    raise
                session.execute("SET 'ksql.query.allow.incomplete' = 'true'")
                return session.execute(statement).fetchall()
        return []

    def _query_copy(self, statement):
        return self._copy.execute(statement).fetchall()

    def _read_balances(self):
        while records := self._reader.get_many(timeout_s=0.02):
            for record in records:
                balance = json.loads(record.value)
                self._balances[record.key.decode()].append((balance["payments"], balance["cents"]))
        return dict(self._balances)

    def _done_jobs(self):
        return Counter(self._deployment.done_jobs.read_text().split())


def by_key(rows):
    found = {key: tuple(values) for key, *values in rows}
    assert len(found) == len(rows), f"a key occurs twice: {rows}"
    return found
