"""Plans joins, which nest from left to right: checks each one, chooses its key, and repartitions the sides that need it."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from itertools import chain

from odradek.sql.engines.streaming.environment import Facts
from odradek.sql.engines.streaming.grouping import DAY_MS, LASTING_WINDOWS
from odradek.sql.engines.streaming.keys import WINDOWED_REPARTITION, internal_key_format
from odradek.sql.errors import NotSupported, SqlError
from odradek.sql.language.analysis.join_conditions import JoinCondition
from odradek.sql.language.analysis.resolution import FromClause, Input
from odradek.sql.language.analysis.scopes import required_type, scope_of
from odradek.sql.language.catalog.model import Source
from odradek.sql.language.catalog.plan import Aggregate, Join, Read, Rekey, Shape, Step, first_source
from odradek.sql.language.formats.spec import FormatSpec
from odradek.sql.language.syntax.expressions import ColumnRef, Expression
from odradek.sql.language.syntax.formatting import format_expression
from odradek.sql.language.syntax.queries import Within
from odradek.sql.language.types.schema import Column
from odradek.sql.language.types.sql_types import SqlType, backquoted
from odradek.sql.sqlstates import NOT_SUPPORTED


@dataclass(frozen=True)
class _Level:
    """A checked join, with what is known about its result."""

    condition: JoinCondition
    key_type: SqlType
    is_table: bool
    is_foreign_key: bool
    # Whether the left side is already partitioned by its join expression.
    is_left_keyed: bool
    # The expressions that are equal to the result's key, in the order of the text. It is empty after a full outer join.
    key_expressions: tuple[Expression, ...]


class JoinPlanner:
    """`is_selected` tells whether the projection contains a qualified column. `scope` is the prefix of step ids."""

    def __init__(
        self,
        clause: FromClause,
        conditions: Sequence[JoinCondition],
        is_selected: Callable[[ColumnRef], bool],
        scope: str,
        facts: Facts,
        group_by: Sequence[Expression],
    ) -> None:
        self._clause, self._is_selected, self._scope, self._facts = clause, is_selected, scope, facts
        self._group_by = list(group_by)
        self._synthetic_key = clause.name_generator().numbered("ROWKEY")
        self._levels: list[_Level] = []
        for condition in conditions:
            self._levels.append(self._checked(condition))
        last = self._levels[-1]
        self.is_foreign_key = last.is_foreign_key
        # The columns of which the projection needs one.
        self.key_candidates = [] if last.is_foreign_key else self._key_columns(len(self._levels) - 1)
        self.synthetic_key = None if self.key_candidates or last.is_foreign_key else self._synthetic_key

    def plan(self) -> Step:
        return self._join(len(self._levels) - 1, None)

    def _key_columns(self, index: int) -> list[ColumnRef]:
        """Return the columns that can name the key of a join.

        In a subquery or as the GROUP BY, a column from the optional side of an outer join cannot: it must be null in unmatched rows, but
        the key is not.
        """
        optional: set[str] = set()
        for number, level in enumerate(self._levels[: index + 1], 1):
            if level.condition.kind in ("LEFT", "FULL"):
                optional.add(level.condition.right.alias)
            if level.condition.kind in ("RIGHT", "FULL"):
                optional.update(each.alias for each in self._clause.inputs[:number])
        columns = [each for each in self._levels[index].key_expressions if isinstance(each, ColumnRef)]
        if self._scope or (any(each.source in optional and [each] == self._group_by for each in columns) and self._facts.plans_exactly()):
            return [each for each in columns if each.source not in optional]
        return columns

    def _type(self, expression: Expression, side: Input) -> SqlType:
        return required_type(self._clause.internal(expression), scope_of(side.step.shape.columns, self._facts.functions))

    def _is_key(self, expression: Expression, side: Input) -> bool:
        return side.step.shape.is_keyed_by((self._clause.internal(expression),))

    def _checked(self, join: JoinCondition) -> _Level:
        previous = self._levels[-1] if self._levels else None
        is_left_table = join.left.step.shape.is_table if previous is None else previous.is_table
        is_left_keyed = (
            self._is_key(join.left_expression, join.left) if previous is None else join.left_expression in previous.key_expressions
        )
        left_type, right_type = self._type(join.left_expression, join.left), self._type(join.right_expression, join.right)
        if is_left_table:
            self._check_table_join(join, is_left_keyed, previous is not None)
            if left_type != right_type:
                sides = [
                    f"{format_expression(join.left_expression)}{{{left_type}}}",
                    f"{format_expression(join.right_expression)}{{{right_type}}}",
                ]
                shown = " = ".join(sides if join.comparison.left is join.left_expression else reversed(sides))
                raise SqlError(f"Invalid join condition: types don't match. Got {shown}.", join.comparison.position)
        else:
            self._check_stream_join(join)
            if left_type != right_type:
                raise SqlError(f"Invalid join. Key types differ: {left_type} vs {right_type}", join.comparison.position)
        is_foreign_key = is_left_table and not is_left_keyed
        keys: tuple[Expression, ...]
        if is_foreign_key:
            own = join.left.step.shape.keys
            keys = (ColumnRef(own[0].name.removeprefix(join.left.prefix), join.left.alias),) if len(own) == 1 else ()
        elif join.kind == "FULL":
            keys = ()
        else:
            inherited = previous.key_expressions if previous is not None and is_left_keyed else ()
            keys = tuple(dict.fromkeys((*inherited, join.left_expression, join.right_expression)))
        return _Level(join, left_type, is_left_table, is_foreign_key, is_left_keyed, keys)

    def _check_stream_join(self, join: JoinCondition) -> None:
        if not join.right.step.shape.is_table:
            if join.within is None:
                raise SqlError(
                    "Stream-Stream joins must have a WITHIN clause specified. None was provided.",
                    join.comparison.position,
                    "Add one before ON, for example WITHIN 1 HOUR GRACE PERIOD 1 MINUTE.",
                )
            return
        if join.kind == "FULL":
            raise join.error("Invalid join type: full-outer join not supported for stream-table join.", shows_sources=True)
        if not self._is_key(join.right_expression, join.right):
            raise join.error("Invalid join condition: stream-table joins require to join on the table's primary key.")
        if join.within is not None:
            raise SqlError(
                "A window definition was provided for a Stream-Table join. These joins are not windowed. "
                "Please drop the window definition (ie. the WITHIN clause) and try to execute your join again.",
                join.within.position,
            )
        if join.kind == "RIGHT":
            raise SqlError("Invalid join type encountered: RIGHT [OUTER] JOIN", hint="A stream joins a table with JOIN or LEFT JOIN.")

    def _check_table_join(self, join: JoinCondition, is_left_keyed: bool, is_nested: bool) -> None:
        if not join.right.step.shape.is_table:
            raise join.error(
                "Invalid join order: table-stream joins are not supported; only stream-table joins.",
                shows_sources=True,
                sqlstate=NOT_SUPPORTED,
            )
        if not self._is_key(join.right_expression, join.right):
            raise join.error("Invalid join condition: table-table joins require to join on the primary key of the right input table.")
        if join.within is not None:
            raise SqlError(
                "A window definition was provided for a Table-Table join. These joins are not windowed. "
                "Please drop the window definition (i.e. the WITHIN clause) and try to execute your Table-Table join again.",
                join.within.position,
            )
        if is_left_keyed:
            return
        if join.kind == "FULL" and not self._is_key(join.left_expression, join.left):
            raise join.error("Invalid join type: full-outer join not supported for foreign-key table-table join.", shows_sources=True)
        if is_nested:
            error = join.error(
                "Invalid join condition: foreign-key table-table joins are not supported as part of n-way joins.", sqlstate=NOT_SUPPORTED
            )
            raise SqlError(error.message, error.position, "Put the first join in a subquery or a CTE.")
        if join.kind == "RIGHT":
            raise NotSupported("RIGHT OUTER JOIN on a foreign key is not supported", join.comparison.position)
        if join.right.step.shape.window is not None:
            raise NotSupported("Foreign-key table-table joins are not supported on windowed tables.", join.comparison.position)

    def _preferred_format(self, index: int) -> FormatSpec | None:
        """Return the key format of the leftmost side that is partitioned correctly. Using it spares that side a repartition."""
        level = self._levels[index]
        join = level.condition
        if level.is_left_keyed or level.is_foreign_key:
            left = join.left.step.shape.key_format if index == 0 else self._preferred_format(index - 1)
            if left is not None:
                return left
        return join.right.step.shape.key_format if self._is_key(join.right_expression, join.right) else None

    def _join(self, index: int, key_format: FormatSpec | None) -> Step:
        level, join = self._levels[index], self._levels[index].condition
        name = self._scope + "L_" * (len(self._levels) - 1 - index)
        if level.is_foreign_key:
            return self._foreign_key_join(join, name)
        if key_format is None:
            formats = [each.step.shape.key_format for each in self._clause.inputs[: index + 2]]
            key_format = self._preferred_format(index) or next((spec for spec in formats if spec.name != "NONE"), formats[0])
            key = Column(format_expression(self._clause.internal(join.left_expression)), level.key_type, "key")
            is_read_as_is = level.is_left_keyed and self._is_key(join.right_expression, join.right)
            is_read_as_is &= all(spec.name == key_format.name for spec in formats)
            # A windowed source cannot be repartitioned.
            is_computed = not is_read_as_is and join.right.step.shape.window is None
            key_format = internal_key_format(key_format, [key], self._facts, is_computed=is_computed)
        if index == 0:
            left, is_raw = join.left.step, True
        else:
            left = self._join(index - 1, key_format if level.is_left_keyed else None)
            is_raw = self._levels[index - 1].is_foreign_key
        self._check_partitions(left, join)
        left_id, right_id = f"{name}LeftSourceKeyed", f"{name}RightSourceKeyed"
        is_left_foreign, is_right_foreign = self._is_foreign(left, left_id), self._is_foreign(join.right.step, right_id)
        is_delayed = is_left_foreign or is_right_foreign or any(isinstance(step, Join) and step.is_ordered for step in left.walk())
        left = self._keyed(
            left, join.left_expression, level.is_left_keyed and not is_left_foreign, is_raw, level.key_type, key_format, left_id
        )
        is_keyed = self._is_key(join.right_expression, join.right)
        right = self._keyed(
            join.right.step, join.right_expression, is_keyed and not is_right_foreign, True, level.key_type, key_format, right_id
        )
        if left.shape.window != right.shape.window and not key_format.uses_registry:
            raise NotSupported(WINDOWED_REPARTITION, join.comparison.position, "Both sources need the same window type and size.")
        candidates = self._key_columns(index)
        chosen = next(chain(filter(self._is_selected, candidates), candidates), None)
        key_name = self._synthetic_key if chosen is None else format_expression(self._clause.internal(chosen))
        is_synthetic = chosen is None and index == len(self._levels) - 1
        columns = left.shape.columns + right.shape.columns + ((Column(key_name, level.key_type),) if is_synthetic else ())
        shape = Shape(columns, (Column(key_name, level.key_type, "key"),), key_format, left.shape.window, level.is_table)
        within = join.within
        swaps = join.kind == "RIGHT" and within is not None and within.before.ms != within.after.ms and self._facts.plans_exactly()
        step = Join(
            f"{name}Join", shape, left, right, join.kind, join.comparison, within, None, is_synthetic, self._stores_exactly(), swaps
        )
        is_ordered = is_delayed and right.shape.is_table and not left.shape.is_table
        return replace(step, grace_ms=0 if within is None else self._grace_ms(within), is_ordered=is_ordered)

    def _grace_ms(self, within: Within) -> int:
        if within.grace is not None:
            return within.grace.ms
        return DAY_MS if self._facts.adopts(LASTING_WINDOWS) else max(DAY_MS - 2 * within.before.ms, 0)

    def _is_foreign(self, side: Step, step_id: str) -> bool:
        """Whether a side is repartitioned because an unknown partitioner has placed its records. Streams writes all windowed keys."""
        source = _placing_source(side)
        applies = (
            self._facts.kept_defaults is None
            and source is not None
            and not (source.is_derived or source.states_partitioner)
            and side.shape.window is None
            and self._facts.existing_topic(source.topic).partitions > 1
        )
        return self._facts.adopts(f"repartition/{step_id}", applies=applies)

    def _stores_exactly(self) -> bool:
        """A stored row also has the key and header columns, which its source's value format may not hold without loss."""
        sources = [first_source(each.step) for each in self._clause.inputs]
        # The unmatched rows of both sides of a FULL join share a store, and its subject cannot have two unrelated schemas.
        shares_store = any(one.kind == "FULL" and one.within and one.within.grace for one in (level.condition for level in self._levels))
        shares_subject = shares_store and sum(one.value_format.uses_registry for one in sources) > 1
        return (shares_subject or any(map(_loses_columns, sources))) and self._facts.plans_exactly()

    def _foreign_key_join(self, join: JoinCondition, name: str) -> Step:
        left, right = join.left.step, join.right.step
        key = right.shape.keys[0]
        is_wrapped = right.shape.key_format.name == "JSON" and not right.shape.key_format.unwrap
        right_id = f"{name}RightSourceKeyed"
        is_foreign = self._is_foreign(right, right_id)
        if right.shape.key_format.uses_registry or is_wrapped or is_foreign:
            key_format = internal_key_format(right.shape.key_format, [key], self._facts)
            right = self._keyed(right, join.right_expression, not is_foreign, True, key.type, key_format, right_id)
        shape = replace(left.shape, columns=left.shape.columns + right.shape.columns)
        return Join(
            f"{name}Join",
            shape,
            left,
            right,
            join.kind,
            join.comparison,
            None,
            self._clause.internal(join.left_expression),
            False,
            self._stores_exactly(),
        )

    def _keyed(
        self, step: Step, expression: Expression, is_keyed: bool, is_raw: bool, key_type: SqlType, key_format: FormatSpec, step_id: str
    ) -> Step:
        """Repartition a side unless its key bytes are already right.

        `is_raw` means that another producer wrote the keys. In a registry format they may then start with another schema id.
        """
        shape = step.shape
        is_forced = is_raw and key_format.uses_registry
        if is_keyed and not is_forced and _same_bytes(shape.key_format, key_format):
            return step
        if shape.window is not None and (not is_keyed or not is_forced or shape.is_table):
            raise NotSupported(WINDOWED_REPARTITION, expression.position)
        internal = self._clause.internal(expression)
        keys = (Column(format_expression(internal), key_type, "key"),)
        return Rekey(step_id, replace(shape, keys=keys, key_format=key_format), step, (internal,), True)

    def _check_partitions(self, left: Step, join: JoinCondition) -> None:
        """A join has the partitions of its leftmost source. The right table of a foreign-key join may have another count."""
        counts = [self._facts.existing_topic(first_source(side).topic).partitions for side in (left, join.right.step)]
        if counts[0] != counts[1] and not self._facts.replaces_query:
            first, second = backquoted(self._clause.inputs[0].alias), backquoted(join.right.alias)
            raise SqlError(
                f"Can't join {first} with {second} since the number of partitions don't match. {first} partitions = {counts[0]}; "
                f"{second} partitions = {counts[1]}. Please repartition either one so that the number of partitions match.",
                join.comparison.position,
            )


def _placing_source(step: Step) -> Source | None:
    """The source whose producers have chosen the partitions of a step's rows. None if the query has chosen them."""
    while not isinstance(step, Read):
        is_key_join = isinstance(step, Join) and step.foreign_key is None
        if is_key_join or isinstance(step, Rekey) or (isinstance(step, Aggregate) and step.repartitions):
            return None
        step = step.inputs[0]
    return step.source


def _loses_columns(source: Source) -> bool:
    name = source.value_format.name
    return name == "DELIMITED" or name.startswith("PROTOBUF")


def _same_bytes(first: FormatSpec, second: FormatSpec) -> bool:
    return (first.name, first.unwrap, dict(first.properties)) == (second.name, second.unwrap, dict(second.properties))
