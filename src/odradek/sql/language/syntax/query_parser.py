"""The grammar of queries."""

from __future__ import annotations

import dataclasses
import itertools
from collections.abc import Callable
from typing import Final, Literal, cast

from odradek.sql.errors import LimitExceeded, NotSupported, Position, SqlError
from odradek.sql.language.syntax import expressions
from odradek.sql.language.syntax import queries as ast
from odradek.sql.language.syntax.cursor import Cursor, stored_name
from odradek.sql.language.syntax.expression_parser import ExpressionParser
from odradek.sql.language.syntax.expressions import Expression, FunctionCall
from odradek.sql.language.syntax.queries import Duration, Query
from odradek.sql.language.syntax.query_forms import RECORD_FUNCTIONS, records_of, with_ties
from odradek.sql.language.syntax.row_counts import row_count
from odradek.sql.language.syntax.row_forms import as_filter
from odradek.sql.language.syntax.standard_parser import PAIR_FUNCTIONS, SET_FUNCTIONS, StandardParser
from odradek.sql.language.syntax.standard_types import narrow_type
from odradek.sql.language.syntax.table_samples import SAMPLING_METHODS, parse_sample
from odradek.sql.language.syntax.time_windows import at_time_window, parse_time_window
from odradek.sql.language.types.sql_types import INTEGER, SqlType

MAX_JOINS: Final = 32
MAX_QUERY_NESTING: Final = 16

_TABLE_FUNCTIONS: Final = ("UNNEST", "EXPLODE", "GENERATE_SERIES")
_ONE: Final = expressions.Literal(1, INTEGER)
_JOIN_STARTS: Final = ("JOIN", "INNER", "LEFT", "RIGHT", "FULL")
_UNSUPPORTED_AFTER_SOURCE: Final = {
    ("MATCH_RECOGNIZE", "("): "For a pattern of a fixed length, compare each row with the ones before it: SELECT * FROM "
    "(SELECT *, lag(kind) OVER w AS previous FROM events WINDOW w AS (PARTITION BY id ORDER BY ts)) e WHERE previous = 'a' AND kind = 'b'.",
    ("FOR", "SYSTEM_TIME"): "For a table's current rows, use a plain JOIN. For the version at a time, read its topic as a stream: "
    "FROM orders o ASOF JOIN rates r ON o.currency = r.currency AND o.ts >= r.ts.",
}
# These words are allowed as names, but after an expression or a source they start the next clause.
_CLAUSE_STARTS: Final = (
    *(("EMIT", "CHANGES"), ("EMIT", "FINAL"), ("PARTITION", "BY"), ("ORDER", "BY"), ("CROSS", "JOIN")),
    *((operator, word) for operator in ("UNION", "EXCEPT", "INTERSECT") for word in ("ALL", "SELECT", "DISTINCT", "VALUES", "TABLE", "(")),
    *((kind, word) for kind in ("ASOF", "NATURAL") for word in _JOIN_STARTS),
    *(("TABLESAMPLE", method) for method in SAMPLING_METHODS),
    *_UNSUPPORTED_AFTER_SOURCE,
    *(("USING", "("), ("FETCH", "FIRST"), ("FETCH", "NEXT"), *(("QUALIFY", word) for word in ("(", "NOT", "CASE", "CAST"))),
)


def _all_of(relation: ast.Relation) -> ast.Select:
    return ast.Select((ast.AllColumns(),), relation, position=relation.position)


