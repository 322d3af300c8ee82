"""Writes Python source for typed expressions.

The source consists only of the checker's templates, row indexes and generated names. Every literal, field name and function is bound
to a generated name in the module's globals, so no text from a statement can become code.

NULL checks are deferred: `a * 2 + b > 3` becomes one test of `a` and `b` followed by the plain Python expression.
"""

from __future__ import annotations

import itertools
import re
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from functools import partial
from typing import Any, Final, NamedTuple, TypeAlias

from odradek.sql.errors import LimitExceeded, SqlError
from odradek.sql.language.expressions import typed
from odradek.sql.language.expressions.text_order import TextSample
from odradek.sql.language.expressions.typed import Typed
from odradek.sql.language.types.sql_types import Row

# Receives the message for the processing log, the cause, and the row.
ErrorHandler: TypeAlias = Callable[[str, BaseException, Row], None]

SOURCE_LENGTH_MAX: Final = 4_000_000
# Python limits nested `try` blocks to 20 and nested parentheses to 200, so deeper parts go into functions and longer ones into variables.
_BLOCK_DEPTH_MAX: Final = 12
_INLINE_LENGTH_MAX: Final = 300
_PLACEHOLDER: Final = re.compile(r"\{(\d+)\}")


class EvaluationError(SqlError):
    """An expression or an aggregate failed for a row."""


class Value(NamedTuple):
    """A Python expression. The SQL value is NULL if one of `requires` is None, and otherwise the value of `code`."""

    code: str
    requires: tuple[str, ...] = ()
    # Whether `code` itself can evaluate to None.
    is_nullable: bool = False
    # Whether `code` is cheap and has no effects, so that it may be repeated.
    is_atom: bool = False

    @property
    def condition(self) -> str:
        return " and ".join(f"{atom} is not None" for atom in self.requires)

    @property
    def full(self) -> str:
        """The code that includes the NULL checks."""
        return f"({self.code} if {self.condition} else None)" if self.requires else self.code

    @property
    def test(self) -> str:
        """The code that is truthy if the SQL value is true."""
        return f"({self.condition} and {self.code})" if self.requires else self.code

    @property
    def can_be_null(self) -> bool:
        return self.is_nullable or bool(self.requires)


def _failure(on_error: ErrorHandler | None, label: str, error: Exception, row: Row) -> None:
    message = f"{label}: {str(error) or type(error).__name__}"
    if on_error is not None:
        on_error(message, error, row)
    elif isinstance(error, EvaluationError):
        raise error
    else:
        raise EvaluationError(message) from error


def failing(on_warning: ErrorHandler) -> ErrorHandler:
    """Return the handler of the standard dialect, in which an expression that fails ends its query."""

    def handle(message: str, cause: BaseException, row: Row) -> None:
        if isinstance(cause, EvaluationError):
            raise cause
        if not isinstance(cause, Warning):
            raise EvaluationError(message) from cause
        on_warning(message, cause, row)

    return handle


