"""The tutorial's pipeline agrees with its source database, to the cent, after each process was killed and the table changed."""

import random
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from decimal import Decimal

import psycopg
import pytest

from tests.sampling import random_seed
from tests.support.database_server import missing_reason
from tests.support.pipeline import BROKER, CONNECT, DATABASE, POSTGRES, REGISTRY, SQL, STREAMS, Pipeline

REGISTRY_OPTION = f"--registry http://127.0.0.1:{REGISTRY}"
SERVERS = {
    DATABASE: "sh database.sh",
    BROKER: f"odradek up --data data/odradek --port {BROKER}",
    REGISTRY: f"odradek registry --port {REGISTRY}",
    CONNECT: f"odradek connect run --port {CONNECT} --set schema.registry.url=http://127.0.0.1:{REGISTRY}",
    SQL: f"odradek sql serve --port {SQL} --postgres-port {POSTGRES} {REGISTRY_OPTION} --state-dir data/sql",
    STREAMS: f"odradek streams run ledger.py --listen {STREAMS}",
}
SOURCE = f"psql -h 127.0.0.1 -p {DATABASE} -U postgres -At"
TARGET = f"psql -h 127.0.0.1 -p {POSTGRES} -At"
CHANGES = [
    "INSERT INTO orders (shop, amount, status) VALUES (%(shop)s, %(amount)s, 'paid'), (%(shop)s, %(amount)s, 'open')",
    "UPDATE orders SET amount = %(amount)s, status = 'paid' WHERE id = %(id)s",
    "UPDATE orders SET shop = %(shop)s WHERE id = %(id)s",
    "UPDATE orders SET status = 'refunded' WHERE id = %(id)s",
    "UPDATE orders SET id = DEFAULT WHERE id = %(id)s",
    "DELETE FROM orders WHERE id = %(id)s",
]
# Each is applied while that process is down.
COLUMN_CHANGES = {CONNECT: "ADD COLUMN note text", REGISTRY: "ADD COLUMN rank int", STREAMS: "ALTER COLUMN amount TYPE numeric(14, 2)"}

pytestmark = pytest.mark.skipif(missing_reason("postgresql") is not None, reason="PostgreSQL is not installed")


def change_orders(port, rng, stop):
    while not stop.wait(0.1):
        with suppress(psycopg.OperationalError), psycopg.connect(host="127.0.0.1", port=port, user="postgres", autocommit=True) as database:
            while not stop.wait(0.02):
                (last_id,) = database.execute("SELECT max(id) FROM orders").fetchone()
                shop, amount = rng.choice(["berlin", "paris", "łódź"]), Decimal(rng.randrange(10**10)).scaleb(-2)
                # The first four orders stay, and the test's own have negative ids.
                database.execute(rng.choice(CHANGES), {"shop": shop, "amount": amount, "id": rng.randint(5, last_id + 1)})


@pytest.mark.timeout(600)
def test_totals_equal_the_database_after_kills_and_column_changes():
    seed = random_seed()
    print(f"seed {seed}")
    rng, stop = random.Random(seed), threading.Event()
    with Pipeline() as pipeline, ThreadPoolExecutor(1) as pool:
        for port in (DATABASE, BROKER, REGISTRY, CONNECT, SQL):
            pipeline.start(SERVERS[port], port)
        pipeline.run(f"{SOURCE} -f orders.sql")
        pipeline.run("odradek apply platform --yes")
        pipeline.start(SERVERS[STREAMS], STREAMS)
        pipeline.run("odradek consume entries -n 3 -f %o")

        victims = rng.sample(list(SERVERS), len(SERVERS))
        writer = pool.submit(change_orders, pipeline.ports[DATABASE], rng, stop)
        try:
            for number, port in enumerate(victims, 1):
                print("killing", SERVERS[port], flush=True)
                pipeline.kill(port)
                if port in COLUMN_CHANGES:
                    pipeline.run(f"{SOURCE} -c 'ALTER TABLE orders {COLUMN_CHANGES[port]}'")
                pipeline.start(SERVERS[port], port)
                # Records flow again, so the next kill also interrupts work.
                pipeline.run(f"""{SOURCE} -c "INSERT INTO orders VALUES (-{number}, 'probe', 1, 'paid')" """)
                pipeline.expect(f"""{TARGET} -c "SELECT total FROM revenue WHERE shop = 'probe'" """, f"{number}.00\n")
        finally:
            stop.set()
        writer.result()

        totals = pipeline.run(f"""{SOURCE} -c "SELECT shop, sum(amount) FROM orders WHERE status = 'paid' GROUP BY 1 ORDER BY 1" """)
        assert len(totals.splitlines()) == 4
        pipeline.expect(f"{TARGET} -c 'SELECT shop, total FROM revenue ORDER BY shop'", totals)
        pipeline.expect(f"{TARGET} -c 'SELECT shop, total FROM sales ORDER BY shop'", totals)
        pipeline.run(f"odradek topic export entries --to data/entries.parquet {REGISTRY_OPTION} --values schema")
        assert pipeline.run("python report.py") == totals
        assert pipeline.run("odradek consume ledger-dlq -e") == ""
