"""Checks the expressions of one clause, whose names are already resolved."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from typing import Generic, TypeVar, final

from odradek.changes.source_types import SourceType
from odradek.sql.errors import SqlError
from odradek.sql.language.binder.comparable import require_sortable
from odradek.sql.language.binder.conditions import all_of, is_volatile
from odradek.sql.language.binder.label_terms import LabelTerms, may_have_labels
from odradek.sql.language.binder.lowering import lowered
from odradek.sql.language.binder.terms import cast_term, conjunct_terms, divides_integers, typed_term
from odradek.sql.language.binder.tree import Field, Input, Origin, OuterValue, Scalar, SortKey, Subquery, Term
from odradek.sql.language.database_types import comparisons
from odradek.sql.language.database_types.collations import final_type, fitted
from odradek.sql.language.database_types.columns import SourceDatabases
from odradek.sql.language.database_types.expressions import SourceTyper, is_binder_function
from odradek.sql.language.database_types.labels import CONNECTION_TEXT, LabelRules, Labels
from odradek.sql.language.database_types.operands import Value, call
from odradek.sql.language.expressions.checker import Checker, check_predicate, check_value
from odradek.sql.language.expressions.scope import Scope
from odradek.sql.language.functions.registry import Functions
from odradek.sql.language.syntax.expressions import ColumnRef, Expression, FunctionCall, Literal, children
from odradek.sql.language.syntax.queries import AnalyticCall, OrderItem
from odradek.sql.language.types.sql_types import BOOLEAN, STRING, SqlType

_Call = TypeVar("_Call", FunctionCall, AnalyticCall)


@dataclass(frozen=True, slots=True)
class LoweredCall(Generic[_Call]):
    """A call that needs no knowledge of source types. Bind it with `ScalarBinder.plain`."""

    call: _Call
    source_type: SourceType | None = None
    is_ranked: bool = False
    explicit_collation: str = ""
    labels: Labels | None = None

    def result(self, sql_type: SqlType) -> Field:
        kind = fitted(self.source_type, sql_type)
        collation = self.explicit_collation if kind else ""
        return Field(sql_type, source_type=kind, explicit_collation=collation, is_ranked=self.is_ranked, labels=self.labels)


@final
@dataclass(frozen=True, slots=True)
class ScalarBinder:
    """`resolve` returns the input that provides a subexpression, if any. The methods raise SqlError for an invalid expression."""

    functions: Functions
    resolve: Callable[[Expression], Input | None]
    is_three_valued: bool = True
    converts_text_times: bool = False
    # None for expressions whose source types are already lowered.
    databases: SourceDatabases | None = None

    @classmethod
    def like(cls, scalar: Scalar, functions: Functions) -> ScalarBinder:
        """For lowered expressions over the inputs of a scalar."""
        return cls(functions, scalar.inputs.get, scalar.is_three_valued, scalar.converts_text_times)

    @property
    def plain(self) -> ScalarBinder:
        return replace(self, databases=None)

    @property
    def default_collation(self) -> str:
        return "" if self.databases is None else self.databases.default_collation()

    @property
    def _label_rules(self) -> LabelRules | None:
        """None unless the query reads a MySQL table."""
        return self.databases.labels if self.databases is not None and self.databases.labels.is_active else None

    def value(self, resolved: Expression) -> Scalar:
        clause = _Clause(self)
        scalar = self._lowered(resolved, clause)
        check_value(scalar.expression, clause.scope, clause.checker)
        return scalar

    def conditions(self, resolved: Sequence[Expression], clause_name: str) -> list[Scalar]:
        """Bind conditions that must all be true."""
        if not resolved:
            return []
        clause = _Clause(self)
        parts = [self._condition(condition, clause) for condition in resolved]
        check_predicate(all_of([part.expression for part in parts]), clause.scope, clause_name, clause.checker)
        return parts

    def sort_keys(self, items: Iterable[OrderItem]) -> list[SortKey]:
        return [sort_key(item, self.value(item.expression)) for item in items]

    def sorted_by(self, scalar: Scalar) -> Scalar:
        """The key that has the source's order of a value. It is the scalar itself if that has this order."""
        return self.derived(scalar, comparisons.sort_key(self._key_operand(scalar, is_ordering=True), self.default_collation))

    def grouped_by(self, scalar: Scalar, *, supports_labels: bool = True) -> Scalar:
        """Like `sorted_by`, for the source's equality."""
        operand = self._key_operand(scalar, is_ordering=False, is_supported=supports_labels)
        return self.derived(scalar, comparisons.group_key(operand, self.default_collation))

    def _key_operand(self, scalar: Scalar, *, is_ordering: bool, is_supported: bool = True) -> Value:
        rules = self._label_rules
        if rules is not None and rules.needs_collation([scalar.labels], is_ordering=is_ordering, is_supported=is_supported):
            return operand_of(scalar)._replace(type=CONNECTION_TEXT)
        return operand_of(scalar)

    def derived(self, scalar: Scalar, written: Expression) -> Scalar:
        """Bind a lowered expression that contains `scalar.written`."""
        return scalar if written is scalar.written else ScalarBinder.like(scalar, self.functions).value(written)

    def lowered_call(self, resolved: _Call) -> LoweredCall[_Call]:
        """Apply the source types of an aggregate, window or table function."""
        clause = _Clause(self)
        inputs, has_source_types = self._inputs(children(resolved))
        clause.inputs.update(inputs)
        marked, labels = self._with_labels(resolved, clause)
        assert isinstance(marked, type(resolved))
        if not has_source_types and marked is resolved:
            return LoweredCall(resolved, labels=labels)
        value, is_ranked = self._typer(clause).call(marked)
        assert isinstance(value.node, type(resolved))
        return LoweredCall(value.node, value.type, is_ranked, value.explicit_collation, labels)

    def unchecked_call(self, written: FunctionCall) -> Scalar:
        """Bind the arguments of an aggregate or a table function. The caller resolves the overload, which checks them."""
        clause = _Clause(self)
        arguments = [self._lowered(argument, clause).root for argument in written.arguments]
        form = replace(written, arguments=tuple(argument.form for argument in arguments))
        return self._scalar(Term(form, None, arguments), written, clause.inputs)

    def _condition(self, resolved: Expression, clause: _Clause) -> Scalar:
        comparison_count = self._label_comparison_count()
        scalar = self._lowered(resolved, clause)
        if scalar.source_type is not None:
            scalar = self.derived(scalar, comparisons.condition(operand_of(scalar)))
        root = scalar.root
        if self.functions.dialect.is_standard and isinstance(resolved, Literal) and resolved.type == STRING:
            root = cast_term(root, BOOLEAN)
        elif root.type != BOOLEAN:
            # It is NULL, or else the check of the whole clause fails.
            root = replace(root, type=BOOLEAN)
        origin = Origin(resolved, self.databases, compares_labels=self._label_comparison_count() > comparison_count)
        return replace(scalar, root=root, source_type=None, origin=origin)

    def _label_comparison_count(self) -> int:
        return 0 if self.databases is None else self.databases.labels.comparison_count

    def _lowered(self, resolved: Expression, clause: _Clause) -> Scalar:
        """The caller checks the result."""
        inputs, has_source_types = self._inputs([resolved])
        clause.inputs.update(inputs)
        written, labels = self._with_labels(resolved, clause)
        kind, collation = None, ""
        if has_source_types or written is not resolved:
            value = self._typer(clause).value(written)
            written, kind, collation = value.node, final_type(value, self.default_collation), value.explicit_collation
        form = lowered(written, clause.scope, converts_text_times=self.converts_text_times, known=clause.checker)
        return self._scalar(typed_term(form, inputs, clause.checker), written, inputs, kind, collation, labels)

    def _with_labels(self, resolved: Expression, clause: _Clause) -> tuple[Expression, Labels | None]:
        """Return the expression with the marks that its labels need, and its own labels."""
        rules = self._label_rules
        if rules is None:
            return resolved, None
        if divides_integers(resolved, clause.inputs, clause.checker):
            rules.note_integer_division()
        if not may_have_labels(resolved, clause.inputs):
            return resolved, None
        term, terms = typed_term(resolved, clause.inputs, clause.checker), LabelTerms(rules, self.functions)
        return terms.marked(term), terms.labels_of(term)

    def _inputs(self, roots: Iterable[Expression]) -> tuple[dict[Expression, Input], bool]:
        """Also return whether the rules for source types could change anything."""
        inputs: dict[Expression, Input] = {}
        has_source_types = bool(self.default_collation)
        pending = list(roots)[::-1]
        while pending:
            node = pending.pop()
            if isinstance(node, Literal):
                continue
            found = self.resolve(node)
            if found is None:
                pending += reversed(list(children(node)))
                has_source_types = has_source_types or is_binder_function(node, self.functions)
            else:
                inputs[node] = found
                has_source_types = has_source_types or found.source_type is not None or found.is_ranked
        return inputs, has_source_types and self.databases is not None

    def _typer(self, clause: _Clause) -> SourceTyper:
        assert self.databases is not None
        inputs, scope, checker = clause.inputs, clause.scope, clause.checker

        def input_value(node: Expression) -> Value | None:
            found = inputs.get(node)
            if found is None:
                return None
            read = call("UNRANKED", node) if found.is_ranked else node
            has_columns = not isinstance(found, OuterValue | Subquery)
            return Value(read, found.source_type, found.type, has_columns=has_columns, explicit_collation=found.explicit_collation)

        def sql_type_of(node: Expression) -> SqlType | None:
            # The check of the whole expression reports an error.
            with suppress(SqlError):
                return checker.check(node).type
            if not self.functions.dialect.is_standard:
                with suppress(SqlError):
                    return checker.check(lowered(node, scope, converts_text_times=self.converts_text_times)).type
            return None

        return SourceTyper(self.functions, self.databases, input_value, sql_type_of)

    def _scalar(
        self,
        root: Term,
        written: Expression,
        inputs: Mapping[Expression, Input],
        source_type: SourceType | None = None,
        explicit_collation: str = "",
        labels: Labels | None = None,
    ) -> Scalar:
        return Scalar(
            root=root,
            written=written,
            source_type=source_type,
            explicit_collation=explicit_collation,
            labels=labels,
            inputs=inputs,
            is_three_valued=self.is_three_valued,
            converts_text_times=self.converts_text_times,
        )