class QueryParser:
    def __init__(self, cursor: Cursor) -> None:
        self._cursor = cursor
        self._nesting = 0
        self.expressions = (StandardParser if cursor.is_standard else ExpressionParser)(cursor, self.query)
        self._analytics = self.expressions.analytics

    def query(self) -> Query:
        cursor = self._cursor
        self._nesting += 1
        if self._nesting > MAX_QUERY_NESTING:
            raise LimitExceeded(
                f"Statement is too large to parse: queries nest more than {MAX_QUERY_NESTING} levels deep.", cursor.position
            )
        is_recursive = cursor.at("WITH", "RECURSIVE") and cursor.at_name(2) and bool(cursor.accept("WITH", "RECURSIVE"))
        ctes = cursor.separated(lambda: self._common_table(is_recursive)) if is_recursive or cursor.accept("WITH") else ()
        result = self._intersection()
        while cursor.peek().key in ("UNION", "EXCEPT"):
            result = self._union(result, self._intersection)
        result = self._final_clauses(result, ctes)
        self._nesting -= 1
        return result

    def _common_table(self, is_recursive: bool) -> ast.CommonTable:
        cursor = self._cursor
        position, name = cursor.position, cursor.name()
        columns, labels = self._column_aliases()
        cursor.expect("AS")
        if cursor.is_standard and not cursor.accept("MATERIALIZED"):
            cursor.accept("NOT", "MATERIALIZED")
        query = self._parenthesized()
        if columns:
            query = ast.Select((ast.AllColumns(),), ast.Subquery(query, name, columns, labels=labels, position=position), position=position)
        return ast.CommonTable(name, query, is_recursive, position=position)

    def _column_aliases(self) -> tuple[tuple[str, ...], tuple[str, ...]]:
        """Return the names and their labels."""
        cursor = self._cursor
        pairs = cursor.enclosed(lambda: (cursor.name(), cursor.label())) if cursor.at("(") else ()
        return tuple(name for name, _ in pairs), tuple(label for _, label in pairs)

    def _aliased(self, query: Query, alias: str | None, position: Position, *, is_lateral: bool) -> ast.Subquery:
        columns, labels = self._column_aliases()
        return ast.Subquery(query, alias, columns, is_lateral, labels=labels, position=position)

    def _parenthesized(self) -> Query:
        self._cursor.expect("(")
        query = self.query()
        self._cursor.expect(")")
        return query

    def _intersection(self) -> Query:
        result = self._term()
        while self._cursor.at("INTERSECT"):
            result = self._union(result, self._term)
        return result

    def _term(self) -> Query:
        cursor = self._cursor
        if cursor.accept("VALUES"):
            rows = cursor.separated(self._values_row)
            return rows[0] if len(rows) == 1 else ast.Union(rows, position=rows[0].position)
        if cursor.is_standard and cursor.accept("TABLE"):
            return _all_of(self._table())
        return self._parenthesized() if cursor.at("(") else self._select()

    def _values_row(self) -> ast.Select:
        position, values = self._cursor.position, self._cursor.enclosed(self.expressions.expression)
        return ast.Select(tuple(ast.SelectExpression(one, f"COLUMN{n}") for n, one in enumerate(values, 1)), None, position=position)

    def _union(self, first: Query, term: Callable[[], Query]) -> ast.Union:
        """Parse a run of one set operator, such as UNION or UNION ALL."""
        cursor = self._cursor
        position, operator = cursor.position, cursor.peek().key
        distinct = not cursor.at(operator, "ALL")
        parts = [first]
        while cursor.at(operator) and cursor.at(operator, "ALL") != distinct:
            cursor.take()
            cursor.accept("DISTINCT" if distinct else "ALL")
            parts.append(term())
        depth, inner = 0, first
        while isinstance(inner, ast.Union):
            depth, inner = depth + 1, inner.parts[0]
        if depth > MAX_QUERY_NESTING:
            raise LimitExceeded(f"A query may switch between UNION and UNION ALL at most {MAX_QUERY_NESTING} times.", position)
        return ast.Union(tuple(parts), distinct, operator=operator, position=position)

    def _emit(self) -> Literal["CHANGES", "FINAL"] | None:
        cursor = self._cursor
        if cursor.accept("EMIT", "ON", "WINDOW", "CLOSE"):
            return "FINAL"
        return cast("Literal['CHANGES', 'FINAL']", cursor.one_of("CHANGES", "FINAL")) if cursor.accept("EMIT") else None

    def _final_clauses(self, query: Query, ctes: tuple[ast.CommonTable, ...]) -> Query:
        cursor = self._cursor
        order_by = self._analytics.order_by()
        emit = self._emit()
        offset = self._count("OFFSET")
        limit = None if cursor.accept("LIMIT", "ALL") else self._count("LIMIT")
        offset = self._count("OFFSET") if offset is None else offset
        has_ties = False
        if limit is None and cursor.accept("FETCH"):
            limit = self._count("NEXT" if cursor.at("NEXT") else "FIRST")
            has_ties = cursor.is_standard and limit is not None and cursor.accept("WITH", "TIES")
            if not has_ties:
                cursor.expect("ONLY")
        if not (ctes or order_by or emit) and limit is None and offset is None:
            return query
        if query.ctes or query.order_by or query.emit or query.limit is not None or query.offset is not None:
            # These clauses follow a parenthesized query that has some too, so they apply to its result.
            query = ast.Select((ast.AllColumns(),), ast.Subquery(query, position=query.position), position=query.position)
        query = dataclasses.replace(query, ctes=ctes, order_by=order_by, emit=emit, limit=limit, offset=offset)
        if has_ties and isinstance(self.expressions, StandardParser):
            return with_ties(query, self.expressions.forms)
        return query

    def _count(self, clause: str) -> int | None:
        cursor = self._cursor
        if not cursor.accept(clause):
            return None
        position = cursor.position
        count = self._standard_count(clause) if cursor.is_standard else cursor.integer(clause)
        if count is not None and count < 0:
            raise SqlError(f"Queries don't support negative integers in the {clause} clause.", position)
        cursor.accept("ROW" if cursor.at("ROW") else "ROWS")
        return count

    def _standard_count(self, clause: str) -> int | None:
        if clause in ("FIRST", "NEXT") and self._cursor.peek().key in ("ROW", "ROWS"):
            return 1
        return row_count(self.expressions.value(), clause)

    def _select(self) -> ast.Select:
        cursor = self._cursor
        position = cursor.position
        cursor.expect("SELECT")
        distinct = not cursor.accept("ALL") and cursor.accept("DISTINCT")
        distinct_on = cursor.enclosed(self.expressions.expression) if distinct and cursor.accept("ON") else ()
        items = (
            (ast.SelectExpression(expressions.Literal(1, INTEGER)),)
            if self._lacks_items_in_exists()
            else cursor.separated(self._select_item)
        )
        source = self._relation() if cursor.accept("FROM") else None
        window = self._window() if cursor.at("WINDOW") and cursor.peek(2).key != "AS" else None
        where = as_filter(self.expressions.expression()) if cursor.accept("WHERE") else None
        group_by, grouping_sets = self._analytics.group_by() if self._accept_keys("GROUP") else ((), ())
        return ast.Select(
            items,
            source,
            window,
            where,
            group_by,
            partition_by=self._partition_keys() if self._accept_keys("PARTITION") else (),
            having=self.expressions.expression() if cursor.accept("HAVING") else None,
            windows=cursor.separated(self._named_window) if cursor.peek(2).key == "AS" and cursor.accept("WINDOW") else (),
            qualify=self.expressions.expression() if cursor.accept("QUALIFY") else None,
            distinct=distinct and not distinct_on,
            distinct_on=distinct_on,
            grouping_sets=grouping_sets,
            position=position,
        )

    def _lacks_items_in_exists(self) -> bool:
        cursor = self._cursor
        return cursor.is_standard and cursor.at("FROM") and [cursor.peek(back).key for back in (-3, -2)] == ["EXISTS", "("]

    def _named_window(self) -> tuple[str, ast.Over]:
        name = self._cursor.name()
        self._cursor.expect("AS")
        return name, self._analytics.window()

    def _select_item(self) -> ast.SelectItem:
        cursor = self._cursor
        position = cursor.position
        if cursor.accept("*"):
            return ast.AllColumns(position=position)
        if cursor.peek(4).key == "*":
            cursor.skip_schema()
        if cursor.peek(1).key == "." and cursor.peek(2).key == "*":
            source = cursor.name()
            cursor.expect(".", "*")
            return ast.AllColumns(source, position=position)
        expression = self.expressions.expression()
        if cursor.accept("->", "*"):
            return ast.AllFields(expression, position=position)
        alias = self._alias()
        if not isinstance(self.expressions, StandardParser) or (alias is None and isinstance(expression, expressions.ColumnRef)):
            return ast.SelectExpression(expression, alias, position=position)
        label = cursor.label() if alias else self.expressions.label(expression)
        return ast.SelectExpression(expression, alias or stored_name(label), label, position=position)

    def _alias(self) -> str | None:
        cursor = self._cursor
        if cursor.accept("AS"):
            return cursor.name()
        if not cursor.at_name() or self._at_clause(0):
            return None
        is_qualify = cursor.at("QUALIFY") and (cursor.at_name(1) or cursor.peek(1).kind == "integer") and not self._at_clause(1)
        return None if is_qualify else cursor.name()

    def _at_clause(self, ahead: int) -> bool:
        first, second = self._cursor.peek(ahead), self._cursor.peek(ahead + 1)
        starts_count = second.kind == "integer" or (self._cursor.is_standard and second.key in ("NULL", "CAST", "("))
        if (first.key, second.key) == ("EMIT", "ON"):
            return self._cursor.peek(ahead + 2).key == "WINDOW"
        return (first.key, second.key) in _CLAUSE_STARTS or (first.key == "OFFSET" and starts_count)

    def _accept_keys(self, word: str) -> bool:
        cursor = self._cursor
        if cursor.at(word, "BY", "(", ")") and not (cursor.is_standard and word == "GROUP"):
            raise SqlError(f"{word} BY requires at least one expression", cursor.peek(2).position)
        return cursor.accept(word, "BY")

    def _partition_keys(self) -> tuple[Expression, ...]:
        """The whole list may be in parentheses."""
        cursor = self._cursor
        return cursor.enclosed(self.expressions.value) if self._analytics.at_enclosed_list() else cursor.separated(self.expressions.value)

    def _first_relation(self) -> ast.Relation:
        """Joins nest to the left anyway, so the first one may be in parentheses."""
        cursor = self._cursor
        depth = next(ahead for ahead in itertools.count() if cursor.peek(ahead).key != "(")
        is_join = not cursor.at_enclosed_query() if cursor.is_standard else cursor.at_name(depth)
        return self._enclosed_join() if depth and is_join else self._source()

    def _enclosed_join(self) -> ast.Relation:
        """An alias hides the names of the joined sources, as a subquery does."""
        cursor, position = self._cursor, self._cursor.position
        with cursor.nested():
            relation = cursor.enclosed(self._relation)[0]
        alias = self._alias() if cursor.is_standard else None
        return relation if alias is None else self._aliased(_all_of(relation), alias, position, is_lateral=False)

    def _relation(self) -> ast.Relation:
        cursor = self._cursor
        result = self._first_relation()
        has_comma = False
        for _ in range(MAX_JOINS + 1):
            position = cursor.position
            has_comma = has_comma or cursor.at(",")
            if cursor.accept(",") or cursor.accept("CROSS", "JOIN"):
                result = ast.Join("CROSS", result, self._source(), None, position=position)
                continue
            modifier = cursor.take().key if cursor.peek().key in ("ASOF", "NATURAL") and self._at_clause(0) else None
            if cursor.peek().key not in _JOIN_STARTS:
                return result
            kind = cast("Literal['INNER', 'LEFT', 'RIGHT', 'FULL']", "INNER" if cursor.at("JOIN") else cursor.take().key)
            if has_comma and kind in ("RIGHT", "FULL"):
                # In standard SQL, JOIN binds more tightly than a comma. Joining from left to right would give other rows.
                raise SqlError(f"A {kind} JOIN cannot follow a comma in FROM.", position, "Put the join first, or use CROSS JOIN.")
            if kind != "INNER":
                cursor.accept("OUTER")
            cursor.expect("JOIN")
            right = self._source()
            within = self._within() if cursor.at("WITHIN") else None
            using = () if modifier == "NATURAL" else cursor.enclosed(cursor.name) if cursor.accept("USING") else None
            if using is None:
                cursor.expect("ON")
            condition = self.expressions.expression() if using is None else None
            result = ast.Join(kind, result, right, condition, within, using, modifier == "ASOF", position=position)
        raise LimitExceeded(f"A query may have at most {MAX_JOINS} joins.", cursor.position)

    def _source(self) -> ast.SourceRef | ast.Subquery:
        source = self._plain_source()
        for words, hint in _UNSUPPORTED_AFTER_SOURCE.items():
            if self._cursor.at(*words):
                raise NotSupported(f"{' '.join(words).rstrip(' (')} is not supported.", self._cursor.position, hint)
        return source

    def _plain_source(self) -> ast.SourceRef | ast.Subquery:
        cursor = self._cursor
        position = cursor.position
        if at_time_window(cursor):
            windowed = parse_time_window(cursor, self._source)
            return dataclasses.replace(windowed, alias=self._alias() or windowed.alias)
        is_lateral = cursor.peek(1).key in ("(", *_TABLE_FUNCTIONS, *SET_FUNCTIONS, *RECORD_FUNCTIONS) and cursor.accept("LATERAL")
        if cursor.at("("):
            return self._aliased(self._parenthesized(), self._alias(), position, is_lateral=is_lateral)
        if cursor.at_name() and cursor.peek(1).key == "(":
            return self._standard_function() if cursor.is_standard else self._table_function()
        table = self._table()
        if cursor.is_standard and cursor.accept("TABLESAMPLE"):
            return parse_sample(cursor, table)
        if cursor.is_standard and table.alias and cursor.at("("):
            return self._aliased(_all_of(table), table.alias, position, is_lateral=False)
        return table

    def _table(self) -> ast.SourceRef:
        cursor, position = self._cursor, self._cursor.position
        if self._accept_qualifier("standard", "public") or (cursor.is_standard and self._accept_qualifier("public")):
            return ast.SourceRef(cursor.name(), self._alias(), schema="", position=position)
        if cursor.peek(3).key == ".":
            self._accept_qualifier("standard")
        token, name, schema = cursor.peek(), cursor.name(), None
        if cursor.accept("."):
            schema, token, name = name, cursor.peek(), cursor.name()
        if cursor.at("-") or cursor.at("."):
            raise cursor.unexpected("Put a name that contains '-' or '.' in backquotes, as in `page-views`.")
        return ast.SourceRef(name, self._alias(), token.text if token.kind == "word" else token.unquoted, schema, position=position)

    def _accept_qualifier(self, *names: str) -> bool:
        cursor, expected = self._cursor, [text for name in names for text in (name, ".")]
        if is_found := all(cursor.peek(ahead).text.strip('"').lower() == text for ahead, text in enumerate(expected)):
            cursor.index += len(expected)
        return is_found

    def _table_function(self) -> ast.Subquery:
        """Parse a function in FROM as a lateral subquery that selects it."""
        cursor = self._cursor
        position, name = cursor.position, cursor.name()
        if name not in _TABLE_FUNCTIONS:
            raise SqlError(f"The function {name} is not allowed in FROM.", position, f"Use one of {', '.join(_TABLE_FUNCTIONS)}.")
        arguments = cursor.enclosed(self.expressions.expression)
        if name == "GENERATE_SERIES":
            # Without a step, ksqlDB's function would count down to a smaller end.
            arguments = (FunctionCall(name, (*arguments, *[_ONE] * (len(arguments) == 2)), position=position),)
        alias = self._alias() or name
        select = ast.Select((ast.SelectExpression(FunctionCall("EXPLODE", arguments, position=position), alias),), None, position=position)
        return self._aliased(select, alias, position, is_lateral=True)

    def _standard_function(self) -> ast.Subquery:
        """A function with two columns produces structs, whose fields a second SELECT expands."""
        cursor, parser = self._cursor, self.expressions
        assert isinstance(parser, StandardParser)
        position, name, parser.is_in_from = cursor.position, cursor.peek().text.strip('"').upper(), True
        call, parser.is_in_from = parser.value(), False
        has_several_arrays = isinstance(call, FunctionCall) and name == "UNNEST" and len(call.arguments) > 1
        if cursor.at("WITH", "ORDINALITY") and (has_several_arrays or name in (*PAIR_FUNCTIONS, *RECORD_FUNCTIONS)):
            hint = "Number the longest array, and index the others: SELECT x, b[n], n FROM unnest(a) WITH ORDINALITY AS u (x, n)."
            message = "WITH ORDINALITY is supported only for a function with one column."
            raise NotSupported(message, cursor.position, hint if has_several_arrays else "Use row_number() instead.")
        is_numbered = name in ("UNNEST", *SET_FUNCTIONS) and cursor.accept("WITH", "ORDINALITY")
        alias = name if name in RECORD_FUNCTIONS and cursor.at("AS", "(") and cursor.accept("AS") else self._alias() or name
        if isinstance(call, FunctionCall) and call.name in RECORD_FUNCTIONS:
            return ast.Subquery(records_of(call, cursor.enclosed(self._record_column)), alias, is_lateral=True, position=position)
        if isinstance(call, FunctionCall) and has_several_arrays:
            items = tuple(ast.SelectExpression(dataclasses.replace(call, arguments=(array,)), name) for array in call.arguments)
            return self._aliased(ast.Select(items, None, position=position), alias, position, is_lateral=True)
        # These functions declare a name for their result.
        column = "VALUE" if "_ARRAY_ELEMENTS" in name or name in PAIR_FUNCTIONS else alias
        if is_numbered:
            call = FunctionCall("EXPLODE", (FunctionCall("WITH_ORDINALITY", tuple(expressions.children(call))),), position=position)
        select = ast.Select((ast.SelectExpression(call, column),), None, position=position)
        if is_numbered or name in PAIR_FUNCTIONS:
            rows = ast.Select((ast.AllFields(expressions.ColumnRef(column)),), ast.Subquery(select, alias), position=position)
            select = ast.Select((ast.AllColumns(),), ast.Subquery(rows, alias, (column,) * is_numbered), position=position)
        return dataclasses.replace(self._aliased(select, alias, position, is_lateral=True), is_scalar_function=select.source is None)

    def _record_column(self) -> tuple[str, SqlType]:
        cursor = self._cursor
        cursor.name()
        label = cursor.label()
        if narrow_type(cursor) is not None:
            raise NotSupported(f"The type of `{label}` is not supported in a column definition list.", cursor.position, "Use a wider type.")
        return label, cursor.sql_type()

    def _within(self) -> ast.Within:
        cursor = self._cursor
        position = cursor.take().position
        if cursor.accept("("):
            before = cursor.duration()
            cursor.expect(",")
            after = cursor.duration()
            cursor.expect(")")
        else:
            before = after = cursor.duration()
        return ast.Within(before, after, cursor.duration() if cursor.accept("GRACE", "PERIOD") else None, position=position)

    def _window(self) -> ast.Window:
        cursor = self._cursor
        position = cursor.take().position
        if cursor.peek(1).key in ("TUMBLING", "HOPPING", "SESSION"):
            # A window may have a name, which nothing can refer to.
            cursor.name()
        kind = cast("Literal['TUMBLING', 'HOPPING', 'SESSION']", cursor.one_of("TUMBLING", "HOPPING", "SESSION"))
        cursor.expect("(")
        if kind != "SESSION":
            cursor.expect("SIZE")
        size = cursor.duration()
        advance: Duration | None = None
        if kind == "HOPPING":
            cursor.expect(",", "ADVANCE", "BY")
            advance = cursor.duration()
        retention = cursor.duration() if cursor.accept(",", "RETENTION") else None
        grace = cursor.duration() if cursor.accept(",", "GRACE", "PERIOD") else None
        cursor.expect(")")
        return ast.Window(kind, size, advance, retention, grace, position=position)
