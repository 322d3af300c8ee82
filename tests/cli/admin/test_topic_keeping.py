"""The columns of an Iceberg table whose topic has values with registered schemas."""

from __future__ import annotations

import asyncio
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

pytest.importorskip("pyarrow")
pytest.importorskip("pyiceberg")
pytest.importorskip("sqlalchemy")
pytest.importorskip("fastavro")

from pyiceberg.catalog import load_catalog

from odradek.base.error_codes import ErrorCode
from odradek.base.identifiers import TopicPartition
from odradek.client.admin.admin_client import connected
from odradek.client.connection.broker_connection import ClientIdentity
from odradek.client.connection.core.address import parse_addresses
from odradek.client.consumer.partition_reader import PartitionReader
from odradek.iceberg.registered_values import RegisteredValues
from odradek.iceberg.topic_writer import TopicKeeping
from odradek.serde.avro_serde import AvroSerde
from odradek.serde.registry_client import RegistryClient
from odradek.tables.catalog import CATALOG_NAME, catalog_properties
from odradek.tables.iceberg_table import IcebergTable
from tests.registry.registry_server import RegistryServer
from tests.support.cluster_work import ClusterWork
from tests.support.node_in_process import NodeInProcess
from tests.support.raw_produce import batch_of, produce

TOPIC = "kept-with-schemas"
MOMENT_MS = 1_700_000_000_000


def schema(*fields: str) -> dict[str, object]:
    return {"type": "record", "name": "Order", "fields": [{"name": name, "type": "long", "default": 0} for name in fields]}


def test_fields_of_registered_schemas_become_columns_and_new_ones_are_added(node: NodeInProcess, work: ClusterWork, tmp_path: Path) -> None:
    work.create_topic(TOPIC, 1)
    address = f"127.0.0.1:{node.port}"
    properties = catalog_properties(str(tmp_path), "", {})
    with RegistryServer(address) as server, RegistryClient(server.url) as registry, ThreadPoolExecutor(1) as pool:

        async def keep() -> None:
            async with connected(parse_addresses(address), ClientIdentity("tests", "1"), timeout_s=30) as admin:
                table = IcebergTable(properties, "kafka", TOPIC, "its id")
                reader = PartitionReader(admin.requester, 30)
                keeping = TopicKeeping(TOPIC, admin, reader, table, pool, RegisteredValues(registry))
                keeping.keeps_misfits = True
                await keeping.catch_up([TopicPartition(TOPIC, 0)])

        for fields in (("amount",), ("amount", "tax")):
            value = AvroSerde(registry, schema(*fields)).serialize(TOPIC, dict.fromkeys(fields, 7))
            assert value is not None
            assert produce(work.client, TOPIC, 0, batch_of([value] * 9 + [b"\0none"], timestamp_ms=MOMENT_MS)).error_code == ErrorCode.NONE
            asyncio.run(keep())

    found = load_catalog(CATALOG_NAME, **properties).load_table(f"kafka.{TOPIC}").scan().to_arrow().sort_by("offset")
    misfit = {"value": None, "value_bytes": b"\0none"}
    assert found.select(["value", "value_bytes"]).to_pylist() == [
        *[{"value": {"amount": 7, "tax": None}, "value_bytes": None}] * 9,
        misfit,
        *[{"value": {"amount": 7, "tax": 7}, "value_bytes": None}] * 9,
        misfit,
    ]
