"""The jobs in `odradek.streams`, with default settings."""

from __future__ import annotations

import asyncio
import sys
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from msgspec import Struct

from odradek.streams import Materialized, Streams, hopping, minutes, seconds, tumbling
from odradek.streams.runtime import launcher
from odradek.streams.runtime.instance import Instance


class Order(Struct):
    id: int
    user: str
    item: str
    category: str
    quantity: int
    price: int
    country: str
    status: str
    time: int


class Sale(Struct):
    id: int
    user: str
    category: str
    total: int


class Totals(Struct, frozen=True):
    count: int
    sum: int


class User(Struct, frozen=True):
    name: str
    tier: str


class Enriched(Struct):
    id: int
    price: int
    name: str
    tier: str


def to_sale(order: Order) -> Sale:
    return Sale(order.id, order.user, order.category.upper(), order.quantity * order.price)


def add(order: Order, totals: Totals) -> Totals:
    return Totals(totals.count + 1, totals.sum + order.price)


def enrich(order: Order, user: User) -> Enriched:
    return Enriched(order.id, order.price, user.name, user.tier)


def application(bootstrap: str, job: str, guarantee: str, directory: str, output: str) -> Streams:
    app = Streams(output, {"bootstrap.servers": bootstrap, "processing.guarantee": guarantee, "state.dir": directory})
    orders = app.stream("orders", value=Order)
    if job == "map":
        orders.filter(lambda order: order.status == "paid").map_values(to_sale).to(output)
    elif job in ("window", "regroup"):
        grouped = orders.group_by_key() if job == "window" else orders.group_by(lambda order: order.item)
        grouped.windowed_by(tumbling(minutes(1), grace=0 if job == "window" else minutes(60))).aggregate(
            lambda: Totals(0, 0), add
        ).to_stream().to(output)
    elif job in ("hopping", "uncached"):
        app.settings["commit.interval.ms"] = 5_000
        windows = orders.group_by_key().windowed_by(
            hopping(minutes(1), seconds(12), grace=0), emit="each" if job == "hopping" else "update"
        )
        means = windows.mean("price", Materialized(caching=job == "hopping")).to_stream()
        means.map(lambda window, mean: (window.key, {"start": window.start, "end": window.end, "mean": mean})).to(output)
    else:
        orders.join(app.table("users", value=User), enrich).to(output)
    return app


async def report(instance: Instance, marks: list[int]) -> None:
    for mark in marks:
        while (count := sum(task.records_processed for worker in await instance.status() for task in worker.tasks)) < mark:
            await asyncio.sleep(0.05)
        print(count, flush=True)
    instance.stop()


def main(arguments: list[str]) -> None:
    @asynccontextmanager
    async def reporting(instance: Instance) -> AsyncIterator[None]:
        task = asyncio.create_task(report(instance, list(map(int, arguments[5:]))))
        yield
        task.cancel()

    instance = application(*arguments[:5]).start()
    instance.services.append(reporting)
    launcher.run(instance)


if __name__ == "__main__":
    main(sys.argv[1:])
