"""Checksums of the application's functions, which show whether an operator was edited. No function is called.

A checksum covers the instructions of a function and of the helpers in its module. It ignores comments, formatting, and the names of
the function and its variables. Checksums of different Python versions cannot be compared.
"""

from __future__ import annotations

import dataclasses
import dis
import zlib
from collections.abc import Iterable, Iterator
from contextlib import suppress
from functools import partial
from itertools import accumulate
from types import BuiltinFunctionType, CodeType, FunctionType, MethodDescriptorType, MethodType
from typing import Any, Final

from odradek.streams.aggregations import Aggregator
from odradek.streams.processors.aggregates import Aggregation
from odradek.streams.processors.foreign_key_join import ForeignKeyJoin
from odradek.streams.processors.functions import UserFunction
from odradek.streams.processors.stream_stream_join import StreamStreamJoin
from odradek.streams.processors.tables import TableOperator

_PADDING: Final = frozenset({"NOP", "RESUME", "EXTENDED_ARG"})
_CONSTANTS: Final = (bool, int, float, str, bytes)
_HOLDERS: Final = (Aggregation, Aggregator, StreamStreamJoin)
_FUNCTIONS_MAX: Final = 200


def checksum(*parts: object) -> int:
    return zlib.crc32(repr(parts).encode())


def application_functions(operator: object) -> list[Any]:
    """The application's callables that an operator holds, without those of the tables that it reads."""
    if isinstance(operator, TableOperator):
        return list(_held(vars(operator).values(), set()))
    return list(_held([operator], set()))


def _held(items: Iterable[Any], seen: set[int]) -> Iterator[Any]:
    for item in items:
        if id(item) in seen:
            continue
        seen.add(id(item))
        if isinstance(item, MethodType) and isinstance(item.__self__, ForeignKeyJoin):
            is_sender = item.__func__ is ForeignKeyJoin.send_subscriptions
            yield from _held([item.__self__.extractor] if is_sender else [], seen)
        elif isinstance(item, partial):
            yield from _held([item.func, *item.args, *item.keywords.values()], seen)
        elif isinstance(item, UserFunction):
            yield from _held([item.function], seen) if _is_ours(item.function) else [item.function]
        elif isinstance(item, _HOLDERS):
            yield from _held([getattr(item, field.name) for field in dataclasses.fields(item)], seen)
        elif type(item) in (list, tuple):
            yield from _held(item, seen)
        elif type(item) is dict:
            yield from _held([item[name] for name in sorted(item, key=str)], seen)
        elif isinstance(item, FunctionType) and _is_ours(item):
            yield from _held(_closure(item).values(), seen)
        elif _is_callable(item) and not _is_ours(item):
            yield item


def _is_callable(item: Any) -> bool:
    is_class = isinstance(item, type) and item.__module__ != "builtins"
    return is_class or isinstance(item, FunctionType | MethodType | BuiltinFunctionType)


def _is_ours(function: Any) -> bool:
    if isinstance(function, MethodType):
        function = function.__func__
    # `functools.wraps` copies `__module__`, but not the globals.
    module = function.__globals__.get("__name__") if isinstance(function, FunctionType) else getattr(function, "__module__", None)
    return str(module).startswith("odradek.")


def _closure(function: FunctionType) -> dict[str, Any]:
    values = {}
    for name, cell in zip(function.__code__.co_freevars, function.__closure__ or (), strict=True):
        with suppress(ValueError):
            values[name] = cell.cell_contents
    return values


def code_checksum(functions: Iterable[Any], *, with_constants: bool) -> int:
    """`with_constants` includes the numbers and strings that the functions read from closures and globals.

    Those can differ between two runs of one program, as a host name does, so they must never prevent a start.
    """
    return checksum([list(_described(function, with_constants, set())) for function in functions])


