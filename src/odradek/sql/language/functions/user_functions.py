"""User functions: Python functions and classes whose annotations give their SQL types.

User code sees dates and times as `datetime` objects and gets copies of arrays, maps and structs, so it cannot corrupt a row.
Every value that it returns is checked against the declared type.
"""

from __future__ import annotations

import datetime
import hashlib
import importlib
import inspect
import itertools
import re
import sys
import types
import typing
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import suppress
from decimal import Decimal
from pathlib import Path
from typing import Any, Final, TypeVar, overload

from odradek.base.path_checks import is_directory
from odradek.sql.errors import SqlError
from odradek.sql.language.functions.accumulator import Accumulator
from odradek.sql.language.functions.limits import ELEMENTS_MAX, check_elements
from odradek.sql.language.functions.python_values import from_python, to_python
from odradek.sql.language.functions.signatures import Argument, Function, FunctionKind, Signature
from odradek.sql.language.syntax.parser import parse_type
from odradek.sql.language.types import sql_types
from odradek.sql.language.types.sql_types import ArrayType, Field, MapType, SqlType, StructType

F = TypeVar("F", bound=Callable[..., Any])

_DEFINITION: Final = "__odradek_sql_function__"
_SCALAR_TYPES: Final[dict[object, SqlType]] = {
    bool: sql_types.BOOLEAN,
    int: sql_types.BIGINT,
    float: sql_types.DOUBLE,
    str: sql_types.STRING,
    bytes: sql_types.BYTES,
    datetime.date: sql_types.DATE,
    datetime.time: sql_types.TIME,
    datetime.datetime: sql_types.TIMESTAMP,
}
_module_numbers: Final = itertools.count()


class _Decorator:
    """Works with and without arguments: `@scalar_function` or `@scalar_function(name="...")`."""

    def __init__(self, kind: FunctionKind) -> None:
        self._kind = kind

    @overload
    def __call__(self, target: F, /) -> F: ...

    @overload
    def __call__(self, /, *, name: str | None = None, author: str = "", version: str = "") -> Callable[[F], F]: ...

    def __call__(self, target: Any = None, /, *, name: str | None = None, author: str = "", version: str = "") -> Any:
        def define(target: Any) -> Any:
            sql_name = (name or target.__name__).upper()
            description = inspect.cleandoc(target.__doc__ or "")
            try:
                if not re.fullmatch(r"[A-Z_][A-Z0-9_]*", sql_name):
                    raise TypeError("the name may contain only letters, digits and underscores")
                if self._kind is FunctionKind.AGGREGATE:
                    signatures = [_aggregate_signature(target, description)]
                else:
                    signatures = list(_signatures(target, description, is_table=self._kind is FunctionKind.TABLE))
            except (TypeError, NameError) as error:
                raise SqlError(f"Invalid user function {sql_name}: {error}") from error
            category = "OTHER" if self._kind is FunctionKind.SCALAR else self._kind.value
            path = getattr(sys.modules.get(target.__module__), "__file__", None) or target.__module__
            digest = _code_digest([Path(path)])
            setattr(target, _DEFINITION, Function(sql_name, self._kind, category, description, signatures, author, version, path, digest))
            return target

        return define if target is None else define(target)


scalar_function: Final = _Decorator(FunctionKind.SCALAR)
"""Declares a function that returns one value per row."""
table_function: Final = _Decorator(FunctionKind.TABLE)
"""Declares a function that yields any number of values per row."""
aggregate_function: Final = _Decorator(FunctionKind.AGGREGATE)
"""Declares a class with the methods `initial`, `add` and `merge`, and optionally `undo` and `result`."""


def definition_of(decorated: object) -> Function:
    definition = getattr(decorated, _DEFINITION, None)
    if not isinstance(definition, Function):
        raise SqlError(f"{decorated!r} is not a user function. Decorate it with scalar_function, table_function or aggregate_function.")
    return definition


def load_folder(folder: Path) -> list[object]:
    """Run each `*.py` file whose name does not start with `_` or `.`, and return the decorated objects."""
    if not is_directory(folder):
        raise SqlError(f"The user function folder {folder} does not exist.")
    # The folder becomes a package, so that its files can share code through relative imports.
    package = types.ModuleType(f"odradek_user_functions_{next(_module_numbers)}")
    package.__path__ = [str(folder.resolve())]
    sys.modules[package.__name__] = package
    found: dict[int, object] = {}
    for path in sorted(folder.glob("[!_.]*.py")):
        try:
            module = importlib.import_module(f"{package.__name__}.{path.stem}")
        except Exception as error:
            raise SqlError(f"Cannot load the user functions in {path}: {type(error).__name__}: {error}") from error
        found |= {id(each): each for each in vars(module).values() if _DEFINITION in getattr(each, "__dict__", ())}
    # A function can import any of the other files.
    digest = _code_digest(sorted(folder.glob("*.py")))
    for decorated in found.values():
        definition_of(decorated).code_digest = digest
    return list(found.values())


def _code_digest(paths: Iterable[Path]) -> str:
    digest = hashlib.blake2b(digest_size=8)
    for path in paths:
        # A function that was defined interactively has no file.
        with suppress(OSError):
            digest.update(path.read_bytes())
    return digest.hexdigest()


