"""After the steps of docs/erasure.md, no file and no cache has the customer's address, and the other customers are intact."""

import json
import os
import re
import subprocess
import sys
import time
from contextlib import contextmanager
from fnmatch import filter as matching
from pathlib import Path

import pytest
from pyiceberg.catalog import load_catalog

from odradek.client.blocking import Admin, Producer
from odradek.sql import connect
from odradek.sql.engines.adhoc.column_cache import IDLE_S_MAX
from tests.docs.test_documents import text_of
from tests.support.cached_columns import cached_text
from tests.support.file_search import files_with
from tests.support.odradek_node import SOURCE
from tests.support.polling import eventually, wait_until
from tests.support.sql_server import sql_server
from tests.system.interop.processing_release import Processing

PAGE = text_of("docs/erasure.md") + text_of("docs/reference/erasure.md")
# Iceberg's manifests keep the first 16 characters of a column's bounds.
TRACE = "zelda@example"
OTHERS = {f"c{number}": f"user{number}@example.com" for number in range(9)}
EMAILS = {"c42": f"{TRACE}.com"} | OTHERS
PLACES = [
    "data/customers-0/*", "data/CONTACTS-?/*", "data/*-changes-repartition-?/*", "data/*-state-changelog-?/*", "data/*-rows-changelog-?/*",
    "data/mailer-profiles-changelog-0/*", "sql-state/*", "streams-state/*", "remote/*",
    "warehouse/kafka/customers/*.parquet", "warehouse/kafka/orders/*.parquet",
]  # fmt: skip
MAILER = """
import sys
from odradek.streams import Streams

app = Streams("mailer", {"bootstrap.servers": sys.argv[1], "state.dir": "streams-state", "commit.interval.ms": 100})
app.stream("customers", value=dict).to_table("profiles")
app.run()
"""


class Shop(Processing):
    @property
    def settings(self):
        return Processing.settings | {
            "log.initial.task.delay.ms": "0",
            "log.retention.check.interval.ms": "200",
            "log.cleaner.backoff.ms": "200",
            "log.segment.delete.delay.ms": "0",
            "remote.log.storage.system.enable": "true",
            "remote.log.manager.task.interval.ms": "200",
            "odradek.remote.store.url": f"file://{self.folder}/remote",
            "odradek.iceberg.warehouse": f"{self.folder}/warehouse",
            "odradek.iceberg.commit.interval.ms": "1000",
        }

    def create_topics(self):
        create = f"topic create --partitions 1 --set odradek.iceberg.enable=true -b {self.bootstrap}"
        self.run(f"{create} customers --set cleanup.policy=compact --set odradek.iceberg.mode=keyed")
        self.run(f"{create} orders --set remote.storage.enable=true --set local.retention.ms=1")

    def fill(self):
        with Producer(self.bootstrap) as producer:
            for topic in ("customers", "orders"):
                producer.send_many(topic, [json.dumps({"customer": key, "email": one}) for key, one in EMAILS.items()], keys=list(EMAILS))

    @contextmanager
    def applications(self, purge_interval_ms=200):
        with (
            self.started_python("-c", MAILER, self.bootstrap),
            sql_server(self.bootstrap, self.folder / "sql-state", {"repartition.purge.interval.ms": str(purge_interval_ms)}) as server,
            connect(server.url) as sql,
        ):
            self.sql_url = server.url
            self.column_cache = server.engine.services.column_cache
            yield sql

    def follow(self, block):
        """Run a block of the page with this test's addresses, and with shorter delays."""
        script = re.sub(r"(odradek (?!sql).*)", rf"\1 -b {self.bootstrap}", block).replace(
            "odradek sql", f"odradek sql shell --server {self.sql_url}"
        )
        script = "\n".join([*re.findall(r"^[A-Z]+=.*", PAGE, re.MULTILINE), script.replace("=60000", "=100")])
        path = f"{Path(sys.executable).parent}:{os.environ['PATH']}"
        done = subprocess.run(["sh", "-ec", script], env=os.environ | {"PATH": path}, capture_output=True, text=True, timeout=120)
        assert done.returncode == 0, done.stderr

    def traces(self, pattern="*"):
        return matching(files_with(TRACE, self.folder), pattern)

    def mailer_offsets(self):
        with Admin(self.bootstrap) as admin:
            return [one.offset for one in admin.committed_offsets(["mailer"]).single().values()]


