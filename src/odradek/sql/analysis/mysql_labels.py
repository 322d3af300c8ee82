"""Finds where a query of MySQL tables compares its own labels with another result than MySQL would.

A *label* is text that comes only from the query's constants, such as the results of a CASE, or from those and numbers. MySQL gives it the
collation of the client's connection, which a source cannot know, and which usually ignores case and accents. Here it compares by code
point. All labels are in the query's text, so they are tried in both orders, and only a real difference gets a warning.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from itertools import islice, pairwise, product
from typing import Final, TypeAlias, final

from odradek.changes.source_types import parse_source_type
from odradek.sql.catalog.model import Source
from odradek.sql.dialect import keeps_collations
from odradek.sql.functions.regexes import like_matcher
from odradek.sql.functions.registry import Functions
from odradek.sql.functions.source.mysql_collations import collation_named
from odradek.sql.syntax import expressions as e
from odradek.sql.syntax import queries as q
from odradek.sql.syntax.parameters import nodes_of
from odradek.sql.types.sql_types import STRING

# The possible values of an expression. It is empty for NULL, and None if they are not all labels.
_Labels: TypeAlias = frozenset[str] | None
_Columns: TypeAlias = list[tuple[str | None, _Labels]]
# By the alias of a source, or None, and the name of a column.
_Scope: TypeAlias = Mapping[tuple[str | None, str | None], _Labels]

_USUAL_COLLATION: Final = "utf8mb4_general_ci"
_ORDERING_OPERATORS: Final = ("<", "<=", ">", ">=")
_EXTREMES: Final = ("MIN", "MAX", "LEAST", "GREATEST")
_CHOICES: Final = ("COALESCE", "IFNULL", "ANY_VALUE", *_EXTREMES)
_SHOWN_CHARACTERS_MAX: Final = 40
JOINED_LABELS_MAX: Final = 1_000
# The second also matches a decimal, a date or a time.
_NUMBER_PATTERNS: Final = (re.compile(r"[0-9]+"), re.compile(r"[0-9][0-9.: -]*[0-9]"))


@final
class LabelCheck:
    """Checks one query, whose plain views are expanded. `compares_labels` is whether other constants could change the `warnings`."""

    def __init__(self, query: q.Query, sources: Collection[Source], functions: Functions) -> None:
        self.warnings: list[str] = []
        self.compares_labels = False
        if not keeps_collations(functions.settings) or not any(map(_is_of_mysql, sources)):
            return
        collation = collation_named(_USUAL_COLLATION)
        assert collation is not None, "this collation is built in"
        self._collation = collation
        columns = [column for source in sources for column in source.schema.columns]
        self._number_columns = {column.name for column in columns} - {column.name for column in columns if column.type == STRING}
        texts = [node.value for node in nodes_of(query) if isinstance(node, e.Literal) and isinstance(node.value, str)]
        self._numbers = sorted({"0", *(number for text in texts for pattern in _NUMBER_PATTERNS for number in pattern.findall(text))})
        self._query(query, {}, {})

    # Queries

    def _query(self, query: q.Query, ctes: Mapping[str, _Columns], outer: _Scope) -> _Columns:
        for cte in query.ctes:
            ctes = {**ctes, cte.name: self._query(cte.query, ctes, outer)}
        if isinstance(query, q.Select):
            return self._select(query, ctes, outer)
        parts = [self._query(part, ctes, outer) for part in query.parts]
        # A `*` over a table is not expanded, so the lengths can differ.
        columns = [(column[0][0], _union(labels for _, labels in column)) for column in zip(*parts, strict=False)]
        self._check_result(query, columns, {})
        return columns

    def _select(self, select: q.Select, ctes: Mapping[str, _Columns], outer: _Scope) -> _Columns:
        scope = dict(outer)
        inputs: _Columns = []
        clauses = [select.where, select.having, select.qualify, *select.group_by, *(key.expression for key in select.order_by)]
        for relation in _relations(select.source):
            if isinstance(relation, q.Join):
                clauses.append(relation.condition)
                continue
            alias, relation_columns = self._relation(relation, ctes, scope)
            inputs += relation_columns
            for name, labels in relation_columns:
                scope[alias, name] = scope[None, name] = labels

        columns: _Columns = []
        for item in select.items:
            if isinstance(item, q.SelectExpression):
                own_name = item.expression.name if isinstance(item.expression, e.ColumnRef) else None
                columns.append((item.alias or own_name, self._labels_of(item.expression, scope)))
                clauses.append(item.expression)
            else:
                columns += inputs

        for clause in filter(None, clauses):
            for node in e.walk(clause):
                self._check_expression(node, ctes, scope)
        for key in (*select.group_by, *select.distinct_on):
            self._compare([self._key_labels(key, columns, scope)], is_ordering=False)
        self._check_result(select, columns, scope)
        return columns

    def _relation(self, relation: q.SourceRef | q.Subquery, ctes: Mapping[str, _Columns], scope: _Scope) -> tuple[str | None, _Columns]:
        if isinstance(relation, q.SourceRef):
            return relation.alias or relation.name, ctes.get(relation.full_name, [])
        columns = self._query(relation.query, ctes, scope)
        renamed: _Columns = [(name, labels) for name, (_, labels) in zip(relation.columns, columns, strict=False)]
        return relation.alias, renamed + columns[len(renamed) :]

    def _check_result(self, query: q.Query, columns: _Columns, scope: _Scope) -> None:
        for key in query.order_by:
            self._compare([self._key_labels(key.expression, columns, scope)], is_ordering=True)
        if query.distinct:
            for _, labels in columns:
                self._compare([labels], is_ordering=False)

    # Expressions

    def _check_expression(self, node: e.Expression, ctes: Mapping[str, _Columns], scope: _Scope) -> None:
        def compare(operands: Iterable[e.Expression], *, is_ordering: bool = False) -> None:
            self._compare([self._labels_of(operand, scope) for operand in operands], is_ordering=is_ordering)

        match node:
            case e.Comparison(operator):
                compare(e.children(node), is_ordering=operator in _ORDERING_OPERATORS)
            case e.Between() | q.OrderItem():
                compare(e.children(node), is_ordering=True)
            case e.InList() | e.FunctionCall("NULLIF"):
                compare(e.children(node))
            case e.Case(operand, whens) if operand is not None:
                compare([operand, *(when.condition for when in whens)])
            case e.FunctionCall() | q.AnalyticCall() if node.distinct or node.name in _EXTREMES:
                compare(node.arguments, is_ordering=node.name in _EXTREMES)
            case q.Over():
                for key in node.partition_by:
                    compare([key])
            case e.Like(operand, pattern, escape):
                self._match(self._labels_of(operand, scope), self._labels_of(pattern, scope), escape)
            case e.Arithmetic("~~" | "!~~", operand, pattern):
                self._match(self._labels_of(operand, scope), self._labels_of(pattern, scope), "\\")
            case q.InSubquery():
                selected = [labels for _, labels in self._query(node.query, ctes, scope)]
                self._compare([self._labels_of(node.operand, scope), *selected], is_ordering=False)
            case q.ScalarSubquery() | q.Exists():
                self._query(node.query, ctes, scope)

    def _labels_of(self, node: e.Expression | None, scope: _Scope) -> _Labels:
        match node:
            case None | e.Literal(None):
                return frozenset()
            case e.Literal(str(text), sql_type) if sql_type == STRING:
                return frozenset([text])
            case e.Cast(operand, sql_type) if sql_type == STRING:
                return self._labels_of(operand, scope)
            case e.ColumnRef(name, alias):
                return scope.get((alias, name))
            case e.Case(_, whens, default):
                return _union(self._labels_of(result, scope) for result in (default, *(when.result for when in whens)))
            case e.FunctionCall() | q.AnalyticCall() if node.name in _CHOICES:
                return _union(self._labels_of(argument, scope) for argument in node.arguments)
            case e.FunctionCall("CONCAT") | e.Arithmetic("||"):
                return self._joined(list(e.children(node)), frozenset([""]), scope)
            case e.FunctionCall("CONCAT_WS", (separator, *parts)):
                return self._joined(parts, self._labels_of(separator, scope), scope)
        return None

    def _joined(self, parts: Sequence[e.Expression], separators: _Labels, scope: _Scope) -> _Labels:
        """Labels with numbers between them, such as `concat('INV-', id)`. Only the numbers in the query's constants can matter."""
        choices = []
        for part in parts:
            labels = self._labels_of(part, scope)
            if labels is None and not self._is_number(part):
                return None
            choices.append(self._numbers if labels is None else sorted(labels) or [""])
        if separators is None:
            return None
        joined = (separator.join(texts) for separator in sorted(separators) for texts in product(*choices))
        return frozenset(islice(joined, JOINED_LABELS_MAX))

    def _is_number(self, node: e.Expression) -> bool:
        """Whether it is computed without text columns and letters. A date counts too."""
        for part in e.walk(node):
            if isinstance(part, q.ScalarSubquery) or (isinstance(part, e.ColumnRef) and part.name not in self._number_columns):
                return False
            if isinstance(part, e.Literal) and isinstance(part.value, str) and any(map(str.isalpha, part.value)):
                return False
        return True

    def _key_labels(self, key: e.Expression, columns: _Columns, scope: _Scope) -> _Labels:
        """A key of ORDER BY or GROUP BY can also be the number or the name of a result column."""
        match key:
            case e.Literal(int(number)) if 0 < number <= len(columns):
                return columns[number - 1][1]
            case e.ColumnRef(name, None):
                return dict(columns).get(name, self._labels_of(key, scope))
        return self._labels_of(key, scope)

    def _compare(self, operands: Sequence[_Labels], *, is_ordering: bool) -> None:
        labels = _union(operands)
        if not labels:
            return
        self.compares_labels = True
        in_mysql_order = sorted((self._collation.sort_key(label), label) for label in labels)
        for (first_key, first), (second_key, second) in pairwise(in_mysql_order):
            if first_key == second_key:
                self._warn(first, "equals", second)
            elif is_ordering and first > second:
                self._warn(first, "sorts before", second)

    def _match(self, labels: _Labels, patterns: _Labels, escape: str | None) -> None:
        if not labels or not patterns:
            return
        self.compares_labels = True
        folded = self._collation.like_key
        for pattern, label in product(sorted(patterns), sorted(labels)):
            # The query itself reports an invalid pattern.
            with suppress(ValueError):
                if like_matcher(folded(pattern), escape)(folded(label)) and not like_matcher(pattern, escape)(label):
                    self._warn(label, "matches", pattern)

    def _warn(self, first: str, relation: str, second: str) -> None:
        self.warnings = self.warnings or [
            f"In MySQL, {first[:_SHOWN_CHARACTERS_MAX]!r} usually {relation} {second[:_SHOWN_CHARACTERS_MAX]!r}, but not in this query: "
            'text that comes only from constants compares by code point. Apply lower() to ignore case, or add COLLATE "C" to accept this.'
        ]


def _is_of_mysql(source: Source) -> bool:
    if source.upstream is not None and source.upstream.is_mysql:
        return True
    return any(column.source_type and parse_source_type(column.source_type).is_mysql for column in source.schema.columns)


def _relations(relation: q.Relation | None) -> Iterator[q.Relation]:
    if isinstance(relation, q.Join):
        yield from _relations(relation.left)
        yield from _relations(relation.right)
    if relation is not None:
        yield relation


def _union(alternatives: Iterable[_Labels]) -> _Labels:
    union: set[str] = set()
    for labels in alternatives:
        if labels is None:
            return None
        union |= labels
    return frozenset(union)
