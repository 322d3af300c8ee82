"""Reads a followed table with a column of every type through each Python reader, and compares the values with the database's driver."""

import dataclasses
import json
import math
import re
import struct
from contextlib import ExitStack, closing
from datetime import UTC, datetime, time, timedelta
from decimal import Decimal
from functools import partial
from ipaddress import ip_address
from typing import Any, NamedTuple
from uuid import UUID

import pandas as pd
import pydantic
import pytest

import odradek.sql
from odradek.client import blocking
from odradek.serde import AvroSerde, ChangeSerde, RegistryClient, SerdeError
from odradek.streams.serdes.registry import avro
from odradek.streams.serdes.serde import SerdeUse
from tests.connect.column_types.comparison import ROW_COUNT, Comparison, quoted
from tests.connect.copies.statement.services import running
from tests.support.database_server import missing_reason

MISSING = missing_reason("postgresql") or missing_reason("mariadb")
pytestmark = [pytest.mark.timeout(600), pytest.mark.skipif(MISSING is not None, reason=MISSING or "")]

MORE_TYPES = {
    "postgres": {"time(0)": ["10:30"], "timestamp(0)": ["1969-03-01 10:00"], "timestamp(3)[]": ['{"2026-03-01 10:00",NULL}']},
    "mysql": {"datetime": ["2026-03-01 10:00"], "time": ["10:30"], "decimal(65, 2)": ["9" * 60 + ".25"]},
}
# The driver has a class for some of these, and no array support for the others. Odradek returns their text.
TEXT_TYPES = r"inet|cidr|.*range|uuid|timetz|(citext|mood|hstore)\[\]"
EPOCH = datetime(1970, 1, 1)


class Column(NamedTuple):
    """The driver's values and the database's text, in the order of the ids."""

    name: str
    type: str
    values: list
    texts: list


class Table(NamedTuple):
    database: str
    columns: list[Column]
    topic: str
    events: list[bytes]
    registry: RegistryClient
    sql: Any


class EverySample(Comparison):
    """The rows cycle through each type's samples and NULL."""

    def _create(self, database):
        self.types[database] |= MORE_TYPES[database]
        super()._create(database)

    def _insert(self, database, ids):
        for row_id in ids:
            values = [[None, *pool][row_id % (len(pool) + 1)] for pool in self.types[database].values()]
            self.source_rows(database, f"INSERT INTO {database} VALUES ({row_id}, 0, {', '.join(map(quoted, values))})")


@pytest.fixture(scope="module")
def comparison():
    with running(MORE_TYPES) as services, ExitStack() as stack:
        yield EverySample(services, stack, 0, "", list(MORE_TYPES))


def driver_columns(comparison, database):
    with closing(comparison.services.databases[database].connect(f"{database}_db")) as connection:
        cursor = connection.cursor()
        cursor.execute("SET time_zone = '+00:00'" if database == "mysql" else "SET TIME ZONE 'UTC'")
        for index, kind in enumerate(comparison.types[database]):
            name = f"c{index}"
            texts = [text for (text,) in comparison.source_rows(database, f"SELECT {name} FROM {database} ORDER BY id")]
            is_text, is_array = re.match(TEXT_TYPES, kind), kind.endswith("[]")
            selected = f"{name}::text::text[]" if is_text and is_array else name
            cursor.execute(f"SELECT {selected} FROM {database} ORDER BY id")
            values = [value for (value,) in cursor.fetchall()]
            yield Column(name, kind, texts if (is_text and not is_array) or kind == "integer[][]" else values, texts)


