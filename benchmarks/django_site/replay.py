"""Replays the recorded statements on both servers, and compares their results and CPU times."""

import re
import statistics
from collections import defaultdict
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from enum import Enum
from itertools import cycle, islice
from typing import Any, Final, NamedTuple

import psycopg

from benchmarks.brokers.processes import cpu_s
from benchmarks.django_site.row_order import is_valid_page, tie_breakers

ATTEMPTS_MAX: Final = 20
WARM_UP_COUNT: Final = 2
MEASURED_COUNT: Final = 5
PARAMETER_LIST: Final = re.compile(r"%s(?:, %s)+")


class Statement(NamedTuple):
    template: str
    text: str


class Verdict(Enum):
    EQUAL = "equal"
    EQUAL_APART_FROM_TIES = "equal apart from an order that the statement leaves open"
    BOTH_FAIL = "an error on both servers"
    REJECTED = "rejected by Odradek"
    DIFFERENT = "different"


@dataclass(frozen=True, slots=True)
class Result:
    """The columns' names, type OIDs and modifiers, and the values' text as the server sent it."""

    columns: Sequence[tuple[bytes | None, int, int]] = ()
    rows: Sequence[tuple[bytes | None, ...]] = ()
    error: str | None = None


class Comparison(NamedTuple):
    verdict: Verdict
    expected: Result
    found: Result


def run(connection: psycopg.Connection[Any], text: str) -> Result:
    try:
        result = connection.execute(text, prepare=False).pgresult
    except psycopg.Error as error:
        if connection.broken:
            raise
        return Result(error=str(error).splitlines()[0])
    assert result is not None, "a SELECT has a result"
    fields = range(result.nfields)
    columns = [(result.fname(field), result.ftype(field), result.fmod(field)) for field in fields]
    return Result(columns, [tuple(result.get_value(row, field) for field in fields) for row in range(result.ntuples)])


def compare(database: psycopg.Connection[Any], replica: psycopg.Connection[Any], text: str) -> Comparison:
    """`replica` must read its own writes. A comparison counts if PostgreSQL's result is the same before and after Odradek's."""
    for _ in range(ATTEMPTS_MAX):
        expected = run(database, text)
        found = run(replica, text)
        verdict = _verdict(database, text, expected, found)
        if verdict is Verdict.EQUAL or run(database, text) == expected:
            return Comparison(verdict, expected, found)
    raise RuntimeError(f"the result changed during each of {ATTEMPTS_MAX} comparisons: {text}")


def _verdict(database: psycopg.Connection[Any], text: str, expected: Result, found: Result) -> Verdict:
    if found.error is not None:
        return Verdict.REJECTED if expected.error is None else Verdict.BOTH_FAIL
    if found == expected:
        return Verdict.EQUAL
    if found.columns != expected.columns or len(found.rows) != len(expected.rows):
        return Verdict.DIFFERENT
    variants = tie_breakers(text, len(expected.columns))
    ascending, descending = run(database, variants.ascending).rows, run(database, variants.descending).rows
    is_valid = len(ascending) == len(descending) and is_valid_page(found.rows, variants.offset, ascending, descending)
    return Verdict.EQUAL_APART_FROM_TIES if is_valid else Verdict.DIFFERENT


def by_shape(statements: Iterable[Statement]) -> dict[str, list[str]]:
    """A *shape* is a statement without its values. Each has the texts of all its executions."""
    texts = defaultdict(list)
    for statement in statements:
        texts[PARAMETER_LIST.sub("%s", statement.template)].append(statement.text)
    return texts


class Server(NamedTuple):
    connection: psycopg.Connection[Any]
    process_id: int

    def median_s(self, texts: Sequence[str], count: int = MEASURED_COUNT) -> float:
        """The CPU time that the process and its children use for one execution of a shape, with its different values in turn."""
        costs_s = []
        for text in islice(cycle(dict.fromkeys(texts)), WARM_UP_COUNT + count):
            before_s = cpu_s(self.process_id)
            self.connection.execute(text, prepare=False)
            costs_s.append(cpu_s(self.process_id) - before_s)
        return statistics.median(costs_s[WARM_UP_COUNT:])
