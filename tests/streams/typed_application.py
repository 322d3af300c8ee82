"""A program for mypy. Each `type: ignore` marks a bug that mypy must report; strict mode fails if one is unnecessary."""

from dataclasses import dataclass
from typing import assert_type

from odradek.streams import Processor, Record, Stream, Streams, Table, Windowed, key_value_store, serdes, tumbling


@dataclass
class Order:
    user: str
    price: int


app = Streams("typed")
orders = app.stream("orders", value=Order)
assert_type(orders, Stream[str, Order])
assert_type(app.stream("numbers", key=serdes.INTEGER, value=float), Stream[int, float])
assert_type(orders.map_values(lambda order: order.price), Stream[str, int])
assert_type(orders.map(lambda key, order: (order.price, key)), Stream[int, str])
assert_type(orders.map_values(lambda key, order, record: record.timestamp), Stream[str, int])
assert_type(app.stream("lines", value=str).flat_map_values(str.split).group_by(lambda word: word).count(), Table[str, int])
windowed = orders.group_by_key().windowed_by(tumbling(10, grace=0))
assert_type(windowed.aggregate(lambda: 0, lambda order, total: total + order.price), Table[Windowed[str], int])

orders.filter(lambda order: order.cost > 1)  # type: ignore[attr-defined]
orders.map_values(lambda key, order: key + order.price)  # type: ignore[arg-type,misc]
orders.merge(app.stream("lines", value=str))  # type: ignore[arg-type]
windowed.reduce(lambda first, second: first.price)  # type: ignore[arg-type,return-value]

LATEST = key_value_store("latest", key=str, value=int)


class Prices(Processor[str, Order, str, int]):
    def process(self, record: Record[str, Order]) -> None:
        self.context.store(LATEST).put(record.key, record.value)  # type: ignore[arg-type]
        self.context.forward(record.key, record.value.price)


assert_type(orders.process(Prices, stores=[LATEST]), Stream[str, int])