@final
class _Clause:
    """The inputs of the expressions that are checked together. All steps share one checker, so that each node is checked once."""

    def __init__(self, binder: ScalarBinder) -> None:
        inputs: dict[Expression, Input] = {}

        def resolve(node: Expression) -> tuple[int, SqlType] | None:
            found = inputs.get(node)
            return None if found is None else (0, found.type)

        self.inputs = inputs
        self.scope = Scope(resolve, binder.functions, standard=binder.is_three_valued)
        self.checker = Checker(self.scope)


def resolved_form(condition: Scalar) -> Expression:
    assert condition.origin is not None, "only a condition can be bound again"
    return condition.origin.resolved


def rebound(condition: Scalar, resolved: Expression, functions: Functions) -> Scalar:
    """Bind a variant of `resolved_form(condition)` with the same inputs, as a condition of WHERE. Raises SqlError."""
    assert condition.origin is not None
    binder = replace(ScalarBinder.like(condition, functions), databases=condition.origin.databases)
    return binder.conditions([resolved], "WHERE")[0]


def operand_of(scalar: Scalar) -> Value:
    """A bound value as an operand of the rules for source types."""
    is_quoted = isinstance(scalar.written, Literal) and scalar.written.type == STRING
    return Value(
        scalar.written,
        None if is_quoted else scalar.source_type,
        scalar.type,
        is_constant=not scalar.inputs,
        has_columns=bool(scalar.inputs),
        explicit_collation=scalar.explicit_collation,
    )


def require_repeatable(scalar: Scalar, key: Scalar, functions: Functions) -> None:
    """A key evaluates its value again."""
    if key is not scalar and is_volatile(scalar.written, functions, with_user_functions=False):
        message = "A random value of a source's type or collation cannot be both selected and compared."
        raise SqlError(message, scalar.written.position, "Compute it in a subquery.")


def field_value(name: ColumnRef, field: Field) -> Scalar:
    root = Term(name, field.type, input=field)
    return Scalar(root=root, written=name, source_type=field.source_type, labels=field.labels, inputs={name: field})


def conjunct_scalars(conditions: Sequence[Scalar]) -> list[Scalar]:
    """The binder can turn one condition into several."""
    return [replace(condition, root=part) for condition in conditions for part in conjunct_terms(condition.root)]


def converted(value: Scalar, target: SqlType | None) -> Scalar:
    if target is None or value.type in (None, target):
        return value
    return replace(value, root=cast_term(value.root, target))


def sort_key(item: OrderItem, value: Scalar) -> SortKey:
    require_sortable(value.type, item.expression.position)
    return SortKey(value, item.descending, item.nulls_first)
