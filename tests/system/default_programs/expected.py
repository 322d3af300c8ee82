"""What a plain loop over the committed orders gives, and how each program's result differs from that.

Each function raises `Wrong` for a result that no further processing can correct, and returns what is still missing.
"""

from collections import Counter
from dataclasses import dataclass, field

from tests.system.default_programs.programs import script_values


class Wrong(AssertionError):
    pass


@dataclass
class Orders:
    """The numbers of the committed orders with their customers, and of those that retention has deleted."""

    customer_by_number: dict[int, str] = field(default_factory=dict)
    deleted: set[int] = field(default_factory=set)

    @property
    def required(self):
        return self.customer_by_number.keys() - self.deleted


def missing_at_least_once(orders, numbers):
    if aborted := set(numbers) - orders.customer_by_number.keys():
        raise Wrong(f"orders that were never committed: {sorted(aborted)}")
    return orders.required - set(numbers)


def missing_exactly_once(orders, numbers):
    if repeated := [number for number, count in Counter(numbers).items() if count > 1]:
        raise Wrong(f"repeated orders: {sorted(repeated)}")
    return missing_at_least_once(orders, numbers)


def missing_from_lists(orders, updates):
    """`updates` are pairs of a customer and its orders so far. Each must extend the previous one of that customer."""
    latest = {}
    for customer, numbers in updates:
        previous = latest.get(customer, [])
        if numbers[: len(previous)] != previous:
            raise Wrong(f"the orders of {customer} changed from {previous} to {numbers}")
        latest[customer] = numbers
    return missing_exactly_once(orders, [number for numbers in latest.values() for number in numbers])


def check_script(exit_codes, values):
    """An attempt that exits with 0 has written all its records. No attempt repeats or reorders one."""
    for attempt, code in enumerate(exit_codes):
        sent = script_values(attempt)
        written = [value for value in values if value.startswith(f"{attempt}-")]
        if code == 0 and written != sent:
            raise Wrong(f"attempt {attempt} exited with 0, but {len(written)} of its {len(sent)} records are written")
        stored = set(written)
        if written != [value for value in sent if value in stored]:
            raise Wrong(f"attempt {attempt} has repeated or reordered records")