@pytest.fixture(scope="module", params=list(MORE_TYPES))
def table(request, comparison):
    database, services = request.param, comparison.services
    topic = {"postgres": "postgres_db.public.postgres", "mysql": "mysql_db.mysql_db.mysql"}[database]
    events = []
    with blocking.Consumer(services.bootstrap, group_id=database, auto_offset_reset="earliest") as consumer:
        consumer.subscribe(topic)
        while len(events) < ROW_COUNT:
            # The client's frames hold each record's bytes, so the serdes' tests check them.
            events += consumer.get_table().column("value").to_pylist()
    registry = RegistryClient(services.url("registry"))
    serde = AvroSerde(registry)
    events.sort(key=lambda data: serde.deserialize(topic, data)["after"]["id"])
    with closing(registry), odradek.sql.connect(services.url("sql"), dialect="standard") as sql:
        yield Table(database, list(driver_columns(comparison, database)), topic, events, registry, sql)


def comparable(kind, value):
    """Give one form to values that mean the same, such as a time and MariaDB's duration since midnight."""
    match value:
        case list() if kind.endswith("[]"):
            return [comparable(kind.removesuffix("[]"), one) for one in value]
        case float():
            return "NaN" if math.isnan(value) else struct.pack("f" if kind in ("real", "float") else "d", value)
        case datetime():
            return value if value.tzinfo else value.replace(tzinfo=UTC)
        case time():
            return datetime.combine(EPOCH, value) - EPOCH
        case str() if kind == "inet6":
            return ip_address(value)
        case str() if kind == "uuid":
            return UUID(value)
        case str() if re.match("numeric|decimal", kind):
            return Decimal(value)
    return value


def differences(column, values):
    """A value must equal the driver's, or be the database's own text."""
    return [
        (column.type, found, expected)
        for found, expected, text in zip(values, column.values, column.texts, strict=True)
        if found != text and comparable(column.type, found) != comparable(column.type, expected)
    ]


