"""The decimals and times of generated pydantic models keep their types in SQL and Parquet. pydantic and pyarrow are the oracles."""

import json
import random
from dataclasses import dataclass
from datetime import UTC, date, datetime, time, timedelta, timezone
from decimal import Decimal
from typing import Annotated, NamedTuple
from zoneinfo import ZoneInfo

import pyarrow as pa
import pydantic
import pytest
from pyarrow import parquet

from odradek.client.blocking import Producer
from odradek.iceberg.registered_values import RegisteredValues
from odradek.schema.parsed_schema import SchemaType
from odradek.serde import Digits, JsonSchemaSerde, Schema
from odradek.serde.json_classes import JsonClass
from odradek.sql import connect
from odradek.streams import Streams
from odradek.tables.layout import Form, Layout
from odradek.testing import Kafka
from tests.sampling import random_seed
from tests.support.sql_server import BROKER_SETTINGS
from tests.values.test_across_tools import raw, registry, run, url  # noqa: F401
from tests.values.test_frames import exported

pytestmark = pytest.mark.usefixtures("registry")

LOCAL_TIMES = [datetime.min, datetime.max, datetime(1969, 12, 31, 23, 59, 59, 999_999), datetime(2026, 3, 29, 2, 30)]
INSTANTS = [
    datetime.min.replace(tzinfo=UTC),
    datetime.max.replace(tzinfo=UTC),
    datetime(2026, 10, 25, 2, 30, fold=1, tzinfo=ZoneInfo("Europe/Berlin")).astimezone(timezone(timedelta(hours=1))),
    datetime(1969, 12, 31, 23, 59, 59, 1, timezone(-timedelta(hours=9, minutes=30))),
    datetime(2026, 1, 1, tzinfo=ZoneInfo("Asia/Kathmandu")),
]
DURATIONS = [timedelta(0), timedelta(microseconds=-1), timedelta(days=365), timedelta(days=-400, microseconds=3), timedelta(days=10**8)]


class Kind(NamedTuple):
    annotation: object
    column: pa.DataType
    values: list


def decimal_kind(rng):
    precision = rng.randint(1, 38)
    scale = rng.randint(0, precision - 1)
    limit = 10**precision - 1
    values = [Decimal(f"{digits}E-{scale}") for digits in (limit, -limit, 1, 0, rng.randint(-limit, limit))]
    return Kind(Annotated[Decimal, pydantic.Field(max_digits=precision, decimal_places=scale)], pa.decimal128(precision, scale), values)


def generated_kind(rng, depth):
    shape = rng.choice(["scalar"] * 5 + ["optional", "list", "model"]) if depth < 3 else "scalar"
    if shape == "model":
        return generated_model(rng, depth + 1)
    if shape == "scalar":
        return rng.choice(
            [
                decimal_kind(rng),
                decimal_kind(rng),
                Kind(Decimal, pa.decimal128(38, 9), list(map(Decimal, ["1E+3", "-1E-9", "0E-9", "120.00", "9" * 29]))),
                Kind(rng.choice([datetime, pydantic.AwareDatetime]), pa.timestamp("us", "UTC"), INSTANTS),
                Kind(pydantic.NaiveDatetime, pa.timestamp("us"), LOCAL_TIMES),
                Kind(date, pa.date32(), [date.min, date.max, date(1969, 12, 31)]),
                Kind(time, pa.time64("us"), [time.min, time.max, time(8, 30)]),
                Kind(timedelta, pa.duration("us"), DURATIONS),
                Kind(str, pa.string(), ["19.90", "2026-01-31"]),
            ]
        )
    inner = generated_kind(rng, depth + 1)
    if shape == "optional":
        return Kind(inner.annotation | None, inner.column, [*inner.values, None])
    return Kind(list[inner.annotation], pa.list_(inner.column), [[], inner.values, inner.values[:1]])


