"""The ids that a MySQL source gives to its tables and columns, from the DDL in the binlog."""

import pytest

from odradek.connect.cdc.common.renames import Renames
from odradek.connect.cdc.mysql.name_changes import name_changes

START = Renames("epoch")


def after(*statements, renames=START):
    for number, statement in enumerate(statements):
        renames = renames.after(str(number), name_changes(statement, "Shop"))
    return renames


def origins(renames, table, columns):
    """For each column, the one of `shop.t` that it has been at the start."""
    initial, current = START.identity("shop.t", "abc"), renames.identity(f"shop.{table}", columns)
    by_id = {column_id: name for name, column_id in initial.columns.items()} if current.table == initial.table else {}
    return "".join(by_id.get(current.columns[name], "-") for name in columns)


@pytest.mark.parametrize(
    ("statements", "table", "columns", "expected"),
    [
        (["ALTER TABLE t RENAME COLUMN a TO x"], "t", "xba", "ab-"),
        (["ALTER TABLE `shop`.`t` CHANGE `a` `X` int /* drop b */, MODIFY b bigint"], "t", "Xbc", "abc"),
        (["ALTER TABLE t CHANGE a b int, CHANGE COLUMN b a int"], "t", "abc", "bac"),
        (["ALTER TABLE t CHANGE a a bigint, DROP INDEX b, DROP PRIMARY KEY, RENAME KEY c TO x"], "t", "abc", "abc"),
        (["ALTER TABLE t DROP a, ADD a int", "ALTER TABLE t DROP COLUMN IF EXISTS b"], "t", "abc", "--c"),
        (["ALTER TABLE t RENAME COLUMN a TO x, RENAME TO u", "RENAME TABLE u TO v, w TO u"], "v", "xbc", "abc"),
        (["RENAME TABLE t TO old, copy TO t"], "t", "abc", "---"),
        (["ALTER TABLE other.t DROP a", "SET STATEMENT lock_wait_timeout=1 FOR ALTER TABLE t DROP b"], "t", "abc", "a-c"),
        ([r"ALTER TABLE t COMMENT 'x\', RENAME COLUMN a TO b -- '"], "t", "abc", "--c"),
    ],
)
def test_ids_follow_the_statements(statements, table, columns, expected):
    assert origins(after(*statements), table, columns) == expected


def test_swap_that_a_restart_repeats_is_applied_once():
    swap = "ALTER TABLE t CHANGE a b int, CHANGE b a int"

    assert origins(after(swap, renames=after(swap)), "t", "abc") == "bac"


def test_tables_that_come_and_go_leave_no_state():
    assert after("CREATE TABLE scratch (a int)", "DROP TABLE scratch") is START
