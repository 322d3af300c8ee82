"""The demo's shop: its topics, applications and queries.

orders (Avro) -> materialized view   -> product_revenue
              -> Streams application -> customer-spend
                                     -> payments  -> Consumer.process -> payments.dead
                                     -> shipments -> share group -> dlq.shipments
dlq.shipments -> file connector      -> oversized.txt
shop.db       -> JDBC connector      -> products -> materialized view with product_revenue -> shelf_revenue
"""

from __future__ import annotations

import asyncio
import json
import random
import time
from collections.abc import Iterator
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from itertools import islice
from pathlib import Path
from typing import Any, Final, final

import httpx

import odradek.sql
from odradek.base.path_checks import path_exists
from odradek.cli.demo import product_database
from odradek.cli.demo.billing import DEAD_LETTERS, PAYMENTS, Billing
from odradek.cli.demo.servers import Addresses
from odradek.cli.problems import CommandFailed
from odradek.client import AcknowledgeType, Admin, NewTopic, Producer, ShareConsumer
from odradek.client.admin.core.config_calls import Resource
from odradek.client.producer.failures import log_failure
from odradek.config.resource_type import ResourceType
from odradek.config.topic.dead_letter_retention import KEEPING_SETTINGS
from odradek.serde.avro_serde import AvroSerde
from odradek.streams import Streams
from odradek.supervisor.server_kinds import CONNECT, REGISTRY, SQL
from odradek.values.sample_data import samples

SHARE_GROUP: Final = "packers"
DLQ: Final = "dlq.shipments"
# The packers reject larger shipments, which sends them to the DLQ.
PARCEL_ITEMS_MAX: Final = 4
# These orders are written immediately, as if over the past seconds, so that every page has data from the start.
FIRST_ORDERS: Final = 200
CUSTOMERS: Final = 50
REQUEST_TIMEOUT_S: Final = 60.0
POLL_S: Final = 0.3

QUERY: Final = "SELECT * FROM product_revenue ORDER BY dollars DESC"
SHELF_QUERY: Final = "SELECT * FROM shelf_revenue"
STATEMENTS: Final = """
CREATE STREAM orders WITH (KAFKA_TOPIC = 'orders', VALUE_FORMAT = 'AVRO');
CREATE MATERIALIZED VIEW product_revenue WITH (KAFKA_TOPIC = 'product_revenue') AS
  SELECT product, count(*) AS orders, round(sum(cents) / 100.0, 2) AS dollars FROM orders GROUP BY product;
CREATE TABLE products (name text PRIMARY KEY, shelf text) WITH (KAFKA_TOPIC = 'products', KEY_FORMAT = 'KAFKA', VALUE_FORMAT = 'JSON');
CREATE MATERIALIZED VIEW shelf_revenue WITH (KAFKA_TOPIC = 'shelf_revenue') AS
  SELECT shelf, sum(dollars) AS dollars FROM product_revenue JOIN products ON name = product GROUP BY shelf;
"""


@dataclass(frozen=True)
class Order:
    id: str
    customer: str
    product: str
    quantity: int
    cents: int
    ordered_at: datetime