def decoded(database, kind, value):
    """Decode the forms that Debezium's documentation gives for each column type."""
    match value:
        case list():
            return [decoded(database, kind.removesuffix("[]"), one) for one in value]
        case {"scale": scale, "value": digits}:
            return Decimal(int.from_bytes(digits, signed=True)).scaleb(-scale)
        case int() | bytes() if kind.startswith("bit("):
            bits, number = int(kind[4:-1]), int.from_bytes(value, "little") if isinstance(value, bytes) else value
            return number.to_bytes((bits + 7) // 8) if database == "mysql" else f"{number:0{bits}b}"
        case int() if kind == "date":
            return EPOCH.date() + timedelta(value)
        case int() if "time" in kind:
            is_timestamp = kind.startswith(("timestamp", "datetime"))
            is_milliseconds = re.search(r"\([03]\)|datetime$", kind) and (is_timestamp or database == "postgres")
            elapsed = timedelta(microseconds=value * (1_000 if is_milliseconds else 1))
            return EPOCH + elapsed if is_timestamp else elapsed
        case str() if kind.startswith("timestamp"):
            return datetime.fromisoformat(value)
        case str() if kind == "interval":
            years, months, days, hours, minutes, seconds = map(float, re.findall(r"[-\d.]+", value))
            return timedelta(365 * years + 30 * months + days, hours=hours, minutes=minutes, seconds=seconds)
        case str() if kind == "hstore":
            quote = partial(json.dumps, ensure_ascii=False)
            # PostgreSQL prints the shortest keys first.
            pairs = sorted(json.loads(value).items(), key=lambda pair: (len(pair[0].encode()), pair[0]))
            return ", ".join(f"{quote(key)}=>{'NULL' if one is None else quote(one)}" for key, one in pairs)
    return value


def test_untyped_serde_returns_debeziums_forms(table):
    serde = AvroSerde(table.registry)
    rows = [serde.deserialize(table.topic, data)["after"] for data in table.events]
    found = [differences(one, [decoded(table.database, one.type, row[one.name]) for row in rows]) for one in table.columns]
    assert list(filter(None, found)) == []


def declared_type(column):
    """The class of the driver's values, unless the reference names another."""
    kind, is_array = column.type.removesuffix("[]"), isinstance(column.values[1], list)
    driver_type = type(column.values[1][0] if is_array else column.values[1])
    others = {"json": str, "jsonb": str, "interval": str, "uuid": UUID, "bit(1)": bool, "bit(10)": int, "bit(16)": int}
    others["bigint unsigned"] = Decimal
    declared = others.get(kind, time if driver_type is timedelta else driver_type)
    return list[declared | None] if is_array else declared


def model(name, fields):
    return pydantic.create_model(name, **{field: (hint, ...) for field, hint in fields})


def typed_reader(table, columns, make_class, is_streams):
    row = make_class("Value", [(one.name, declared_type(one) | None) for one in columns])
    envelope = make_class("Envelope", [("after", row | None)])
    if is_streams:
        return avro(envelope, table.registry).decoder(SerdeUse(table.topic, is_key=False))
    return partial(AvroSerde(table.registry, envelope).deserialize, table.topic)


@pytest.mark.parametrize("is_streams", [False, True], ids=["client", "streams"])
@pytest.mark.parametrize("make_class", [dataclasses.make_dataclass, model], ids=["dataclass", "pydantic"])
def test_typed_serde_returns_the_drivers_values(table, make_class, is_streams):
    durations = [one for one in table.columns if (table.database, one.type) == ("mysql", "time(3)")]
    columns = [one for one in table.columns if one not in durations]
    rows = [event.after for event in map(typed_reader(table, columns, make_class, is_streams), table.events)]
    found = []
    for column in columns:
        values = [getattr(row, column.name) for row in rows]
        if column.type.startswith(("bit(", "hstore", "interval")):
            values = [decoded(table.database, column.type, one) for one in values]
        found += differences(column, values)
    assert found == []

    for column in durations:
        read = typed_reader(table, [column], make_class, is_streams)
        for data, expected in zip(table.events, column.values, strict=True):
            if expected and expected.days:
                with pytest.raises(SerdeError, match="outside the range of a Python time"):
                    read(data)
            else:
                assert comparable(column.type, getattr(read(data).after, column.name)) == expected


def with_json_text(value):
    if isinstance(value, list):
        return list(map(with_json_text, value))
    return json.dumps(value) if isinstance(value, dict) else value


@pytest.mark.parametrize("make_class", [None, dataclasses.make_dataclass, model], ids=["dict", "dataclass", "pydantic"])
def test_change_serde_returns_the_drivers_values(table, make_class):
    fields = [(column.name, Any) for column in table.columns]
    serde = ChangeSerde(table.registry, dict if make_class is None else make_class("Row", fields))
    rows = [serde.deserialize(table.topic, data).row for data in table.events]
    found = []
    for column in table.columns:
        values = [row[column.name] if make_class is None else getattr(row, column.name) for row in rows]
        if column.type.startswith(("bit(", "hstore", "interval")):
            values = [decoded(table.database, column.type, with_json_text(value)) for value in values]
        found += differences(column, values)[:2]
    assert found == []


def pandas_rows(result):
    frame = result.to_pandas()
    return [{name: None if one is pd.NA else one for name, one in row.items()} for row in frame.to_dict("records")]


SQL_READERS = {
    "rows": lambda result: [dict(zip(result.names, row, strict=True)) for row in result],
    "dicts": lambda result: list(result.dicts()),
    "arrow": lambda result: result.to_arrow().to_pylist(),
    "pandas": pandas_rows,
    "polars": lambda result: result.to_polars().to_dicts(),
}


@pytest.mark.parametrize("clause", ["", f"EMIT CHANGES LIMIT {ROW_COUNT}"], ids=["scan", "push"])
@pytest.mark.parametrize("reader", SQL_READERS)
def test_sql_returns_the_drivers_values(table, reader, clause):
    result = table.sql.execute(f"SELECT * FROM {table.database}_db.{table.database} {clause}")
    rows = sorted(SQL_READERS[reader](result), key=lambda row: row["id"])
    found = [differences(one, [row[one.name] for row in rows])[:2] for one in table.columns]
    assert list(filter(None, found)) == []
