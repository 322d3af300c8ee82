"""Writes to and migrates the table `items` in PostgreSQL or MySQL."""

import threading
from contextlib import suppress
from itertools import count, pairwise

import psycopg
import pymysql

from tests.connect.copies import columns as types

FIRST_COLUMNS = {
    "id": types.INT, "region": types.INT, "code": types.INT, "quantity": types.INT, "label": types.VARCHAR,
    "price": types.DECIMALS[1], "placed": types.TIMESTAMPS[1], "body": types.TEXT,
}  # fmt: skip
OTHER_TYPES = (types.BIGINT, types.BYTES, types.INTEGERS, types.DATE, types.NUMERIC, types.DOUBLE, types.BOOLEAN, types.TIMESTAMPS[2])
FINER = (*pairwise(types.DECIMALS), (types.DECIMALS[1], types.DECIMALS[3]), *pairwise(types.TIMESTAMPS))


def read_rows(connection, table):
    with connection.cursor() as cursor:
        cursor.execute(f"SELECT * FROM {table}")
        return [dict(zip((one[0] for one in cursor.description), row, strict=True)) for row in cursor.fetchall()]


class SourceTable:
    """Has a method for each of the migrations. `statements` lists what was run."""

    def __init__(self, connection, database, rng):
        self._connection, self._database, self._numbers = connection, database, count(1)
        # It keeps the application from waiting for these statements.
        self.turn = threading.Lock()
        self._is_postgres = database == "postgres"
        self._other_types = [one for one in OTHER_TYPES if getattr(one, database)]
        self.columns = FIRST_COLUMNS | {self._new_name(): one for one in rng.sample(self._other_types, 2)}
        self.key, self.statements = ["id"], []
        # These columns are NOT NULL, and can become part of the key.
        self._identifying = ["id", "region", "code"]
        self.run(f"CREATE TABLE items ({', '.join(map(self._definition, self.columns))}, PRIMARY KEY (id))")
        self._fill(rng, 10)

    def run(self, statement, values=None):
        with self.turn, psycopg.ClientCursor(self._connection) if self._is_postgres else self._connection.cursor() as cursor:
            cursor.execute(statement, values)
            self.statements.append(cursor.mogrify(statement, values)[:200])

    def rows(self):
        return read_rows(self._connection, "items ORDER BY 1, 2, 3")

    def write(self, rng, times):
        for _ in range(times):
            rows, chance = self.rows(), rng.random()
            if not rows or chance < 0.25:
                self._fill(rng, 1)
            elif chance < 0.5:
                self.delete(rng)
            else:
                name = rng.choice(self.key if chance < 0.65 else self._plain())
                self._change(rng.choice(rows), f"UPDATE items SET {name} = %s", self._value(name, rng))

    def delete(self, rng):
        """Delete a row if there is one."""
        if rows := self.rows():
            self._change(rng.choice(rows), "DELETE FROM items")

    def toast(self, rng):
        large = [name for name in self._plain() if self.columns[name] in (types.TEXT, types.BYTES, types.INTEGERS)]
        if large and (rows := self.rows()):
            row, name = rng.choice(rows), rng.choice(large)
            self._change(row, f"UPDATE items SET {name} = %s", types.large_value(self.columns[name], rng))
            other = rng.choice(self._identifying)
            self._change(row, f"UPDATE items SET {other} = %s", self._value(other, rng))

    def add_column(self, rng):
        self.columns[name := self._new_name()] = rng.choice(self._other_types)
        self.run(f"ALTER TABLE items ADD {self._definition(name)}")

    def add_default(self, rng):
        self.columns[name := self._new_name()] = kind = rng.choice((types.INT, types.VARCHAR, types.DECIMALS[3], types.DATE))
        self.run(f"ALTER TABLE items ADD {self._definition(name)} DEFAULT %s", [rng.choice(kind.values)])

    def drop_column(self, rng):
        del self.columns[name := rng.choice(self._plain())]
        self.run(f"ALTER TABLE items DROP COLUMN {name}")

    def rename_column(self, rng):
        self._rename(rng.choice(self._plain()))

    def widen_type(self, rng):
        self._retype(rng, self._plain(), [(types.INT, types.BIGINT), (types.VARCHAR, types.TEXT)])

    def retype(self, rng):
        self._retype(rng, self._plain(), [(types.INT, one) for one in (types.NUMERIC, types.VARCHAR, types.DOUBLE)])

    def raise_precision(self, rng):
        self._retype(rng, self._plain(), FINER)

    def lower_precision(self, rng):
        self._retype(rng, self._plain(), [(finer, coarser) for coarser, finer in FINER])

    def widen_key(self, rng):
        self._retype(rng, self.key, [(types.INT, types.BIGINT)])

    def retype_key(self, rng):
        self._retype(rng, self.key, [(types.INT, types.VARCHAR), (types.BIGINT, types.VARCHAR)])

    def rename_key(self, rng):
        self._rename(rng.choice(self.key))

    def extend_key(self, _):
        self._set_key([*self.key, *[name for name in self._identifying if name not in self.key][:1]])

    def replace_key(self, _):
        self._set_key(self._identifying[-1:])

    def truncate(self, rng):
        self.run("TRUNCATE TABLE items")
        self._fill(rng, rng.choice((0, 5)))

    def swap(self, rng):
        self.run(f"CREATE TABLE staged (LIKE items{' INCLUDING ALL' * self._is_postgres})")
        self.run("INSERT INTO staged SELECT * FROM items ORDER BY 1, 2, 3 LIMIT 4")
        self._fill(rng, 3, "staged")
        in_postgres = "ALTER TABLE items RENAME TO retired; ALTER TABLE staged RENAME TO items"
        self.run(in_postgres if self._is_postgres else "RENAME TABLE items TO retired, staged TO items")
        self.run("DROP TABLE retired")

    def _new_name(self):
        return f"c{next(self._numbers)}"

    def _plain(self):
        return [name for name in self.columns if name not in self._identifying]

    def _definition(self, name):
        return f"{name} {getattr(self.columns[name], self._database)}{' NOT NULL' * (name in self._identifying)}"

    def _value(self, name, rng):
        kind = self.columns[name]
        if name not in self._identifying:
            return None if rng.random() < 0.15 else rng.choice(kind.values)
        number = next(self._numbers) if name == self._identifying[-1] else rng.randrange(24)
        is_unusual = rng.random() < 0.3
        return f"{'k' * is_unusual}{number}" if kind is types.VARCHAR else number + 2**40 * (is_unusual and kind is types.BIGINT)

    def _unless_duplicate(self, statement, values):
        with suppress(psycopg.errors.UniqueViolation, pymysql.IntegrityError):
            self.run(statement, values)

    def _fill(self, rng, row_count, table="items"):
        for _ in range(row_count):
            values = [self._value(name, rng) for name in self.columns]
            self._unless_duplicate(f"INSERT INTO {table} VALUES ({', '.join(['%s'] * len(values))})", values)

    def _change(self, row, statement, *values):
        condition = " AND ".join(f"{name} = %s" for name in self.key)
        self._unless_duplicate(f"{statement} WHERE {condition}", [*values, *map(row.get, self.key)])

    def _rename(self, old):
        renamed = {name: name for name in self.columns} | {old: self._new_name()}
        self.columns = {renamed[name]: kind for name, kind in self.columns.items()}
        self.key, self._identifying = ([renamed[name] for name in names] for names in (self.key, self._identifying))
        self.run(f"ALTER TABLE items RENAME COLUMN {old} TO {renamed[old]}")

    def _retype(self, rng, names, changes):
        if choices := [(name, new) for name in names for old, new in changes if self.columns[name] is old]:
            name, kind = rng.choice(choices)
            self.columns[name] = kind
            change = f"ALTER {name} TYPE {kind.postgres}" if self._is_postgres else f"MODIFY {self._definition(name)}"
            self.run(f"ALTER TABLE items {change}")

    def _set_key(self, names):
        self.key, old = names, "PRIMARY KEY"
        if self._is_postgres:
            (found,) = read_rows(self._connection, "pg_constraint WHERE conrelid = 'items'::regclass AND contype = 'p'")
            old = f"CONSTRAINT {found['conname']}"
        self.run(f"ALTER TABLE items DROP {old}, ADD PRIMARY KEY ({', '.join(names)})")
