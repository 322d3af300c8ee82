"""Record materialized views, a Debezium table and a keyed Iceberg table (format 5), for `test_views_releases.py`.

    python -m tests.system.interop.views_release CHECKOUT COMMIT

The views' local state and the table's positions include their log histories.
"""

import json
import os
import sys
import tempfile
from pathlib import Path

from confluent_kafka import Producer

from tests.support.polling import eventually
from tests.system.interop.platform_release import HERE
from tests.system.interop.processing_release import WAIT_S, Processing, sale

RELEASES = Path(__file__).parent / "releases" / "views"
TABLE_SETTINGS = {"odradek.iceberg.warehouse": f"{HERE}/warehouse", "odradek.iceberg.commit.interval.ms": "1000"}
STATEMENTS = (
    "SET 'session.timeout.ms' = '6000'",
    "CREATE TABLE orders (id INT PRIMARY KEY, shop STRING, cents INT) "
    "WITH (KAFKA_TOPIC = 'orders', FORMAT = 'JSON', ENVELOPE = 'DEBEZIUM')",
    "CREATE MATERIALIZED VIEW totals WITH (PARTITIONS = 2) AS "
    "SELECT shop, SUM(cents) AS total, MIN(cents) AS low, COUNT(DISTINCT cents) AS prices FROM orders GROUP BY shop",
    "CREATE MATERIALIZED VIEW largest AS SELECT o.id, t.total FROM orders o JOIN totals t ON o.shop = t.shop ORDER BY o.cents DESC LIMIT 3",
)
# Orders by id. None is a delete.
INSERTS = {number: sale(number) for number in range(12)}
STORED_CHANGES = {1: None, 2: sale(2) | {"cents": 500}}


class Views(Processing):
    """Needs `folder` as the working directory."""

    settings = Processing.settings | TABLE_SETTINGS

    def change(self, orders):
        producer = Producer({"bootstrap.servers": self.bootstrap, "enable.idempotence": True})
        for number, order in orders.items():
            event = {"before": None, "after": order, "source": {"table": "orders"}, "op": "u" if order else "d"}
            producer.produce("orders", json.dumps(event), key=json.dumps({"id": number}))
        assert producer.flush(WAIT_S) == 0

    def check(self, orders):
        """Wait until the views and the Iceberg table have exactly these orders, without warnings."""
        rows = [order for _, order in sorted(orders.items()) if order]
        by_shop = {row["shop"]: [other["cents"] for other in rows if other["shop"] == row["shop"]] for row in rows}
        expected = {
            "totals": [(shop, sum(cents), min(cents), len(set(cents))) for shop, cents in by_shop.items()],
            "largest": [(row["id"], sum(by_shop[row["shop"]])) for row in sorted(rows, key=lambda row: row["cents"])[-3:]],
        }
        with self.sql() as sql:
            sql.execute("REFRESH MATERIALIZED VIEW largest")
            for view, view_rows in expected.items():
                result = sql.execute(f"SELECT * FROM {view}")
                assert sorted(map(tuple, result)) == sorted(view_rows)
                assert not result.warnings
        eventually(self.table_values, rows, WAIT_S)


def main(checkout, name):
    archive_path = RELEASES.resolve() / f"{name}.tar.xz"
    with tempfile.TemporaryDirectory() as text:
        platform = Views(checkout.resolve() / "src", Path(text))
        os.chdir(text)
        Path("warehouse").mkdir()
        with platform.up("sql"):
            keyed = "--set odradek.iceberg.enable=true --set odradek.iceberg.mode=keyed"
            platform.run(f"topic create orders --partitions 2 {keyed} -b {platform.bootstrap}")
            platform.change(INSERTS)
            with platform.sql() as sql:
                for statement in STATEMENTS:
                    sql.execute(statement)
            platform.check(INSERTS)
            platform.change(STORED_CHANGES)
            platform.check(INSERTS | STORED_CHANGES)
        platform.archive(archive_path)


if __name__ == "__main__":
    main(Path(sys.argv[1]), sys.argv[2])