def generated_model(rng, depth=0):
    kinds = {f"field_{index}": generated_kind(rng, depth) for index in range(2 if depth else 12)}
    model = pydantic.create_model(f"Model{rng.getrandbits(32)}", **{name: (kind.annotation, ...) for name, kind in kinds.items()})
    instances = [model(**{name: kind.values[index % len(kind.values)] for name, kind in kinds.items()}) for index in range(7)]
    return Kind(model, pa.struct({name: kind.column for name, kind in kinds.items()}), instances)


@pytest.fixture(scope="module")
def bootstrap():
    with Kafka(BROKER_SETTINGS) as kafka:
        yield kafka.bootstrap


@pytest.fixture
def address(request):
    return request.getfixturevalue("url")


@pytest.fixture(scope="module")
def sql(bootstrap, request):
    settings = {"ksql.schema.registry.url": request.getfixturevalue("url")}
    with connect(bootstrap=bootstrap, settings=settings, dialect="standard") as connection:
        yield connection


@pytest.fixture
def send(bootstrap):
    def send_many(topic, value_type, values):
        with Producer(bootstrap, value=value_type) as producer:
            producer.send_many(topic, values)

    return send_many


@pytest.mark.parametrize("number", range(4))
def test_generated_model_keeps_its_types_through_json_schema(number, sql, send, address):
    seed = random_seed()
    print("seed", seed)
    model, column, instances = generated_model(random.Random(seed))
    topic, serde = f"model_{number}", JsonSchemaSerde(address, model)
    send(topic, serde, instances)
    dumped = [instance.model_dump() for instance in instances]

    assert [serde.deserialize(topic, serde.serialize(topic, instance)) for instance in instances] == instances
    assert exported(topic, "--values schema")["value"].combine_chunks() == pa.array(dumped, column)
    rows = sql.execute(f"SELECT * FROM {topic} ORDER BY rowoffset")
    assert [dict(zip(model.model_fields, row, strict=True)) for row in rows] == dumped


class Line(pydantic.BaseModel):
    net: Decimal = pydantic.Field(max_digits=12, decimal_places=3)


class Order(pydantic.BaseModel):
    amount: Decimal
    tip: Decimal | None = pydantic.Field(None, max_digits=5, decimal_places=2)
    at: datetime
    local: pydantic.NaiveDatetime
    day: date
    lines: list[Line] = []


AT = datetime(2026, 1, 31, 23, 30, 0, 1, timezone(timedelta(hours=-5)))
ORDERS = [
    Order(amount="9.90", at=AT, local=LOCAL_TIMES[2], day=date(2026, 1, 31), lines=[Line(net="0.125")]),
    Order(amount="120.00", tip="1.5", at=AT.astimezone(UTC) - timedelta(hours=1), local=LOCAL_TIMES[3], day=date(1969, 12, 31)),
]
TOTALS = (Decimal("120.00"), Decimal("129.90"), Decimal("1.50"), AT, LOCAL_TIMES[3], date(1969, 12, 31))


@pytest.mark.parametrize("topic", ["plain", "registered"])
def test_queries_views_and_exports_have_the_types_of_a_model(topic, sql, send, address):
    send(topic, Order if topic == "plain" else JsonSchemaSerde(address, Order), ORDERS)
    query = f"SELECT max(amount) AS top, sum(amount) AS total, sum(tip) AS tips, max(at) AS at, max(local) AS l, min(day) AS d FROM {topic}"
    sql.execute(f"CREATE MATERIALIZED VIEW {topic}_totals AS {query}")

    assert list(map(tuple, sql.execute(query))) == [TOTALS]
    assert list(map(tuple, sql.execute(f"SELECT * FROM {topic}_totals"))) == [TOTALS]
    table = exported(topic, "" if topic == "plain" else "--values schema")
    assert table["value"].to_pylist() == [order.model_dump() for order in ORDERS]
    assert table["value_bytes"].null_count == len(ORDERS)