def _sql_type(annotation: Any) -> SqlType:
    origin, parts = typing.get_origin(annotation), typing.get_args(annotation)
    if origin is typing.Annotated:
        declared = next((part for part in parts[1:] if isinstance(part, str)), None)
        return _sql_type(parts[0]) if declared is None else parse_type(declared)
    if origin in (typing.Union, types.UnionType) and len(parts) == 2 and type(None) in parts:
        return _sql_type(parts[0] if parts[1] is type(None) else parts[1])
    if origin in (list, Sequence) and parts:
        return ArrayType(_sql_type(parts[0]))
    if origin is dict and parts:
        return MapType(_sql_type(parts[0]), _sql_type(parts[1]))
    if typing.is_typeddict(annotation):
        fields = typing.get_type_hints(annotation, include_extras=True)
        return StructType(tuple(Field(name.upper(), _sql_type(part)) for name, part in fields.items()))
    if annotation in _SCALAR_TYPES:
        return _SCALAR_TYPES[annotation]
    example = "DECIMAL(10, 2)" if annotation is Decimal else "STRUCT<A INT>"
    raise TypeError(f'{annotation!r} has no SQL type. Specify one, as in Annotated[..., "{example}"].')


def _bare(annotation: Any) -> Any:
    return typing.get_args(annotation)[0] if typing.get_origin(annotation) is typing.Annotated else annotation


class _Callable:
    """A user's function or bound method, with the conversions for its arguments."""

    def __init__(self, function: Callable[..., Any]) -> None:
        hints = typing.get_type_hints(function, include_extras=True)
        self._function = function
        self.parameters = list(inspect.signature(function).parameters.values())
        for name in [*(parameter.name for parameter in self.parameters), "return"]:
            if name not in hints:
                raise TypeError(f"{function.__qualname__} needs an annotation for {'its result' if name == 'return' else name}")
        if inspect.iscoroutinefunction(function) or any(each.kind in (each.KEYWORD_ONLY, each.VAR_KEYWORD) for each in self.parameters):
            raise TypeError(f"{function.__qualname__} must be synchronous and take only positional parameters")
        self.returns = hints["return"]
        self.arguments = tuple(
            Argument(each.name, _sql_type(hints[each.name]), each.kind is each.VAR_POSITIONAL) for each in self.parameters
        )
        self._converters = [to_python(_sql_type(hints[each.name]), hints[each.name]) for each in self.parameters]
        self._is_optional = [type(None) in typing.get_args(_bare(hints[each.name])) for each in self.parameters]

    def skips(self, values: Sequence[Any], first: int = 0) -> bool:
        """Return whether a parameter that is not annotated with `| None` would receive NULL."""
        last = len(self._is_optional) - 1
        return any(value is None and not self._is_optional[min(index, last)] for index, value in enumerate(values, first))

    def __call__(self, *values: Any) -> Any:
        last = len(self._converters) - 1
        return self._function(*[self._converters[min(index, last)](value) for index, value in enumerate(values)])


def _signatures(function: Callable[..., Any], description: str, is_table: bool) -> Iterator[Signature]:
    call = _Callable(function)
    annotation = call.returns
    if is_table:
        origin = typing.get_origin(annotation)
        if not isinstance(origin, type) or not issubclass(origin, Iterable):
            raise TypeError("a table function must return Iterator[...] or list[...]")
        annotation = typing.get_args(annotation)[0]
    returns = _sql_type(annotation)
    convert = from_python(returns)

    def scalar(*values: Any) -> Any:
        return None if None in values and call.skips(values) else convert(call(*values))

    def table(*values: Any) -> list[Any]:
        rows = [] if call.skips(values) else [convert(row) for row in itertools.islice(call(*values) or (), ELEMENTS_MAX + 1)]
        check_elements(len(rows))
        return rows

    # Each default value adds an overload that ends before its parameter.
    lengths = [index for index, parameter in enumerate(call.parameters) if parameter.default is not parameter.empty]
    for length in [*lengths, len(call.arguments)]:
        yield Signature(call.arguments[:length], returns, table if is_table else scalar, description, accepts_null=True)


def _aggregate_signature(target: Any, description: str) -> Signature:
    if not isinstance(target, type) or not all(hasattr(target, name) for name in ("initial", "add", "merge")):
        raise TypeError("an aggregate must be a class with the methods initial, add and merge")
    instance = target()
    methods = {name: _Callable(getattr(instance, name)) for name in ("initial", "add", "merge", "undo", "result") if hasattr(target, name)}
    if len(methods["add"].arguments) < 2:
        raise TypeError("add must take the state and at least one value")
    state_type = _sql_type(methods["initial"].returns)
    result_type = _sql_type(methods["result"].returns) if "result" in methods else state_type
    to_state, to_result = from_python(state_type), from_python(result_type)

    def step(method: _Callable) -> Callable[..., Any]:
        return lambda state, *values: state if method.skips(values, first=1) else to_state(method(state, *values))

    accumulator = Accumulator(
        state_type,
        result_type,
        initial=lambda: to_state(methods["initial"]()),
        add=step(methods["add"]),
        merge=lambda left, right: to_state(methods["merge"](left, right)),
        undo=step(methods["undo"]) if "undo" in methods else None,
        result=(lambda state: to_result(methods["result"](state))) if "result" in methods else None,
        accepts_null=True,
        grows=any(each.base in ("ARRAY", "MAP", "STRING", "BYTES") for each in sql_types.nested_types(state_type)),
    )
    return Signature(methods["add"].arguments[1:], result_type, lambda site: accumulator, description)
