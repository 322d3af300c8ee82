"""How DuckDB and materialized views compute each built-in aggregate.

An aggregate that is declared with an `Accumulator` needs no row here. Ad hoc queries then call the accumulator, and views fold it over
each group's stored values. A row selects a faster method, or declares an aggregate that has no accumulator.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from enum import Enum, auto
from typing import Final

from odradek.sql.language.functions.registry import FunctionKind, Functions
from odradek.sql.language.types.sql_types import BIGINT, BOOLEAN, DOUBLE, SqlType


class InDuckDb(Enum):
    """The methods of `adhoc/aggregates.py`. Each falls back to the accumulator for the types where DuckDB's result would differ."""

    ACCUMULATOR = auto()
    # The accumulator's result depends only on the set of values.
    ACCUMULATOR_OF_SET = auto()
    # DuckDB's function gives the result without a correction.
    DIRECT = auto()
    COUNT = auto()
    COUNT_IF = auto()
    SUM = auto()
    MEAN = auto()
    SPREAD = auto()
    CORRELATION = auto()
    REGRESSION = auto()
    EXTREME = auto()
    VALUE_AT_EXTREME = auto()
    BY_OFFSET = auto()
    TOP = auto()
    PERCENTILE = auto()


class InView(Enum):
    """The methods of `views/grouping.py`."""

    UNSUPPORTED = auto()
    # Stores the values, and applies the accumulator to them after each change. The result for no rows must be NULL.
    FOLD = auto()
    # The same for a list, text or document of the values, and for one of the distinct values.
    COLLECTION = auto()
    SET = auto()
    COUNT = auto()
    COUNT_IF = auto()
    COUNT_DISTINCT = auto()
    # Derived from exact sums. `views/operators/accumulators.py` has their layout, which is part of the stored format.
    SUMS = auto()
    SMALLEST = auto()
    LARGEST = auto()
    ANY_VALUE = auto()
    PERCENTILE_CONT = auto()
    PERCENTILE_DISC = auto()
    MODE = auto()
    # The value of the first or last row by ORDER BY, even if it is NULL.
    FIRST_VALUE = auto()
    LAST_VALUE = auto()
    # Stores the state of a user's accumulator, and its result.
    USER = auto()


@dataclass(frozen=True, slots=True)
class AggregateForm:
    in_duckdb: InDuckDb = InDuckDb.ACCUMULATOR
    in_view: InView = InView.UNSUPPORTED
    # Set if DuckDB's function has another name.
    duckdb_name: str | None = None
    # For an aggregate without an accumulator: the types of the parameters and then of the result.
    # None is any type, and the result then has the type of the first argument.
    signature: tuple[SqlType | None, ...] = ()
    # Whether WITHIN GROUP (ORDER BY x) provides the first parameter.
    is_within_group: bool = False
    # The index of the argument by whose order the aggregate picks values.
    ordered_argument: int | None = None
    # What to use in a view instead.
    view_hint: str | None = None


