"""A second version of a program runs over the state of the first. Its results are right, or it does not start."""

import json
import time
import uuid
from dataclasses import dataclass, field, make_dataclass

import msgspec
import pydantic
import pytest

from odradek.streams import Materialized, Streams, aggregations, hopping, hours, minutes, session, tumbling
from odradek.streams.assignment.topology_change import IncompatibleTopology
from odradek.streams.runtime import task_set
from odradek.streams.runtime.state.store_manifests import Findings
from odradek.streams.serdes.json_serde import JsonSerde
from odradek.streams.serdes.model_fields import field_paths
from tests.streams.runtime.harness import in_loop, warnings

NOW_MS = int(time.time()) * 1_000
ROW = '{"name": "anna", "opted_out": true, "cents": 100}'
Customer = make_dataclass("Customer", [("name", str)], frozen=True)
WiderCustomer = make_dataclass("Customer", [("name", str), ("opted_out", bool, False)], frozen=True)


async def deploy(kafka, build, version, settings=None):
    """Process one more record, and return the last result."""
    app = kafka.app(settings)
    build(app, kafka, version).map_values(lambda value: msgspec.json.encode(value).decode()).to(kafka.sink, value=str)
    count = len(await kafka.values(0))
    async with app.start() as instance:
        await instance.wait_until_running()
        await kafka.write([ROW], keys=["anna"], timestamps_ms=[NOW_MS])
        kafka.warnings = await warnings(instance)
        return json.loads((await kafka.values(count + 1))[-1])


async def create_with_customer(kafka):
    await kafka.create(1, f"customers.{kafka.name}")
    await kafka.write([ROW], f"customers.{kafka.name}", keys=["anna"], timestamps_ms=[NOW_MS - 1])


def forget_layouts(kafka):
    """Earlier releases wrote none."""
    for file in kafka.directory.rglob("layout.json"):
        file.unlink()


def grouped(app, kafka):
    return app.stream(kafka.source, value=dict).group_by_key()


def windowed(app, kafka, windows, store="totals"):
    return grouped(app, kafka).windowed_by(windows).sum("cents", store).to_stream().filter(lambda total: total is not None)


def unlogged(app, kafka, grace):
    return windowed(app, kafka, tumbling(hours(1), grace=grace), Materialized("totals", logging=False))


def closing(app, kafka, version):
    grace, emit = version
    orders = app.stream(kafka.source, value=dict)
    orders.group_by_key().windowed_by(tumbling(hours(1), grace=grace), emit=emit).count("totals")
    return orders


def summarized(app, kafka, figures):
    return grouped(app, kafka).summarize("totals", **figures).to_stream()


def aggregated(app, kafka, names):
    kind = make_dataclass("Totals", [(name, int, 0) for name in names])
    totals = grouped(app, kafka).aggregate(kind, lambda order, old: kind(*(getattr(old, name) + 1 for name in names)), "totals")
    return totals.to_stream()


def copied(app, kafka, kind):
    return app.stream(kafka.source, value=kind).to_table("totals").to_stream()


def joined_with(table):
    def build(app, kafka, kind):
        orders, topic = app.stream(kafka.source, value=dict), f"customers.{kafka.name}"
        if table == "global":
            return orders.join(
                app.global_table(topic, "rows", value=kind), lambda order, customer: customer, on=lambda order: order["name"]
            )
        return orders.join(app.table(topic, table, value=kind), lambda order, customer: customer)

    return build


@pytest.mark.parametrize(("windows", "is_released"), [(tumbling, False), (tumbling, True), (session, True)])
@in_loop
async def test_open_window_continues_with_another_grace(kafka, windows, is_released, caplog):
    await kafka.create()
    for count, grace in enumerate([1, 1, 5], 1):
        assert "layout of the store" not in str([getattr(record, "reason", "") for record in caplog.records])
        assert await deploy(kafka, windowed, windows(hours(1), grace=minutes(grace))) == 100 * count
        if is_released:
            forget_layouts(kafka)


@in_loop
async def test_wider_join_finds_the_stored_records(kafka):
    def build(app, kafka, within):
        customers = app.stream(f"customers.{kafka.name}", value=dict)
        return app.stream(kafka.source, value=dict).join(customers, lambda order, customer: customer["name"], within=within, grace=0)

    await create_with_customer(kafka)
    assert [await deploy(kafka, build, minutes(within)) for within in (10, 20)] == ["anna", "anna"]


