"""Turns the changes of the orders table into ledger entries, whose sum is the revenue of the paid orders."""

from dataclasses import dataclass
from decimal import Decimal
from typing import Annotated

from odradek.serde import AvroSerde, Digits
from odradek.streams import Processor, Streams, key_value_store

REGISTRY = "http://127.0.0.1:8081"


@dataclass(frozen=True)
class Entry:
    shop: str
    amount: Annotated[Decimal, Digits(18, 2)]


BOOKED = key_value_store("booked", key=bytes, value=Entry)


class Book(Processor):
    """Reverses what was booked for an order, and books its new state. A change that CDC repeats cannot count twice."""

    def process(self, record):
        booked = self.context.store(BOOKED)
        order = record.value["after"] if record.value else None
        old = booked.get(record.key)
        new = Entry(order["shop"], order["amount"]) if order and order["status"] == "paid" else None
        if old == new:
            return
        if old:
            self.context.forward(old.shop, Entry(old.shop, -old.amount))
        if new:
            self.context.forward(new.shop, new)
        booked.put(record.key, new)


app = Streams(
    "ledger",
    settings={
        "bootstrap.servers": "127.0.0.1:9092",
        "state.dir": "data/streams",
        "deserialization.exception.handler": "continue",
        "errors.dead.letter.queue.topic.name": "ledger-dlq",
    },
)
changes = app.stream("shop.public.orders", key=bytes, value=AvroSerde(REGISTRY))
changes.process(Book, stores=[BOOKED]).to("entries", value=AvroSerde(REGISTRY, Entry))
