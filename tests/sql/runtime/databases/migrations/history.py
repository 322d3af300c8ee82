"""Generates the migrations and writes of a history from a seed.

Tables, columns and labels have fixed *roles*, such as `orders.cents` or `new`, and names that migrations change. A view's template has the
roles in braces, and is rendered with the names at its creation.
"""

import re
from dataclasses import dataclass, field
from itertools import count

# Each column's types, from the narrowest to the widest.
TYPES = {
    "customers": {"id": ("int", "bigint"), "name": ("varchar(8)", "varchar(40)", "text"), "tier": ("tier",)},
    "orders": {
        "id": ("int", "bigint"),
        "customer": ("int", "bigint"),
        "cents": ("smallint", "int", "bigint", "decimal(24,2)"),
        "tax": ("smallint", "int", "bigint"),
        "price": ("decimal(8,2)", "decimal(12,2)", "decimal(16,4)"),
        "status": ("status",),
        "note": ("varchar(8)", "text"),
    },
}
# The two enums start with equal labels, and `note` has the same texts.
LABELS = ("new", "paid", "done")
EXTREMES = {
    "smallint": "30000",
    "int": "2000000000",
    "bigint": "5000000000",
    "decimal(24,2)": "5000000000.25",
    "decimal(8,2)": "999999.99",
    "decimal(12,2)": "9999999999.99",
    "decimal(16,4)": "0.0625",
    "varchar(8)": "'12345678'",
    "varchar(40)": f"'{'x' * 40}'",
    "text": f"'{'y' * 100}'",
}


@dataclass(frozen=True)
class View:
    template: str
    # The view that it reads.
    parent: str | None = None
    is_plain: bool = False
    properties: str = ""
    index: str | None = None
    is_postgres_only: bool = False


VIEWS = {
    "open": View(
        "SELECT {orders.id} AS id, {orders.cents} AS cents, {orders.status} AS status FROM {orders} WHERE {orders.status} <> {status:done}",
        index="cents",
    ),
    "star": View("SELECT * FROM {orders} WHERE {orders.cents} > {orders.tax}", is_postgres_only=True),
    "unnamed": View("SELECT {orders.tax}, {orders.price}, {orders.note} FROM {orders} ORDER BY {orders.id} LIMIT 5"),
    "totals": View(
        "SELECT {orders.status} AS status, sum({orders.cents}) AS cents, max({orders.price}) AS price FROM {orders} "
        "GROUP BY {orders.status}"
    ),
    "joined": View(
        "SELECT o.{orders.id} AS id, c.{customers.name} AS name FROM {orders} o JOIN {customers} c "
        "ON c.{customers.id} = o.{orders.customer} "
        "WHERE c.{customers.tier} = {tier:new} OR o.{orders.status} IN ({status:new}, {status:paid}) AND o.{orders.note} <> 'new'"
    ),
    "grouped": View(
        "SELECT c.{customers.id} AS id, c.{customers.name} AS name, count(o.{orders.id}) AS n FROM {customers} c "
        "LEFT JOIN {orders} o ON o.{orders.customer} = c.{customers.id} GROUP BY c.{customers.id}",
        is_postgres_only=True,
    ),
    "ranked": View(
        "SELECT {orders.id} AS id, {orders.status} AS status FROM {orders} WHERE {orders.status} >= {status:paid} "
        "ORDER BY {orders.status} DESC, {orders.id} LIMIT 4",
        is_postgres_only=True,
    ),
    "cases": View(
        "SELECT CASE {orders.status} WHEN {status:new} THEN 'new' ELSE 'old' END AS age, count(*) AS n FROM {orders} "
        "WHERE EXISTS (SELECT 1 FROM {customers} c WHERE c.{customers.id} = {orders.customer}) "
        "GROUP BY CASE {orders.status} WHEN {status:new} THEN 'new' ELSE 'old' END",
        is_postgres_only=True,
    ),
    "arrays": View("SELECT count(*) AS n FROM {orders} WHERE {orders.status} = ANY ({status:[]})", is_postgres_only=True),
    "wide": View("SELECT {orders.id} AS id, {orders.tax} + 0 AS tax FROM {orders}", properties="WITH (PARTITIONS = 2)"),
    "avro": View("SELECT {orders.id} AS id, {orders.tax} AS tax FROM {orders}", properties="WITH (FORMAT = 'AVRO')"),
    "plain": View(
        "SELECT {orders.customer} AS customer, {orders.cents} - {orders.tax} * 1.0 AS net FROM {orders} "
        "WHERE {orders.status} = {status:paid}",
        is_plain=True,
    ),
    "through": View("SELECT customer, sum(net) AS net FROM {@plain} GROUP BY customer", parent="plain"),
    "stacked": View("SELECT status, sum(cents) AS cents, max(id) AS id FROM {@open} WHERE status <> {status:new} GROUP BY status", "open"),
    "third": View("SELECT sum(cents) AS cents, max(id) AS id FROM {@stacked}", parent="stacked"),
}
MIGRATIONS = (
    "widen", "widen", "widen", "add_label", "rename_column", "rename_column", "swap_columns", "rename_table", "swap_tables", "rename_label",
    "swap_labels", "reuse_label", "add_column", "replace_column", "shadow_column", "restore_table",
)  # fmt: skip
_POSTGRES_ONLY = ("swap_tables", "rename_label", "swap_labels", "reuse_label", "restore_table")


