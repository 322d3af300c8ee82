"""The grammar of statements."""

from __future__ import annotations

import re
import typing
from collections.abc import Callable, Sequence
from dataclasses import replace
from typing import NamedTuple, cast

from odradek.sql.errors import NotSupported, Position, SqlError, SqlSyntaxError, nearest
from odradek.sql.language.syntax import statements as ast
from odradek.sql.language.syntax.access_parser import access_statement, user_name
from odradek.sql.language.syntax.cursor import Cursor
from odradek.sql.language.syntax.database_source_parser import at_database_source, parse_database_source
from odradek.sql.language.syntax.explain_options import explain_options
from odradek.sql.language.syntax.expressions import Expression, Literal
from odradek.sql.language.syntax.queries import AllColumns, Duration, Select, Subquery
from odradek.sql.language.syntax.query_parser import QueryParser
from odradek.sql.language.syntax.sink_parser import at_sink, parse_sink
from odradek.sql.language.syntax.standard_types import narrow_type
from odradek.sql.language.syntax.statements import SourceKind, Statement
from odradek.sql.language.syntax.watermarks import WatermarkClause, watermark_clause
from odradek.sql.language.types import sql_types


class _KeyConstraint(NamedTuple):
    """`PRIMARY KEY (names)` in a list of columns."""

    names: tuple[str, ...]
    position: Position


def _with_primary_key(elements: Sequence[ast.ColumnDefinition | _KeyConstraint | WatermarkClause]) -> tuple[ast.ColumnDefinition, ...]:
    columns = tuple(element for element in elements if isinstance(element, ast.ColumnDefinition))
    for names, position in (element for element in elements if isinstance(element, _KeyConstraint)):
        if any(column.constraint == "PRIMARY KEY" for column in columns):
            raise SqlError("A table can have only one PRIMARY KEY.", position)
        plain_names = {column.name for column in columns if column.constraint is None}
        if unknown := [name for name in names if name not in plain_names]:
            raise SqlError(f"The PRIMARY KEY names the column {unknown[0]}, which the statement does not declare.", position)
        columns = tuple(replace(column, constraint="PRIMARY KEY") if column.name in names else column for column in columns)
    return columns


