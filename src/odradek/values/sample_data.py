"""Sample data: people, their orders and clicks, and sensors. All kinds refer to the same people, so they can be joined.

A person or sensor with a given number always has the same attributes. Random choices, such as who orders what, come from `rng`, so the same
seed produces the same records.
"""

from __future__ import annotations

import math
import random
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass
from datetime import UTC, datetime
from itertools import accumulate, count
from typing import Final, final

_FIRST_NAMES: Final = (
    "Ada",
    "Amir",
    "Anna",
    "Chen",
    "Clara",
    "Elif",
    "Femi",
    "Ines",
    "Ivan",
    "Kemal",
    "Lena",
    "Luis",
    "Mei",
    "Omar",
    "Otto",
)
_LAST_NAMES: Final = (
    "Adler",
    "Bauer",
    "Costa",
    "Eriksen",
    "Fischer",
    "Garcia",
    "Horvat",
    "Ito",
    "Kaya",
    "Moreau",
    "Novak",
    "Okafor",
    "Sato",
)
_CITIES: Final = (
    ("Berlin", "DE"),
    ("Lagos", "NG"),
    ("Lisbon", "PT"),
    ("Lyon", "FR"),
    ("Osaka", "JP"),
    ("Oslo", "NO"),
    ("Prague", "CZ"),
    ("Quito", "EC"),
)
_PRODUCTS: Final = (("notebook", 349), ("pencil", 89), ("ink", 1_250), ("lamp", 4_900), ("desk", 23_900), ("chair", 11_900), ("map", 1_990))
_PAGES: Final = ("/", "/search", "/products", "/products/lamp", "/products/desk", "/cart", "/checkout", "/help")
_REFERRERS: Final = (None, None, "search", "newsletter", "friend")
_DEVICES: Final = ("phone", "phone", "laptop", "tablet")
_DAY_MS: Final = 86_400_000


@final
@dataclass(frozen=True, slots=True)
class Sample:
    """The key and value of one record."""

    key: str
    value: Mapping[str, object]


# Builds a sample from a person or sensor number, a random generator and the event time.
_Maker = Callable[[int, random.Random, int], Sample]


def samples(kind: str, rng: random.Random, *, keys: int, skew: float, start_ms: int, step_ms: float) -> Iterator[Sample]:
    """Yield endless samples, `step_ms` apart.

    There are `keys` people or sensors. With `skew` 0 all are equally active. With 1, the first is twice as active as the second, three
    times as active as the third, and so on (Zipf's law). Higher values favour the first keys even more. The kind `people` cycles through
    the keys in order.
    """
    maker = _MAKERS[kind]
    weights = list(accumulate(1 / number**skew for number in range(1, keys + 1)))
    numbers = range(1, keys + 1)
    for index in count():
        number = index % keys + 1 if kind == "people" else rng.choices(numbers, cum_weights=weights)[0]
        yield maker(number, rng, start_ms + int(index * step_ms))


def _person_id(number: int) -> str:
    return f"person-{number}"


def _person(number: int, _: random.Random, at_ms: int) -> Sample:
    own = random.Random(number)
    first, last = own.choice(_FIRST_NAMES), own.choice(_LAST_NAMES)
    city, country = own.choice(_CITIES)
    person: dict[str, object] = {
        "id": _person_id(number),
        "name": f"{first} {last}",
        # A domain that is reserved for examples (RFC 2606).
        "email": f"{first}.{last}.{number}@example.com".lower(),
        "city": city,
        "country": country,
        "born": own.randrange(1940, 2008),
        "updated_at": _text(at_ms),
    }
    return Sample(_person_id(number), person)


def _order(number: int, rng: random.Random, at_ms: int) -> Sample:
    product, cents = rng.choice(_PRODUCTS)
    quantity = min(int(rng.expovariate(0.8)) + 1, 20)
    order: dict[str, object] = {
        "id": f"order-{rng.getrandbits(48):012x}",
        "customer": _person_id(number),
        "product": product,
        "quantity": quantity,
        "amount": quantity * cents / 100,
        "ordered_at": _text(at_ms),
    }
    return Sample(_person_id(number), order)


def _click(number: int, rng: random.Random, at_ms: int) -> Sample:
    click: dict[str, object] = {
        "person": _person_id(number),
        "page": rng.choice(_PAGES),
        "referrer": rng.choice(_REFERRERS),
        "device": rng.choice(_DEVICES),
        "duration_ms": int(rng.lognormvariate(8, 1)),
        "clicked_at": _text(at_ms),
    }
    return Sample(_person_id(number), click)


def _reading(number: int, rng: random.Random, at_ms: int) -> Sample:
    # The temperature peaks in the afternoon, and each sensor has a different baseline.
    day = math.sin(2 * math.pi * (at_ms % _DAY_MS / _DAY_MS - 0.375))
    temperature = 12 + number * 7 % 13 + 6 * day + rng.gauss(0, 0.3)
    sensor_id = f"sensor-{number}"
    reading: dict[str, object] = {
        "sensor": sensor_id,
        "city": _CITIES[number % len(_CITIES)][0],
        "temperature": round(temperature, 1),
        "humidity": round(min(100.0, max(5.0, 75 - temperature + rng.gauss(0, 2)))),
        "measured_at": _text(at_ms),
    }
    return Sample(sensor_id, reading)


def _text(moment_ms: int) -> str:
    return datetime.fromtimestamp(moment_ms / 1_000, UTC).isoformat(timespec="milliseconds").replace("+00:00", "Z")


_MAKERS: Final[Mapping[str, _Maker]] = {"people": _person, "orders": _order, "clicks": _click, "sensors": _reading}
KINDS: Final = tuple(_MAKERS)
