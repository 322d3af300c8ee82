"""A node keeps the Iceberg table of a topic current, whatever happens to it and to the process that does it."""

from __future__ import annotations

import os
import signal
from functools import partial
from pathlib import Path
from typing import Any

import pytest

pytest.importorskip("pyarrow")
pytest.importorskip("pyiceberg")
pytest.importorskip("sqlalchemy")
pytest.importorskip("duckdb")

from pyiceberg.catalog import load_catalog
from pyiceberg.exceptions import NoSuchTableError

from odradek.base.error_codes import ErrorCode
from odradek.client.blocking import Producer
from odradek.tables.catalog import CATALOG_NAME, catalog_properties
from odradek.testing import Kafka
from tests.broker.authentication.secured_node import jaas
from tests.support.certificates import Authority
from tests.support.cluster_work import ClusterWork
from tests.support.node_in_process import NodeInProcess
from tests.support.polling import wait_until
from tests.support.raw_produce import batch_of, produce

MOMENT_MS = 1_700_000_000_000


def rows(warehouse: Path) -> list[Any]:
    """Partition, offset and number of every record that the table has, as DuckDB sees it."""
    try:
        table = load_catalog(CATALOG_NAME, **catalog_properties(str(warehouse), "", {})).load_table("kafka.orders")
    except NoSuchTableError:
        return []
    found = table.scan().to_duckdb("orders")
    return list(found.execute('select partition, "offset", value.number from orders order by all').fetchall())


def has_rows(warehouse: Path, commits: int, count: int) -> bool:
    """The files are looked at first, because that costs little: each commit writes the table's metadata anew, and so does its making."""
    return len(list(warehouse.rglob("*.metadata.json"))) > commits and len(rows(warehouse)) >= count


def keeper_id() -> int:
    """The table writer of the node in this process."""
    for process in Path("/proc").glob("[0-9]*"):
        try:
            words, status = (process / "cmdline").read_bytes(), (process / "status").read_text()
        except OSError:
            continue
        if b"odradek.iceberg" in words and f"PPid:\t{os.getpid()}\n" in status:
            return int(process.name)
    raise AssertionError("the node has no table writer")


def test_table_has_each_record_once_through_crashes_of_its_keeper(tmp_path: Path) -> None:
    settings = {"odradek.iceberg.warehouse": str(tmp_path), "odradek.iceberg.commit.interval.ms": "100"}
    with NodeInProcess(settings) as node:
        work = ClusterWork("127.0.0.1", node.port)
        work.create_topic("orders", 2)
        work.set_topic("orders", "odradek.iceberg.enable", "true")

        def write(partition: int, *numbers: int) -> None:
            batch = batch_of([b'{"number": %d}' % number for number in numbers], timestamp_ms=MOMENT_MS)
            assert produce(work.client, "orders", partition, batch).error_code == ErrorCode.NONE

        expected = []
        for attempt in range(2):
            write(attempt, attempt, attempt + 10)
            expected += [(attempt, 0, attempt), (attempt, 1, attempt + 10)]
            if attempt:
                # At whatever it is doing now.
                os.kill(keeper_id(), signal.SIGKILL)
            wait_until(partial(has_rows, tmp_path, attempt + 1, len(expected)))
            assert rows(tmp_path) == sorted(expected)
        keeper = keeper_id()
        work.close()
    wait_until(lambda: not Path(f"/proc/{keeper}/cmdline").exists() or not Path(f"/proc/{keeper}/cmdline").read_bytes())


def test_node_updates_and_maintains_a_keyed_table(tmp_path):
    with Kafka({"odradek.iceberg.warehouse": str(tmp_path), "odradek.iceberg.commit.interval.ms": 100}) as kafka:
        kafka.create_topic("orders", settings={"odradek.iceberg.enable": "true", "odradek.iceberg.mode": "keyed"})
        with Producer(kafka.bootstrap) as producer:
            for number in range(22):
                producer.send("orders", b'{"number": %d}' % number, key=str(number % 20)).result()
                wait_until(lambda: any(tmp_path.rglob("version-hint.text")) and (0, number, number) in rows(tmp_path))  # noqa: B023
    assert rows(tmp_path) == [(0, number, number) for number in range(2, 22)]
    assert any('"replace"' in path.read_text() for path in tmp_path.rglob("*.metadata.json"))


def test_keyed_table_keeps_a_column_that_has_the_placeholder_of_its_topic(tmp_path):
    settings = {"enable": "true", "mode": "keyed", "unavailable.value.placeholder": "?"}
    with Kafka({"odradek.iceberg.warehouse": str(tmp_path), "odradek.iceberg.commit.interval.ms": 100}) as kafka:
        topic = kafka.create_topic("orders", settings={f"odradek.iceberg.{name}": text for name, text in settings.items()})
        for offset, value in enumerate((b'{"number": "seven"}', b'{"number": "?"}')):
            topic.send(value, key=b"a")
            wait_until(lambda: any(tmp_path.rglob("version-hint.text")) and rows(tmp_path) == [(0, offset, "seven")])  # noqa: B023


def test_table_is_kept_when_brokers_speak_tls_and_log_in(tmp_path: Path) -> None:
    authority = Authority()
    settings = {
        "listeners": "PLAINTEXT://127.0.0.1:0,SASL_SSL://127.0.0.1:0,CONTROLLER://127.0.0.1:0",
        "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,SASL_SSL:SASL_SSL,CONTROLLER:PLAINTEXT",
        "security.inter.broker.protocol": "SASL_SSL",
        "sasl.enabled.mechanisms": "PLAIN",
        "sasl.mechanism.inter.broker.protocol": "PLAIN",
        "listener.name.sasl_ssl.plain.sasl.jaas.config": jaas("plain.PlainLoginModule", username="node", password="n", user_node="n"),
        "ssl.keystore.location": authority.issue().write(tmp_path / "own.pem"),
        "ssl.truststore.location": authority.write(tmp_path / "trusted.pem"),
        "odradek.iceberg.warehouse": str(tmp_path / "tables"),
        "odradek.iceberg.commit.interval.ms": "100",
    }
    with NodeInProcess(settings) as node:
        work = ClusterWork("127.0.0.1", node.port)
        work.create_topic("orders", 1)
        work.set_topic("orders", "odradek.iceberg.enable", "true")
        assert produce(work.client, "orders", 0, batch_of([b'{"number": 7}'], timestamp_ms=MOMENT_MS)).error_code == ErrorCode.NONE
        wait_until(partial(has_rows, tmp_path / "tables", 1, 1))
        work.close()
    assert rows(tmp_path / "tables") == [(0, 0, 7)]