def test_default_dialect_sums_the_decimals_of_a_dataclass_and_of_a_model(send, address, bootstrap):
    @dataclass
    class Refund:
        amount: Annotated[Decimal, Digits(9, 2)]

    send("refunds", JsonSchemaSerde(address, Refund), [Refund(order.amount) for order in ORDERS])
    send("orders", JsonSchemaSerde(address, Order), ORDERS)
    with connect(bootstrap=bootstrap, settings={"ksql.schema.registry.url": address}, dialect="ksqldb") as sql:
        for topic in ("refunds", "orders"):
            assert list(map(tuple, sql.execute(f"SELECT MAX(amount), SUM(amount) FROM {topic}"))) == [TOTALS[:2]]


def test_model_reads_what_sql_inserts(sql, send, address, bootstrap):
    class Shift(Order):
        lines: list[Line] | None = None
        opens: time
        length: timedelta

    shift = Shift(**ORDERS[0].model_dump(), opens=time.max, length=timedelta(days=-400, microseconds=3))
    serde = JsonSchemaSerde(address, Shift)
    send("shifts", serde, [shift])
    sql.execute("CREATE STREAM shifts WITH (KAFKA_TOPIC='shifts', VALUE_FORMAT='JSON_SR')")
    values = """9.90, '2026-02-01 04:30:00.000001Z', '1969-12-31 23:59:59.999999', '2026-01-31', '23:59:59.999999', '-400 days 3 us'"""
    sql.execute(f'INSERT INTO shifts (amount, "at", "local", "day", opens, length) VALUES ({values})')

    with connect(bootstrap=bootstrap, dialect="ksqldb") as plain:
        payloads = [serde.deserialize("shifts", data) for (data,) in plain.execute("SELECT ROWVALUE FROM `shifts`")]
    assert payloads == [shift, shift.model_copy(update={"lines": None})]


def unmarked_schema(model):
    """The schema that earlier releases registered."""
    return Schema(json.dumps(JsonClass(model).schema), SchemaType.JSON)


def test_existing_columns_keep_their_types_and_new_ones_read_older_records(request):
    client = request.getfixturevalue("registry")
    old = JsonSchemaSerde(client, unmarked_schema(Order)).serialize("evolved", ORDERS[0].model_dump(mode="json"))
    new = JsonSchemaSerde(client, Order).serialize("evolved", ORDERS[0])
    values = RegisteredValues(client)

    def rows(*sample):
        layout = values.layout("evolved", [raw(*sample)], keys=Form.AUTO, values=Form.SCHEMA, is_iceberg=True)
        table = values.arranged("evolved", layout, raw(old, new), may_grow=True)
        assert (table["value"].type, table["value_bytes"].null_count) == (layout.value, 2)
        return table["value"].to_pylist()

    first, second = rows(old)
    assert first == second
    assert (first["amount"], first["day"]) == ({"connect_union_field_0": None, "connect_union_field_1": "9.90"}, "2026-01-31")
    assert rows(old, new) == [ORDERS[0].model_dump()] * 2


def test_keys_and_programs_that_cannot_register_keep_their_schema_ids(request):
    client = request.getfixturevalue("registry")
    released = JsonSchemaSerde(client, unmarked_schema(Order))
    plain = ORDERS[0].model_dump(mode="json")

    key = released.serialize("kept", plain, is_key=True)
    assert JsonSchemaSerde(client, Order).serialize("kept", ORDERS[0], is_key=True) == key
    value = released.serialize("kept", plain)
    assert JsonSchemaSerde(client, Order, {"auto.register.schemas": False}).serialize("kept", ORDERS[0]) == value


def test_serde_warns_about_times_that_a_column_would_change(address, caplog):
    class Visit(pydantic.BaseModel):
        at: datetime
        opens: list[time]

    JsonSchemaSerde(address, Visit).serialize("visits", Visit(at=LOCAL_TIMES[3], opens=[time(8, tzinfo=UTC)]))
    assert "without a time zone as UTC" in caplog.text
    assert "drops the time zone of a time" in caplog.text


