"""`ChangeSerde` on a followed PostgreSQL database. The services are those of the test fixtures, so their addresses are tested too."""

import sys
from dataclasses import dataclass
from datetime import UTC, date, datetime, timedelta
from decimal import Decimal
from subprocess import PIPE, Popen, run

import httpx
import psycopg
import pydantic
import pytest

import odradek.sql
from odradek.serde import AvroSerde, Change, ChangeSerde, SerdeError
from odradek.testing import Kafka
from odradek.worker import Retry, Worker
from tests.connect.differential.servers import Postgres
from tests.docs.guide_text import fenced_blocks, guide
from tests.support.database_server import missing_reason

pytestmark = [pytest.mark.timeout(600), pytest.mark.skipif(missing_reason("postgresql") is not None, reason="PostgreSQL is not installed")]

TABLES = """
    CREATE TABLE orders (id int PRIMARY KEY, amount numeric(9, 2) NOT NULL);
    INSERT INTO orders VALUES (1, 20);
    CREATE TABLE days (day date PRIMARY KEY, total numeric NOT NULL, closed timestamp(3));
    INSERT INTO days VALUES ('2026-03-01', 1.50, '2026-03-01 18:00');
    CREATE TABLE odd (
        id int PRIMARY KEY, "unit price" numeric(9, 2), expires date, größe int DEFAULT 180, q_u2026 int DEFAULT 4);
    ALTER TABLE odd REPLICA IDENTITY FULL;
    INSERT INTO odd VALUES (1, 5, NULL)"""


@dataclass
class Day:
    total: Decimal
    closed: datetime | None


class Identified(pydantic.BaseModel):
    id: int


Escaped = pydantic.create_model(
    "Escaped", price=(int, pydantic.Field(0, alias="unit price")), **dict.fromkeys(("größe", "q_u2026"), (int, 0))
)


@pytest.fixture(scope="module")
def database():
    with Postgres() as server:
        url = f"postgresql://{server.user}@127.0.0.1:{server.port}/postgres"
        with psycopg.connect(url, autocommit=True) as connection:
            connection.execute(TABLES)
            yield url, connection


@pytest.fixture(scope="module")
def kafka(database):
    with Kafka() as kafka, odradek.sql.connect(kafka.sql_url, dialect="standard") as sql:
        sql.execute(f"CREATE SOURCE shop FROM '{database[0]}'")
        for table in ("orders", "days", "odd"):
            assert list(sql.execute(f"SELECT count(*) FROM shop.{table}")) == [(1,)]
        yield kafka


def events_after(kafka, database, table, statements, count):
    database[1].execute(statements)
    return kafka.topic(f"shop.public.{table}").records(at_least=count, timeout_s=120)


def read(serde, record):
    return serde.deserialize("shop", record.value, headers=record.all_headers)


def test_guides_example_prints_an_update(kafka, database):
    (example,) = [block for block in fenced_blocks(guide("serializers.md"), "python") if "ChangeSerde" in block]
    program = example.replace("127.0.0.1:9092", kafka.bootstrap).replace("http://127.0.0.1:8081", kafka.registry_url)
    database[1].execute("UPDATE orders SET amount = 25")
    with Popen([sys.executable, "-u", "-c", program], stdout=PIPE, text=True) as process:
        try:
            lines = [process.stdout.readline().strip() for _ in range(2)]
        finally:
            process.kill()
    assert lines[0] == "snapshot {'id': 1} Order(id=1, amount=Decimal('20.00'))"
    assert f"An update prints `{lines[1]}`" in guide("serializers.md")


