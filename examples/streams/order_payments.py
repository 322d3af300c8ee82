"""Matches orders with payments by order ID. An order without a payment within 10 minutes goes to `unpaid-orders`."""

from dataclasses import dataclass

from odradek.streams import Streams, minutes


@dataclass(frozen=True)
class Order:
    item: str
    cents: int


@dataclass(frozen=True)
class Payment:
    cents: int


@dataclass(frozen=True)
class Settlement:
    item: str
    cents_due: int


def settle(order: Order, payment: Payment | None) -> Settlement:
    return Settlement(order.item, order.cents - (payment.cents if payment else 0))


app = Streams("order-payments", settings={"bootstrap.servers": "127.0.0.1:9092"})
orders, payments = app.stream("orders", value=Order), app.stream("payments", value=Payment)
settlements = orders.left_join(payments, settle, within=minutes(10), grace=minutes(1)).split()
settlements.branch(lambda settlement: settlement.cents_due <= 0).to("paid-orders")
settlements.default().to("unpaid-orders")

if __name__ == "__main__":
    app.run()
