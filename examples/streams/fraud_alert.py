"""Writes an alert when a card is used in two countries within ten minutes. The key of `card-payments` is the card."""

from dataclasses import dataclass

from odradek.streams import Processor, Record, Streams, key_value_store

SUSPICIOUS_MS = 10 * 60 * 1000


@dataclass(frozen=True)
class Payment:
    country: str
    cents: int


@dataclass(frozen=True)
class Alert:
    previous_country: str
    payment: Payment


LAST_COUNTRY = key_value_store("last-country", key=str, value=str, caching=True)


class DetectTravel(Processor[str, Payment, str, Alert]):
    def process(self, record: Record[str, Payment]) -> None:
        store, payment = self.context.store(LAST_COUNTRY), record.value
        previous = store.read(record.key)
        if previous is not None:
            country, timestamp = previous
            if country != payment.country and abs(record.timestamp - timestamp) <= SUSPICIOUS_MS:
                self.context.forward(record.key, Alert(country, payment))
        if previous is None or record.timestamp >= previous[1]:
            store.put(record.key, payment.country)


app = Streams("fraud-alert", settings={"bootstrap.servers": "127.0.0.1:9092"})
payments = app.stream("card-payments", value=Payment).filter(lambda card, payment: card is not None and payment is not None)
payments.process_values(DetectTravel, stores=[LAST_COUNTRY], value=Alert).to("fraud-alerts")

if __name__ == "__main__":
    app.run()
