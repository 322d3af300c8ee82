"""Plans of offsets as people have them: printed by a tool, written by hand, saved by a spreadsheet."""

from __future__ import annotations

from pathlib import Path

import pytest

from odradek.base.identifiers import TopicPartition
from odradek.cli.group.reset_file import plan_line, read_plan
from odradek.cli.problems import CommandFailed, ExitCode

PLAN = {"billing": {TopicPartition("orders", 0): 3, TopicPartition("pay-ments", 11): 1_234_567}}


def plan_in(tmp_path: Path, data: bytes | str, groups: list[str] | None = None) -> object:
    path = tmp_path / "plan.csv"
    path.write_bytes(data if isinstance(data, bytes) else data.encode())
    return read_plan(path, groups or ["billing"])


@pytest.mark.parametrize(
    "text",
    [
        "orders,0,3\npay-ments,11,1234567\n",
        "billing,orders,0,3\r\nbilling,pay-ments,11,1234567",
        "orders;0;3\r\npay-ments;11;1234567\r\n",
        "orders\t0\t3\npay-ments\t11\t1234567\n",
        "sep=;\r\norders;0;3\r\npay-ments;11;1234567\r\n",
        '"orders","0","3"\n"pay-ments","11","1234567"\n',
        " orders , 0 , 3 \n\n,,\npay-ments,11,1234567,,\n\n",
        "topic,partition,offset\norders,0,3\npay-ments,11,1234567\n",
        "Offset;Group;Partition;Topic\n3;billing;0;orders\n1234567;billing;11;pay-ments\n",
        # A table of `kafka-consumer-groups --reset-offsets`, and ours, with a column that is not needed.
        "GROUP,TOPIC,PARTITION,NEW-OFFSET\nbilling,orders,0,3\nbilling,pay-ments,11,1234567\n",
        "group,topic,partition,current_offset,new_offset\nbilling,orders,0,,3\nbilling,pay-ments,11,5,1234567\n",
        # Numbers that went through floating point, and the same line twice.
        "orders,0.0,3.0\norders,0,3\npay-ments,11.0,1234567.0\n",
    ],
)
@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig"])
def test_plan_is_read_however_it_was_saved(tmp_path: Path, text: str, encoding: str) -> None:
    assert plan_in(tmp_path, text.encode(encoding)) == PLAN


@pytest.mark.parametrize(
    ("text", "complaint"),
    [
        ("orders,0,3\norders,1,1.234\n", "line 2 has the offset '1.234'"),
        ('orders,0,3\norders,1,"1,234"\n', "line 2 has the offset '1,234'"),
        ("orders;0;3\norders;1;1,5\n", "line 2 has the offset '1,5'"),
        ("orders,0,1.23457E+11\n", "line 1 has the offset '1.23457E+11'"),
        ("\n\norders,0,3\norders,0,4\n", "line 4 sets orders-0 to 4, and line 3 to 3"),
        ("Thema,Partition,Versatz\norders,0,3\n", "line 1 has neither an offset nor column headings: 'Thema,"),
        ("topic,partition,offset,new_offset\norders,0,3,4\n", "line 1 has neither an offset nor column headings"),
        ("orders,0,3\n\x1b[31morders,1,3\n", r"line 2 is not topic,partition,offset: '\x1b[31morders,1,3'"),
        (b"orders,0,3\nB\xfcro,orders,0,3\n", "line 2 is not UTF-8 text"),
        ("orders,0,3\n".encode("utf-16"), "line 1 is not UTF-8 text"),
    ],
)
def test_ambiguous_line_of_a_plan_is_refused_with_line_and_value(tmp_path: Path, text: str | bytes, complaint: str) -> None:
    with pytest.raises(CommandFailed) as refusal:
        plan_in(tmp_path, text)

    assert refusal.value.code == ExitCode.WRONG_USAGE
    assert complaint in refusal.value.what


def test_line_without_a_group_is_refused_where_there_are_several(tmp_path: Path) -> None:
    with pytest.raises(CommandFailed, match="line 1 is not group,topic,partition,offset"):
        plan_in(tmp_path, "orders,0,3\n", ["billing", "shipping"])


@pytest.mark.parametrize("group", ["billing", "a,b", 'the "old" one', "a;b;c", "two\nlines", "tab\there"])
def test_printed_plan_is_read_back_for_any_group_id(tmp_path: Path, group: str) -> None:
    partition = TopicPartition("orders", 3)

    assert plan_in(tmp_path, plan_line(group, partition, 7) + "\n", [group, "another"]) == {group: {partition: 7}}
