"""Generates migrations of tables with planted secrets. The model knows which columns have them, and shares no code with the source."""

from dataclasses import dataclass, replace
from itertools import count

SECRET = "s3cret"
# It is excluded from all tables.
SHARED_NAME = "token"
TYPE = "varchar(90)"


@dataclass(eq=False)
class Column:
    name: str
    is_secret: bool = False
    is_generated: bool = False
    is_input: bool = False


@dataclass(eq=False)
class Table:
    name: str
    columns: list
    partition: str | None = None

    def copy(self, name):
        return Table(name, [replace(column) for column in self.columns])


class History:
    """Each migration is a method that changes the model and returns its statements, or None if it does not apply."""

    def __init__(self, number, random, *, is_postgres):
        self.name, self._random, self._is_postgres = f"h{number}x", random, is_postgres
        self._numbers = count(1)
        self.is_harmless = number % 6 == 5
        self._has_altered_secret = False
        self.tables, self.statements, self.exclusions = [], [], []
        self._free_table_names, self._free_column_names = [], []

    def start(self):
        secret = self._random.choice([SHARED_NAME, self._new_name()])
        statements = self._create(secret)
        if secret != SHARED_NAME:
            self.exclusions.append((self.tables[0].name, secret))
        return self._with_writes(statements)

    @property
    def must_stay_readable(self):
        """PostgreSQL's catalog does not show whether an altered column was renamed, so one that was added later may have had its name."""
        has_added_and_dropped = all(any(clause in text for text in self.statements) for clause in (" ADD ", " DROP COLUMN "))
        return self.is_harmless and not (self._is_postgres and self._has_altered_secret and has_added_and_dropped)

    def step(self):
        migrations = [self._add_column, self._rename_other_column, self._drop_other_column, self._widen_column]
        if not self.is_harmless:
            migrations += [self._rename_table, self._rename_secret, self._swap_columns] * 2
            migrations += [self._swap_tables, self._drop_secret, self._add_secret, self._generate, self._drop_expression, self._reorder]
            migrations += [self._new_table, self._copy_table, self._rebuild_table, self._drop_table, self._detach, self._swap_and_undo]
            migrations += [self._rename_elsewhere]
        while (statements := self._random.choice(migrations)(self._random.choice(self.tables))) is None:
            pass
        return self._with_writes(statements)

    def _with_writes(self, statements):
        statements = [*statements, *(statement for table in self.tables for statement in self._writes(table))]
        if self._is_postgres and self._random.random() < 0.3:
            statements = ["BEGIN", *statements, "COMMIT"]
        self.statements += statements
        return statements

    def _writes(self, table):
        row_id, columns = next(self._numbers), [column for column in table.columns if not column.is_generated]
        names = ["id", *(column.name for column in columns)]
        values = [str(row_id), *(f"'{SECRET}-{self.name}'" if column.is_secret else f"'v{row_id}'" for column in columns)]
        insert = f"INSERT INTO {table.name} ({', '.join(names)}) VALUES ({', '.join(values)})"
        others = [f"UPDATE {table.name} SET id = -id WHERE id = {row_id}", f"DELETE FROM {table.name} WHERE id < 0"]
        return [insert, *self._random.sample(others, self._random.randrange(2))]

    def _new_name(self):
        return f"{self.name}{next(self._numbers)}"

    def _name_among(self, used, free):
        """A name often returns with another meaning."""
        candidates = [name for name in free if name not in {item.name for item in used}]
        return self._random.choice(candidates) if candidates and self._random.random() < 0.5 else self._new_name()

    def _column(self, table, condition=lambda column: True):
        return self._random.choice([column for column in table.columns if condition(column)] or [None])

    def _create(self, secret):
        table = Table(self._new_name(), [Column(secret, is_secret=True), *(Column(self._new_name()) for _ in range(3))])
        self._random.shuffle(table.columns)
        self.tables.append(table)
        form = self._random.choice(["plain", "plain", "plain", "keyless", "partitioned"])
        columns = ", ".join(f"{column.name} {TYPE}" for column in table.columns)
        create = f"CREATE TABLE {table.name} (id int{' PRIMARY KEY' * (form != 'keyless')}, {columns})"
        if not self._is_postgres or form == "plain":
            return [create]
        if form == "keyless":
            return [create, f"ALTER TABLE {table.name} REPLICA IDENTITY FULL"]
        table.partition = self._new_name()
        return [f"{create} PARTITION BY RANGE (id)", f"CREATE TABLE {table.partition} PARTITION OF {table.name} DEFAULT"]

    def _new_table(self, _):
        return self._create(SHARED_NAME)

    def _add(self, table, column, attributes=""):
        table.columns.append(column)
        place = "" if self._is_postgres or column.is_generated else self._random.choice(["", " FIRST", " AFTER id"])
        return [f"ALTER TABLE {table.name} ADD {column.name} {TYPE}{attributes}{place}"]

    def _add_column(self, table):
        name = self._name_among(table.columns, self._free_column_names)
        return self._add(table, Column(name), self._random.choice(["", " DEFAULT 'new'"]))

    def _add_secret(self, table):
        if self._column(table, lambda column: column.name == SHARED_NAME):
            return None
        return self._add(table, Column(SHARED_NAME, is_secret=True))

    def _generate(self, table):
        if not (used := self._column(table, lambda column: not column.is_generated)):
            return None
        used.is_input = True
        column = Column(self._new_name(), used.is_secret, is_generated=True)
        return self._add(table, column, f" GENERATED ALWAYS AS (lower({used.name})) STORED")

    def _drop_expression(self, table):
        # In PostgreSQL, adding and dropping an expression between two checks is a copy of values, of which nothing keeps a trace.
        column = self._column(table, lambda column: column.is_generated and not (self._is_postgres and column.is_secret))
        if not column:
            return None
        column.is_generated = False
        clause = f"ALTER {column.name} DROP EXPRESSION" if self._is_postgres else f"MODIFY {column.name} {TYPE}"
        return [f"ALTER TABLE {table.name} {clause}"]

    def _rename_clause(self, column, name):
        old, column.name = column.name, name
        self._free_column_names.append(old)
        if self._is_postgres or column.is_generated or column.is_input or self._random.random() < 0.5:
            return f"RENAME COLUMN {old} TO {name}"
        return f"CHANGE /* it's renamed */ `{old.upper()}` {name} {TYPE} COMMENT 'a \\', b'"

    def _rename_column(self, table, column):
        name = self._name_among(table.columns, self._free_column_names)
        return column and [f"ALTER TABLE {table.name} {self._rename_clause(column, name)}"]

    def _rename_secret(self, table):
        return self._rename_column(table, self._column(table, lambda column: column.is_secret))

    def _rename_other_column(self, table):
        return self._rename_column(table, self._column(table, lambda column: not column.is_secret))

    def _swap(self, table, first, second):
        if self._is_postgres or first.is_input or second.is_input or self._random.random() < 0.5:
            renames = [(first, self._new_name()), (second, first.name), (first, second.name)]
            return [f"ALTER TABLE {table.name} {self._rename_clause(*rename)}" for rename in renames]
        renames = [(first, second.name), (second, first.name)]
        return [f"ALTER TABLE {table.name} {', '.join(self._rename_clause(*rename) for rename in renames)}"]

    def _swap_columns(self, table):
        return self._swap(table, *self._random.sample(table.columns, 2)) if len(table.columns) > 1 else None

    def _swap_and_undo(self, table):
        pair = self._column(table, lambda column: column.is_secret), self._column(table, lambda column: not column.is_secret)
        return [*self._swap(table, *pair), *self._writes(table), *self._swap(table, *pair)] if all(pair) else None

    def _drop(self, table, *, is_secret):
        column = self._column(table, lambda column: column.is_secret == is_secret and not column.is_input)
        if not column or len(table.columns) < 3:
            return None
        table.columns.remove(column)
        self._free_column_names.append(column.name)
        return [f"ALTER TABLE {table.name} DROP COLUMN {column.name}"]

    def _drop_secret(self, table):
        return self._drop(table, is_secret=True)

    def _drop_other_column(self, table):
        return self._drop(table, is_secret=False)

    def _widen_column(self, table):
        column = self._column(table, lambda column: not (column.is_generated or column.is_input))
        self._has_altered_secret |= bool(column and column.is_secret)
        clause = "ALTER {} TYPE text" if self._is_postgres else "MODIFY {} varchar(200)"
        return column and [f"ALTER TABLE {table.name} {clause.format(column.name)}"]

    def _reorder(self, table):
        column = self._column(table, lambda column: not (column.is_generated or self._is_postgres))
        return column and [f"ALTER TABLE {table.name} MODIFY {column.name} {TYPE} AFTER id"]

    def _rename_tables(self, *renames):
        pairs = []
        for table, name in renames:
            pairs.append((table.name, name))
            self._free_table_names.append(table.name)
            table.name = name
        if self._is_postgres or self._random.random() < 0.5:
            return [f"ALTER TABLE {old} RENAME TO {new}" for old, new in pairs]
        return ["RENAME TABLE " + ", ".join(f"`{old}` TO {new}" for old, new in pairs)]

    def _rename_table(self, table):
        return self._rename_tables((table, self._name_among(self.tables, self._free_table_names)))

    def _swap_tables(self, table):
        other = self._random.choice(self.tables)
        return None if other is table else self._rename_tables((table, self._new_name()), (other, table.name), (table, other.name))

    def _rename_elsewhere(self, table):
        if not (column := self._column(table, lambda column: column.is_secret)):
            return None
        moved = f"elsewhere.{table.name}"
        there, back = ("SET SCHEMA elsewhere", "SET SCHEMA public") if self._is_postgres else (f"RENAME {moved}", f"RENAME {table.name}")
        rename = self._rename_clause(column, self._new_name())
        return [f"ALTER TABLE {table.name} {there}", f"ALTER TABLE {moved} {rename}", f"ALTER TABLE {moved} {back}"]

    def _copy_table(self, table):
        copy = table.copy(self._new_name())
        self.tables.append(copy)
        names = ", ".join(["id", *(column.name for column in table.columns if not column.is_generated)])
        fill = f"INSERT INTO {copy.name} ({names}) SELECT {names} FROM {table.name}"
        if not self._is_postgres:
            return [f"CREATE TABLE {copy.name} LIKE {table.name}", fill]
        return [f"CREATE TABLE {copy.name} (LIKE {table.name} INCLUDING ALL)", f"ALTER TABLE {copy.name} REPLICA IDENTITY FULL", fill]

    def _rebuild_table(self, table):
        """As the tools for online schema changes do."""
        return [*self._copy_table(table), *self._drop_table(table), *self._rename_tables((self.tables[-1], table.name))]

    def _drop_table(self, table):
        if len(self.tables) < 2:
            return None
        self.tables.remove(table)
        self._free_table_names.append(table.name)
        return [f"DROP TABLE {table.name}"]

    def _detach(self, table):
        if table.partition is None:
            return None
        detached, table.partition = table.partition, self._new_name()
        self.tables.append(table.copy(detached))
        return [
            f"ALTER TABLE {table.name} DETACH PARTITION {detached}",
            f"CREATE TABLE {table.partition} PARTITION OF {table.name} DEFAULT",
        ]
