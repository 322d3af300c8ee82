"""Describes functions: their overloads, parameter types and implementations.

Built-in functions declare their overloads in a short notation, such as `STRING|BYTES input, INTEGER length? -> STRING|BYTES`:

- `A|B` declares one overload per alternative. All the alternatives of a declaration advance together.
- `name?` is optional, `name...` takes any number of arguments, and `name!` must be a literal.
- A single letter is a type variable. `DECIMAL` matches every precision and scale, and `ANY` every type.
- `LAMBDA<A, B, R>` takes A and B and returns R.
"""

from __future__ import annotations

import enum
import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Final, TypeAlias, TypeVar

from odradek.sql.language.types.sql_types import PRIMITIVES, STANDARD_TYPES, SqlType

F = TypeVar("F", bound=Callable[..., Any])

_ALTERNATIVES: Final = re.compile(r"\w+(?:\|\w+)+")
_TOKEN: Final = re.compile(r"\w+|\.\.\.|[<>?!]")


class FunctionKind(enum.StrEnum):
    SCALAR = "SCALAR"
    AGGREGATE = "AGGREGATE"
    TABLE = "TABLE"


@dataclass(frozen=True)
class Generic:
    """A family of types: a type variable, DECIMAL, ANY, INTERVALUNIT, or an ARRAY, MAP or LAMBDA with its parts."""

    base: str
    parts: tuple[ParameterType, ...] = ()

    @property
    def is_variable(self) -> bool:
        return len(self.base) == 1

    def __str__(self) -> str:
        if self.base == "LAMBDA":
            return f"({', '.join(map(str, self.parts[:-1]))}) => {self.parts[-1]}"
        return f"{self.base}<{', '.join(map(str, self.parts))}>" if self.parts else self.base


ParameterType: TypeAlias = SqlType | Generic


@dataclass(frozen=True)
class Argument:
    name: str
    accepts: ParameterType
    is_variadic: bool = False
    is_literal: bool = False
    description: str = ""

    @property
    def type(self) -> str:
        return str(self.accepts)

    def __str__(self) -> str:
        return f"{self.accepts}{'...' if self.is_variadic else ''} {self.name}"


@dataclass(frozen=True)
class CallSite:
    """What a factory knows about a call: the types of the arguments that vary by row, and the values of the literal ones."""

    types: tuple[SqlType, ...]
    literals: tuple[Any, ...] = ()
    settings: Mapping[str, Any] = field(default_factory=dict)
    standard: bool = False
    in_memory: bool = False
    # Whether ksqlDB's arithmetic applies, in which integers wrap around.
    wraps: bool = False
    # Whether the call aggregates a table, and so also removes values.
    subtracts: bool = False


@dataclass(frozen=True)
class Signature:
    """One overload.

    The implementation of an aggregate takes a `CallSite` and returns an `Accumulator`. So does a scalar function with `is_factory`,
    except that it returns the function to call. Unless `accepts_null` is set, a NULL argument gives NULL without a call.
    """

    arguments: tuple[Argument, ...]
    returns: ParameterType
    implementation: Callable[..., Any]
    description: str = ""
    accepts_null: bool = False
    is_factory: bool = False
    # Computes the result type from the argument types, where `returns` cannot express it.
    result_type: Callable[[Sequence[Any]], SqlType] | None = None

    @property
    def return_type(self) -> str:
        return str(self.returns)


@dataclass
class Function:
    name: str
    kind: FunctionKind
    category: str
    description: str
    signatures: list[Signature] = field(default_factory=list)
    author: str = "Odradek"
    version: str = ""
    path: str = "internal"
    # For a user function, it changes when its files are edited.
    code_digest: str = ""
    # Set for a built-in function that ksqlDB does not have. A user function may take its name.
    is_addition: bool = False
    # The declarations and examples that the reference shows.
    declarations: list[str] = field(default_factory=list)
    examples: list[str] = field(default_factory=list)


class Library:
    """Collects the built-in functions of one category."""

    def __init__(self, category: str, kind: FunctionKind = FunctionKind.SCALAR) -> None:
        self._category = category
        self._kind = kind
        self.functions: dict[str, Function] = {}

    def declare(
        self,
        name: str,
        declaration: str,
        example: str = "",
        *,
        description: str | None = None,
        is_addition: bool = False,
        accepts_null: bool = False,
        is_factory: bool = False,
        result_type: Callable[[Sequence[Any]], SqlType] | None = None,
    ) -> Callable[[F], F]:
        """Return a decorator that adds overloads to a function. The description defaults to the implementation's docstring."""

        def add(implementation: F) -> F:
            text = " ".join((description if description is not None else implementation.__doc__ or "").split())
            function = self.functions.setdefault(name, Function(name, self._kind, self._category, text, is_addition=is_addition))
            if text not in function.description:
                function.description += f" {text}"
            function.declarations.append(declaration)
            if example:
                function.examples.append(example)
            for arguments, returns in _overloads(declaration):
                function.signatures.append(
                    Signature(arguments, returns, implementation, text or function.description, accepts_null, is_factory, result_type)
                )
            return implementation

        return add

    def alias(self, name: str, original: str) -> None:
        """Add the name that other SQL dialects use for a function."""
        source = self.functions[original]
        self.functions[name] = Function(
            name, source.kind, source.category, f"Another name for {original}.", source.signatures, is_addition=True
        )


def _overloads(declaration: str) -> Iterator[tuple[tuple[Argument, ...], ParameterType]]:
    first = _ALTERNATIVES.search(declaration)
    for index in range(first[0].count("|") + 1 if first else 1):
        parameters, _, result = _choose(declaration, index).partition("->")
        returns = _parse_type(_TOKEN.findall(result))
        tokens = _TOKEN.findall(parameters)
        arguments: list[Argument] = []
        while tokens:
            accepts, name, marks = _parse_type(tokens), tokens.pop(0), []
            while tokens and tokens[0] in ("?", "!", "..."):
                marks.append(tokens.pop(0))
            if "?" in marks:
                yield tuple(arguments), returns
            arguments.append(Argument(name, accepts, is_variadic="..." in marks, is_literal="!" in marks))
        yield tuple(arguments), returns


def _choose(declaration: str, index: int) -> str:
    return _ALTERNATIVES.sub(lambda found: found[0].split("|")[index], declaration)


def _parse_type(tokens: list[str]) -> ParameterType:
    """Remove one type from the front of `tokens`."""
    name = tokens.pop(0)
    parts = []
    if tokens[:1] == ["<"]:
        tokens.pop(0)
        while tokens[0] != ">":
            parts.append(_parse_type(tokens))
        tokens.pop(0)
    return PRIMITIVES.get(name) or STANDARD_TYPES.get(name) or Generic(name, tuple(parts))
