"""Generates the tables, writes and migrations of a history. Each method returns the statements of one transaction."""

import random
from itertools import count

from tests.connect.cdc.catalog import every_type
from tests.connect.cdc.catalog.every_type import texts, words

# Some target, or the source, has no form for these. A sink must say so, and recover when they are gone.
LIMITS = {
    *words(
        "NaN|Infinity|-Infinity|infinity|-infinity|0044-03-15 12:00 BC|20000-01-01|24:00|1e-30|1e59|1e40|{{1},{2}}|{2020-01-01,infinity}"
    ),
}
TYPES = every_type.POSTGRES | {"timestamptz[]": words("{2020-01-01,infinity}|{2020-01-01,NULL}")}
NAMES = ("_id", "a.b", "select", "Mixed Case", "it's", 'q"`', "名前", "a:b", "_version", "order")
KEY_TEXTS = texts("a", "A", "a ", "a:b", "\\N", "", "Žižkov 🦆", "it's")
# Consecutive seeds take turns.
KEY_TYPES = ("int", "numeric(12, 2)", "int", "numeric(10, 0)")
WIDER = {
    "smallint": "int",
    "int": "bigint",
    "varchar(40)": "text",
    "numeric(12, 2)": "numeric(20, 4)",
    "timestamp(3)": "timestamp",
    "bigint": "numeric(20)",
}
MIGRATIONS = (
    "add_column", "add_default", "drop_column", "rename_column", "swap_names", "add_again", "widen", "retype", "widen_key", "rename_key",
    "change_key", "truncate", "recreate_table", "rename_table",
)  # fmt: skip
COLUMNS = 7
# No migration changes these, so that the owner of a target can copy their constraints and alter them.
FIXED_COLUMNS = "code int UNIQUE, boss int, email varchar(40) UNIQUE, price numeric(12, 2), CHECK (n < 4)"
DELETE_ACTIONS = ("NO ACTION", "SET NULL", "CASCADE")


def quoted(name):
    return '"' + name.replace('"', '""') + '"'


