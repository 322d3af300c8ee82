"""Formats a syntax tree as SQL text, in ksqlDB's style. With `quote=quoted_if_needed`, the text parses back to an equal tree."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable
from decimal import Decimal
from typing import TypeAlias

from odradek.sql.language.syntax import expressions as e
from odradek.sql.language.syntax import queries as q
from odradek.sql.language.syntax import statements as s
from odradek.sql.language.syntax.tokens import RESERVED
from odradek.sql.language.syntax.watermarks import WatermarkClause
from odradek.sql.language.types.sql_types import backquoted

Quote: TypeAlias = Callable[[str], str]


def bare(name: str) -> str:
    return name


def quoted_if_needed(name: str) -> str:
    return name if re.fullmatch(r"[A-Z_][A-Z0-9_]*", name) and name not in RESERVED else backquoted(name)


def reassign_statement(principal: str, new_owner: str) -> str:
    """With EXPLAIN and the same principal twice, the statement lists what that principal owns."""
    return f"REASSIGN OWNED BY {string_literal(principal)} TO {string_literal(new_owner)}"


def string_literal(text: str) -> str:
    return "'" + text.replace("'", "''") + "'"


def format_expression(expression: e.Expression, quote: Quote = bare) -> str:
    def text(inner: e.Expression) -> str:
        return format_expression(inner, quote)

    def listed(items: Iterable[e.Expression]) -> str:
        return ", ".join(map(text, items))

    match expression:
        case e.Literal():
            return _literal(expression.value)
        case e.Parameter(number):
            return f"${number}"
        case e.ColumnRef(name, source):
            return f"{quote(source)}.{quote(name)}" if source else quote(name)
        case e.LambdaVariable(name):
            return quote(name)
        case e.Lambda(variables, body):
            return f"({', '.join(map(quote, variables))}) => {text(body)}"
        case e.IntervalUnit(unit):
            return unit
        case e.Interval(ms, months):
            return f"INTERVAL '{months} MONTHS {ms} MILLISECONDS'" if months else f"INTERVAL '{ms}' MILLISECONDS"
        case e.FunctionCall(e.TRY_CAST, (operand, e.Cast(e.Literal(), sql_type))):
            return f"TRY_CAST({text(operand)} AS {sql_type.format(quote)})"
        case e.FunctionCall(name, arguments, distinct):
            inside = "*" if name == "COUNT" and not arguments else listed(arguments)
            return f"{name if name in ('LEFT', 'RIGHT') else quote(name)}({'DISTINCT ' * distinct}{inside})"
        case e.Unary(operator, operand):
            inside = text(operand)
            return f"{operator}({inside})" if inside[0] in "-.0123456789" else operator + inside
        case e.Arithmetic(operator, left, right) | e.Comparison(operator, left, right) | e.Logical(operator, left, right):
            return f"({text(left)} {operator} {text(right)})"
        case e.Not(operand):
            return f"(NOT {text(operand)})"
        case e.IsNull(operand, negated):
            return f"({text(operand)} IS {'NOT ' * negated}NULL)"
        case e.Between(operand, low, high):
            return f"({text(operand)} BETWEEN {text(low)} AND {text(high)})"
        case e.InList(operand, values):
            return f"({text(operand)} IN ({listed(values)}))"
        case e.Like(operand, pattern, escape):
            return f"({text(operand)} LIKE {text(pattern)}{f' ESCAPE {string_literal(escape)}' if escape else ''})"
        case e.Cast(operand, sql_type):
            return f"CAST({text(operand)} AS {sql_type.format(quote)})"
        case e.When(condition, result):
            return f"WHEN {text(condition)} THEN {text(result)}"
        case e.Case(subject, whens, default):
            parts = ["CASE", text(subject) if subject else "", *map(text, whens), f"ELSE {text(default)}" if default else "", "END"]
            return "(" + " ".join(filter(None, parts)) + ")"
        case e.Subscript(base, index):
            return f"({text(base)})[{text(index)}]" if isinstance(base, e.Unary) else f"{text(base)}[{text(index)}]"
        case e.Dereference(base, name):
            return f"({text(base)})->{quote(name)}" if isinstance(base, e.Unary) else f"{text(base)}->{quote(name)}"
        case e.ArrayConstructor(items):
            return f"ARRAY[{listed(items)}]"
        case e.MapConstructor(keys, values):
            return "MAP(" + ", ".join(f"{text(key)}:={text(value)}" for key, value in zip(keys, values, strict=True)) + ")"
        case e.StructConstructor(names, values):
            return "STRUCT(" + ", ".join(f"{quote(name)}:={text(value)}" for name, value in zip(names, values, strict=True)) + ")"
        case q.ScalarSubquery(query):
            return f"({format_query(query, quote)})"
        case q.InSubquery(operand, query, operator):
            return f"({text(operand)} {'IN' if operator == '=' else f'{operator} ANY'} ({format_query(query, quote)}))"
        case q.Exists(query):
            return f"EXISTS ({format_query(query, quote)})"
        case q.FieldText(base, name):
            return f"({text(base)})->>{string_literal(name)}"
        case q.OrderItem():
            return _order_item(expression, quote)
        case q.FrameBound(side, distance):
            return side if side == "CURRENT ROW" else f"{text(distance) if distance else 'UNBOUNDED'} {side}"
        case q.Over(window, partition_by, order_by, frame, bounds, exclusion):
            clauses = {
                "": window and quote(window),
                "PARTITION BY ": listed(partition_by),
                "ORDER BY ": listed(order_by),
                f"{frame} BETWEEN ": " AND ".join(map(text, bounds)),
                "EXCLUDE ": exclusion,
            }
            return f"({' '.join(words + clause for words, clause in clauses.items() if clause)})"
        case q.AnalyticCall(name, arguments, distinct, order_by, test, over, ignores_nulls):
            call = text(e.FunctionCall(name, arguments, distinct)) + f" WITHIN GROUP (ORDER BY {listed(order_by)})" * bool(order_by)
            call += (f" FILTER (WHERE {text(test)})" if test else "") + " IGNORE NULLS" * ignores_nulls
            return f"{call} OVER {text(over)}" if over else call
    raise TypeError(f"cannot format {type(expression).__name__}")


def _literal(value: object) -> str:
    if value is None or isinstance(value, bool):
        return "null" if value is None else str(value).lower()
    if isinstance(value, float):
        return format(Decimal(repr(value)).normalize(), "E").replace("E+", "E")
    if isinstance(value, Decimal):
        text = format(value, "f")
        return text if "." in text else text + "."
    if isinstance(value, bytes):
        return f"TO_BYTES('{value.hex()}', 'hex')"
    return string_literal(value) if isinstance(value, str) else str(value)


def format_query(query: q.Query, quote: Quote = quoted_if_needed) -> str:
    """Format a query with one clause per line."""
    lines = []
    if query.ctes:
        words = "WITH RECURSIVE " if query.ctes[0].is_recursive else "WITH "
        lines.append(words + ", ".join(f"{quote(cte.name)} AS ({format_query(cte.query, quote)})" for cte in query.ctes))
    if isinstance(query, q.Union):
        lines.append(
            f"\n{query.operator}{'' if query.distinct else ' ALL'}\n".join(f"({format_query(part, quote)})" for part in query.parts)
        )
    else:
        lines += _select_lines(query, quote)
    if query.order_by:
        lines.append("ORDER BY " + ", ".join(_order_item(item, quote) for item in query.order_by))
    lines += [
        f"{word} {value}" for word, value in (("EMIT", query.emit), ("LIMIT", query.limit), ("OFFSET", query.offset)) if value is not None
    ]
    return "\n".join(lines)


def _select_lines(select: q.Select, quote: Quote) -> list[str]:
    items = [_select_item(item, quote) for item in select.items]

    def listed(expressions: Iterable[e.Expression | None]) -> str:
        return ", ".join(format_expression(each, quote) for each in expressions if each is not None)

    distinct = f" DISTINCT ON ({listed(select.distinct_on)})" if select.distinct_on else " DISTINCT" * select.distinct
    lines = ["SELECT" + distinct + (f" {items[0]}" if len(items) == 1 else "\n  " + ",\n  ".join(items))]
    if select.source:
        lines.append(f"FROM {_relation(select.source, quote)}")
    if select.window:
        lines.append(f"WINDOW {format_window(select.window)}")
    sets = ", ".join(f"({listed(select.group_by[index] for index in one)})" for one in select.grouping_sets)
    clauses = {
        "WHERE": listed([select.where]),
        "GROUP BY": f"GROUPING SETS ({sets})" if sets else listed(select.group_by),
        "PARTITION BY": listed(select.partition_by),
        "HAVING": listed([select.having]),
        "WINDOW": ", ".join(f"{quote(name)} AS {listed([over])}" for name, over in select.windows),
        "QUALIFY": listed([select.qualify]),
    }
    return lines + [f"{word} {clause}" for word, clause in clauses.items() if clause]


def _select_item(item: q.SelectItem, quote: Quote) -> str:
    if isinstance(item, q.AllColumns):
        return "*" if item.source is None else f"{quote(item.source)}.*"
    if isinstance(item, q.AllFields):
        return f"{format_expression(item.base, quote)}->*"
    return format_expression(item.expression, quote) + (f" AS {quote(item.alias)}" if item.alias else "")


def _order_item(item: q.OrderItem, quote: Quote) -> str:
    nulls = {None: "", True: " NULLS FIRST", False: " NULLS LAST"}[item.nulls_first]
    return format_expression(item.expression, quote) + " DESC" * item.descending + nulls


def _relation(relation: q.Relation, quote: Quote) -> str:
    if isinstance(relation, q.Join):
        kind = relation.kind if relation.kind in ("INNER", "CROSS") else f"{relation.kind} OUTER"
        kind = "ASOF " * relation.is_asof + "NATURAL " * (relation.using == ()) + kind
        text = f"{_relation(relation.left, quote)}\n{kind} JOIN {_relation(relation.right, quote)}"
        if within := relation.within:
            text += f" WITHIN {within.before}" if within.before == within.after else f" WITHIN ({within.before}, {within.after})"
            text += f" GRACE PERIOD {within.grace}" if within.grace else ""
        if relation.using:
            return f"{text} USING ({', '.join(map(quote, relation.using))})"
        return f"{text} ON {format_expression(relation.condition, quote)}" if relation.condition else text
    if isinstance(relation, q.SourceRef):
        relation = relation.spelled_out()
    if isinstance(relation, q.Subquery):
        text = f"{'LATERAL ' * relation.is_lateral}({format_query(relation.query, quote)})"
    else:
        # Topic names are case-sensitive, so an unquoted name keeps its spelling.
        text = relation.written if relation.written not in ("", relation.name) else quote(relation.name)
        text = f"{quote(relation.schema)}.{text}" if relation.schema else text
    text += f" AS {quote(relation.alias)}" if relation.alias else ""
    return f"{text} ({', '.join(map(quote, relation.columns))})" if isinstance(relation, q.Subquery) and relation.columns else text


def format_window(window: q.Window) -> str:
    parts = [str(window.size) if window.kind == "SESSION" else f"SIZE {window.size}"]
    optional = (("ADVANCE BY", window.advance), ("RETENTION", window.retention), ("GRACE PERIOD", window.grace))
    return f"{window.kind} ( " + " , ".join(parts + [f"{word} {duration}" for word, duration in optional if duration]) + " )"


def format_statement(statement: s.Statement, quote: Quote = quoted_if_needed) -> str:
    """Format a query, or a statement that defines a source or starts a query. Any other statement keeps its text."""
    match statement:
        case s.QueryStatement(query):
            return format_query(query, quote) + ";"
        case s.CreateSource():
            watermarks = [format_watermark(statement.watermark, quote)] if statement.watermark else []
            columns = ", ".join([*(_column(column, quote) for column in statement.columns), *watermarks])
            return (
                _create(statement, "SOURCE " * statement.is_source, quote)
                + (columns and f" ({columns})")
                + format_properties(statement.properties)
                + ";"
            )
        case s.CreateDatabaseSource():
            return _database_source(statement)
        case s.CreateSink():
            return _sink(statement)
        case s.CreateAsSelect():
            return f"{_create(statement, '', quote)}{format_properties(statement.properties)} AS {format_query(statement.query, quote)};"
        case s.CreateView(name, query, properties):
            emit = "\nEMIT ON WINDOW CLOSE" * statement.is_final
            return f"CREATE MATERIALIZED VIEW {quote(name)}{format_properties(properties)} AS {format_query(query, quote)}{emit};"
        case s.InsertSelect(name, query, properties):
            return f"INSERT INTO {quote(name)}{format_properties(properties)} {format_query(query, quote)};"
    return statement.text


def _database_source(statement: s.CreateDatabaseSource) -> str:
    """It has no password, and means the same in both dialects."""
    head = f"CREATE {'OR REPLACE ' * statement.or_replace}SOURCE {'IF NOT EXISTS ' * statement.if_not_exists}"
    tables = "ALL TABLES"
    if statement.tables is not None:
        tables = f"TABLES ({', '.join(f'{backquoted(schema)}.{backquoted(table)}' for schema, table in statement.tables)})"
    scope = statement.scope
    if scope.schemas:
        tables = f"SCHEMAS ({', '.join(map(backquoted, scope.schemas))})"
    if scope.publication is not None:
        tables += f" USING PUBLICATION {backquoted(scope.publication)}"
    if statement.clears_exclusions:
        tables += " EXCLUDE COLUMNS ()"
    for keyword, columns in (("EXCLUDE", scope.excluded_columns), ("PUBLISH", scope.approved_columns), ("TEXT", scope.text_columns)):
        if columns:
            tables += f" {keyword} COLUMNS ({', '.join('.'.join(map(backquoted, column)) for column in columns)})"
    url = string_literal(str(statement.url))
    return f"{head}{quoted_if_needed(statement.name)} FROM {url} FOR {tables}{format_properties(statement.properties)};"


def _sink(statement: s.CreateSink) -> str:
    """It has the secrets that the statement has, and means the same in both dialects."""
    head = f"CREATE {'OR REPLACE ' * statement.or_replace}SINK {'IF NOT EXISTS ' * statement.if_not_exists}"
    parts = filter(None, (statement.relation.schema, statement.relation.name))
    relation = "SOURCE " * statement.is_source + ".".join(map(quoted_if_needed, parts))
    target = string_literal(statement.url) + format_properties(statement.properties)
    return f"{head}{quoted_if_needed(statement.name)} FROM {relation} INTO {target};"


def _create(statement: s.CreateSource | s.CreateAsSelect, source: str, quote: Quote) -> str:
    kind = "OR REPLACE " * statement.or_replace + source + statement.kind
    return f"CREATE {kind} {'IF NOT EXISTS ' * statement.if_not_exists}{quote(statement.name)}"


def _column(column: s.ColumnDefinition, quote: Quote) -> str:
    constraint = column.constraint if column.header_key is None else f"HEADER({string_literal(column.header_key)})"
    return " ".join(filter(None, (quote(column.name), column.type.format(quote), "NOT NULL" * column.is_required, constraint)))


def format_watermark(watermark: WatermarkClause, quote: Quote) -> str:
    shift = "" if watermark.interval is None else f" - INTERVAL {string_literal(watermark.interval)}"
    return f"WATERMARK FOR {quote(watermark.column)} AS {quote(watermark.column)}{shift}"


def format_properties(properties: s.Properties) -> str:
    listed = ", ".join(f"{quoted_if_needed(name)}={_literal(properties[name].value)}" for name in sorted(properties))
    return listed and f" WITH ({listed})"
