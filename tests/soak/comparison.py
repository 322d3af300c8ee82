"""Compares each target of the pipeline with its source. librdkafka, Confluent's deserializer and pyiceberg read them.

No target may lack a record. It may keep one that its source has lost only if it has reported a gap since the previous comparison.
"""

import json
import re
import time
from collections import Counter
from contextlib import closing, suppress
from decimal import Decimal

import httpx
from confluent_kafka import Consumer, KafkaError, TopicPartition
from confluent_kafka.schema_registry import SchemaRegistryClient, SchemaRegistryError
from confluent_kafka.schema_registry.avro import AvroDeserializer
from confluent_kafka.serialization import SerializationContext
from pyiceberg.catalog.sql import SqlCatalog
from pyiceberg.exceptions import CommitFailedException, NoSuchTableError

from tests.soak.deployment import CHANGES, ENTRIES, NODES, SERVICES
from tests.support.polling import Deadline

# The logs in which each target reports a gap, and the text of that report.
REPORTS = {
    "CDC": (["connect"], "replication slot (was lost|exists, but the connector has no offset)"),
    "the mirror": (["mirror"], "went back to an earlier offset.*entries"),
    "the Iceberg table": (NODES, "lost records that the table has"),
}
OWNER_REMEDY = re.compile(r"set the table property odradek\.owner=([^;]+);")
RETRY_S = 2


class Differs(Exception):
    """A target is not equal to its source, or not yet."""


def require_equal(what, found, expected):
    if differences := {key: (found.get(key), expected.get(key)) for key in {*found, *expected} if found.get(key) != expected.get(key)}:
        raise Differs(f"{what} has {len(differences)} differences; found and expected: {dict(list(differences.items())[:3])}")


