"""Runs a regression file on PostgreSQL, and copies its tables for the engine as they are at each query."""

import re
from contextlib import nullcontext, suppress
from typing import NamedTuple

import psycopg
from psycopg.pq import TransactionStatus

from odradek.base.sql_labels import unfolded
from odradek.sql.engines.adhoc.sources import UnknownSource
from odradek.sql.language.dialect import Dialect
from odradek.sql.language.functions.standard import text_forms
from odradek.sql.language.syntax.cursor import stored_name
from odradek.sql.language.syntax.standard_types import SPELLINGS
from odradek.sql.language.types.schema import Column
from odradek.sql.language.types.sql_types import STRING, ArrayType, DecimalType

# The engine declares such a column with the next wider type, so PostgreSQL gets that type too.
_WIDENED = {r"int2|smallint": "int4", r"float4|real": "float8", r"(bp)?char(acter)?(?! varying)( ?\(\d+\))?": "text"}
_REPORTED_TYPES = {"int2": "int4", "varchar": "text", "name": "text"}
# The engine has no such settings as DateStyle, and the other statements change no result.
_SKIPPED = re.compile(r"(?i)(re)?set (?!(local |session )?time ?zone)|explain|vacuum|show|fetch|copy .* to ")
_TRANSACTION_CONTROL = ("begin", "start", "commit", "end", "rollback", "abort", "savepoint", "release")
_OWN_OBJECTS = """
    SELECT proname::text FROM pg_proc WHERE oid >= 16384
    UNION SELECT typname::text FROM pg_type t LEFT JOIN pg_class c ON c.oid = typrelid
    WHERE t.oid >= 16384 AND coalesce(relkind, 'c') = 'c'
"""


class Answer(NamedTuple):
    """The name and type of each column and the rows as text, or else an error."""

    header: list | None = None
    rows: list | None = None
    sqlstate: str | None = None
    message: str = ""


class Table(NamedTuple):
    name: str
    columns: list
    rows: list
    # The indexes of the columns whose types the engine lacks.
    unusable: set


class Oracle:
    def __init__(self, connection):
        self._connection = connection
        self._type_names = dict(connection.execute("SELECT oid, typname FROM pg_type WHERE oid < 16384"))
        self._tables, self._copies, self._own_objects = {}, {}, None

    @property
    def dialect(self):
        return Dialect(True, self._connection.info.parameter_status("TimeZone"))

    def _guard(self):
        """An error must not abort a transaction of the script."""
        is_in_transaction = self._connection.info.transaction_status == TransactionStatus.INTRANS
        return self._connection.transaction() if is_in_transaction else nullcontext()

    def apply(self, statement):
        """Run a statement that is not a query. Many are meant to fail."""
        text = statement.text
        if _SKIPPED.match(text):
            return
        if re.match(r"(?i)create\s+(temp\w*\s+)?table", text):
            for narrow, wide in _WIDENED.items():
                text = re.sub(rf"(?i)(?<=\s)({narrow})(?!\w)", wide, text)
        self._tables, self._own_objects = {}, None
        guard = nullcontext() if statement.words[0] in _TRANSACTION_CONTROL else self._guard()
        with suppress(psycopg.Error), guard:
            if statement.data is None:
                self._connection.execute(text)
            else:
                with self._connection.cursor().copy(text) as copy:
                    copy.write(statement.data)

    def needs_own_objects(self, statement):
        """Whether a query uses a function or type that its file has created, or PostgreSQL's catalog."""
        if self._own_objects is None:
            self._own_objects = {name for (name,) in self._connection.execute(_OWN_OBJECTS)}
        words = statement.words
        for before, word, after in zip(["", *words], words, [*words[1:], ""], strict=False):
            if word.startswith("pg_") or (word in self._own_objects and (after == "(" or before == ":")):
                return True
        return False

    def answer(self, text):
        try:
            result = self._execute(text)
        except psycopg.Error as error:
            return Answer(sqlstate=error.sqlstate, message=str(error).partition("\n")[0])
        header = [(result.fname(index).decode(), text_forms.type_name(self._type(result, index))) for index in range(result.nfields)]
        return Answer(header, _rows(result))

    def shuffled_answers(self, text, tables):
        """Return the answers for several orders of the tables' rows."""
        answers = []
        for order in ("row_number() OVER ()", "-row_number() OVER ()", *(f"md5(row_number() OVER () || '{salt}')" for salt in "abcd")):
            copies = ", ".join(f"{table.name} AS MATERIALIZED (SELECT * FROM {table.name} ORDER BY {order})" for table in tables)
            answers.append(self.answer(f"WITH {copies} SELECT * FROM ({text}\n) AS shuffled" if tables else text))
            if answers[-1].sqlstate is not None:
                return answers[:-1]
        return answers

    def _execute(self, text):
        with self._guard():
            return self._connection.execute(text).pgresult

    def _type(self, result, index):
        """Return the engine's type of a column, or None."""
        name = self._type_names.get(result.ftype(index), "")
        item_name = _REPORTED_TYPES.get(name.lstrip("_"), name.lstrip("_"))
        if item_name.upper() not in SPELLINGS or item_name in ("float4", "bpchar", "char", "uuid"):
            return None
        sql_type = SPELLINGS[item_name.upper()][1]
        precision, scale = divmod(result.fmod(index) - 4, 1 << 16)
        if item_name == "numeric" and scale <= precision:
            sql_type = DecimalType(precision, scale)
        return ArrayType(sql_type) if name.startswith("_") else sql_type

    def table(self, reference):
        """Raises UnknownSource."""
        name = f'"{unfolded(reference.name)}"'
        if name not in self._tables:
            try:
                summary = self._execute(f"SELECT '{name}'::regclass::oid, sum(hashtext(ROW(t.*)::text)) FROM {name} AS t")
                (version,) = _rows(summary)
                if version not in self._copies or len(self._copies[version].rows) < 1000:
                    self._copies[version] = self._copy(name)
            except psycopg.Error as error:
                raise UnknownSource(str(error)) from None
            self._tables[name] = self._copies[version]
        return self._tables[name]

    def _copy(self, name):
        """A row with a value that the engine cannot hold, such as a date BC, is deleted from PostgreSQL's table."""
        result = self._execute(f"SELECT * FROM {name}")
        types = [self._type(result, index) for index in range(result.nfields)]
        labels = [result.fname(index).decode() for index in range(result.nfields)]
        columns = [Column(stored_name(label), sql_type or STRING, label=label) for label, sql_type in zip(labels, types, strict=True)]
        parsers = [text_forms.parser(column.type, self.dialect.zone) for column in columns]
        rows, lost = [], []
        for number, row in enumerate(_rows(result), 1):
            try:
                rows.append(tuple(None if text is None else parse(text) for parse, text in zip(parsers, row, strict=True)))
            except ValueError, ArithmeticError:
                lost.append(number)
        if lost:
            numbered = f"SELECT ctid, row_number() OVER () AS number FROM {name}"
            self._execute(f"DELETE FROM {name} WHERE ctid IN (SELECT ctid FROM ({numbered}) AS n WHERE number = ANY(ARRAY{lost}))")
        return Table(name, columns, rows, {index for index, sql_type in enumerate(types) if sql_type is None})


def _rows(result):
    def text(row, column):
        value = result.get_value(row, column)
        return None if value is None else value.decode()

    return [tuple(text(row, column) for column in range(result.nfields)) for row in range(result.ntuples)]