@pytest.mark.parametrize("table", ["rows", "global", Materialized("rows", in_memory=True), Materialized("rows", history=hours(1))])
@in_loop
async def test_new_field_of_a_table_has_the_value_of_the_topic(kafka, table):
    await create_with_customer(kafka)
    assert await deploy(kafka, joined_with(table), Customer) == {"name": "anna"}
    assert await deploy(kafka, joined_with(table), WiderCustomer) == {"name": "anna", "opted_out": True}


async def deploy_as_released(kafka, build, monkeypatch):
    await create_with_customer(kafka)
    with monkeypatch.context() as patch:
        patch.setattr(JsonSerde, "reads_input_from_store", lambda serde: False)
        patch.setattr(task_set, "update_manifests", lambda *arguments: Findings())
        await deploy(kafka, build, Customer)
    forget_layouts(kafka)


@in_loop
async def test_released_table_continues_and_rejects_a_new_field(kafka, monkeypatch):
    await deploy_as_released(kafka, joined_with("rows"), monkeypatch)
    assert await deploy(kafka, joined_with("rows"), Customer) == {"name": "anna"}
    assert "other fields" not in kafka.warnings
    with pytest.raises(IncompatibleTopology, match="without opted_out"):
        await deploy(kafka, joined_with("rows"), WiderCustomer)


@in_loop
async def test_field_that_is_added_during_the_upgrade_is_reported(kafka, monkeypatch):
    await deploy_as_released(kafka, joined_with("rows"), monkeypatch)
    await deploy(kafka, joined_with("rows"), WiderCustomer)
    assert "the store rows and its class differ in opted_out" in kafka.warnings


@in_loop
async def test_released_global_table_is_loaded_again(kafka, monkeypatch):
    await deploy_as_released(kafka, joined_with("global"), monkeypatch)
    assert await deploy(kafka, joined_with("global"), WiderCustomer) == {"name": "anna", "opted_out": True}


@pytest.mark.parametrize(
    ("build", "first", "second", "reason"),
    [
        (aggregated, "abcd", "abce", r"removed or renamed \(new: e\)"),
        (summarized, {"total": aggregations.sum("cents")}, {"cents": aggregations.sum("cents")}, r"cents=sum\(cents\)"),
        (summarized, {"total": aggregations.sum("cents")}, {"total": aggregations.max("cents")}, r"total=max\(cents\)"),
        (copied, Customer, WiderCustomer, "without opted_out"),
        (windowed, tumbling(hours(1), grace=0), hopping(hours(1), minutes(30), grace=0), "a window every 1800000 ms"),
        (windowed, tumbling(hours(1), grace=0), tumbling(hours(1), grace=hours(48)), "its changelog was created for"),
        (closing, (hours(5), "close"), (0, "close"), "would not emit"),
        (closing, (0, "close"), (0, "update"), "would not emit"),
        (unlogged, 0, minutes(5), "no changelog"),
    ],
)
@in_loop
async def test_edit_that_would_lose_state_is_rejected_until_it_is_undone(kafka, build, first, second, reason):
    await kafka.create()
    await deploy(kafka, build, first)
    with pytest.raises(IncompatibleTopology, match=f"totals .*{reason}.*reset the application"):
        await deploy(kafka, build, second)
    assert await deploy(kafka, build, first) in (200, {"total": 200}, dict.fromkeys("abcd", 2), {"name": "anna"}, json.loads(ROW))


@in_loop
async def test_aggregate_gains_a_field_and_loses_one_after_a_run_that_accepts_it(kafka):
    await kafka.create()
    await deploy(kafka, aggregated, "a")
    assert await deploy(kafka, aggregated, "ba") == {"a": 2, "b": 1}
    await deploy(kafka, aggregated, "b", {"topology.change.check": "warn"})
    assert await deploy(kafka, aggregated, "b") == {"b": 3}


def test_generated_default_of_a_row_is_the_same_in_each_lookup():
    @dataclass
    class Row:
        id: uuid.UUID = field(default_factory=uuid.uuid4)

    app, seen = Streams("app"), []
    app.stream("orders", value=str).join(app.table("rows", value=Row), lambda order, row: seen.append(row.id) or order)
    with app.test() as test:
        test.send_raw("rows", b"{}", key=b"anna")
        test.send("orders", "tea", key="anna")
        test.send("orders", "cake", key="anna")
    assert seen[0] == seen[1]


def test_fields_are_listed_by_their_stored_names():
    class Address(pydantic.BaseModel):
        city: str = pydantic.Field(alias="town")

    class Person(msgspec.Struct, rename="camel"):
        former_addresses: list[Address] | None

    assert field_paths(dict[str, Person]) == ["formerAddresses", "formerAddresses.town"]