_RANK_HINT: Final = "Use QUALIFY ROW_NUMBER() OVER (PARTITION BY ... ORDER BY x DESC) <= k."
_OF_TWO_DOUBLES: Final = (DOUBLE, DOUBLE, DOUBLE)
_ROWS: Final = {
    "COUNT": AggregateForm(InDuckDb.COUNT, InView.COUNT),
    "COUNT_IF": AggregateForm(InDuckDb.COUNT_IF, InView.COUNT_IF, signature=(BOOLEAN, BIGINT)),
    "COUNT_DISTINCT": AggregateForm(InDuckDb.ACCUMULATOR_OF_SET, InView.COUNT_DISTINCT),
    "APPROX_COUNT_DISTINCT": AggregateForm(InDuckDb.ACCUMULATOR_OF_SET, view_hint="Use COUNT(DISTINCT x)."),
    "SUM": AggregateForm(InDuckDb.SUM, InView.SUMS),
    "AVG": AggregateForm(InDuckDb.MEAN, InView.SUMS),
    "STDDEV STDDEV_SAMP STDDEV_POP VARIANCE VAR_SAMP VAR_POP": AggregateForm(InDuckDb.SPREAD, InView.SUMS),
    "STDDEV_SAMPLE": AggregateForm(InDuckDb.DIRECT, InView.SUMS, "STDDEV_SAMP"),
    "CORR CORRELATION": AggregateForm(InDuckDb.CORRELATION, InView.SUMS, "CORR"),
    "COVAR_POP COVAR_SAMP REGR_SLOPE REGR_INTERCEPT REGR_R2": AggregateForm(InDuckDb.REGRESSION, signature=_OF_TWO_DOUBLES),
    "MIN": AggregateForm(InDuckDb.EXTREME, InView.SMALLEST, ordered_argument=0),
    "MAX": AggregateForm(InDuckDb.EXTREME, InView.LARGEST, ordered_argument=0),
    "BOOL_AND": AggregateForm(InDuckDb.DIRECT, InView.SMALLEST),
    "BOOL_OR": AggregateForm(InDuckDb.DIRECT, InView.LARGEST),
    "ARG_MIN MIN_BY": AggregateForm(InDuckDb.VALUE_AT_EXTREME, InView.SMALLEST, signature=(None, None, None), ordered_argument=1),
    "ARG_MAX MAX_BY": AggregateForm(InDuckDb.VALUE_AT_EXTREME, InView.LARGEST, signature=(None, None, None), ordered_argument=1),
    "ANY_VALUE": AggregateForm(InDuckDb.DIRECT, InView.ANY_VALUE, signature=(None, None)),
    "EARLIEST_BY_OFFSET": AggregateForm(InDuckDb.BY_OFFSET, duckdb_name="FIRST", view_hint="Use ARG_MIN(x, ROWTIME)."),
    "LATEST_BY_OFFSET": AggregateForm(InDuckDb.BY_OFFSET, duckdb_name="LAST", view_hint="Use ARG_MAX(x, ROWTIME)."),
    "TOPK": AggregateForm(InDuckDb.TOP, ordered_argument=0, view_hint=_RANK_HINT),
    "TOPKDISTINCT": AggregateForm(InDuckDb.ACCUMULATOR_OF_SET, ordered_argument=0, view_hint=_RANK_HINT),
    "FIRST_VALUE": AggregateForm(InDuckDb.DIRECT, InView.FIRST_VALUE, "FIRST", (None, None)),
    "LAST_VALUE": AggregateForm(InDuckDb.DIRECT, InView.LAST_VALUE, "LAST", (None, None)),
    "MODE": AggregateForm(InDuckDb.DIRECT, InView.MODE, signature=(None, None), is_within_group=True),
    "MEDIAN": AggregateForm(InDuckDb.DIRECT, InView.PERCENTILE_CONT),
    "QUANTILE_CONT": AggregateForm(InDuckDb.PERCENTILE, InView.PERCENTILE_CONT, signature=_OF_TWO_DOUBLES),
    "QUANTILE_DISC": AggregateForm(InDuckDb.PERCENTILE, InView.PERCENTILE_DISC, signature=(None, DOUBLE, None)),
    "PERCENTILE_CONT": AggregateForm(InDuckDb.PERCENTILE, InView.PERCENTILE_CONT, "QUANTILE_CONT", _OF_TWO_DOUBLES, is_within_group=True),
    "PERCENTILE_DISC": AggregateForm(
        InDuckDb.PERCENTILE, InView.PERCENTILE_DISC, "QUANTILE_DISC", (None, DOUBLE, None), is_within_group=True
    ),
    "ARRAY_AGG COLLECT_LIST STRING_AGG JSON_AGG JSONB_AGG JSON_OBJECT_AGG JSONB_OBJECT_AGG": AggregateForm(in_view=InView.COLLECTION),
    "COLLECT_SET": AggregateForm(in_view=InView.SET),
    "ATTR": AggregateForm(InDuckDb.ACCUMULATOR_OF_SET),
    # The binder handles GROUPING itself, because its arguments are grouping keys.
    "GROUPING": AggregateForm(InDuckDb.DIRECT, signature=(None, BIGINT)),
}
FORMS: Final[Mapping[str, AggregateForm]] = {name: form for names, form in _ROWS.items() for name in names.split()}
_DEFAULT_FORM: Final = AggregateForm(in_view=InView.FOLD)
USER_FORM: Final = AggregateForm(in_view=InView.USER)


def function_kind(name: str, functions: Functions) -> FunctionKind | None:
    """Like `Functions.kind`, but this also knows the aggregates without an accumulator."""
    kind = functions.kind(name)
    if kind is None and name in FORMS and FORMS[name].signature:
        return FunctionKind.AGGREGATE
    return kind


def aggregate_form(name: str, functions: Functions) -> AggregateForm:
    if functions.kind(name) is not None and functions.get(name).path != "internal":
        return USER_FORM
    return FORMS.get(name, _DEFAULT_FORM)
