"""Generates tables, their rows before the snapshot, and their changes afterwards."""

from typing import NamedTuple

from tests.connect.differential.column_types import MYSQL, POSTGRES


class Table(NamedTuple):
    """`steps` has the statements before the snapshot, the changes, and an ALTER TABLE with further changes."""

    name: str
    columns: dict
    steps: list


def _declaration(kind, rng, is_required):
    defaults = [*(one for one in kind.values if not callable(one)), *kind.defaults, *kind.defaults]
    default = f" DEFAULT {rng.choice(defaults)}" if kind.has_defaults and rng.random() < 0.4 else ""
    return kind.declaration + (" NOT NULL" if is_required else "") + default


def generate(name, database, rng):
    """The column `n` numbers the rows. It is part of every key, which keeps the keys unique."""
    known = POSTGRES if database == "postgres" else MYSQL
    kinds = {f"{rng.choice('cxé')}{index}": rng.choice(known) for index in range(rng.randint(2, 9))}
    key = ["n", *[column for column, kind in kinds.items() if kind.is_key][: rng.choice((0, 1, 1, 2))]]
    rng.shuffle(key)
    constraint = rng.choice(["PRIMARY KEY"] * 6 + ["UNIQUE", "UNIQUE", None])
    required = {one for one, kind in kinds.items() if rng.random() < 0.3 or "serial" in kind.declaration or "IDENTITY" in kind.declaration}
    required |= set(key) if constraint == "PRIMARY KEY" or rng.random() < 0.7 else set()
    columns = {"n": "int NOT NULL"} | {one: _declaration(kind, rng, one in required) for one, kind in kinds.items()}
    parts = [" ".join(one) for one in columns.items()] + ([f"CONSTRAINT {name}_key {constraint} ({', '.join(key)})"] if constraint else [])
    first = [f"CREATE TABLE {name} ({', '.join(parts)})"]
    if database == "postgres" and (constraint != "PRIMARY KEY" or rng.random() < 0.3):
        uses_index = constraint and required >= set(key) and rng.random() < 0.5
        first.append(f"ALTER TABLE {name} REPLICA IDENTITY {f'USING INDEX {name}_key' if uses_index else 'FULL'}")

    def value(column):
        return "NULL" if column not in required and rng.random() < 0.15 else kinds[column].draw(rng)

    def insert(*numbers):
        return f"INSERT INTO {name} VALUES " + ", ".join(f"({', '.join([str(number), *map(value, kinds)])})" for number in numbers)

    def update(number):
        column = rng.choice(list(kinds))
        return f"UPDATE {name} SET {column} = {value(column)} WHERE n = {number}"

    # The connectors may read the rows of a table in different orders, unless the key starts with the row number.
    first.append(insert(*range(1, rng.randint(2, 4) if key[0] == "n" else 2)))
    changes = [insert(11, 12), update(1), f"UPDATE {name} SET n = 21 WHERE n = 11", f"DELETE FROM {name} WHERE n = 12"]
    steps = [first, ["BEGIN", *changes, "COMMIT"] if rng.random() < 0.5 else changes, []]
    if rng.random() < 0.3:
        kinds["added"] = rng.choice([one for one in known if one.has_defaults])
        columns["added"] = _declaration(kinds["added"], rng, False) + " /* added */"
        steps[2] = [f"ALTER TABLE {name} ADD added {columns['added']}", insert(31), update(21)]
    return Table(name, columns, steps)