class Comparison:
    def __init__(self, deployment):
        self._deployment = deployment
        self._report_counts = Counter()
        # What each copy had in excess of its source at the previous comparison.
        self._surplus = {"the mirror": Counter(), "the Iceberg table": Counter()}
        self._catalog = None
        self._log_offsets = dict.fromkeys(NODES, 0)
        self.entry_count = 0

    def wait_until_equal(self, streams, *, has_gap):
        """`streams` are the SQL streams that must exist. Without `has_gap`, no report excuses a difference."""
        deadline = Deadline()
        while True:
            self._deployment.check_running()
            if has_gap:
                self._transfer_table()
            reported = {target for target in REPORTS if has_gap and self._report_count(target) > self._report_counts[target]}
            try:
                self._compare(streams, reported)
                break
            except (Differs, httpx.HTTPError, NoSuchTableError, SchemaRegistryError) as difference:
                (self._deployment.directory / "latest-difference.txt").write_text(f"{difference!r}\n")
                if not deadline.is_ahead:
                    raise
                time.sleep(RETRY_S)
        self._report_counts = Counter({target: self._report_count(target) for target in REPORTS})
        self._log_offsets = {name: len(self._deployment.log(name)) for name in NODES}
        return sorted(reported)

    def _transfer_table(self):
        """Follow the remedy that a restored cluster has logged since the previous comparison."""
        new_lines = "".join(self._deployment.log(name)[offset:] for name, offset in self._log_offsets.items())
        remedy = OWNER_REMEDY.search(new_lines)
        if remedy is None:
            return
        table = self.table()
        if table.properties.get("odradek.owner") != remedy[1]:
            with suppress(CommitFailedException):
                table.transaction().set_properties({"odradek.owner": remedy[1]}).commit_transaction()

    def table(self):
        path = self._deployment.directory / "data/tables/catalog.db"
        if not path.exists():
            raise Differs("there is no Iceberg catalog")
        self._catalog = self._catalog or SqlCatalog("odradek", uri=f"sqlite:///{path}")
        return self._catalog.load_table(f"kafka.{ENTRIES}")

    def _compare(self, streams, reported):
        deployment = self._deployment
        for name in SERVICES:
            assert deployment.http.get(f"{deployment.url(name)}/livez").is_success, f"{name} is not live"
            if not (response := deployment.http.get(f"{deployment.url(name)}/readyz")).is_success:
                raise Differs(f"{name} is not ready: {response.text}")
        orders = deployment.database.orders()
        revenue = _totals((shop, amount) for shop, amount, status in orders.values() if status == "paid")
        with SchemaRegistryClient({"url": deployment.url("registry")}) as registry:
            deserializer = AvroDeserializer(registry)

            def decode(record):
                return deserializer(record.value(), SerializationContext(record.topic(), "value"))

            self._compare_changes(orders, decode, is_reported="CDC" in reported)
            entries = self._read(ENTRIES)
            require_equal("the ledger", _totals((one["shop"], one["amount"]) for one in map(decode, entries)), revenue)
        require_equal("the SQL table", self._revenue(), revenue)
        require_equal(
            "the catalog",
            Counter(one["name"] for one in deployment.sql("SHOW STREAMS;")[0]["streams"] if "COPY" in one["name"]),
            Counter(streams),
        )
        copies = self._read(f"east.{ENTRIES}", {"bootstrap.servers": deployment.address("west")})
        rows = self.table().scan(selected_fields=("partition", "offset", "timestamp")).to_arrow().to_pylist()
        pairs = {
            "the mirror": [
                Counter((one.partition(), one.timestamp(), one.key(), one.value()) for one in some) for some in (copies, entries)
            ],
            "the Iceberg table": [
                Counter((row["partition"], row["offset"], round(row["timestamp"].timestamp() * 1_000)) for row in rows),
                Counter((one.partition(), one.offset(), one.timestamp()[1]) for one in entries),
            ],
        }
        if reported and len(self._read(ENTRIES)) != len(entries):
            raise Differs("the ledger is still writing, so a copy's newest records would count as lost ones")
        surplus = {target: found - source if target in reported else self._surplus[target] for target, (found, source) in pairs.items()}
        for target, (found, source) in pairs.items():
            require_equal(target, found, source + surplus[target])
        self._surplus, self.entry_count = surplus, len(entries)

    def _compare_changes(self, orders, decode, *, is_reported):
        latest = {record.key(): record for record in self._read(CHANGES)}
        rows = (decode(record)["after"] for record in latest.values() if record.value() is not None)
        captured = {row["id"]: (row["shop"], row["amount"], row["status"]) for row in rows if row is not None}
        if is_reported and orders.items() <= captured.items():
            # A new snapshot cannot show the rows that were deleted during the gap, so the operator deletes them again.
            for key in captured.keys() - orders.keys():
                self._deployment.database.put(key, *captured[key])
                self._deployment.database.query("DELETE FROM orders WHERE id = %s", [key])
        require_equal("the CDC topic", captured, orders)

    def _revenue(self):
        response = self._deployment.http.post(f"{self._deployment.url('sql')}/query", json={"ksql": "SELECT shop, total FROM revenue;"})
        if not response.is_success:
            raise Differs(f"the pull query failed: {response.text}")
        return _totals(one["row"]["columns"] for one in json.loads(response.text, parse_float=Decimal) if "row" in one)

    def _read(self, topic, cluster=None):
        directory = self._deployment.directory
        cluster = cluster or {
            "bootstrap.servers": self._deployment.bootstrap,
            "security.protocol": "SSL",
            "ssl.ca.location": f"{directory}/ca.pem",
            **dict.fromkeys(("ssl.certificate.location", "ssl.key.location"), f"{directory}/client.pem"),
        }
        settings = {"group.id": "soak", "enable.auto.commit": False, "enable.partition.eof": True, "fetch.wait.max.ms": 50, "log_level": 0}
        records, unfinished = [], {0, 1, 2}
        with closing(Consumer(cluster | settings)) as consumer:
            consumer.assign([TopicPartition(topic, index, 0) for index in unfinished])
            while unfinished:
                record = consumer.poll(15)
                if record is None or (record.error() and record.error().code() != KafkaError._PARTITION_EOF):
                    raise Differs(f"{topic} cannot be read")
                if record.error():
                    unfinished.discard(record.partition())
                else:
                    records.append(record)
        return records

    def _report_count(self, target):
        names, pattern = REPORTS[target]
        return sum(len(re.findall(pattern, self._deployment.log(name))) for name in names)


def _totals(amounts):
    totals = Counter()
    for shop, amount in amounts:
        totals[shop] += amount
    return {shop: total for shop, total in totals.items() if total}