def test_each_operation_has_its_key_and_no_partial_former_row(kafka, database):
    statements = "UPDATE days SET total = 2.250; UPDATE days SET day = '2026-03-02', closed = NULL"
    records = events_after(kafka, database, "days", statements, 5)
    serde = ChangeSerde(kafka.registry_url, Day)
    changes = [read(serde, record) for record in records]
    days = [serde.deserialize("shop", record.key, is_key=True)["day"] for record in records]
    closed = datetime(2026, 3, 1, 18)
    found = sorted(zip(days, changes, strict=True), key=lambda pair: pair[0])
    assert [(day, change.operation, change.row, change.before, change.is_tombstone) for day, change in found] == [
        (date(2026, 3, 1), "snapshot", Day(Decimal("1.50"), closed), None, False),
        (date(2026, 3, 1), "update", Day(Decimal("2.250"), closed), None, False),
        (date(2026, 3, 1), "delete", None, None, False),
        (date(2026, 3, 1), "delete", None, None, True),
        (date(2026, 3, 2), "insert", Day(Decimal("2.250"), None), None, False),
    ]
    assert abs(found[1][1].time - datetime.now(UTC)) < timedelta(hours=1)

    update = next(record for record, change in zip(records, changes, strict=True) if change.operation == "update")
    with pytest.raises(SerdeError, match="lacks its former row; set REPLICA IDENTITY FULL"):
        read(ChangeSerde(kafka.registry_url, Day, replica_identity_full=True), update)
    with pytest.raises(SerdeError, match=r"Identified\.id has no column; the columns are day, total, closed"):
        read(ChangeSerde(kafka.registry_url, Identified), update)


def test_odd_value_fails_only_the_models_that_use_its_column(kafka, database):
    statements = """UPDATE odd SET "unit price" = 'NaN'; UPDATE odd SET "unit price" = 6; UPDATE odd SET expires = 'infinity'"""
    records = events_after(kafka, database, "odd", statements, 4)
    _, to_nan, from_nan, infinite = records[:4]
    all_columns = ChangeSerde(kafka.registry_url, replica_identity_full=True)
    for record in (to_nan, from_nan):
        with pytest.raises(SerdeError, match=r"lacks the value of unit.*price"):
            read(all_columns, record)
    with pytest.raises(SerdeError, match="the value of expires is outside the range"):
        read(all_columns, infinite)

    assert read(all_columns, records[0]).row["unit price"] == 5
    assert read(ChangeSerde(kafka.registry_url, Escaped), records[0]).row.model_dump() == {"price": 5, "größe": 180, "q_u2026": 4}

    only_id = ChangeSerde(kafka.registry_url, Identified, replica_identity_full=True)
    changes = [read(only_id, record) for record in records[1:4]]
    assert [(change.before.id, change.row.id) for change in changes] == [(1, 1)] * 3


def test_dead_letter_is_not_retried_into_the_tables_topic(kafka):
    def fail(record):
        raise KeyError(record.value.operation)

    serde = ChangeSerde(kafka.registry_url)
    worker = Worker(fail, "shop.public.orders", group_id="audit", value_deserializer=serde, retry=Retry(final=KeyError))
    worker.run_until_caught_up(kafka.bootstrap)
    words = ["dlq", "retry", "audit.dlq", "--error", "KeyError", "--yes", "--allow-compacted", "--allow-other-groups"]
    done = run([sys.executable, "-m", "odradek", *words, "-b", kafka.bootstrap], capture_output=True, text=True, check=False)
    assert done.returncode == 1
    assert "a retry would overwrite rows of the followed table public.orders" in done.stderr


def test_record_that_is_not_a_change_event_is_rejected(kafka):
    data = AvroSerde(kafka.registry_url, Identified).serialize("plain", Identified(id=1))
    serde = ChangeSerde(kafka.registry_url)
    with pytest.raises(SerdeError, match="not the schema of change events; read this topic with AvroSerde"):
        serde.deserialize("plain", data)
    assert serde.deserialize("plain", None) == Change("delete", is_tombstone=True)


def test_fixture_has_the_address_of_every_service(kafka):
    with psycopg.connect(kafka.postgres_url) as connection:
        assert connection.execute("SELECT count(*) FROM shop.orders").fetchall() == [(1,)]
    assert "shop.public.orders-value" in httpx.get(f"{kafka.registry_url}/subjects", timeout=60).json()
    assert len(httpx.get(f"{kafka.connect_url}/connectors", timeout=60).json()) == 1
    assert "shop.public.orders" in httpx.get(f"{kafka.rest_url}/topics", timeout=60).json()
    assert "Odradek" in httpx.get(kafka.console_url, timeout=60, follow_redirects=True).raise_for_status().text