def last_email(sql, source):
    ((email,),) = sql.execute(f"SELECT MAX(email) FROM {source}")
    return email


def emails_in(catalog, name):
    rows = catalog.load_table(name).scan().to_arrow()["value"].to_pylist() if catalog.table_exists(name) else []
    return {row["customer"]: row["email"] for row in rows}


@pytest.mark.timeout(600)
def test_no_file_keeps_the_address(tmp_path, monkeypatch):
    *while_running, while_stopped, restore_settings = re.findall(r"^```sh\n(.*?)^```", PAGE, re.MULTILINE | re.DOTALL)
    (purge,) = re.findall(r"^```python\n(.*?)^```", PAGE, re.MULTILINE | re.DOTALL)
    monkeypatch.setattr("odradek.sql.serving.sessions.engine.EXPIRY_INTERVAL_S", 0.1)
    monkeypatch.chdir(tmp_path)
    for name in ("remote", "warehouse"):
        Path(name).mkdir()
    shop, catalog = Shop(SOURCE, tmp_path), load_catalog("odradek", type="sql", uri=f"sqlite:///{tmp_path}/warehouse/catalog.db")
    with shop.up():
        shop.create_topics()
        # A purge could remove the copy in the repartition topic before the last of the other copies is written.
        with shop.applications(purge_interval_ms=3_600_000) as sql:
            sql.execute("CREATE TABLE customers (id STRING PRIMARY KEY, email STRING) WITH (KAFKA_TOPIC='customers', VALUE_FORMAT='JSON')")
            # A row passes through the repartition topic only if its id and its address belong to different partitions.
            sql.execute(
                "CREATE MATERIALIZED VIEW contacts WITH (PARTITIONS = 3) AS SELECT email, MIN(id) AS id FROM customers GROUP BY email"
            )
            sql.execute("REFRESH MATERIALIZED VIEW contacts")
            shop.fill()
            wait_until(shop.traces, "a copy in every place", accept=lambda found: all(matching(found, place) for place in PLACES))
            eventually(lambda: emails_in(catalog, "kafka.orders"), EMAILS)
        with shop.applications() as sql:
            sql.execute("CREATE STREAM updates (email STRING) WITH (KAFKA_TOPIC='customers', VALUE_FORMAT='JSON')")
            assert [last_email(sql, name) for name in ("updates", "orders", "contacts")] == [EMAILS["c42"]] * 3
            assert TRACE in cached_text(shop.column_cache)
            for block in while_running:
                shop.follow(block)
            eventually(shop.mailer_offsets, [len(EMAILS) + 1])
            eventually(lambda: shop.traces("data/*-repartition-*"), [])
            eventually(lambda: [last_email(sql, name) for name in ("updates", "`orders-2`", "contacts")], [OTHERS["c8"]] * 3)
            shop.column_cache.now_s = lambda: time.monotonic() + IDLE_S_MAX
            wait_until(lambda: TRACE not in cached_text(shop.column_cache), "the expiry of the cached columns")
        shop.follow(while_stopped)
        # A scan can miss a file that is being renamed.
        eventually(lambda: shop.traces("data/*") + shop.traces("data/*"), [])
        shop.follow(restore_settings)
        eventually(lambda: emails_in(catalog, "kafka.customers"), OTHERS)
        exec(purge, {})
        eventually(lambda: catalog.load_table("kafka.customers").properties.get("odradek.purge.result"), "ticket-17: done")

        with shop.applications() as sql:
            sql.execute("REFRESH MATERIALIZED VIEW contacts")
            assert dict(sql.execute("SELECT id, email FROM contacts")) == OTHERS
            wait_until(lambda: files_with(OTHERS["c0"], tmp_path / "streams-state"), "the restored state")
        eventually(shop.traces, [])
        eventually(lambda: [emails_in(catalog, f"kafka.{name}") for name in ("customers", "orders-2")], [OTHERS, OTHERS])
        assert [json.loads(value)["customer"] for value in shop.values("orders-2")] == list(OTHERS)
    assert shop.traces() == []
