"""Generates sample data, with the configuration of `io.confluent.kafka.connect.datagen.DatagenConnector`.

Each record is seeded by its index, so a restarted task continues the same sequence. After `iterations` records the task stays idle, whereas
the original connector fails deliberately.
"""

from __future__ import annotations

import asyncio
import random
import re
import time
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from decimal import Decimal
from pathlib import Path
from typing import Any, Final, final

from odradek.base.errors import SettingError
from odradek.base.utf8 import NotUtf8, read_utf8
from odradek.config.value_text import SettingType
from odradek.connect.connectors.random_avro import Generate, generator_of
from odradek.connect.converters.avro_schemas import file_reader
from odradek.connect.data.errors import DataError
from odradek.connect.data.record import ConnectRecord
from odradek.connect.data.schema import Schema
from odradek.connect.plugin.connector import SourceConnector
from odradek.connect.plugin.settings import setting
from odradek.schema.avro.json_text import read_json
from odradek.schema.parsed_schema import InvalidSchema

_CITIES: Final = ("Berlin", "Lagos", "Lima", "Osaka", "Turin")
_CHANNELS: Final = ("web", "ios", "android", "shop")
_WORDS: Final = ("fine", "late", "friendly", "crowded", "never again", "as always")
_SYMBOLS: Final = ("ZBZX", "ZJZZT", "ZTEST", "ZVV", "ZVZZT", "ZWZZT", "ZXZZT")
_ITEMS: Final = ("boots", "shirt", "table", "chair", "clock", "guitar")
RECORDS_AT_ONCE: Final = 500
PAUSE_S_MAX: Final = 0.5


def _users(rng: random.Random, number: int, now_ms: int) -> dict[str, Any]:
    return {
        "registertime": now_ms - rng.randrange(10**9), "userid": f"User_{rng.randint(1, 9)}", "regionid": f"Region_{rng.randint(1, 9)}",
        "gender": rng.choice(("MALE", "FEMALE", "OTHER")),
    }  # fmt: skip


def _pageviews(rng: random.Random, number: int, now_ms: int) -> dict[str, Any]:
    return {"viewtime": now_ms, "userid": f"User_{rng.randint(1, 9)}", "pageid": f"Page_{rng.randint(10, 99)}"}


def _orders(rng: random.Random, number: int, now_ms: int) -> dict[str, Any]:
    address = {"city": rng.choice(_CITIES), "state": f"State_{rng.randint(1, 99)}", "zipcode": rng.randint(10_000, 99_999)}
    return {
        "ordertime": now_ms,
        "orderid": number,
        "itemid": f"Item_{rng.randint(1, 999)}",
        "orderunits": round(rng.uniform(0.1, 10), 2),
        "address": address,
    }


def _ratings(rng: random.Random, number: int, now_ms: int) -> dict[str, Any]:
    return {
        "rating_id": number, "user_id": rng.randint(1, 20), "stars": rng.randint(1, 5), "route_id": rng.randint(1, 9_999),
        "rating_time": now_ms, "channel": rng.choice(_CHANNELS), "message": rng.choice(_WORDS),
    }  # fmt: skip


def _stock_trades(rng: random.Random, number: int, now_ms: int) -> dict[str, Any]:
    return {
        "side": rng.choice(("BUY", "SELL")), "quantity": rng.randrange(1, 5_000), "symbol": rng.choice(_SYMBOLS),
        "price": rng.randrange(5, 1_000), "account": rng.choice(("ABC123", "LMN456", "XYZ789")), "userid": f"User_{rng.randint(1, 9)}",
    }  # fmt: skip


def _purchases(rng: random.Random, number: int, now_ms: int) -> dict[str, Any]:
    price = Decimal(rng.randrange(1_000, 5_000)).scaleb(-2)
    return {"id": number - 1, "item_type": rng.choice(_ITEMS), "quantity": rng.randrange(1, 10), "price_per_unit": price}


def _credit_cards(rng: random.Random, number: int, now_ms: int) -> dict[str, Any]:
    return {
        "card_id": number, "card_number": rng.randrange(10**15, 10**16), "cvv": rng.randrange(100, 1_000),
        "expiration_date": f"{rng.randint(1, 12):02}/{rng.randint(27, 35)}",
    }  # fmt: skip


def _clickstream(rng: random.Random, number: int, now_ms: int) -> dict[str, Any]:
    return {
        "ip": f"192.0.2.{rng.randint(1, 40)}", "userid": rng.randint(1, 40), "remote_user": "-", "time": str(now_ms), "_time": now_ms,
        "request": f"GET /{rng.choice(_ITEMS)}.html HTTP/1.1", "status": rng.choice(("200", "200", "302", "404")),
        "bytes": str(rng.randrange(200, 15_000)), "referrer": "-", "agent": f"Sample/{rng.choice(_CHANNELS)}",
    }  # fmt: skip