class Writer:
    """Builds one generated module. Statements are appended to the function that is being written."""

    def __init__(self, on_error: ErrorHandler | None) -> None:
        self._globals: dict[str, Any] = {
            "__builtins__": {},
            "Exception": Exception,
            "partial": partial,
            "report": partial(_failure, on_error),
            "fail": partial(_failure, None),
        }
        self._on_error = on_error
        self._samples: dict[typed.TextOrdering, TextSample] = {}
        self._numbers = itertools.count()
        self._functions: list[str] = []
        self._lines: list[str] = []
        self._depth = 0
        self._variables: dict[typed.Variable, str] = {}

    def name(self, prefix: str = "t") -> str:
        return f"{prefix}{next(self._numbers)}"

    def constant(self, value: Any) -> str:
        self._globals[name := self.name("k")] = value
        return name

    def line(self, text: str) -> None:
        self._lines.append("    " * self._depth + text)

    @contextmanager
    def block(self, header: str) -> Iterator[None]:
        self.line(header)
        self._depth += 1
        yield
        self._depth -= 1

    @contextmanager
    def function(self, parameters: Sequence[str]) -> Iterator[str]:
        """Write a top-level function, and yield its name."""
        outer, name = (self._lines, self._depth), self.name("f")
        self._lines, self._depth = [], 0
        with self.block(f"def {name}({', '.join(parameters)}):"):
            yield name
        self._functions.append("\n".join(self._lines))
        self._lines, self._depth = outer

    def finish(self, name: str) -> Any:
        """Compile the module and return one of its functions."""
        source = "\n".join(self._functions)
        if len(source) > SOURCE_LENGTH_MAX:
            raise LimitExceeded(f"The expressions are too large: their generated code exceeds {SOURCE_LENGTH_MAX:,} characters.")
        namespace = dict(self._globals)
        exec(compile(source, "<sql>", "exec"), namespace)
        # A function in its own globals is a reference cycle, which would outlive the eviction of its plan.
        is_called = len(re.findall(rf"\b{name}\b", source)) > 1
        return namespace[name] if is_called else namespace.pop(name)

    def atom(self, value: Value) -> Value:
        """Store a value in a variable, unless it is already cheap to repeat."""
        if value.is_atom and not value.requires:
            return value
        self.line(f"{(name := self.name())} = {value.full}")
        return Value(name, is_nullable=value.can_be_null, is_atom=True)

    def value(self, node: Typed, as_test: bool = False) -> Value:
        """Write the statements that a node needs. With `as_test`, the result need not distinguish false from unknown."""
        match node:
            case typed.Constant():
                return Value(self.constant(node.value), is_nullable=node.value is None, is_atom=True)
            case typed.Slot():
                return Value(f"row[{node.index:d}]", is_nullable=True, is_atom=True)
            case typed.Variable():
                return Value(self._variables[node], is_nullable=True, is_atom=True)
            case typed.Misplaced():
                raise node.error
        if self._depth > _BLOCK_DEPTH_MAX:
            name, captured = self._separate_function(node, ())
            return Value(f"{name}({captured})", is_nullable=True)
        value = self._compound(node, as_test)
        return self.atom(value) if len(value.code) > _INLINE_LENGTH_MAX else value

    def _compound(self, node: Typed, as_test: bool) -> Value:
        match node:
            case typed.Operation():
                return self._operation(node)
            case typed.IsTrue():
                value = self.value(node.operand, as_test=True)
                return Value(f"({value.test} is True)" if value.is_nullable else value.test)
            case typed.Junction():
                return self._junction(node, as_test)
            case typed.Choice():
                return self._choice(node)
            case typed.Coalesce():
                self.line(f"{(name := self.name())} = None")
                for operand in node.operands:
                    with self.block(f"if {name} is None:"):
                        self.line(f"{name} = {self.value(operand).full}")
                return Value(name, is_nullable=True, is_atom=True)
            case typed.Let():
                self.line(f"{(name := self.name('v'))} = {self.value(node.value).full}")
                self._variables[node.variable] = name
                body = self.value(node.body, as_test)
                del self._variables[node.variable]
                return body
            case typed.Closure():
                name, captured = self._separate_function(node.body, node.variables)
                return Value(f"partial({name}, {captured})")
            case typed.OrderedText():
                return self._sampled(node)
            case typed.Guard():
                with self.block("try:"):
                    self.line(f"{(name := self.name())} = {self.value(node.operand, as_test).full}")
                with self.block("except Exception as error:"):
                    self.line(f"{name} = report({self.constant(node.label)}, error, row)")
                return Value(name, is_nullable=True, is_atom=True)
        raise TypeError(f"cannot generate code for {type(node).__name__}")

    def _sampled(self, node: typed.OrderedText) -> Value:
        value = self.value(node.operand)
        if self._on_error is not None:
            value = self.atom(value)
            sample = self.constant(self._samples.setdefault(node.ordering, TextSample(node.ordering, self._on_error)))
            self.line(f"if {sample}.is_open and {value.code}: {sample}.add({value.code})")
        return value

    def _separate_function(self, body: Typed, variables: Sequence[typed.Variable]) -> tuple[str, str]:
        """Write a function that takes the row, the enclosing variables and its own. Return its name and the leading arguments."""
        outer = self._variables
        self._variables = outer | {variable: self.name("v") for variable in variables}
        with self.function(["row", *self._variables.values()]) as name:
            self.line(f"return {self.value(body).full}")
        self._variables = outer
        return name, ", ".join(["row", *outer.values()])

    def _operation(self, node: typed.Operation) -> Value:
        if node.template == "{0}":
            return self.value(node.operands[0])
        uses = Counter(_PLACEHOLDER.findall(node.template))
        codes = []
        requires: list[str] = []
        for index, operand in enumerate(node.operands):
            value = self.value(operand)
            if uses[str(index)] > 1 or (value.is_nullable and not node.accepts_null):
                value = self.atom(value)
            codes.append(value.full if node.accepts_null else value.code)
            if not node.accepts_null:
                requires += [value.code] if value.is_nullable else value.requires
        return Value(f"({node.template.format(*codes, t=self.name())})", tuple(dict.fromkeys(requires)), node.returns_null)

    def _conditional(self, node: Typed, as_test: bool, levels: int = 1) -> tuple[list[str], Value]:
        """Generate a node that may be skipped. Its statements are returned, indented for an enclosing `if`, instead of written."""
        outer, self._lines = self._lines, []
        self._depth += levels
        value = self.value(node, as_test)
        self._depth -= levels
        lines, self._lines = self._lines, outer
        return lines, value

    def _junction(self, node: typed.Junction, as_test: bool) -> Value:
        parts = [self._conditional(operand, as_test) for operand in node.operands]
        is_nullable = any(value.can_be_null for _, value in parts)
        if not any(lines for lines, _ in parts) and (as_test or not is_nullable):
            return Value("(" + (" and " if node.is_and else " or ").join(value.test for _, value in parts) + ")", is_nullable=is_nullable)
        result, operand, neutral, decisive = self.name(), self.name(), node.is_and, not node.is_and
        self.line(f"{result} = {neutral}")
        for lines, value in parts:
            with self.block(f"if {result}:" if as_test and node.is_and else f"if {result} is not {decisive}:"):
                self._lines += lines
                self.line(f"if ({operand} := {value.full}) is not {neutral}: {result} = {operand}")
        return Value(result, is_nullable=is_nullable, is_atom=True)

    def _choice(self, node: typed.Choice) -> Value:
        branches = [(self._conditional(condition, True), self._conditional(result, False, 2)) for condition, result in node.branches]
        default_lines, default = self._conditional(node.default, False)
        if len(branches) <= 8 and not default_lines and not any(condition[0] or result[0] for condition, result in branches):
            chain = "".join(f"{result[1].full} if {condition[1].test} else " for condition, result in branches)
            return Value(f"({chain}{default.full})", is_nullable=True)
        # A flag keeps the branches at one level of indentation, however many there are.
        name, is_open = self.name(), self.name()
        self.line(f"{is_open} = True")
        for (condition_lines, condition), (result_lines, result) in branches:
            with self.block(f"if {is_open}:"):
                self._lines += condition_lines
                with self.block(f"if {condition.test}:"):
                    self._lines += result_lines
                    self.line(f"{name}, {is_open} = {result.full}, False")
        with self.block(f"if {is_open}:"):
            self._lines += default_lines
            self.line(f"{name} = {default.full}")
        return Value(name, is_nullable=True, is_atom=True)
