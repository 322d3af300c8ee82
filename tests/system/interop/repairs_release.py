"""Record a repaired CDC topic, and a view of it with a stored plan and an index (format 6), for `test_repairs_releases.py`.

    python -m tests.system.interop.repairs_release CHECKOUT COMMIT

The connector is stopped after a TRUNCATE, so its offsets hold the state of a finished repair.
"""

import sys
import tempfile
from collections import Counter
from pathlib import Path

import httpx

from tests.support.polling import eventually
from tests.system.interop.processing_release import WAIT_S, Processing, connector_config, items_database

RELEASES = Path(__file__).parent / "releases" / "repairs"
STATEMENTS = (
    "SET 'session.timeout.ms' = '6000'",
    "CREATE TABLE items WITH (KAFKA_TOPIC = 'shop.public.items', FORMAT = 'AVRO', ENVELOPE = 'DEBEZIUM')",
    "CREATE MATERIALIZED VIEW names AS SELECT name, COUNT(*) AS n FROM items GROUP BY name",
    "CREATE INDEX by_count ON names (n)",
)
STORED_NAMES = ("lamp", "lamp", "chair")


class Repairs(Processing):
    def capture(self, server):
        converters = dict.fromkeys(("key.converter", "value.converter"), "io.confluent.connect.avro.AvroConverter")
        self.put_connector("config", connector_config(server) | converters | {"topic.repair": "true", "record.format": "debezium"})

    def table_states(self):
        response = httpx.get(f"{self.connect}/connectors/cdc/tables", timeout=WAIT_S)
        return [(table["state"], table["deletes"]) for table in response.json().get("tables", [])]

    def check_view(self, names):
        """Wait until the view counts exactly these names, by a scan and by its index."""
        counts = Counter(names)
        with self.sql() as sql:
            eventually(lambda: dict(map(tuple, sql.execute("SELECT * FROM names"))), counts, WAIT_S)
            lookup = "SELECT name FROM names WHERE n = 2"
            eventually(lambda: "by index by_count" in str(list(sql.execute(f"EXPLAIN {lookup}"))).lower(), True, WAIT_S)
            assert {name for (name,) in sql.execute(lookup)} == {name for name, count in counts.items() if count == 2}


def replace_items(database, first_id, names):
    database.execute("TRUNCATE items")
    for item_id, name in enumerate(names, first_id):
        database.execute("INSERT INTO items VALUES (%s, %s)", (item_id, name))


def main(checkout, name):
    with tempfile.TemporaryDirectory() as text:
        platform = Repairs(checkout.resolve() / "src", Path(text))
        with platform.up("registry", "connect", "sql"), items_database() as (server, database):
            platform.capture(server)
            eventually(lambda: httpx.get(f"{platform.registry}/subjects/shop.public.items-value/versions").is_success, True, WAIT_S)
            with platform.sql() as sql:
                for statement in STATEMENTS:
                    sql.execute(statement)
            platform.check_view(["desk"])
            replace_items(database, 2, STORED_NAMES)
            platform.check_view(STORED_NAMES)
            eventually(platform.table_states, [("ok", 1)], WAIT_S)
            # It must not connect to this port again, which may belong to another program when the archive is opened.
            platform.put_connector("stop")
            eventually(lambda: httpx.get(f"{platform.connect}/connectors/cdc/status").json()["tasks"], [], WAIT_S)
        platform.archive(RELEASES / f"{name}.tar.xz")


if __name__ == "__main__":
    main(Path(sys.argv[1]), sys.argv[2])
