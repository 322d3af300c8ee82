"""Runs a node under callgrind, and attributes its instructions to the lines of our source.

A plain profile charges an attribute lookup to libpython, which does not show whose lookup it is. Callgrind therefore skips the functions
of the runtime, and charges their instructions to the line of C that called them. mypyc follows each such call with the Python line for
its traceback. For example, this C makes a generic call in line 274 of `frame_connection.py`:

    cpy_r_r1 = PyObject_Vectorcall(cpy_r_now_s, 0, 0, 0);
    if (unlikely(cpy_r_r1 == NULL)) {
        CPy_AddTraceback("src/odradek/net/frame_connection.py", "_handle_timed", 274, CPyStatic_frame_connection___globals);

Without line tables (`ODRADEK_LINE_TABLES=1` in the build), the instructions are attributed to compiled functions.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterator
from functools import cache
from pathlib import Path
from typing import Final, NamedTuple

INTERPRETER: Final = "_PyEval_EvalFrameDefault"
INTERPRETED: Final = "interpreted code and what it calls"
COMPILED: Final = "compiled code itself"
INLINED: Final = "inlined reference counting, freeing and integer conversion"
WITHOUT_LINES: Final = "compiled code and what it calls"
OTHER: Final = "libraries and the rest"
# Stripped functions are named by their address. The patterns spare the interpreter, and our own `CPyDef_` and `CPyPy_` functions.
SKIPPED: Final = (
    *("0x*", "Py*", "mem*", "__mem*", "str*", "__str*", "malloc", "free", "realloc", "calloc", "_int_*", "pthread_*"),
    *(f"_Py{letter}*" for letter in "_ABCDFGILMNOSTUW"),
    *(f"CPy{letter}*" for letter in ("_", "A", "B", "Di", "F", "G", "I", "L", "M", "N", "O", "S", "T")),
    *("_PyErr*", "_PyEval_Vector"),
)
# The first pattern that matches a line of generated C names its kind.
KINDS: Final = (
    ("attribute lookups", re.compile(r"Object_[GS]etAttr")),
    ("generic calls", re.compile(r"Vectorcall|PyObject_Call|CPyArg_Parse")),
    ("dict and set operations", re.compile(r"Py(Dict|Set|FrozenSet)_")),
    ("other generic operations", re.compile(r"Py(Object|Number|Sequence|Iter|Mapping)_|CPy_TypeCheck")),
    (
        "allocation and freeing",
        re.compile(r"_New|tp_alloc|tp_free|_Pack|_From|Steal|Slice|_Build|_Join|_Append|_Concat|DEC_?REF|DecRef|CLEAR"),
    ),
)
TRACEBACK: Final = re.compile(r'\("(src/odradek/[^"]+)", "([^"]+)", (?:"[^"]*", "[^"]*", )?(\d+)')
TRACEBACK_DISTANCE_MAX: Final = 12
NAMED: Final = re.compile(r"(\w+)=\((\d+)\)(?: (.*))?")


class Place(NamedTuple):
    """Where instructions were spent. `line` is `path:number`, or empty if it is unknown."""

    kind: str
    function: str
    line: str


def launcher(python: str, directory: Path) -> list[str]:
    return [
        "valgrind",
        "--tool=callgrind",
        "--instr-atstart=no",
        "--compress-pos=no",
        f"--callgrind-out-file={directory}/callgrind.%p",
        *(f"--fn-skip={pattern}" for pattern in SKIPPED),
        python,
        "-m",
        "odradek",
    ]


def read_dumps(directory: Path, number: int) -> Counter[Place]:
    """Add up the nodes' dumps with this number, counted from 1."""
    instructions: Counter[Place] = Counter()
    for dump in directory.glob(f"callgrind.*.{number}"):
        for function, file, line_number, cost in own_costs(dump.read_text()):
            instructions[place_of(function, file, line_number)] += cost
    return instructions


def own_costs(dump: str) -> Iterator[tuple[str, str, int, int]]:
    """Yield the function, file, line number and instructions of each cost line, without the inclusive costs of calls."""
    functions: dict[str, str] = {}
    files: dict[str, str] = {}
    function = file = ""
    is_call = False
    for line in dump.splitlines():
        if line[:1].isdigit():
            if not is_call:
                line_number, _, cost = line.partition(" ")
                yield function, file, int(line_number), int(cost or 0)
            is_call = False
        elif line.startswith("calls="):
            is_call = True
        elif named := NAMED.fullmatch(line):
            field, key, name = named.groups()
            if field in ("fn", "cfn"):
                name = functions.setdefault(key, name)
            elif field in ("fl", "fi", "fe", "cfi", "cfl"):
                name = files.setdefault(key, name)
            if field == "fn":
                # Callgrind marks the levels of a recursion with a quote.
                function = name.partition("'")[0]
            elif field in ("fl", "fi", "fe"):
                file = name


@cache
def place_of(function: str, file: str, line_number: int) -> Place:
    if function == INTERPRETER:
        return Place(INTERPRETED, function, "")
    if not function.startswith(("CPyDef_", "CPyPy_")):
        return Place(OTHER, function, "")
    name = function.partition("_")[2].replace("___", ".")
    if line_number == 0:
        return Place(WITHOUT_LINES, name, "")
    if file.endswith(".h"):
        return Place(INLINED, name, "")
    following = _lines_of(file)[line_number - 1 : line_number + TRACEBACK_DISTANCE_MAX]
    kind = next((kind for kind, pattern in KINDS if following and pattern.search(following[0])), COMPILED)
    traceback = TRACEBACK.search("\n".join(following).partition("\n}")[0])
    return Place(kind, name, "" if traceback is None else f"{traceback[1]}:{traceback[3]}")


@cache
def _lines_of(file: str) -> list[str]:
    return Path(file).read_text().splitlines() if Path(file).is_file() else []