class Generator:
    """`table` has the columns `key`, tag and n, the fixed ones and the `columns`. Every fifth history has a second table, without a key."""

    def __init__(self, seed):
        self._rng = rng = random.Random(seed)
        self._numbers, self._names = count(1), rng.sample(NAMES, len(NAMES))
        # Consecutive seeds have all types.
        kinds = [list(TYPES)[(seed * COLUMNS + index) % len(TYPES)] for index in range(COLUMNS)]
        self.columns = {self._name(): kind for kind in (*kinds, rng.choice(list(WIDER)))}
        self.seed, self.table, self.key, self.has_limits = seed, f"items{seed}", "id", False
        self._keyless = f"log{seed}" if seed % 5 == 0 else None
        self._is_composite, self.is_aggregate = rng.random() < 0.5, rng.random() < 0.3
        self._delete_action = rng.choice(DELETE_ACTIONS)
        self.migrations, self.log = [], []

    @property
    def tables(self):
        return [self.table, self._keyless] if self._keyless else [self.table]

    def unused_number(self):
        """Every later row has a greater code, and every earlier one a smaller code."""
        return next(self._numbers)

    def view_query(self, table):
        if self.is_aggregate:
            return f"SELECT n, COUNT(*) AS members, AVG({self.key}) AS mean FROM {table} GROUP BY n"
        return f"SELECT {self.key}, tag, code, price, {', '.join(map(quoted, self.columns))} FROM {table} WHERE n <> 0"

    def _name(self):
        return self._names.pop() if self._names and self._rng.random() < 0.3 else f"c{next(self._numbers)}"

    def _value(self, kind, *, may_be_null=True):
        values = TYPES.get(kind) or every_type.DECIMALS
        limits = [value for value in values if value in LIMITS]
        if limits and self.has_limits and self._rng.random() < 0.4:
            return self._rng.choice(limits)
        return self._rng.choice([value for value in values if value not in LIMITS] + ["NULL"] * may_be_null)

    def _primary_key(self):
        return f"PRIMARY KEY ({'tag, ' * self._is_composite}{self.key})"

    def _create(self):
        columns = ", ".join(f"{quoted(name)} {kind}" for name, kind in self.columns.items())
        keys = f"{self._primary_key()}, FOREIGN KEY (boss) REFERENCES {self.table} (code) ON DELETE {self._delete_action}"
        key_type = KEY_TYPES[self.seed % len(KEY_TYPES)]
        return f"CREATE TABLE {self.table} ({self.key} {key_type}, tag varchar(40) NOT NULL, n int, {FIXED_COLUMNS}, {columns}, {keys})"

    def _insert(self, row_count):
        def row():
            number = str(next(self._numbers))
            start = [number, self._rng.choice(KEY_TEXTS), self._rng.choice(("0", "1", "2", "3", "NULL"))]
            start += [number, f"'{number}@example.com'", f"{number}.49"]
            return f"({', '.join([*start, *map(self._value, self.columns.values())])})"

        names = ", ".join([self.key, "tag", "n", "code", "email", "price", *map(quoted, self.columns)])
        return f"INSERT INTO {self.table} ({names}) VALUES {', '.join(row() for _ in range(row_count))}"

    def setup(self):
        statements = [self._create(), self._insert(16)]
        if log := self._keyless:
            statements += [f"CREATE TABLE {log} (n int, note text)", f"ALTER TABLE {log} REPLICA IDENTITY FULL"]
        return statements

    def migration(self):
        self.migrations.append(self._rng.choice(MIGRATIONS))
        return getattr(self, self.migrations[-1])()

    def writes(self):
        rng = self._rng

        def some():
            return f"{self.key} % 5 = {rng.randrange(5)}"

        name, kind = rng.choice(list(self.columns.items()))
        statements = [
            self._insert(4),
            f"UPDATE {self.table} SET {quoted(name)} = {self._value(kind)}, n = {rng.randrange(4)} WHERE {some()}",
            f"UPDATE {self.table} SET {self.key} = -{self.key} WHERE {some()}",
            self._delete(some()),
            f"UPDATE {self.table} SET boss = (SELECT max(code) FROM {self.table} WHERE {some()}) WHERE {some()}",
            self._rotate_emails(some()),
        ]
        if log := self._keyless:
            statements.append(f"INSERT INTO {log} VALUES (1, 'a'), (1, 'a'), ({rng.randrange(3)}, NULL)")
            statements.append(f"DELETE FROM {log} WHERE ctid IN (SELECT ctid FROM {log} WHERE n = {rng.randrange(3)} LIMIT 1)")
        return rng.sample(statements, len(statements))

    def _delete(self, condition):
        statement = f"DELETE FROM {self.table} WHERE {condition}"
        if self._delete_action != "NO ACTION":
            return statement
        return f"UPDATE {self.table} SET boss = NULL WHERE boss IN (SELECT code FROM {self.table} WHERE {condition}); {statement}"

    def _rotate_emails(self, condition):
        """Each of these rows gets the unique value of the next one."""
        first = f"SELECT min(other.email) FROM {self.table} other WHERE other.email LIKE '~%'"
        following = f"coalesce(({first} AND other.email > {self.table}.email), ({first}))"
        return (
            f"UPDATE {self.table} SET email = '~' || email WHERE {condition}; "
            f"UPDATE {self.table} SET email = substr({following}, 2) WHERE email LIKE '~%'"
        )

    def add_limits(self):
        self.has_limits = any(LIMITS.intersection(TYPES.get(kind, ())) for kind in self.columns.values())
        return [self._insert(12)]

    def remove_limits(self):
        self.has_limits = False
        changes = ", ".join(
            f"{quoted(name)} = {self._value(kind)}" for name, kind in self.columns.items() if LIMITS & set(TYPES.get(kind, ()))
        )
        return [f"UPDATE {self.table} SET {changes or 'n = n'}"]

    def _alter(self, *clauses):
        return [f"ALTER TABLE {self.table} {clause}" for clause in clauses]

    def _any_column(self):
        return self._rng.choice(list(self.columns))

    def add_column(self, name=None):
        name = name or self._name()
        self.columns[name] = self._rng.choice(list(TYPES))
        return self._alter(f"ADD {quoted(name)} {self.columns[name]}")

    def add_default(self):
        (statement,) = self.add_column()
        return [f"{statement} DEFAULT {self._value(list(self.columns.values())[-1], may_be_null=False)}"]

    def drop_column(self, name=None):
        del self.columns[name := name or self._any_column()]
        return self._alter(f"DROP {quoted(name)}")

    def rename_column(self, old=None, new=None):
        old, new = old or self._any_column(), new or self._name()
        self.columns[new] = self.columns.pop(old)
        return self._alter(f"RENAME {quoted(old)} TO {quoted(new)}")

    def swap_names(self):
        first, second = self._rng.sample(list(self.columns), 2)
        return [*self.rename_column(first, "spare"), *self.rename_column(second, first), *self.rename_column("spare", second)]

    def add_again(self):
        name = self._any_column()
        return [*self.drop_column(name), *self.add_column(name)]

    def widen(self):
        for name, kind in self.columns.items():
            if kind in WIDER:
                self.columns[name] = WIDER[kind]
                return self._alter(f"ALTER {quoted(name)} TYPE {WIDER[kind]}")
        return self._alter("ALTER n TYPE bigint")

    def retype(self):
        self.columns[name := self._any_column()] = "text"
        return self._alter(f"ALTER {quoted(name)} DROP DEFAULT", f"ALTER {quoted(name)} TYPE text")

    def widen_key(self):
        return self._alter(f"ALTER {self.key} TYPE bigint")

    def rename_key(self):
        old, self.key = self.key, f"id{next(self._numbers)}"
        return self._alter(f"RENAME {old} TO {self.key}")

    def change_key(self):
        self._is_composite = not self._is_composite
        constraint = f"(SELECT conname FROM pg_constraint WHERE conrelid = '{self.table}'::regclass AND contype = 'p')"
        return [
            f"DO $$ BEGIN EXECUTE 'ALTER TABLE {self.table} DROP CONSTRAINT ' || {constraint}; END $$",
            *self._alter(f"ADD {self._primary_key()}"),
        ]

    def truncate(self):
        return [f"TRUNCATE {', '.join(self.tables)}", self._insert(6)]

    def recreate_table(self):
        return [f"DROP TABLE {self.table}", self._create(), self._insert(8)]

    def rename_table(self):
        statements = self._alter(f"RENAME TO {(name := f'items{self.seed}_{next(self._numbers)}')}")
        self.table = name
        return statements