@pytest.mark.parametrize(
    ("usual", "others"),
    [
        ("2026-01-31T12:00:00Z", ["2026-01-31T12:00:00", "2026-01-31", "2026-01-31T12:00:00.123456789Z", "2026-02-30T12:00:00Z", 7, ""]),
        ("2026-01-31T12:00:00", ["2026-01-31T12:00:00Z", "2026-01-31", "2026-01-31T12", "0000-01-01T00:00:00"]),
        ("2026-01-31", ["2026-01-31T12:00:00", "20260131", "2026-13-01"]),
        ("19.90", ["19.901", "NaN", "1E+36", "1E+999999999", "1_0", ""]),
    ],
)
def test_export_keeps_the_bytes_of_text_that_does_not_fit_its_column(usual, others, tmp_path):
    def records(*items):
        table = raw(*(json.dumps({"item": item}).encode() for item in items))
        headers = [[{"key": "__odradek.decimals", "value": b'{"item":2}'}] if usual == "19.90" else []] * len(items)
        return table.set_column(table.column_names.index("headers"), table.field("headers"), pa.array(headers, table["headers"].type))

    layout = Layout.chosen(keys=Form.AUTO, values=Form.AUTO, sample=[records(usual)]).with_text_types([records(usual)])
    (expected,) = layout.arranged(records(usual))["value"].to_pylist()
    assert not isinstance(expected["item"], str)
    parquet.write_table(layout.arranged(records(usual)).select(["value"]), tmp_path / "resumed.parquet")
    assert parquet.read_schema(tmp_path / "resumed.parquet").field("value").type == layout.value
    for other in others:
        table = layout.arranged(records(usual, other))
        assert table["value"].to_pylist() == [expected, {"item": None}], other
        assert table["value_bytes"].to_pylist() == [None, json.dumps({"item": other}).encode()]


class Lease(pydantic.BaseModel):
    length: timedelta
    code: str = "P2Y"


@pytest.mark.parametrize("writer", ["client", "streams", "release"])
def test_a_year_of_a_timedelta_has_365_days(writer, sql, send, address):
    topic = f"leases_{writer}"
    leases = [Lease(length=timedelta(days=days, seconds=seconds)) for days, seconds in [(365, 0), (400, 1.5), (-800, 3)]]
    if writer == "client":
        send(topic, Lease, leases)
    elif writer == "streams":
        app = Streams("leases")
        app.stream("in", value=Lease).to("out")
        with app.test() as driver:
            for lease in leases:
                driver.send_raw("in", lease.model_dump_json().encode())
            send(topic, bytes, [record.value for record in driver.read_raw("out")])
    else:
        send(topic, JsonSchemaSerde(address, unmarked_schema(Lease)), [lease.model_dump(mode="json") for lease in leases])
        JsonSchemaSerde(address, Lease).prepare(topic)

    rows = sql.execute(f"SELECT extract(epoch FROM length), code FROM {topic} ORDER BY rowoffset")
    assert list(map(tuple, rows)) == [(lease.length.total_seconds(), lease.code) for lease in leases]


def test_declared_struct_reads_the_duration_of_a_model_in_any_case(sql, send, address):
    class Contract(pydantic.BaseModel):
        Terms: pydantic.create_model("Terms", Length=(timedelta, ...))

    send("contracts", JsonSchemaSerde(address, unmarked_schema(Contract)), [{"Terms": {"Length": "P1Y"}}])
    JsonSchemaSerde(address, Contract).prepare("contracts")
    sql.execute("CREATE STREAM contracts (terms STRUCT<length INTERVAL>) WITH (KAFKA_TOPIC='contracts', VALUE_FORMAT='JSON_SR')")
    assert list(map(tuple, sql.execute("SELECT (terms).length FROM contracts"))) == [(timedelta(days=365),)]
