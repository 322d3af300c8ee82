"""Derives what PostgreSQL would declare for the result columns of a query, where the engine's own types differ.

The engine has no `smallint` or `varchar`, and gives every decimal a precision. An *origin* is the type that a value has in PostgreSQL.
It is traced from the columns of tables through subqueries, CTEs, set operations and expressions. The query must be valid.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Final, NamedTuple, TypeAlias, final

from odradek.changes.source_types import parse_source_type
from odradek.sql.language.syntax import expressions as ast
from odradek.sql.language.syntax import queries as q
from odradek.sql.language.syntax.expressions import ColumnRef, Expression, FunctionCall, Literal
from odradek.sql.language.types.sql_types import STRING, ArrayType, DecimalType, SqlType

# The modifiers of text and of `numeric` include the size of a value's header.
HEADER_SIZE: Final = 4
INT2_OID: Final = 21
TEXT_OID: Final = 25
FLOAT4_OID: Final = 700
BPCHAR_OID: Final = 1042
VARCHAR_OID: Final = 1043
NUMERIC_OID: Final = 1700
_TIME_OIDS: Final = {"TIME_US": 1083, "TIMESTAMP_US": 1114, "TIMESTAMP_TZ": 1184}
_INTERVAL_OID: Final = 1186
# The upper half of an interval's modifier, if it has all fields.
_ALL_FIELDS: Final = 0x7FFF << 16


class Origin(NamedTuple):
    """For an array, `oid` and `modifier` are those of its elements."""

    oid: int
    modifier: int = -1
    is_array: bool = False
    # Whether the modifier is that of a domain, which a function that returns its argument's type keeps.
    is_domain: bool = False

    @property
    def precision(self) -> int | None:
        """For a `numeric` that declares one."""
        return (self.modifier - HEADER_SIZE) >> 16 if self.oid == NUMERIC_OID and self.modifier >= 0 else None

    @property
    def without_modifier(self) -> Origin:
        return self._replace(modifier=-1, is_domain=False)


# A value with the engine's type, and without a length or a precision. None stands for a value that could not be traced.
COMPUTED: Final = Origin(0)
# A string constant or NULL, which takes its type from the values beside it.
_UNTYPED: Final = Origin(-1)
_SMALLINT: Final = Origin(INT2_OID)

# The upper-case name and the origin of each column. None if the columns are unknown.
Columns: TypeAlias = Sequence[tuple[str, Origin | None]] | None

_CHOICES: Final = ("COALESCE", "GREATEST", "LEAST")
# These return the type of their first argument, without its modifier.
_SAME_TYPE: Final = frozenset({"ARRAY_REMOVE", "TRIM_ARRAY", "BIT_AND", "BIT_OR", "BIT_XOR", "ABS"})
_COLLATIONS: Final = (ast.COLLATE_C, ast.COLLATE_DEFAULT, ast.COLLATE_IN)
_INTEGER_OPERATORS: Final = frozenset("+-*/%&|#")


def numeric_modifier(sql_type: DecimalType) -> int:
    return (sql_type.precision << 16 | sql_type.scale) + HEADER_SIZE


def origin_of_type(sql_type: SqlType) -> Origin:
    """For a column that is declared with this type, and for a cast to it."""
    item = sql_type.item if isinstance(sql_type, ArrayType) else sql_type
    if isinstance(item, DecimalType):
        return Origin(NUMERIC_OID, numeric_modifier(item), is_array=item is not sql_type)
    return COMPUTED


def result_origins(query: q.Query, columns_of: Callable[[q.SourceRef], Columns]) -> list[Origin | None] | None:
    columns = _typed(_Tracer(columns_of).query(query, _Scope({}, [])))
    return None if columns is None else [origin for _, origin in columns]


class _Scope(NamedTuple):
    """`relations` has the alias and the columns of each. `merged` has the columns of USING, which hide those of the relations."""

    ctes: Mapping[str, Columns]
    relations: Sequence[tuple[str, Columns]]
    merged: Columns = ()
    outer: _Scope | None = None

    def named(self, alias: str | None) -> list[Columns]:
        """The relations that a qualifier means, or all. A qualifier can have a schema."""
        wanted = None if alias is None else alias.upper().rpartition(".")[2]
        return [columns for own_alias, columns in self.relations if wanted in (None, own_alias)]

    def star(self, alias: str | None) -> Columns:
        merged = self.merged if alias is None else ()
        if merged is None:
            return None
        found, hidden = list(merged), {name for name, _ in merged}
        for columns in self.named(alias):
            if columns is None:
                return None
            found += [column for column in columns if column[0] not in hidden]
        return found

    def origin(self, reference: ColumnRef) -> Origin | None:
        name, relations = reference.name.upper(), self.named(reference.source)
        if reference.source is None and self.merged != ():
            if self.merged is None or None in relations:
                return None
            relations = [self.star(None)]
        origins = [origin for columns in relations for own_name, origin in columns or () if own_name == name]
        if not origins and self.outer is not None and None not in relations:
            return self.outer.origin(reference)
        return origins[0] if origins and origins.count(origins[0]) == len(origins) else None


@final
class _Tracer:
    def __init__(self, columns_of: Callable[[q.SourceRef], Columns]) -> None:
        self._columns_of = columns_of

    def query(self, query: q.Query, outer: _Scope) -> Columns:
        ctes = outer.ctes
        for cte in query.ctes:
            name, body = cte.name.upper(), cte.query
            if cte.is_recursive and isinstance(body, q.Union):
                # The first part decides the types.
                first = _typed(self.query(body.parts[0], outer._replace(ctes={**ctes, name: None})))
                ctes = {**ctes, name: first}
            visible = {name: None, **ctes} if cte.is_recursive else ctes
            ctes = {**ctes, name: _typed(self.query(body, outer._replace(ctes=visible)))}
        if isinstance(query, q.Select):
            return self._select(query, _Scope(ctes, [], outer=outer))
        first, *others = (self.query(part, outer._replace(ctes=ctes)) for part in query.parts)
        for other in others:
            if first is None or other is None or len(first) != len(other):
                return None
            first = [(name, _common([left, right])) for (name, left), (_, right) in zip(first, other, strict=True)]
        return first

    def _select(self, select: q.Select, scope: _Scope) -> Columns:
        for relation, join in _relations(select.source):
            alias, right = self._relation(relation, scope)
            merged = scope.merged if join is None or join.using is None else _merged(scope, right, join.using)
            scope = scope._replace(relations=[*scope.relations, (alias, right)], merged=merged)
        columns: list[tuple[str, Origin | None]] = []
        for item in select.items:
            if isinstance(item, q.SelectExpression):
                name = item.alias or (item.expression.name if isinstance(item.expression, ColumnRef) else item.label or "")
                columns.append((name.upper(), self._expression(item.expression, scope)))
                continue
            expanded = scope.star(item.source) if isinstance(item, q.AllColumns) else None
            if expanded is None:
                return None
            columns += expanded
        return columns

    def _relation(self, relation: q.SourceRef | q.Subquery, scope: _Scope) -> tuple[str, Columns]:
        if isinstance(relation, q.SourceRef):
            name = relation.name.upper()
            columns = scope.ctes[name] if relation.schema is None and name in scope.ctes else self._columns_of(relation)
            return (relation.alias or name).upper(), columns
        columns = _typed(self.query(relation.query, scope if relation.is_lateral else scope._replace(relations=[], merged=())))
        if columns is not None:
            renamed = [(name.upper(), origin) for name, (_, origin) in zip(relation.columns, columns, strict=False)]
            columns = [*renamed, *columns[len(renamed) :]]
        return (relation.alias or "").upper(), columns

    def _expression(self, expression: Expression, scope: _Scope) -> Origin | None:
        def traced(operand: Expression | None) -> Origin | None:
            return _UNTYPED if operand is None else self._expression(operand, scope)

        match expression:
            case ColumnRef():
                return scope.origin(expression)
            case Literal(_, sql_type):
                return _UNTYPED if sql_type in (None, STRING) else COMPUTED
            case q.ScalarSubquery(query):
                selected = _typed(self.query(query, scope))
                return selected[0][1] if selected else None
            case ast.Cast():
                return _cast(expression)
            case ast.Case(_, whens, default):
                return _common([traced(default), *(traced(when.result) for when in whens)])
            case ast.Unary(_, operand):
                return _SMALLINT if traced(operand) == _SMALLINT else COMPUTED
            case ast.Arithmetic(operator, left, right):
                return _operation(operator, traced(left), lambda: traced(right))
            case ast.Subscript(base, _):
                return _element(traced(base))
            case ast.ArrayConstructor(items):
                return _array(_common(list(map(traced, items))))
            case q.AnalyticCall("MODE" | "PERCENTILE_DISC", order_by=(ordered,)):
                return _without_modifier(traced(ordered.expression))
            case FunctionCall(name, (_, *_) as arguments) | q.AnalyticCall(name, (_, *_) as arguments):
                return _written_cast(name, arguments) or _call(name, arguments, traced)
        return COMPUTED


def _cast(cast: ast.Cast) -> Origin:
    if cast.is_varchar:
        return Origin(VARCHAR_OID, is_array=isinstance(cast.type, ArrayType))
    return origin_of_type(cast.type) if cast.size is None else _with_precision(cast.type, cast.size)


def _with_precision(sql_type: SqlType, digits: int) -> Origin:
    if sql_type.base == "INTERVAL":
        return Origin(_INTERVAL_OID, _ALL_FIELDS | digits)
    return Origin(_TIME_OIDS[sql_type.base], digits) if sql_type.base in _TIME_OIDS else origin_of_type(sql_type)


def _written_cast(name: str, arguments: Sequence[Expression]) -> Origin | None:
    """The parser turns a cast to a type that the engine lacks into a call."""
    match name, arguments:
        case "INT2", _:
            return _SMALLINT
        case "LEFT" | ast.TRUNCATE_EACH, (ast.Cast() as cast, Literal(int(length))) if cast.is_varchar and cast.size == length:
            return Origin(VARCHAR_OID, length + HEADER_SIZE, is_array=isinstance(cast.type, ArrayType))
        case "WITH_PRECISION", (ast.Cast(_, sql_type), Literal(int(digits))):
            return _with_precision(sql_type, digits)
        case ast.SOURCE_CAST, (_, Literal(str(text))) if (kind := parse_source_type(text)).name == "char":
            return Origin(BPCHAR_OID, -1 if kind.length is None else kind.length + HEADER_SIZE, kind.is_array)
    return None


def _call(name: str, arguments: Sequence[Expression], traced: Callable[[Expression], Origin | None]) -> Origin | None:
    if name in _CHOICES:
        return _common(list(map(traced, arguments)))
    if name in _COLLATIONS or name == "ARRAY_SLICE":
        return traced(arguments[0])
    if name in _SAME_TYPE:
        return _without_modifier(traced(arguments[0]))
    match name:
        case "NULLIF":
            return _compared(traced(arguments[0]), traced(arguments[-1]))
        case "MIN" | "MAX":
            operand = _without_modifier(traced(arguments[0]))
            return COMPUTED if operand == Origin(VARCHAR_OID) else operand
        case "LAG" | "LEAD" | "FIRST_VALUE" | "LAST_VALUE" | "NTH_VALUE" | "ANY_VALUE":
            value = _common([traced(argument) for argument in (arguments[0], *arguments[2:])])
            return value if value is not None and value.is_domain else _without_modifier(value)
        case "MOD":
            return _operation("%", traced(arguments[0]), lambda: traced(arguments[-1]))
        case "ARRAY_AGG":
            return _array(_without_modifier(traced(arguments[0])))
        case "EXPLODE":
            return _without_modifier(_element(traced(arguments[0])))
        case "ARRAY_CAT" | "ARRAY_APPEND" | "ARRAY_PREPEND" | "ARRAY_REPLACE":
            return _concatenation(list(map(traced, arguments)))
    return COMPUTED


def _operation(operator: str, left: Origin | None, trace_right: Callable[[], Origin | None]) -> Origin | None:
    if operator == "||":
        return _concatenation([left, trace_right()])
    if operator in ("<<", ">>") and left == _SMALLINT:
        return _SMALLINT
    if operator in _INTEGER_OPERATORS and left in (_SMALLINT, _UNTYPED):
        return _SMALLINT if _common([left, trace_right()]) == _SMALLINT else COMPUTED
    return COMPUTED


def _concatenation(operands: Sequence[Origin | None]) -> Origin | None:
    if not any(operand is not None and operand.is_array for operand in operands):
        return COMPUTED
    return _array(_without_modifier(_common([operand and operand._replace(is_array=False) for operand in operands])))


def _compared(first: Origin | None, second: Origin | None) -> Origin | None:
    """NULLIF returns its first argument with the type that the comparison gives it."""
    if first is None or first.is_array:
        return first
    is_second_padded = second is not None and second.oid == BPCHAR_OID
    if first.oid == VARCHAR_OID:
        return Origin(BPCHAR_OID) if is_second_padded else COMPUTED
    if first.oid == BPCHAR_OID and not (second == _UNTYPED or (second is not None and second.oid in (BPCHAR_OID, VARCHAR_OID))):
        return COMPUTED
    return first._replace(is_domain=False)


def _common(origins: Sequence[Origin | None]) -> Origin | None:
    """The type of CASE, COALESCE or UNION. The first kind of text wins, and a modifier stays only if all values have it."""
    typed = [origin for origin in origins if origin != _UNTYPED]
    first = typed[0] if typed else COMPUTED
    if first is not None and all(origin == first for origin in origins):
        return first
    if first is None:
        return COMPUTED
    is_same_type = all(origin is not None and origin.oid == first.oid for origin in typed)
    return first.without_modifier if is_same_type or first.oid in (VARCHAR_OID, BPCHAR_OID, TEXT_OID) else COMPUTED


def _without_modifier(origin: Origin | None) -> Origin:
    return COMPUTED if origin is None or origin == _UNTYPED else origin.without_modifier


def _array(element: Origin | None) -> Origin | None:
    return element if element is None or element == COMPUTED else element._replace(is_array=True)


def _element(array: Origin | None) -> Origin | None:
    if array is None:
        return None
    return array._replace(is_array=False) if array.is_array else COMPUTED


def _typed(columns: Columns) -> Columns:
    """Outside its query, a constant is text."""
    return columns and [(name, COMPUTED if origin == _UNTYPED else origin) for name, origin in columns]


def _merged(scope: _Scope, right: Columns, using: Sequence[str]) -> Columns:
    """The columns that a join with USING puts first. A NATURAL join has an empty list."""
    left = scope.star(None)
    if left is None or right is None or scope.merged is None:
        return None
    left_origins, right_origins = dict(left), dict(right)
    names = [name.upper() for name in using] or [name for name in left_origins if name in right_origins]
    merged = [(name, _common([left_origins.get(name), right_origins.get(name)])) for name in names]
    return (*merged, *(column for column in scope.merged if column[0] not in names))


def _relations(relation: q.Relation | None) -> Iterator[tuple[q.SourceRef | q.Subquery, q.Join | None]]:
    """Yield each relation with the join that adds it."""
    if isinstance(relation, q.Join):
        yield from _relations(relation.left)
        yield relation.right, relation
    elif relation is not None:
        yield relation, None