class StatementParser:
    """Each rule starts after the statement's first word. `script` allows the statements that only scripts contain."""

    def __init__(self, cursor: Cursor, *, script: bool) -> None:
        self._cursor = cursor
        self._script = script
        self._queries = QueryParser(cursor)
        self._rules: dict[str, Callable[[], Statement]] = {
            "ALTER": self._alter,
            "ASSERT": self._assert,
            "CREATE": self._create,
            "DEFINE": lambda: ast.Define(cursor.name(keep_case=True), self._assigned_string()),
            "DESCRIBE": self._describe,
            "DROP": self._drop,
            "EXPLAIN": self._explain,
            "INSERT": self._insert,
            "LIST": self._show,
            "PAUSE": lambda: self._control("PAUSE"),
            "PRINT": self._print,
            "REFRESH": self._refresh,
            "REPARTITION": lambda: ast.ControlQuery("REPARTITION", self._query_id()),
            "RESUME": lambda: self._control("RESUME"),
            "SET": lambda: ast.SetProperty(cursor.string(), self._assigned_string()),
            "SHOW": self._show,
            "TERMINATE": lambda: ast.ControlQuery("TERMINATE", self._query_id()),
            "UNDEFINE": lambda: ast.Define(cursor.name(keep_case=True), None),
            "UNSET": lambda: ast.SetProperty(cursor.string(), None),
        }

    def statement(self) -> Statement:
        cursor = self._cursor
        token = cursor.peek()
        if self._at_query():
            return ast.QueryStatement(self._queries.query(), position=token.position)
        if self._script and cursor.accept("RUN", "SCRIPT"):
            return ast.RunScript(cursor.string())
        if (statement := access_statement(cursor)) is not None:
            return statement
        if token.key not in self._rules:
            raise cursor.error(
                f"Unknown statement '{token.text[:80]}'", nearest(token.text, [*self._rules, "SELECT", "GRANT", "REVOKE", "REASSIGN"])
            )
        cursor.take()
        return self._rules[token.key]()

    def _at_query(self) -> bool:
        word = self._cursor.peek().key
        return word in ("SELECT", "WITH", "(") or (self._cursor.is_standard and word in ("VALUES", "TABLE"))

    def _assigned_string(self) -> str:
        self._cursor.expect("=")
        return self._cursor.string()

    def _query_id(self) -> str | None:
        return None if self._cursor.accept("ALL") else self._cursor.name(keep_case=True)

    def _control(self, action: typing.Literal["PAUSE", "RESUME"]) -> Statement:
        """A query or a view can be named SINK."""
        cursor = self._cursor
        if cursor.at_name(1) and cursor.accept("SINK"):
            return ast.ControlSink(action, cursor.name().upper())
        return ast.ControlQuery(action, self._query_id())

    def _resource_name(self) -> str:
        cursor = self._cursor
        return cursor.string() if cursor.peek().kind == "string" else cursor.name(keep_case=True)

    def _source_name(self) -> str:
        position = self._cursor.position
        name = self._cursor.name()
        if self._cursor.at("."):
            raise self._cursor.unexpected("This name cannot have a schema. The tables of a source are read-only, and follow its database.")
        if not re.fullmatch(r"[a-zA-Z0-9_-]+", name):
            message = f"Illegal argument at {position}. Source names may only contain alphanumeric values, '_' or '-'. Got: '{name}'"
            raise SqlSyntaxError(message, position)
        return name

    def _properties(self, *, keep_quoted_case: bool = False, keyword: str = "WITH") -> dict[str, Literal]:
        cursor = self._cursor
        properties: dict[str, Literal] = {}

        def read_one() -> None:
            position = cursor.position
            name = cursor.string() if cursor.peek().kind == "string" else cursor.name()
            name = name if keep_quoted_case else name.upper()
            cursor.expect("=")
            if name in properties:
                raise SqlError(f"The property {name} is set twice.", position)
            properties[name] = cursor.literal()

        if cursor.at(keyword, "("):
            cursor.take()
            cursor.enclosed(read_one)
        return properties

    def _column(self) -> ast.ColumnDefinition:
        cursor = self._cursor
        position, name, label = cursor.position, cursor.name(), cursor.label() if cursor.is_standard else None
        written_type = narrow_type(cursor) if cursor.is_standard else None
        sql_type, is_required = cursor.sql_type(), cursor.accept("NOT", "NULL")
        column = self._constrained(name, sql_type, position)
        is_required = is_required or cursor.accept("NOT", "NULL")
        return replace(column, label=label, narrow_type=written_type, is_required=is_required)

    def _table_element(self) -> ast.ColumnDefinition | _KeyConstraint | WatermarkClause:
        cursor = self._cursor
        if cursor.accept("WATERMARK", "FOR"):
            return self._watermark()
        if cursor.at("CONSTRAINT") and (cursor.peek(2).key, cursor.peek(3).key, cursor.peek(4).key) == ("PRIMARY", "KEY", "("):
            cursor.index += 2
        if not cursor.at("PRIMARY", "KEY", "("):
            return self._column()
        position = cursor.position
        cursor.accept("PRIMARY", "KEY")
        return _KeyConstraint(cursor.enclosed(cursor.name), position)

    def _watermark(self) -> WatermarkClause:
        column = self._cursor.name()
        self._cursor.expect("AS")
        return watermark_clause(column, self._queries.expressions.expression())

    def _constrained(self, name: str, sql_type: sql_types.SqlType, position: Position) -> ast.ColumnDefinition:
        cursor = self._cursor
        if cursor.accept("KEY"):
            return ast.ColumnDefinition(name, sql_type, "KEY", position=position)
        if cursor.accept("PRIMARY"):
            cursor.expect("KEY")
            return ast.ColumnDefinition(name, sql_type, "PRIMARY KEY", position=position)
        if cursor.accept("HEADERS"):
            if sql_type != sql_types.HEADERS_TYPE:
                raise SqlError(f"Invalid type for HEADERS column: expected {sql_types.HEADERS_TYPE}, got {sql_type}", position)
            return ast.ColumnDefinition(name, sql_type, "HEADERS", position=position)
        if cursor.accept("HEADER", "("):
            key = cursor.string()
            cursor.expect(")")
            if sql_type != sql_types.BYTES:
                raise SqlError(f"Invalid type for HEADER('{key}') column: expected BYTES, got {sql_type}", position)
            return ast.ColumnDefinition(name, sql_type, "HEADER", key, position=position)
        return ast.ColumnDefinition(name, sql_type, position=position)

    def _create(self) -> Statement:
        cursor = self._cursor
        or_replace = cursor.accept("OR", "REPLACE")
        if at_database_source(cursor):
            return parse_database_source(cursor, self._properties, or_replace=or_replace)
        if at_sink(cursor):
            return parse_sink(cursor, self._properties, or_replace=or_replace)
        if not or_replace and cursor.peek(1).key == "CONNECTOR":
            return self._create_connector()
        if not or_replace and cursor.accept("TYPE"):
            if_not_exists, name = cursor.accept("IF", "NOT", "EXISTS"), cursor.name()
            cursor.expect("AS")
            return ast.CreateType(name, cursor.sql_type(), if_not_exists)
        if self._accept_view():
            return self._create_view(or_replace)
        if cursor.accept("VIEW"):
            return self._create_plain_view(or_replace)
        if not or_replace and cursor.peek().key in ("UNIQUE", "INDEX"):
            return self._create_index()
        if cursor.peek().key in ("FUNCTION", "AGGREGATE"):
            hint = "Write it in Python, and start the server with `odradek sql serve --functions FOLDER`."
            raise NotSupported(f"CREATE {cursor.peek().key} is not supported.", cursor.position, hint)
        is_source = cursor.accept("SOURCE")
        kind = cast("SourceKind", cursor.one_of("STREAM", "TABLE"))
        if_not_exists = cursor.accept("IF", "NOT", "EXISTS")
        name = self._source_name()
        elements = cursor.enclosed(self._table_element) if cursor.at("(") else ()
        columns, properties = _with_primary_key(elements), self._properties()
        if not elements and not is_source and cursor.accept("AS"):
            return ast.CreateAsSelect(kind, name, self._queries.query(), properties, or_replace, if_not_exists)
        has_key_constraint = any(isinstance(element, _KeyConstraint) for element in elements)
        watermarks = [element for element in elements if isinstance(element, WatermarkClause)]
        if len(watermarks) > 1:
            raise SqlError("A stream can have only one WATERMARK.", hint="For another time, declare a second stream over the same topic.")
        source = ast.CreateSource(kind, name, columns, properties, or_replace, if_not_exists, is_source)
        return replace(source, has_key_constraint=has_key_constraint, watermark=next(iter(watermarks), None))

    def _accept_view(self) -> bool:
        cursor = self._cursor
        if is_view := cursor.accept("MATERIALIZED"):
            cursor.expect("VIEW")
        return is_view

    def _create_view(self, or_replace: bool) -> ast.CreateView:
        cursor = self._cursor
        if_not_exists, name = cursor.accept("IF", "NOT", "EXISTS"), self._source_name()
        columns, properties = self._column_names(), self._properties()
        cursor.expect("AS")
        query = self._queries.query()
        if query.emit == "CHANGES":
            raise SqlError("A view has no EMIT CHANGES clause.", query.position, "Remove it: every change updates the view.")
        is_final, query = query.emit is not None, replace(query, emit=None)
        if cursor.at("WITH", "NO", "DATA"):
            raise cursor.unexpected("A view is always filled. PAUSE stops its updates.")
        cursor.accept("WITH", "DATA")
        if columns:
            query = Select((AllColumns(),), Subquery(query, name, columns))
        return ast.CreateView(name, query, properties, or_replace, if_not_exists, is_final)

    def _create_plain_view(self, or_replace: bool) -> Statement:
        view = self._create_view(or_replace)
        if view.properties:
            raise SqlError("A plain view has no properties.", hint="Remove WITH (...), or use CREATE MATERIALIZED VIEW.")
        if view.is_final:
            raise SqlError("A plain view has no EMIT clause.", hint="Remove it, or use CREATE MATERIALIZED VIEW.")
        return ast.CreatePlainView(view.name, view.query, or_replace, view.if_not_exists)

    def _create_index(self) -> Statement:
        """Every index is built concurrently, and finds the same rows whatever its method and direction."""
        cursor = self._cursor
        is_unique = cursor.accept("UNIQUE")
        cursor.expect("INDEX")
        cursor.accept("CONCURRENTLY")
        if_not_exists = cursor.accept("IF", "NOT", "EXISTS")
        name = "" if cursor.at("ON") else cursor.name()
        cursor.expect("ON")
        view = self._followed_table_name() if cursor.peek(1).key == "." else self._source_name()
        if cursor.accept("USING"):
            cursor.one_of("BTREE", "HASH")
        columns = cursor.enclosed(self._index_column)
        if cursor.at("WHERE") or cursor.at("INCLUDE"):
            raise cursor.unexpected("An index covers all rows and returns all columns of its view. Remove this clause.")
        return ast.CreateIndex(name, view, columns, is_unique, if_not_exists)

    def _followed_table_name(self) -> str:
        schema = self._cursor.name()
        self._cursor.expect(".")
        return f"{schema}.{self._cursor.name()}"

    def _index_column(self) -> str:
        cursor = self._cursor
        if cursor.at("(") or cursor.peek(1).key == "(":
            raise cursor.unexpected("An index takes column names. Select the expression in the view, and index that column.")
        name = cursor.name()
        if not cursor.accept("ASC"):
            cursor.accept("DESC")
        if cursor.accept("NULLS"):
            cursor.one_of("FIRST", "LAST")
        return name

    def _refresh(self) -> Statement:
        cursor = self._cursor
        cursor.expect("MATERIALIZED", "VIEW")
        if cursor.at_name(1):
            cursor.accept("CONCURRENTLY")
        position = cursor.position
        return ast.RefreshView(cursor.name(), self._timeout(), position=position)

    def _create_connector(self) -> Statement:
        cursor = self._cursor
        kind = cast("typing.Literal['SOURCE', 'SINK']", cursor.one_of("SOURCE", "SINK"))
        cursor.expect("CONNECTOR")
        if_not_exists, name = cursor.accept("IF", "NOT", "EXISTS"), self._connector_name()
        if not cursor.at("WITH", "("):
            raise cursor.expecting("WITH (")
        return ast.CreateConnector(kind, name, self._properties(keep_quoted_case=True), if_not_exists)

    def _connector_name(self) -> str:
        """Connect's names are case-sensitive, so quotes keep the case in both dialects."""
        return self._cursor.name(keep_case=self._cursor.peek().kind == "quoted")

    def _insert(self) -> Statement:
        cursor = self._cursor
        cursor.expect("INTO")
        position, name = cursor.position, self._source_name()
        properties = self._properties()
        if properties or self._at_inserted_query():
            return ast.InsertSelect(name, self._queries.query(), properties, position=position)
        columns_position, columns = cursor.position, self._column_names()
        if self._at_inserted_query():
            hint = "Omit the list, and give the query's columns those names with AS. To fill a table once, use CREATE TABLE AS."
            raise NotSupported("INSERT INTO ... SELECT does not support a list of columns.", columns_position, hint)
        cursor.expect("VALUES")
        return ast.InsertValues(name, columns, cursor.separated(self._values), position=position)

    def _at_inserted_query(self) -> bool:
        """Unlike elsewhere, VALUES and a list of columns start no query."""
        return self._cursor.at("SELECT") or self._cursor.at("WITH") or self._cursor.at("(", "SELECT")

    def _column_names(self) -> tuple[str, ...]:
        return self._cursor.enclosed(self._cursor.name) if self._cursor.at("(") else ()

    def _values(self) -> tuple[Expression, ...]:
        return self._cursor.enclosed(self._queries.expressions.expression, may_be_empty=True)

    def _drop(self) -> Statement:
        cursor = self._cursor
        if cursor.accept("SOURCE"):
            if_exists, name = cursor.accept("IF", "EXISTS"), cursor.name().upper()
            cascade = not cursor.accept("RESTRICT") and cursor.accept("CASCADE")
            return ast.DropDatabaseSource(name, if_exists, cascade, cursor.accept("FORCE"))
        if cursor.accept("SINK"):
            if_exists, name = cursor.accept("IF", "EXISTS"), cursor.name().upper()
            # Nothing depends on a sink.
            if not cursor.accept("RESTRICT"):
                cursor.accept("CASCADE")
            return ast.DropSink(name, if_exists, cursor.accept("FORCE"))
        is_view = self._accept_view()
        what = "TABLE" if is_view else cursor.one_of("STREAM", "TABLE", "CONNECTOR", "TYPE", "VIEW", "INDEX")
        if what == "INDEX":
            cursor.accept("CONCURRENTLY")
        if_exists = cursor.accept("IF", "EXISTS")
        if what == "CONNECTOR":
            return ast.DropConnector(self._connector_name(), if_exists)
        if what == "TYPE":
            return ast.DropType(cursor.name(), if_exists)
        name = cursor.name() if what == "INDEX" else self._source_name()
        delete_topic = what in ("STREAM", "TABLE") and cursor.accept("DELETE", "TOPIC")
        cascade = not cursor.accept("RESTRICT") and cursor.accept("CASCADE")
        if what == "INDEX":
            return ast.DropIndex(name, if_exists)
        return ast.DropSource(cast("SourceKind", what), name, if_exists, delete_topic or is_view, is_view, cascade)

    def _alter(self) -> Statement:
        cursor = self._cursor
        if cursor.accept("SOURCE"):
            if_exists, name = cursor.accept("IF", "EXISTS"), cursor.name().upper()
            if not cursor.accept("OWNER", "TO"):
                raise cursor.error("Expecting OWNER TO", "To change a source's URL, password or tables, use CREATE OR REPLACE SOURCE.")
            return ast.TransferOwner("source", name, user_name(cursor), if_exists)
        if cursor.accept("SINK"):
            if_exists, name = cursor.accept("IF", "EXISTS"), cursor.name().upper()
            if not cursor.accept("OWNER", "TO"):
                raise cursor.error("Expecting OWNER TO", "To change a sink's address or password, use CREATE OR REPLACE SINK.")
            return ast.TransferOwner("sink", name, user_name(cursor), if_exists)
        if cursor.accept("TOPIC"):
            return self._alter_skips("TOPIC", self._resource_name())
        what = "MATERIALIZED VIEW" if self._accept_view() else cursor.one_of("STREAM", "TABLE", "SYSTEM", "VIEW", "TYPE", "QUERY")
        if what == "SYSTEM":
            return ast.AlterSystem(cursor.string(), self._assigned_string())
        if what == "TABLE" and cursor.peek(1).key == "." and (cursor.peek(3).key == "SKIP" or cursor.peek(4).key == "("):
            schema = cursor.name()
            cursor.expect(".")
            return self._alter_skips("TABLE", f"{schema}.{cursor.name()}")
        if_exists = cursor.accept("IF", "EXISTS")
        name = cursor.name() if what in ("TYPE", "QUERY") else self._source_name()
        if what in ("TYPE", "QUERY") or cursor.at("OWNER"):
            cursor.expect("OWNER", "TO")
            return ast.TransferOwner(what.lower(), name, user_name(cursor), if_exists)
        if cursor.accept("RENAME", "TO"):
            return ast.RenameView(what.lower(), name, self._source_name(), if_exists)
        if if_exists or what not in ("STREAM", "TABLE"):
            raise cursor.unexpected("Expected RENAME TO or OWNER TO. To change a view's query or columns, use CREATE OR REPLACE.")
        if cursor.at("SKIP") or cursor.at("SET", "("):
            return self._alter_skips(cast("SourceKind", what), name)
        if cursor.accept("DROP", "WATERMARK"):
            return ast.AlterSource(cast("SourceKind", what), name, ())
        if cursor.accept("ADD", "WATERMARK", "FOR"):
            return ast.AlterSource(cast("SourceKind", what), name, (), self._watermark())
        return ast.AlterSource(cast("SourceKind", what), name, cursor.separated(self._added_column))

    def _alter_skips(self, kind: SourceKind | typing.Literal["TOPIC"], name: str) -> Statement:
        cursor = self._cursor
        if cursor.at("SET", "("):
            return ast.AlterSkips(kind, name, properties=self._properties(keyword="SET"))
        cursor.expect("SKIP", "UNREADABLE", "RECORDS")
        return ast.AlterSkips(kind, name, cursor.enclosed(self._record_range))

    def _record_range(self) -> tuple[int, int, int]:
        cursor, position = self._cursor, self._cursor.position
        cursor.expect("PARTITION")
        partition = cursor.integer("PARTITION")
        cursor.expect("OFFSET")
        first = cursor.integer("OFFSET")
        last = cursor.integer("TO") if cursor.accept("TO") else first
        if not 0 <= first <= last:
            raise SqlError("An offset cannot be negative, and a range cannot end before its start.", position)
        return partition, first, last

    def _added_column(self) -> ast.ColumnDefinition:
        cursor = self._cursor
        cursor.expect("ADD")
        cursor.accept("COLUMN")
        position, name = cursor.position, cursor.name()
        written_type = narrow_type(cursor) if cursor.is_standard else None
        column = ast.ColumnDefinition(name, cursor.sql_type(), narrow_type=written_type, position=position)
        if cursor.at("NOT", "NULL") or cursor.at("DEFAULT"):
            message = "An added column cannot have NOT NULL or DEFAULT, because it is NULL in the records that already exist."
            raise NotSupported(message, cursor.position, "Add the column without that clause, or create a new table that has the column.")
        return column

    def _show(self) -> Statement:
        cursor = self._cursor
        if cursor.accept("CONNECTOR", "PLUGINS"):
            return ast.Show("CONNECTOR PLUGINS")
        if cursor.accept("SOURCES"):
            return ast.Show("SOURCES", cursor.accept("EXTENDED"))
        if cursor.accept("SINKS"):
            return ast.Show("SINKS", cursor.accept("EXTENDED"))
        if cursor.accept("INDEXES"):
            return ast.Show("INDEXES")
        if cursor.accept("VIEWS") or cursor.accept("MATERIALIZED", "VIEWS"):
            return ast.Show("VIEWS", cursor.accept("EXTENDED"))
        scope = cursor.take().key if cursor.peek().key in ("ALL", "SOURCE", "SINK") else None
        if scope:
            what = cursor.one_of("TOPICS" if scope == "ALL" else "CONNECTORS")
        else:
            what = cursor.one_of("STREAMS", "TABLES", "TOPICS", "QUERIES", "FUNCTIONS", "CONNECTORS", "TYPES", "VARIABLES", "PROPERTIES")
        return ast.Show(what, what in ("STREAMS", "TABLES", "TOPICS", "QUERIES") and cursor.accept("EXTENDED"), scope)

    def _describe(self) -> Statement:
        cursor = self._cursor
        if cursor.peek().key in ("FUNCTION", "CONNECTOR") and cursor.at_name(1) and cursor.peek(1).key != "EXTENDED":
            what = cursor.take().key
            return ast.Describe(what, self._connector_name() if what == "CONNECTOR" else cursor.name())
        if cursor.at("SOURCE") and cursor.at_name(1) and cursor.peek(1).key != "EXTENDED":
            cursor.take()
            return ast.Describe("DATABASE", cursor.name().upper(), cursor.accept("EXTENDED"))
        if cursor.at("SINK") and cursor.at_name(1) and cursor.peek(1).key != "EXTENDED":
            cursor.take()
            return ast.Describe("SINK", cursor.name().upper(), cursor.accept("EXTENDED"))
        if cursor.peek().key in ("STREAMS", "TABLES"):
            return ast.Describe(cursor.take().key, None, cursor.accept("EXTENDED"))
        is_of_records = cursor.accept("RECORDS", "OF")
        # Older ksqlDB releases put EXTENDED first.
        extended = not is_of_records and cursor.at_name(1) and cursor.accept("EXTENDED")
        position, name = cursor.position, cursor.name()
        if cursor.accept("."):
            name = f"{name}.{cursor.name()}"
        if is_of_records:
            return ast.Describe("RECORDS", name, position=position)
        return ast.Describe("SOURCE", name, extended or cursor.accept("EXTENDED"), position=position)

    def _explain(self) -> Statement:
        cursor = self._cursor
        if cursor.at_name() and (cursor.peek(1).kind == "end" or cursor.peek(1).key == ";"):
            return ast.Explain(None, cursor.name(keep_case=True))
        if cursor.at("EXPLAIN"):
            raise cursor.unexpected("EXPLAIN takes a query or a query id.")
        position = cursor.position
        analyze, missing_details = explain_options(cursor)
        if analyze and not self._at_query():
            raise cursor.unexpected("EXPLAIN ANALYZE takes a SELECT.")
        statement = self.statement()
        if analyze and isinstance(statement, ast.QueryStatement) and statement.query.emit is not None:
            raise SqlError(
                "EXPLAIN ANALYZE needs a query that ends.", position, "EXPLAIN with a query id shows a running query's row counts."
            )
        return ast.Explain(statement, None, analyze, missing_details)

    def _print(self) -> Statement:
        cursor = self._cursor
        topic, from_beginning = self._resource_name(), cursor.accept("FROM", "BEGINNING")
        interval = self._positive("INTERVAL") if cursor.accept("INTERVAL") or cursor.accept("SAMPLE") else None
        return ast.Print(topic, from_beginning, interval, self._positive("LIMIT") if cursor.accept("LIMIT") else None)

    def _positive(self, clause: str) -> int:
        position = self._cursor.position
        if (number := self._cursor.integer(clause)) < 1:
            raise SqlError(f"The {clause} of PRINT must be at least 1.", position)
        return number

    def _assert(self) -> Statement:
        cursor = self._cursor
        if self._script and (statement := self._script_assertion()):
            return statement
        exists = not cursor.accept("NOT", "EXISTS")
        if cursor.accept("TOPIC"):
            return ast.AssertTopic(self._resource_name(), self._properties(), exists, self._timeout())
        if not cursor.accept("SCHEMA"):
            raise cursor.unexpected("Expected TOPIC or SCHEMA. Other assertions run only in `odradek sql test`.")
        subject = self._resource_name() if cursor.accept("SUBJECT") else None
        schema_id = cursor.integer("ID") if cursor.accept("ID") else None
        if subject is None and schema_id is None:
            raise SqlError("ASSERT SCHEMA statements must include a subject name or an id", cursor.position)
        return ast.AssertSchema(subject, schema_id, exists, self._timeout())

    def _timeout(self) -> Duration | None:
        return self._cursor.duration() if self._cursor.accept("TIMEOUT") else None

    def _script_assertion(self) -> Statement | None:
        cursor = self._cursor
        if cursor.peek().key in ("STREAM", "TABLE"):
            kind, name = cast("SourceKind", cursor.take().key), self._source_name()
            return ast.AssertSource(
                ast.CreateSource(kind, name, cursor.enclosed(self._column) if cursor.at("(") else (), self._properties())
            )
        if cursor.accept("NO", "ROWS"):
            return ast.AssertRows(self._source_name())
        if cursor.accept("ROWS"):
            name, columns = self._source_name(), self._column_names()
            cursor.expect("VALUES")
            return ast.AssertRows(name, columns, cursor.separated(self._values))
        is_tombstone = cursor.accept("NULL", "VALUES")
        if not is_tombstone and not cursor.accept("VALUES"):
            return None
        name, columns = self._source_name(), self._column_names()
        cursor.expect("KEY" if is_tombstone else "VALUES")
        return ast.AssertValues(name, columns, self._values(), is_tombstone)
