"""The demo's database: a SQLite table of products, which a connector follows into the topic `products`.

SQLite needs no server. It has no change log either, so a trigger numbers the updates, and the connector polls for higher numbers.
"""

from __future__ import annotations

import sqlite3
from collections.abc import Iterable
from contextlib import closing
from pathlib import Path
from typing import Final

TOPIC: Final = "products"
_SHELVES: Final = ("front", "middle", "back")
_SCHEMA: Final = """
CREATE TABLE products (name TEXT PRIMARY KEY, shelf TEXT NOT NULL, version INTEGER NOT NULL DEFAULT 0);
CREATE TRIGGER inserted AFTER INSERT ON products BEGIN
  UPDATE products SET version = (SELECT max(version) + 1 FROM products) WHERE name = new.name;
END;
CREATE TRIGGER updated AFTER UPDATE OF shelf ON products BEGIN
  UPDATE products SET version = (SELECT max(version) + 1 FROM products) WHERE name = new.name;
END;
"""


def create_database(file: Path, products: Iterable[str]) -> None:
    rows = [(name, _SHELVES[number % len(_SHELVES)]) for number, name in enumerate(sorted(products))]
    with closing(sqlite3.connect(file)) as database, database:
        database.executescript(_SCHEMA)
        database.executemany("INSERT INTO products (name, shelf) VALUES (?, ?)", rows)


def connector_settings(file: Path) -> dict[str, str]:
    return {
        "connector.class": "io.confluent.connect.jdbc.JdbcSourceConnector",
        "connection.url": f"jdbc:sqlite:{file}",
        "table.whitelist": TOPIC,
        "mode": "incrementing",
        "incrementing.column.name": "version",
        "poll.interval.ms": "1000",
        "transforms": "key,name",
        "transforms.key.type": "org.apache.kafka.connect.transforms.ValueToKey",
        "transforms.key.fields": "name",
        "transforms.name.type": "org.apache.kafka.connect.transforms.ExtractField$Key",
        "transforms.name.field": "name",
        "key.converter": "org.apache.kafka.connect.storage.StringConverter",
        "value.converter": "org.apache.kafka.connect.json.JsonConverter",
        "value.converter.schemas.enable": "false",
    }
