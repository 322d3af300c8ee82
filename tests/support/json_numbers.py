"""JSON numbers of the kinds that need different column types."""

from decimal import Decimal

KINDS = {
    "integer": lambda rng: str(rng.randrange(-1_000, 1_000)),
    "id": lambda rng: str(rng.randrange(1 << 53, 1 << 63) | 1),
    "unsigned": lambda rng: str(rng.randrange(1 << 63, 1 << 64)),
    "price": lambda rng: f"{rng.randrange(-9_999, 9_999) / 100:.2f}",
    "double": lambda rng: repr(rng.uniform(1, 1_000)),
    "long": lambda rng: f"{rng.randrange(1, 1_000)}.{rng.randrange(10**17):017}{rng.randrange(1, 10)}",
    "exponent": lambda rng: f"1.{rng.randrange(10**18):018}{rng.randrange(1, 10)}e{rng.randrange(1, 5)}",
}


def numbers(rng, kind, count):
    return [KINDS[kind](rng) for _ in range(count)]


def exact(value):
    """A double stands for the number that it prints as, or for its exact value if that is an integer."""
    return Decimal(value if isinstance(value, float) and value.is_integer() else str(value))
