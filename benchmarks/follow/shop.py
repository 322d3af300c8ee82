"""The followed database: pgbench's tables, and wide payments with random keys. In a query, `{source}` stands before each table."""

import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any, Final

import psycopg

from tests.support.database_server import DatabaseServer

ACCOUNTS_PER_BRANCH: Final = 100_000
TABLES: Final = ("pgbench_accounts", "pgbench_branches", "pgbench_history", "pgbench_tellers", "payments")
PAYMENTS: Final = """
    CREATE TABLE payments (
        id uuid PRIMARY KEY, aid int NOT NULL, method text NOT NULL, merchant varchar(40) NOT NULL, amount numeric(12, 2) NOT NULL,
        fee numeric(8, 2), attempts smallint, is_refunded boolean, made timestamptz NOT NULL, settled date, device jsonb, reference text)"""
PAYMENT_ROWS: Final = """
    INSERT INTO payments
    SELECT gen_random_uuid(), 1 + mod(n * 7919, %(accounts)s), 'method ' || mod(n, 6), 'merchant ' || mod(n, 50), mod(n, 80021) * 0.01,
        nullif(mod(n, 300), 0) * 0.01, mod(n, 4), mod(n, 17) = 0, to_timestamp(1.75e9 + n * 0.731), date '2026-01-01' + mod(n, 365)::int,
        jsonb_build_object('fingerprint', md5(n::text), 'screen', ARRAY[390, 844], 'language', 'fr'), 'Facture n° ' || md5(n || 'r')
    FROM generate_series(1, %(payments)s::bigint) n"""
REPORTS: Final = (
    "SELECT bid, count(*), sum(abalance) FROM {source}pgbench_accounts GROUP BY bid",
    "SELECT method, count(fee), sum(amount), max(made), sum(length(reference)) FROM {source}payments GROUP BY method",
)
VIEWS: Final = {
    "spending": """
        SELECT a.bid, p.method, count(*) AS payments, sum(p.amount) AS amount, sum(a.abalance) AS balance
        FROM {source}payments p JOIN {source}pgbench_accounts a ON a.aid = p.aid GROUP BY a.bid, p.method""",
    "balances": "SELECT bid, count(*) AS accounts, sum(abalance) AS balance FROM {source}pgbench_accounts GROUP BY bid",
}


class Shop:
    def __init__(self, server: DatabaseServer) -> None:
        self.process_id = server.process_id
        self.url = f"postgresql://{server.user}@127.0.0.1:{server.port}/postgres"
        self.connection = psycopg.connect(self.url, autocommit=True)

    def fill(self, branches: int, payments: int) -> None:
        self.pgbench("--initialize", "--init-steps=dtGp", f"--scale={branches}")
        self.connection.execute("ALTER TABLE pgbench_history REPLICA IDENTITY FULL")
        self.connection.execute(PAYMENT_ROWS, {"accounts": branches * ACCOUNTS_PER_BRANCH, "payments": payments})
        self.connection.execute("VACUUM ANALYZE")

    def pgbench(self, *options: str) -> None:
        subprocess.run(["pgbench", *options, self.url], check=True, capture_output=True)

    @contextmanager
    def writing(self, rate: int) -> Iterator[None]:
        """Run pgbench's default transaction `rate` times a second."""
        command = ["pgbench", "--no-vacuum", "--protocol=prepared", f"--rate={rate}", "--time=86400", self.url]
        with subprocess.Popen(command, stdout=subprocess.DEVNULL) as load:
            try:
                yield
                assert load.poll() is None, "a transaction of pgbench failed"
            finally:
                load.terminate()

    def rows(self, query: str) -> list[tuple[Any, ...]]:
        return sorted(self.connection.execute(query.format(source="")).fetchall())

    def value(self, query: str) -> Any:
        return self.rows(query)[0][0]


@contextmanager
def empty_shop() -> Iterator[Shop]:
    with DatabaseServer("postgresql") as server:
        shop = Shop(server)
        with shop.connection:
            shop.pgbench("--initialize", "--init-steps=dtp")
            shop.connection.execute(PAYMENTS)
            yield shop