def key_checksum(mapper: Any) -> int:
    """Covers the key's expression in a function that only returns `(key, value)`. It is zero for any other function."""
    if not isinstance(mapper, FunctionType):
        return 0
    instructions = [found for found in dis.get_instructions(mapper) if found.opname not in _PADDING]
    has_statements = any(found.opcode in dis.hasjrel or found.opname.startswith(("STORE_", "POP_TOP")) for found in instructions)
    if has_statements or [(found.opname, found.arg) for found in instructions[-2:]] != [("BUILD_TUPLE", 2), ("RETURN_VALUE", None)]:
        return 0
    depths = list(accumulate(dis.stack_effect(found.opcode, found.arg) for found in instructions[:-2]))
    # The key is complete when it is alone on the stack for the last time. Newer Pythons can load it together with a part of the value.
    if 1 not in depths:
        return 0
    key_length = len(depths) - depths[::-1].index(1)
    key = [found for found in instructions[:key_length] if found.opname not in ("COPY_FREE_VARS", "MAKE_CELL")]
    return checksum([_key_operation(found, mapper.__code__) for found in key]) & 0xFFFF


def _key_operation(instruction: dis.Instruction, code: CodeType) -> object:
    """The instruction that loads a parameter depends on whether the value's expression captures it."""
    if instruction.opname.startswith(("LOAD_FAST", "LOAD_DEREF")) and instruction.argval in code.co_varnames:
        return code.co_varnames.index(instruction.argval)
    return list(_operations([instruction]))


def _described(function: Any, with_constants: bool, seen: set[int]) -> Iterator[object]:
    if id(function) in seen or len(seen) >= _FUNCTIONS_MAX:
        return
    seen.add(id(function))
    used: list[Any] = []
    if isinstance(function, FunctionType):
        instructions = list(_instructions(function.__code__))
        yield instructions
        used = [*(function.__defaults__ or ()), *_outer_values(function, instructions)]
    elif isinstance(function, MethodType):
        used = [function.__func__]
    elif isinstance(function, partial):
        yield from _described(function.func, with_constants, seen)
        used = [*function.args, *function.keywords.values()]
    elif isinstance(function, BuiltinFunctionType | MethodDescriptorType):
        yield function.__qualname__
    elif type(function).__module__ == "operator":
        yield repr(function)
    else:
        used = _methods(function if isinstance(function, type) else type(function))
    for value in used:
        if isinstance(value, FunctionType | partial) and not _is_ours(value):
            yield from _described(value, with_constants, seen)
        elif with_constants and type(value) in _CONSTANTS:
            yield value


def _methods(kind: type) -> list[FunctionType]:
    """Generated methods, such as the constructor of a dataclass, are omitted."""
    functions = [value for _, value in sorted(vars(kind).items()) if isinstance(value, FunctionType)]
    written = [function for function in functions if not function.__code__.co_filename.startswith("<")]
    return [function for function in written if function.__globals__.get("__name__") == kind.__module__]


def _outer_values(function: FunctionType, instructions: list[tuple[str, object]]) -> Iterator[Any]:
    """The closure's values and the globals that the function reads but does not assign. Functions of other modules are omitted."""
    assigned = {name for operation, name in instructions if operation in ("STORE_GLOBAL", "STORE_DEREF")}
    yield from (value for name, value in _closure(function).items() if name not in assigned)
    for operation, name in instructions:
        if operation == "LOAD_GLOBAL" and name not in assigned:
            value = function.__globals__.get(str(name))
            if not isinstance(value, FunctionType) or value.__globals__ is function.__globals__:
                yield value


def _instructions(code: CodeType) -> Iterator[tuple[str, object]]:
    return _operations(dis.get_instructions(code))


def _operations(instructions: Iterable[dis.Instruction]) -> Iterator[tuple[str, object]]:
    for instruction in instructions:
        operation, operand = instruction.opname, instruction.argval
        if operation in _PADDING:
            continue
        if isinstance(operand, CodeType):
            yield from _instructions(operand)
        elif instruction.opcode in dis.hasjrel:
            yield operation, None
        elif instruction.opcode in dis.haslocal:
            yield operation, instruction.arg
        elif isinstance(operand, frozenset):
            yield operation, tuple(sorted(map(repr, operand)))
        elif isinstance(operand, str) or instruction.opcode in dis.hasconst:
            yield operation, operand
        else:
            yield operation, instruction.arg