@final
class Shop:
    """`prepare` runs first. The methods that start with `run_` then run concurrently until they are cancelled."""

    def __init__(self, addresses: Addresses, directory: Path) -> None:
        self.oversized_file = directory / "oversized.txt"
        self.database_file = directory / "shop.db"
        self.billing = Billing(addresses.bootstrap)
        self._addresses = addresses
        self._directory = directory
        self._serde = AvroSerde(addresses.url(REGISTRY), Order)
        self._has_schema = asyncio.Event()

    async def prepare(self) -> None:
        """Create the topics, the share group's configuration, the database and the connectors."""
        topics = {
            "orders": NewTopic(partition_count=3),
            "shipments": NewTopic(partition_count=3),
            PAYMENTS: NewTopic(partition_count=3),
            DEAD_LETTERS: NewTopic(partition_count=1, settings=KEEPING_SETTINGS),
            "customer-spend": NewTopic(partition_count=3, settings={"cleanup.policy": "compact"}),
            product_database.TOPIC: NewTopic(partition_count=1, settings={"cleanup.policy": "compact"}),
            DLQ: NewTopic(partition_count=1, settings={"errors.deadletterqueue.group.enable": "true", **KEEPING_SETTINGS}),
        }
        group = {
            "errors.deadletterqueue.topic.name": DLQ,
            "errors.deadletterqueue.copy.record.enable": "true",
        }
        async with Admin(self._addresses.bootstrap) as admin:
            (await admin.create_topics(topics)).all()
            (await admin.settings.alter({Resource(ResourceType.GROUP, SHARE_GROUP): group})).all()
        report = {
            "connector.class": "FileStreamSink",
            "topics": DLQ,
            "file": str(self.oversized_file),
            "value.converter": "org.apache.kafka.connect.storage.StringConverter",
        }
        product_database.create_database(self.database_file, {dict(each.value)["product"] for each in islice(_samples(), FIRST_ORDERS)})
        connectors = {"oversized-report": report, "product-database": product_database.connector_settings(self.database_file)}
        async with httpx.AsyncClient(timeout=REQUEST_TIMEOUT_S, trust_env=False) as http:
            for name, settings in connectors.items():
                response = await http.put(f"{self._addresses.url(CONNECT)}/connectors/{name}/config", json=settings)
                if response.is_error:
                    raise CommandFailed(f"the demo's connector {name} was not created", why=response.text)

    async def run_orders(self, rate: int) -> None:
        """Produce `rate` orders per second. The first one registers the schema."""
        made = _samples()
        async with Producer(self._addresses.bootstrap, value_serializer=self._serde, on_failure=log_failure) as producer:
            count = FIRST_ORDERS
            while True:
                now = datetime.now(UTC)
                for later_orders in reversed(range(count)):
                    order = _order_of(dict(next(made).value), now - timedelta(seconds=later_orders / rate))
                    producer.send("orders", order, key=order.customer)
                await producer.flush()
                self._has_schema.set()
                count = rate
                await asyncio.sleep(1)

    async def run_streams(self) -> None:
        """Sum each customer's spending, and create a payment and a shipment for each order, exactly once."""
        settings = {
            "bootstrap.servers": self._addresses.bootstrap,
            "commit.interval.ms": "1000",
            "query.listener": str(self._addresses.streams_port),
            "state.dir": str(self._directory / "streams"),
        }
        app = Streams("shop", settings=settings)
        orders = app.stream("orders", value=self._serde)
        spend = orders.group_by_key().aggregate(lambda: 0, lambda order, total: total + order.cents, "spend")
        spend.to_stream().map_values(lambda cents: {"cents": cents}).to("customer-spend")
        orders.map_values(lambda order: {"order": order.id, "product": order.product, "items": order.quantity}).to("shipments")
        orders.map_values(lambda order: {"order": order.id, "cents": order.cents}).to(PAYMENTS)
        async with app.start() as instance:
            await instance.wait()

    async def run_packers(self) -> None:
        """Consume the shipments as a work queue."""
        async with ShareConsumer(self._addresses.bootstrap, {"group.id": SHARE_GROUP}) as consumer:

            async def pack(record: Any) -> None:
                if json.loads(record.value)["items"] > PARCEL_ITEMS_MAX:
                    consumer.acknowledge(record, AcknowledgeType.REJECT)

            await consumer.subscribe("shipments")
            await consumer.process(pack, concurrency=50)

    async def wait_for_results(self) -> None:
        """Create the views, and return when records have reached the end of every branch."""
        await self._has_schema.wait()
        await asyncio.to_thread(self._execute, STATEMENTS)
        await self.billing.wait_for_dead_letter()
        while not (path_exists(self.oversized_file) and self.oversized_file.stat().st_size):
            await asyncio.sleep(POLL_S)
        while not await asyncio.to_thread(self._execute, SHELF_QUERY):
            await asyncio.sleep(POLL_S)

    def _execute(self, statements: str) -> bool:
        """Return whether the last statement has a row."""
        with odradek.sql.connect(self._addresses.url(SQL)) as sql:
            return bool(sql.execute(statements).fetchall())


def _samples() -> Iterator[Any]:
    return samples("orders", random.Random(7), keys=CUSTOMERS, skew=1, start_ms=int(time.time() * 1_000), step_ms=0)


def _order_of(sample: dict[str, Any], ordered_at: datetime) -> Order:
    return Order(sample["id"], sample["customer"], sample["product"], sample["quantity"], round(sample["amount"] * 100), ordered_at)