@dataclass
class Migration:
    statements: list
    # PostgreSQL's views block it, so they are dropped and created again around it.
    is_blocked: bool = False
    # The role of a column that is another one afterwards.
    lost: str | None = None


@dataclass
class Table:
    name: str
    # By role.
    names: dict
    widths: dict
    # The columns that no view is bound to.
    extras: list = field(default_factory=list)


class Generator:
    def __init__(self, rng, *, is_postgres):
        self._rng, self._is_postgres = rng, is_postgres
        self._numbers = count(1)
        self.tables = {role: Table(role, {name: name for name in types}, dict.fromkeys(types, 0)) for role, types in TYPES.items()}
        # By enum and role, in their order.
        self._labels = {enum: {label: label for label in LABELS} for enum in ("status", "tier")}

    def render(self, template, *, prefix="", views=""):
        """`prefix` precedes the names of tables, and `views` those of views."""

        def name_of(found):
            if found[1].startswith("@"):
                return views + found[1][1:]
            enum, _, label = found[1].partition(":")
            if label == "[]":
                return f"'{{{self._labels[enum]['new']},{self._labels[enum]['done']}}}'"
            if label:
                return f"'{self._labels[enum][label]}'"
            table, _, column = found[1].partition(".")
            return self.tables[table].names[column] if column else prefix + self.tables[table].name

        return re.sub(r"\{([^}]*)\}", name_of, template)

    def _type(self, table, column):
        name = TYPES[table][column][self.tables[table].widths[column]]
        if name in self._labels and not self._is_postgres:
            return f"enum({', '.join(map(repr, self._labels[name].values()))})"
        return name

    def setup(self):
        statements = [f"CREATE TYPE {enum} AS ENUM {LABELS}" for enum in self._labels if self._is_postgres]
        for role, table in self.tables.items():
            columns = ", ".join(f"{name} {self._type(role, name)}" for name in table.names)
            statements.append(f"CREATE TABLE {role} ({columns}, PRIMARY KEY (id))")
        return statements + [self._insert(role) for role in ("customers", "orders", "orders") for _ in range(4)]

    def _value(self, table, column):
        rng, kind = self._rng, TYPES[table][column][self.tables[table].widths[column]]
        if column != "id" and rng.random() < 0.1:
            return "NULL"
        if kind in self._labels:
            labels = list(self._labels[kind].values())
            return f"'{rng.choice([*labels, *(label for label in labels if label not in LABELS)])}'"
        if rng.random() < 0.3:
            return EXTREMES[kind]
        if kind.startswith(("varchar", "text")):
            return f"'{rng.choice(LABELS)}'"
        return str(rng.randrange(1, 6 if column == "customer" or table == "customers" else 30))

    def _insert(self, role):
        table = self.tables[role]
        row = f"({', '.join(table.names.values())}) VALUES ({', '.join(self._value(role, column) for column in table.names)})"
        return f"INSERT INTO {table.name} {row} ON CONFLICT DO NOTHING" if self._is_postgres else f"INSERT IGNORE INTO {table.name} {row}"

    def write(self):
        role = self._rng.choice(("customers", "orders", "orders"))
        table = self.tables[role]
        column = self._rng.choice([column for column in table.names if column != "id"])
        some = f"{table.names['id']} % 5 = {self._rng.randrange(5)}"
        update = f"UPDATE {table.name} SET {table.names[column]} = {self._value(role, column)} WHERE {some}"
        return self._rng.choice((self._insert(role), self._insert(role), update, update, f"DELETE FROM {table.name} WHERE {some}"))

    def migration(self):
        while True:
            kind = self._rng.choice([kind for kind in MIGRATIONS if self._is_postgres or kind not in _POSTGRES_ONLY])
            if migration := getattr(self, f"_{kind}")(self._rng.choice(("customers", "orders", "orders"))):
                return migration

    def _new_name(self):
        return f"n{next(self._numbers)}"

    def _retype(self, role, column):
        table = self.tables[role]
        change = f"ALTER {table.names[column]} TYPE" if self._is_postgres else f"MODIFY {table.names[column]}"
        return f"ALTER TABLE {table.name} {change} {self._type(role, column)}"

    def _widen(self, role):
        table = self.tables[role]
        columns = [column for column, width in table.widths.items() if width + 1 < len(TYPES[role][column])]
        if not columns:
            return None
        column = self._rng.choice(columns)
        table.widths[column] = self._rng.randrange(table.widths[column] + 1, len(TYPES[role][column]))
        return Migration([self._retype(role, column)], is_blocked=True)

    def _add_label(self, role, text=None, before=None):
        enum, role_name = "tier" if role == "customers" else "status", self._new_name()
        labels = list(self._labels[enum].items())
        index = self._rng.randrange(len(labels) + 1) if before is None else list(self._labels[enum]).index(before)
        place = f" BEFORE '{labels[index][1]}'" if index < len(labels) else ""
        labels.insert(index, (role_name, text or role_name))
        self._labels[enum] = dict(labels)
        return Migration([f"ALTER TYPE {enum} ADD VALUE '{text or role_name}'{place}" if self._is_postgres else self._retype(role, enum)])

    def _renamed_column(self, table, column, name):
        former, table.names[column] = table.names[column], name
        return f"ALTER TABLE {table.name} RENAME COLUMN {former} TO {name}"

    def _rename_column(self, role):
        table = self.tables[role]
        return Migration([self._renamed_column(table, self._rng.choice(list(table.names)), self._new_name())])

    def _swap_columns(self, role):
        table = self.tables[role]
        first, second = ("cents", "tax") if role == "orders" and self._rng.random() < 0.5 else self._rng.sample(list(table.names), 2)
        steps = ((first, "spare"), (second, table.names[first]), (first, table.names[second]))
        return Migration([self._renamed_column(table, column, name) for column, name in steps])

    def _renamed_table(self, table, name):
        former, table.name = table.name, name
        return f"ALTER TABLE {former} RENAME TO {name}"

    def _rename_table(self, role):
        return Migration([self._renamed_table(self.tables[role], self._new_name())])

    def _swap_tables(self, _):
        first, second = self.tables.values()
        steps = ((first, "spare"), (second, first.name), (first, second.name))
        return Migration([self._renamed_table(table, name) for table, name in steps])

    def _renamed_label(self, enum, label, text):
        former, self._labels[enum][label] = self._labels[enum][label], text
        return f"ALTER TYPE {enum} RENAME VALUE '{former}' TO '{text}'"

    def _rename_label(self, role):
        return Migration([self._renamed_label("tier" if role == "customers" else "status", self._rng.choice(LABELS), self._new_name())])

    def _swap_labels(self, role):
        enum = "tier" if role == "customers" else "status"
        first, second = self._rng.sample(LABELS, 2)
        steps = ((first, "spare"), (second, self._labels[enum][first]), (first, self._labels[enum][second]))
        return Migration([self._renamed_label(enum, label, text) for label, text in steps])

    def _reuse_label(self, role):
        """By their texts alone, the enum has only gained a label."""
        enum, label = "tier" if role == "customers" else "status", self._rng.choice(LABELS)
        text = self._labels[enum][label]
        renaming = self._renamed_label(enum, label, self._new_name())
        return Migration([renaming, *self._add_label(role, text, before=label).statements])

    def _add_column(self, role):
        """Its name can be one that a view has for another column."""
        table = self.tables[role]
        taken = {*table.names.values(), *table.extras}
        name = self._rng.choice([name for name in (*TYPES["orders"], *TYPES["customers"], self._new_name()) if name not in taken])
        table.extras.append(name)
        return Migration([f"ALTER TABLE {table.name} ADD {name} int DEFAULT 7"])

    def _shadow_column(self, _):
        """A new column takes the name of a renamed one."""
        table = self.tables["orders"]
        name = table.names["tax"]
        table.extras.append(name)
        return Migration([self._renamed_column(table, "tax", self._new_name()), f"ALTER TABLE {table.name} ADD {name} smallint"])

    def _replace_column(self, _):
        table, column = self.tables["orders"], self._rng.choice(("note", "price"))
        name = table.names[column]
        statements = [f"ALTER TABLE {table.name} DROP {name}", f"ALTER TABLE {table.name} ADD {name} {self._type('orders', column)}"]
        return Migration(statements, is_blocked=True, lost=f"orders.{column}")

    def _restore_table(self, role):
        """The copy has other ids, and no gaps between the numbers of its columns."""
        name = self.tables[role].name
        copying = [f"CREATE TABLE spare (LIKE {name} INCLUDING ALL)", f"INSERT INTO spare SELECT * FROM {name}"]
        return Migration([*copying, f"DROP TABLE {name}", f"ALTER TABLE spare RENAME TO {name}"], is_blocked=True)
