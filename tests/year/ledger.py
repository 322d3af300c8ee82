"""What was written during a run, and the results that must follow from it. This module is pure, and uses no code of the product."""

from collections import defaultdict
from typing import NamedTuple

ORDER_COUNT = 200
CUSTOMER_COUNT = 20
ACCOUNT_COUNT = 12
# No check happens near the end of this window: the payments of a week are checked when they are 0, 3 or 6 days old.
RECENT_HOURS = 108


class Payment(NamedTuple):
    account: str
    cents: int
    paid_ms: int


class Ledger:
    def __init__(self):
        self.payments = []
        self.jobs = set()
        self.countries = {customer: f"country-{customer % 5}" for customer in range(CUSTOMER_COUNT)}
        # The customer and the cents of each order.
        self.orders = {order: (order % CUSTOMER_COUNT, order) for order in range(ORDER_COUNT)}

    def balances(self):
        """Each account's number of payments and their sum, after each of its payments."""
        histories = defaultdict(list)
        for payment in self.payments:
            history = histories[payment.account]
            count, cents = history[-1] if history else (0, 0)
            history.append((count + 1, cents + payment.cents))
        return dict(histories)

    def spending(self):
        return {account: history[-1] for account, history in self.balances().items()}

    def recent_spending(self, now_ms):
        start_ms = now_ms - RECENT_HOURS * 3_600_000
        return _sums((payment.account, payment.cents) for payment in self.payments if payment.paid_ms > start_ms)

    def revenue(self):
        return _sums((self.countries[customer], cents) for customer, cents in self.orders.values())

    def revenue_by_customer(self):
        return _sums(self.orders.values())


def _sums(pairs):
    sums = defaultdict(int)
    for key, cents in pairs:
        sums[key] += cents
    return {key: (cents,) for key, cents in sums.items()}
