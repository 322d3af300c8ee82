"""Derives the labels of typed nodes, and marks those that need MySQL's collation. `database_types/labels.py` defines labels."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from itertools import product
from math import prod
from typing import Final, final

from odradek.sql.errors import SqlError
from odradek.sql.language.binder import tree
from odradek.sql.language.binder.tree import Term
from odradek.sql.language.database_types.expressions import ORDERING_OPERATORS
from odradek.sql.language.database_types.labels import (
    NULL,
    NUMBER,
    Detail,
    LabelRules,
    Labels,
    either,
    joined,
    limited,
    prints_as_number,
    rearranged,
)
from odradek.sql.language.database_types.operands import with_children
from odradek.sql.language.expressions.checker import Checker
from odradek.sql.language.expressions.scope import Scope
from odradek.sql.language.expressions.typed import Constant
from odradek.sql.language.functions.registry import Functions
from odradek.sql.language.syntax import expressions as ast
from odradek.sql.language.syntax.expressions import COLLATE_CONNECTION, Expression, FunctionCall, Literal
from odradek.sql.language.syntax.queries import AnalyticCall, OrderItem, Over
from odradek.sql.language.types.sql_types import STRING, is_number

_EXTREMES: Final = ("MIN", "MAX", "LEAST", "GREATEST")
# These return one of their text arguments.
_CHOICES: Final = ("COALESCE", "IFNULL", "ANY_VALUE", "FIRST_VALUE", "LAST_VALUE", "NTH_VALUE", "LAG", "LEAD", *_EXTREMES)
_CASE_CHANGES: Final = ("LOWER", "UPPER", "LCASE", "UCASE")
# These return characters of their arguments, and the results of the first group are short enough to compute.
_EXTRACTIONS: Final = ("SUBSTRING", "SUBSTR", "LEFT", "RIGHT", "TRIM", "BTRIM", "LTRIM", "RTRIM", "REVERSE", "REPLACE")
_REPETITIONS: Final = ("LPAD", "RPAD", "REPEAT", "STRING_AGG")
# These find their second argument in their first. MySQL's `replace` and `substring_index` respect case, so their kind is absent.
_SEARCHES: Final = ("STRPOS", "INSTR", "STARTS_WITH", "ENDS_WITH")
_REGEX_SEARCHES: Final = (
    "REGEXP_COUNT", "REGEXP_INSTR", "REGEXP_LIKE", "REGEXP_MATCH", "REGEXP_MATCHES", "REGEXP_REPLACE", "REGEXP_SPLIT_TO_ARRAY",
    "REGEXP_SPLIT_TO_TABLE", "REGEXP_SUBSTR",
)  # fmt: skip
# These add an escape character to the pattern in their first argument.
_PATTERN_FORMS: Final = ("LIKE_ESCAPE", "SIMILAR_TO_ESCAPE")
_DIGEST: Final = Labels(frozenset("0abcdef"), Detail.CHARACTERS)
_COMPUTED_MAX: Final = 64


def labels_of_column(query: tree.Query, index: int) -> Labels | None:
    if isinstance(query, tree.Select):
        return query.outputs[index].labels
    if isinstance(query, tree.SetOperation):
        return query.fields[index].labels
    return (query.previous if isinstance(query, tree.Recursion) else query).labels[index]


def may_have_labels(form: Expression, inputs: Mapping[Expression, tree.Input]) -> bool:
    """False for most expressions that only compare columns with constants, which saves typing them twice."""
    if isinstance(form, Literal):
        return form.type in (STRING, None)
    found = inputs.get(form)
    if found is not None:
        return found.labels is not None
    if isinstance(form, ast.Comparison | ast.Between | ast.InList | ast.Like):
        first, *others = ast.children(form)
        return may_have_labels(first, inputs) or any(may_have_labels(other, inputs) for other in others if not _is_constant(other))
    if isinstance(form, ast.Logical | ast.Not | ast.IsNull) or (isinstance(form, ast.Arithmetic) and form.operator != "||"):
        return any(may_have_labels(operand, inputs) for operand in ast.children(form))
    return True


def _is_constant(form: Expression) -> bool:
    """Drivers cast their parameters."""
    return isinstance(form.operand if isinstance(form, ast.Cast) else form, Literal)


@final
class LabelTerms:
    """For the nodes of one expression, whose source types are not lowered yet."""

    def __init__(self, rules: LabelRules, functions: Functions) -> None:
        self._rules = rules
        self._functions = functions
        self._labels: dict[Term, Labels | None] = {}
        self._marked: set[Term] = set()

    # Values

    def labels_of(self, term: Term) -> Labels | None:
        """None unless all its values are labels."""
        if term not in self._labels:
            self._labels[term] = self._derived(term) if term.input is None else term.input.labels
        return self._labels[term]

    def _derived(self, term: Term) -> Labels | None:
        match term.form:
            case Literal(None):
                return NULL
            case Literal(str(text), sql_type) if sql_type == STRING:
                return limited([text])
            case ast.Cast(_, target) if target == STRING:
                return self._printed(term.operands[0])
            case ast.Case(_, _, default):
                results = [when.operands[1] for when in _whens(term)]
                return either(map(self.labels_of, results if default is None else [*results, term.operands[-1]]))
            case ast.Arithmetic("||"):
                return self._of_call("CONCAT", term, term.operands)
            case FunctionCall(name, arguments) | AnalyticCall(name, arguments) if arguments:
                return self._of_call(name, term, term.operands[: len(arguments)])
        return None

    def _printed(self, term: Term) -> Labels | None:
        """Of the text that a value becomes."""
        if isinstance(term.form, Literal) and type(term.form.value) is int:
            return limited([str(term.form.value)])
        return NUMBER if prints_as_number(term.type) else self.labels_of(term)

    def _of_call(self, name: str, call: Term, arguments: Sequence[Term]) -> Labels | None:
        if name == "NULLIF":
            # MySQL derives the collation from the first argument alone.
            return self.labels_of(arguments[0])
        if name in _CHOICES:
            return either(map(self.labels_of, [arguments[0], *(other for other in arguments[1:] if not is_number(other.type))]))
        if name not in ("CONCAT", "CONCAT_WS", "MD5", *_CASE_CHANGES, *_EXTRACTIONS, *_REPETITIONS):
            return None
        parts = [labels for labels in map(self._printed, arguments) if labels is not None]
        if len(parts) < len(arguments):
            return None
        if name == "CONCAT":
            return joined(parts)
        if name == "CONCAT_WS":
            separated = [labels for part in parts[1:] for labels in (parts[0], part)]
            return joined(separated[1:])
        if name == "MD5":
            return _DIGEST
        computed = None if name in _REPETITIONS else self._computed(name, call, parts)
        if computed is not None:
            return computed
        characters = rearranged(parts)
        if name in _CASE_CHANGES:
            return rearranged([limited(map(str.lower if name in ("LOWER", "LCASE") else str.upper, characters.texts))])
        return NUMBER if all(map(str.isdigit, characters.texts)) else characters

    def _computed(self, name: str, call: Term, parts: Sequence[Labels]) -> Labels | None:
        """Apply a function to each combination of labels, if the checker can."""
        detail = max(part.detail for part in parts)
        if detail > (Detail.WITH_NUMBERS if name in _CASE_CHANGES else Detail.EXACT):
            return None
        choices = [
            [argument.form] if isinstance(argument.form, Literal) else [Literal(text, STRING) for text in sorted(part.texts)]
            for argument, part in zip(call.operands, parts, strict=False)
        ]
        if prod(map(len, choices)) > _COMPUTED_MAX:
            return None
        checker = Checker(Scope(lambda _: None, self._functions))
        with suppress(SqlError):
            results = [checker.check(with_children(call.form, arguments)) for arguments in product(*choices)]
            constants = [result.value for result in results if isinstance(result, Constant)]
            if len(constants) == len(results):
                return limited((text for text in constants if isinstance(text, str)), detail)
        return None

    # Comparisons

    def marked(self, term: Term) -> Expression:
        """Return the form of a node, with `COLLATE_CONNECTION` around each operand that needs it."""
        if not term.operands:
            return term.form
        self._marked.update(self._collated_operands(term))
        self._note_search(term)
        forms = []
        for operand in term.operands:
            form = self.marked(operand)
            is_marked = operand in self._marked and self.labels_of(operand) != NULL
            forms.append(FunctionCall(COLLATE_CONNECTION, (form,), position=form.position) if is_marked else form)
        is_same = all(form is operand.form for form, operand in zip(forms, term.operands, strict=True))
        return term.form if is_same else with_children(term.form, forms)

    def _collated_operands(self, term: Term) -> Iterator[Term]:
        operands = term.operands
        match term.form:
            case ast.Comparison(operator):
                yield from self._if_needed(operands, is_ordering=operator in ORDERING_OPERATORS)
            case ast.Between() | OrderItem():
                yield from self._if_needed(operands, is_ordering=True)
            case ast.InList() | FunctionCall("NULLIF"):
                yield from self._if_needed(operands)
            case ast.Case(subject) if subject is not None:
                yield from self._if_needed([operands[0], *(when.operands[0] for when in _whens(term))])
            case FunctionCall(name, arguments) | AnalyticCall(name, arguments) if name in _EXTREMES:
                yield from self._if_needed(operands[: len(arguments)], is_ordering=True)
            case FunctionCall(name, arguments, True) | AnalyticCall(name, arguments, True) if arguments:
                is_row = isinstance(arguments[0], ast.StructConstructor)
                for value in operands[0].operands if is_row else operands[:1]:
                    yield from self._if_needed([value], is_supported=name == "COUNT")
            case Over(_, partition_by):
                for key in operands[: len(partition_by)]:
                    yield from self._if_needed([key])
            case ast.Like() | ast.Arithmetic("~~" | "!~~"):
                escape = term.form.escape if isinstance(term.form, ast.Like) else "\\"
                if self._rules.needs_collation_to_match(self.labels_of(operands[0]), self.labels_of(operands[1]), escape):
                    yield from operands

    def _note_search(self, term: Term) -> None:
        match term.form, term.operands:
            case FunctionCall(name), [subject, searched, *_] if name in _SEARCHES:
                is_regex = False
            case FunctionCall(name), [subject, searched, *_] if name in (*_REGEX_SEARCHES, "SUBSTRING", "SUBSTR"):
                is_regex = True
            case FunctionCall("REGEXP_EXTRACT" | "REGEXP_EXTRACT_ALL"), [searched, subject, *_]:
                is_regex = True
            case ast.Arithmetic("~" | "!~"), [subject, searched]:
                is_regex = True
            case ast.Arithmetic("~~" | "!~~"), [subject, Term(FunctionCall("LIKE_ESCAPE")) as searched]:
                is_regex = False
            case FunctionCall("FIELD"), [subject, *candidates]:
                self._if_needed([subject, *candidates], is_supported=False)
                return
            case _:
                return
        if isinstance(searched.form, FunctionCall) and searched.form.name in _PATTERN_FORMS and searched.operands:
            searched = searched.operands[0]
        self._rules.note_search(self.labels_of(subject), self.labels_of(searched), is_regex=is_regex)

    def _if_needed(self, operands: Sequence[Term], *, is_ordering: bool = False, is_supported: bool = True) -> Sequence[Term]:
        labels = map(self.labels_of, operands)
        return operands if self._rules.needs_collation(labels, is_ordering=is_ordering, is_supported=is_supported) else ()


def _whens(case: Term) -> list[Term]:
    return [operand for operand in case.operands if isinstance(operand.form, ast.When)]