# Each quickstart's generator and default key field.
_KINDS: Final[Mapping[str, tuple[Callable[[random.Random, int, int], dict[str, Any]], str]]] = {
    "users": (_users, "userid"),
    "pageviews": (_pageviews, "viewtime"),
    "orders": (_orders, "orderid"),
    "ratings": (_ratings, "rating_id"),
    "stock_trades": (_stock_trades, "symbol"),
    "purchases": (_purchases, "id"),
    "credit_cards": (_credit_cards, "card_id"),
    "clickstream": (_clickstream, "ip"),
}


@dataclass(frozen=True, kw_only=True)
class SampleSettings:
    """The quickstarts have the same fields as the original connector's, but different values."""

    kafka_topic: str = setting("The topic to write to.")
    quickstart: str = setting("The built-in data set to generate.", default="orders", one_of=tuple(_KINDS))
    schema_string: str = setting(
        "An Avro record schema with the `arg.properties` of Avro Random Generator, instead of quickstart.", default=""
    )
    schema_filename: str = setting("A file on the worker with such a schema.", default="")
    random_seed: int = setting("Selects another sequence of records.", default=0, type_=SettingType.LONG)
    schema_keyfield: str | None = setting("The field to use as the record key.", default=None)
    max_interval: int = setting("The maximum delay between two records, in milliseconds; 0 for none.", default=500, minimum=0)
    iterations: int = setting("The number of records to generate; -1 is unlimited.", default=-1, minimum=-1)


@final
class SampleSource(SourceConnector[SampleSettings]):
    """Runs one task."""

    aliases = ("io.confluent.kafka.connect.datagen.DatagenConnector",)
    supports_exactly_once = True

    @classmethod
    async def validate(cls, settings: SampleSettings) -> Mapping[str, str]:
        """Check a custom schema."""
        try:
            _custom(settings)
        except SettingError as error:
            return {"schema.filename" if settings.schema_filename else "schema.string": str(error)}
        return {}

    async def open(self) -> None:
        """Resume from the stored offset."""
        self._partition = {"topic": self.settings.kafka_topic}
        stored = await self.context.offset(self._partition)
        self._number = int((stored or {}).get("iteration", 0))
        self._due_s = 0.0
        self._custom = _custom(self.settings)

    async def poll(self) -> Sequence[ConnectRecord]:
        """Return one record when it is due, or a batch if `max.interval` is 0."""
        left = self.settings.iterations - self._number if self.settings.iterations >= 0 else RECORDS_AT_ONCE
        wait_s = self._due_s - time.monotonic()
        if left <= 0 or wait_s > 0:
            await asyncio.sleep(PAUSE_S_MAX if left <= 0 else min(wait_s, PAUSE_S_MAX))
            return []
        records = [self._next() for _ in range(1 if self.settings.max_interval else min(left, RECORDS_AT_ONCE))]
        self._due_s = time.monotonic() + random.uniform(0, self.settings.max_interval) / 1_000
        return records

    def _next(self) -> ConnectRecord:
        make, key_field = _KINDS[self.settings.quickstart.lower()]
        self._number += 1
        rng, schema = random.Random(self._number + (self.settings.random_seed << 64)), None
        if self._custom is None:
            value = make(rng, self._number, int(time.time() * 1_000))
        else:
            schema, generate = self._custom
            value, key_field = generate(rng, self._number - 1), ""
        key_field = self.settings.schema_keyfield or key_field
        key, key_schema = value.get(key_field), None if schema is None else schema.by_name.get(key_field)
        return ConnectRecord(
            self.settings.kafka_topic, value, key if key is None or key_schema else str(key), source_partition=self._partition,
            source_offset={"iteration": self._number}, key_schema=key_schema, value_schema=schema,
        )  # fmt: skip


def _custom(settings: SampleSettings) -> tuple[Schema, Generate] | None:
    """The custom schema and its generator, if one is configured. Raises SettingError."""
    if not (settings.schema_string or settings.schema_filename):
        return None
    if settings.schema_string and settings.schema_filename:
        raise SettingError("set only one of schema.string and schema.filename")
    try:
        text = settings.schema_string or read_utf8(Path(settings.schema_filename))
        avro, schema = read_json(text), file_reader(text)[0]
        if schema is None or schema.type != "struct":
            raise SettingError("the schema must be an Avro record, without recursion and without unions of several types")
        generate = generator_of(avro, schema, {})
        generate(random.Random(0), 0)  # reports bounds that contradict each other
    except OSError as error:
        raise SettingError(f"cannot read {settings.schema_filename}: {error.strerror}") from error
    except NotUtf8 as error:
        raise SettingError(f"cannot read {settings.schema_filename}: {error}") from error
    except SettingError:
        raise
    except (ValueError, LookupError, TypeError, AttributeError, ArithmeticError, re.error, DataError, InvalidSchema) as error:
        raise SettingError(f"the schema or its arg.properties are invalid: {type(error).__name__}: {error}") from error
    if settings.schema_keyfield and settings.schema_keyfield not in schema.by_name:
        raise SettingError(f"the schema has no field {settings.schema_keyfield} for schema.keyfield")
    return schema, generate
